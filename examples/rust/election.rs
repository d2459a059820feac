//! Campaigns under the name given as its argument. While it is the leader, it updates the key
//! `scheduler-status` once a second. Ctrl-C makes it resign.

use std::pin::pin;
use std::time::Duration;
use tokio::time::sleep;
use trimaran_client::{Client, Error, Lock};
use trimaran_examples::cluster;

// ANCHOR: election
#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let name = std::env::args().nth(1).ok_or("usage: election NAME")?;
    let client = cluster().build()?;
    let mut stop = pin!(tokio::signal::ctrl_c());
    // Campaign again, with a new lease, whenever a campaign or a term ends.
    loop {
        let error = match client.campaign("scheduler", &name).until(&mut stop).await {
            Ok(None) => return Ok(()),
            // The first branch to finish cancels the others, so the work stops with the lease.
            Ok(Some(leadership)) => tokio::select! {
                error = lead(&client, &name, &leadership) => error,
                () = leadership.lost() => Error::LeaseLost,
                // Resigning lets the next candidate take over without waiting for the TTL.
                _ = &mut stop => return Ok(leadership.release().await?),
            },
            Err(error) => error,
        };
        println!("not the leader: {error}");
        sleep(Duration::from_secs(1)).await;
    }
}

/// Does the leader's work until a write fails.
async fn lead(client: &Client, name: &str, leadership: &Lock) -> Error {
    println!("elected with token {}", leadership.fence());
    let status = format!("{name} {}", leadership.fence());
    loop {
        // A leader may have been replaced without knowing it yet, so every write checks the token.
        match client.put("scheduler-status", &status).when(leadership.held()).await {
            Ok(response) if response.succeeded => sleep(Duration::from_secs(1)).await,
            Ok(_) => return Error::LeaseLost,
            Err(error) => return error,
        }
    }
}
// ANCHOR_END: election
