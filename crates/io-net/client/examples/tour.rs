//! Runs the examples from the README. A test checks that the two stay in sync.

#![allow(clippy::indexing_slicing, reason = "the assertions may panic")]

use std::time::Duration;
use trimaran_client::{Client, Condition, Consistency, Error, Event, Level, Policy, SessionToken};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("TRIMARAN_ENDPOINTS").unwrap_or("127.0.0.1:2379".into());
    let client = Client::new([&endpoints])?;
    let other = Client::new([&endpoints])?;
    keys(&client).await?;
    transactions(&client).await?;
    watches(&client).await?;
    coordination(&client).await?;
    levels(&client, &other).await?;
    errors(&client).await;
    // This fails unless the three TLS files exist in the working directory.
    println!("settings: {:?}", settings().map(drop));
    Ok(())
}

async fn keys(client: &Client) -> Result<(), Error> {
    let revision: i64 = client.put("fruit/apple", "red").await?.revision;
    client.put("fruit/lime", 7.to_string()).timeout(Duration::from_secs(30)).await?;

    let found = client.get("fruit/").prefix().await?;
    for entry in &found.entries {
        // `entry.key` and `entry.value` hold the raw bytes.
        println!("{} = {}", entry.key_text(), entry.value_text());
    }
    assert_eq!(found.entries[0].mod_revision, revision);

    assert_eq!(client.delete("fruit/").prefix().await?.deleted, 2);
    assert_eq!(client.get("fruit/apple").await?.value_text(), None);
    Ok(())
}

async fn transactions(client: &Client) -> Result<(), Error> {
    client.put("state", "idle").await?;
    let swap = client.put("state", "busy").when(Condition::value("state", "idle")).await?;
    assert!(swap.succeeded);

    // Read-modify-write, retried if another client changes the key first.
    loop {
        let found = client.get("visits").await?;
        let visits: u64 = found.value_text().and_then(|text| text.parse().ok()).unwrap_or(0);
        let untouched = found.entry().map_or(Condition::absent("visits"), Condition::unchanged);
        if client.put("visits", (visits + 1).to_string()).when(untouched).await?.succeeded {
            break;
        }
    }

    // A transaction runs any number of conditions and operations atomically.
    let outcome = client
        .txn()
        .when(Condition::absent("state"))
        .then(client.put("state", "idle"))
        .then(client.delete("visits"))
        .otherwise(client.get("state"))
        .await?;
    assert!(!outcome.succeeded);
    assert_eq!(outcome.gets[0][0].value_text(), "busy");
    Ok(())
}

async fn watches(client: &Client) -> Result<(), Error> {
    let mut watch = client.watch("jobs/").prefix().await?;
    client.put("jobs/1", "build").await?;
    client.delete("jobs/1").await?;
    for _ in 0..2 {
        match watch.next().await? {
            Event::Put(entry) => println!("{} is {}", entry.key_text(), entry.value_text()),
            Event::Delete(entry) => println!("{} is gone", entry.key_text()),
        }
    }
    Ok(())
}

async fn coordination(client: &Client) -> Result<(), Error> {
    let lease = client.lease(Duration::from_secs(10)).await?;
    client.put("workers/1", "alive").lease(lease.id()).await?;
    lease.revoke().await?;
    assert!(client.get("workers/1").await?.entries.is_empty());

    // Wait for the lock, then pass its fencing token to the resource that it protects.
    let lock = client.lock("locks/backup").await?;
    let token: i64 = lock.fence();
    let write = client.put("backup/token", token.to_string()).when(lock.held()).await?;
    assert!(write.succeeded);

    // Give up if the lock is not acquired in time.
    let limit = tokio::time::sleep(Duration::from_millis(100));
    assert!(client.lock("locks/backup").until(limit).await?.is_none());
    lock.release().await?;

    // An election is a lock whose holder publishes a value.
    let leadership = client.campaign("primary", "10.0.0.1:80").await?;
    let leader = client.leader("primary").await?;
    assert_eq!(leader.map(|entry| entry.value_text()).as_deref(), Some("10.0.0.1:80"));
    leadership.release().await
}

async fn levels(client: &Client, other: &Client) -> Result<(), Box<dyn std::error::Error>> {
    client.put("cart", "2 items").await?;
    let own = client.get("cart").consistency(Level::Session).await?;
    assert_eq!(own.value_text().as_deref(), Some("2 items"));

    let recent = client.get("cart").consistency(Level::bounded(Duration::from_secs(1))).await?;
    let age: Option<Duration> = recent.served.age;
    println!("{} served {}, at most {age:?} old", recent.served.endpoint, recent.served.level);

    let adaptive: Consistency = "linearizable<20ms,session<5ms,eventual".parse()?;
    println!("got {}", client.get("cart").consistency(adaptive).await?.served.level);

    // Another process can continue the session, for example with a token stored in a cookie.
    let other = other.new_session();
    if let Some(cookie) = client.session_token().map(|token| token.to_string()) {
        other.resume_session(cookie.parse::<SessionToken>()?);
    }
    let there = other.get("cart").consistency(Level::Session).await?;
    assert_eq!(there.value_text().as_deref(), Some("2 items"));
    Ok(())
}

fn settings() -> Result<Client, Error> {
    Client::builder(["db1:2379", "db2:2379", "db3:2379"])
        .ca_file("ca.crt") // enables TLS; without this, `https://` uses the system's CAs
        .certificate("app.crt", "app.key") // if the cluster requires client certificates
        .user("app", "secret")
        .keyspace("shop") // default: `default`
        .timeout(Duration::from_secs(2)) // per call, including retries; default: 5 s
        .consistency(Level::Session) // for gets; default: linearizable
        .policy(Policy::Nearest) // default: the leader, and `TwoChoices` for weaker reads
        .build()
}

async fn errors(client: &Client) {
    match client.put("order/17", "paid").await {
        Ok(_) => println!("written"),
        Err(Error::UnknownOutcome { .. }) => println!("the write may or may not have been applied"),
        Err(Error::Unreachable { .. } | Error::Unavailable { .. }) => println!("try again later"),
        Err(error) => println!("not written: {error}"),
    }
}
