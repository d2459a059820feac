//! A service registry: each instance registers its address under a lease, and prints the live
//! instances whenever they change. An instance that is stopped with Ctrl-C disappears immediately.
//! An instance that is killed disappears when its TTL expires.
//!
//! ```text
//! cargo run -p trimaran-client --example registry 10.0.0.1:80
//! cargo run -p trimaran-client --example registry 10.0.0.2:80
//! ```

use std::pin::pin;
use std::time::Duration;
use trimaran_client::{Client, Entry, Error};

const SERVICE: &str = "services/web/";

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::var("TRIMARAN_ENDPOINTS").unwrap_or("127.0.0.1:2379".into());
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:8080".into());
    let client = Client::new([endpoints])?;
    let mut stop = pin!(tokio::signal::ctrl_c());
    loop {
        let lease = client.lease(Duration::from_secs(5)).await?;
        client.put(format!("{SERVICE}{address}"), &address).lease(lease.id()).await?;
        tokio::select! {
            failed = discover(&client) => return failed,
            () = lease.lost() => println!("the registration has expired; registering again"),
            _ = &mut stop => return lease.revoke().await,
        }
    }
}

async fn discover(client: &Client) -> Result<(), Error> {
    let mut changes = client.watch(SERVICE).prefix().await?;
    loop {
        let live = client.get(SERVICE).prefix().await?.entries;
        println!("live: {:?}", live.iter().map(Entry::value_text).collect::<Vec<_>>());
        changes.next().await?;
    }
}
