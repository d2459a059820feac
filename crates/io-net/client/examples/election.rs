//! Leader election: one of the running instances becomes the leader. If you stop the leader with
//! Ctrl-C, the next instance takes over immediately. If you kill it, the next instance takes over
//! when the TTL expires.
//!
//! ```text
//! cargo run -p trimaran-client --example election alice
//! cargo run -p trimaran-client --example election bob
//! ```

use std::pin::pin;
use std::time::Duration;
use trimaran_client::{Client, Error};

const ELECTION: &str = "scheduler";

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::var("TRIMARAN_ENDPOINTS").unwrap_or("127.0.0.1:2379".into());
    let name = std::env::args().nth(1).unwrap_or(format!("process {}", std::process::id()));
    let client = Client::new([endpoints])?;
    let mut stop = pin!(tokio::signal::ctrl_c());
    loop {
        if let Some(leader) = client.leader(ELECTION).await? {
            println!("{name} waits behind {}", leader.value_text());
        }
        let campaign = client.campaign(ELECTION, &name).ttl(Duration::from_secs(5));
        let Some(leadership) = campaign.until(&mut stop).await? else { return Ok(()) };
        println!("{name} leads");
        // Add the leader's work as another branch here, so that it is cancelled when leadership is
        // lost.
        tokio::select! {
            () = leadership.lost() => println!("{name} has lost leadership"),
            _ = &mut stop => return leadership.release().await,
        }
    }
}
