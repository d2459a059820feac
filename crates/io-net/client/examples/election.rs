//! Leader election: of all running copies, one leads. Stop the leader with Ctrl-C, and the next one takes over at once.
//! Kill it, and the next one takes over after the TTL.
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
        // The leader's work goes here, as one more branch, so that it ends with the leadership.
        tokio::select! {
            () = leadership.lost() => println!("{name} has lost the leadership"),
            _ = &mut stop => return leadership.release().await,
        }
    }
}
