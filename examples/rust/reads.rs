//! Writes the key `clock` once a second, and reads it back at three consistency levels.

use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};
use trimaran_client::Consistency;
use trimaran_examples::cluster;

// ANCHOR: reads
#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // A client and its clones form one session, and keep track of its token.
    let client = cluster().timeout(Duration::from_secs(2)).build()?;
    loop {
        match client.put("clock", UNIX_EPOCH.elapsed()?.as_secs().to_string()).await {
            Ok(response) => println!("write: revision {}", response.revision),
            Err(error) => println!("write: not acknowledged: {error}"),
        }
        for level in ["session", "bounded=1s", "linearizable<200ms,eventual"] {
            match client.get("clock").consistency(level.parse::<Consistency>()?).await {
                Ok(found) => {
                    let served = found.served.level;
                    println!("{level}: revision {}, served as {served}", found.revision);
                }
                Err(error) => println!("{level}: failed: {error}"),
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
// ANCHOR_END: reads
