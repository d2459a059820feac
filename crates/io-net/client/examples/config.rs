//! Live configuration reload: keeps a local copy of the keys under `config/`, and prints it after
//! each change.
//!
//! ```text
//! cargo run -p trimaran-client --example config
//! trimaran put config/colour blue
//! ```

use std::collections::BTreeMap;
use trimaran_client::{Client, Error, Event};

const PREFIX: &str = "config/";

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::var("TRIMARAN_ENDPOINTS").unwrap_or("127.0.0.1:2379".into());
    let client = Client::new([endpoints])?;
    loop {
        match follow(&client).await {
            // The watch fell behind and the history it needs was compacted, so reload everything.
            Err(Error::Compacted { .. }) => {}
            outcome => return outcome,
        }
    }
}

async fn follow(client: &Client) -> Result<(), Error> {
    let loaded = client.get(PREFIX).prefix().await?;
    let mut config: BTreeMap<String, String> =
        loaded.entries.iter().map(|entry| (entry.key_text(), entry.value_text())).collect();
    // Start the watch at the revision of the read, so that no change is missed.
    let mut changes = client.watch(PREFIX).prefix().after(loaded.revision).await?;
    loop {
        println!("{config:?}");
        match changes.next().await? {
            Event::Put(entry) => config.insert(entry.key_text(), entry.value_text()),
            Event::Delete(entry) => config.remove(&entry.key_text()),
        };
    }
}
