//! Acquires a lock, reads a line from standard input, and stores it under the key `report`,
//! provided that it still holds the lock.

use std::error::Error;
use std::io;
use trimaran_examples::cluster;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = cluster().build()?;

    // The lock has its own lease, which the client renews in the background.
    let lock = client.lock("locks/report").await?;
    println!("acquired the lock with token {}", lock.fence());

    // The lock can expire during this step.
    let report = tokio::task::spawn_blocking(read_report).await??;

    // The cluster checks the token and writes the report in one atomic step.
    if !client.put("report", report).when(lock.held()).await?.succeeded {
        return Err("the lock was lost".into());
    }
    println!("wrote the report");
    Ok(lock.release().await?)
}

fn read_report() -> io::Result<String> {
    println!("type the report and press Enter");
    io::stdin().lines().next().unwrap_or(Ok(String::new()))
}
