//! Keeps a local copy of the keys under `config/`, and prints it after every change.

use std::collections::BTreeMap;
use std::time::Duration;
use trimaran_client::{Client, Error, Event};
use trimaran_examples::cluster;

const PREFIX: &str = "config/";

// ANCHOR: config
#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = cluster().build()?;
    loop {
        match load_and_follow(&client).await {
            Err(Error::Compacted { .. }) => println!("history was compacted; reloading"),
            Err(Error::Unreachable { .. } | Error::Unavailable { .. }) => {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            outcome => return outcome,
        }
    }
}

async fn load_and_follow(client: &Client) -> Result<(), Error> {
    let loaded = client.get(PREFIX).prefix().await?;
    let mut values: BTreeMap<String, String> =
        loaded.entries.iter().map(|entry| (entry.key_text(), entry.value_text())).collect();
    print(loaded.revision, &values);

    // The watch waits out an outage, and resumes on another member if its own fails.
    let mut watch = client.watch(PREFIX).prefix().after(loaded.revision).await?;
    loop {
        let event = watch.next().await?;
        match &event {
            Event::Put(entry) => values.insert(entry.key_text(), entry.value_text()),
            Event::Delete(entry) => values.remove(&entry.key_text()),
        };
        print(event.entry().mod_revision, &values);
    }
}
// ANCHOR_END: config

fn print(revision: i64, values: &BTreeMap<String, String>) {
    let pairs: String = values.iter().map(|(key, value)| format!(" {key}={value}")).collect();
    println!("revision {revision}:{pairs}");
}
