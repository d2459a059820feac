//! Reads lines of the form `CUSTOMER ORDER` from standard input, and records each order exactly
//! once in the sharded keyspace `shop`. At the end, it prints each customer's order count.

use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use trimaran_client::{Client, Condition};
use trimaran_examples::cluster;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

// ANCHOR: shards
#[tokio::main]
async fn main() -> Result<()> {
    let client = cluster().keyspace("shop").build()?;

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let (customer, order) = line.split_once(' ').ok_or("expected CUSTOMER ORDER")?;
        record(&client, customer, order).await?;
        println!("recorded {customer} {order}");
    }

    // This range spans all shards, so it is not a snapshot of a single point in time.
    for entry in client.get("customers/").prefix().await?.entries {
        if entry.key.ends_with(b"/count") {
            println!("{}={}", entry.key_text(), entry.value_text());
        }
    }
    Ok(())
}

/// Stores an order and increments the customer's count, unless the order already exists.
async fn record(client: &Client, customer: &str, order: &str) -> Result<()> {
    // Both keys start with customers/CUSTOMER/, so they are in the same shard.
    let order_key = format!("customers/{customer}/orders/{order}");
    let count_key = format!("customers/{customer}/count");
    loop {
        let current = client.get(&count_key).await?;
        let count: u64 = current.value_text().map_or(Ok(0), |text| text.parse())?;
        // The client retries this during a failover. If the outcome is still unknown at the
        // timeout, it is safe to record the order again, because of the first condition.
        let response = client
            .txn()
            .when(Condition::absent(&order_key))
            .when(current.entry().map_or(Condition::absent(&count_key), Condition::unchanged))
            .then(client.put(&order_key, "placed"))
            .then(client.put(&count_key, (count + 1).to_string()))
            .otherwise(client.get(&order_key))
            .await?;
        if response.succeeded || !response.gets[0].is_empty() {
            return Ok(());
        }
        // Another client changed the count first, so read it again.
    }
}
// ANCHOR_END: shards
