//! A lock with a fencing token. The first holder loses the lock without noticing, as it would
//! during a long pause. Its later writes are rejected: the store checks a transaction condition,
//! and an external resource checks the token.
//!
//! ```text
//! cargo run -p trimaran-client --example fencing
//! ```

use trimaran_client::wire::LeaseRevokeRequest;
use trimaran_client::{Client, Error, Lock};

/// A resource outside the store, such as a file server.
#[derive(Default)]
struct Storage {
    highest_fence: i64,
}

impl Storage {
    /// Accepts a write unless a higher fencing token has been seen. Returns true if the write was
    /// accepted.
    fn write(&mut self, fence: i64) -> bool {
        self.highest_fence = self.highest_fence.max(fence);
        fence == self.highest_fence
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::var("TRIMARAN_ENDPOINTS").unwrap_or("127.0.0.1:2379".into());
    let client = Client::new([endpoints])?;
    let mut storage = Storage::default();

    let alice = client.lock("locks/report").await?;
    write(&client, &mut storage, "alice", &alice).await?;

    // Simulate an expiry. The cluster revokes a lease that has not been renewed within its TTL.
    client.send(LeaseRevokeRequest { id: alice.lease().id() }).await?;

    let bob = client.lock("locks/report").await?;
    write(&client, &mut storage, "bob", &bob).await?;
    write(&client, &mut storage, "alice", &alice).await?;
    bob.release().await
}

async fn write(
    client: &Client,
    storage: &mut Storage,
    who: &str,
    lock: &Lock,
) -> Result<(), Error> {
    let in_store = client.put("report/author", who).when(lock.held()).await?.succeeded;
    let in_storage = storage.write(lock.fence());
    println!(
        "{who} with token {}: store accepts {in_store}, storage accepts {in_storage}",
        lock.fence()
    );
    Ok(())
}
