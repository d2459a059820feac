//! Implements locks and elections as a queue of keys under a common prefix.
//!
//! Each key is attached to its owner's lease. The owner of the oldest key holds the lock, and every
//! other owner waits for the preceding key to be deleted.
//!
//! ```text
//!   backup/694d81417a2ec109   created at revision 17   holds the lock
//!   backup/694d81417a2ec10e   created at revision 19   waits for the key above
//! ```
//!
//! etcd clients use the same layout, so they can share a lock with this client.

use crate::client::Client;
use crate::error::Error;
use crate::keys::condition::Condition;
use crate::keys::entry::{Entry, copy};
use crate::keys::get::{Get, GetResponse};
use crate::keys::watch::{Event, WatchRequest};
use crate::recipes::lease::Lease;
use crate::retry::call::through_outage;
use base::consistency::Consistency;
use bytes::Bytes;
use client_core::RETRY_PAUSE;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use std::pin::Pin;
use std::time::Duration;

/// The default TTL of a lock's lease.
const TTL: Duration = Duration::from_secs(10);

/// A request to acquire a lock or win an election, created by [`Client::lock`] or
/// [`Client::campaign`].
///
/// Awaiting it waits indefinitely and returns the [`Lock`]. Waiters acquire the lock in the order
/// in which they arrived. If the future is dropped, the client leaves the queue in the background.
///
/// The wait may fail if the cluster is unreachable for longer than the client's timeout.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct LockRequest {
    queue: Queue,
    value: Bytes,
    ttl: Duration,
}

/// A lock held by this client, or its leadership in an election.
///
/// A holder that is paused or partitioned for longer than the TTL loses the lock, and may not
/// notice in time. Guard writes to the store with [`Lock::held`], and access to external resources
/// with [`Lock::fence`].
///
/// Dropping the lock releases it in the background. Call [`Lock::release`] before the process
/// exits, or the next waiter will have to wait for the TTL to expire.
#[derive(Debug)]
#[must_use = "dropping a lock releases it"]
pub struct Lock {
    lease: Lease,
    key: Bytes,
    fence: i64,
}

/// An observer of the leader changes in an election, created by [`Client::leaders`].
#[derive(Debug)]
pub struct Leaders {
    queue: Queue,
    /// The create and mod revisions of the most recently returned leader key.
    last_reported: Option<(i64, i64)>,
}

/// The queue of keys under the name of a lock or election.
#[derive(Clone, Debug)]
struct Queue {
    client: Client,
    prefix: Vec<u8>,
}

impl Client {
    /// Acquires the lock called `name`.
    ///
    /// The lock uses the keys under `name/`, which must all be in the same shard. It is not
    /// reentrant.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> LockRequest {
        self.campaign(name, "")
    }

    /// Campaigns for leadership in the election called `name`.
    ///
    /// An election is a lock whose holder publishes a value, such as its address. Other clients can
    /// read the value with [`Client::leader`] and [`Client::leaders`].
    pub fn campaign(&self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> LockRequest {
        LockRequest { queue: Queue::new(self, name), value: copy(value), ttl: TTL }
    }

    /// Returns the entry of the current leader in the election called `name`, or `None` if there
    /// are no candidates.
    pub async fn leader(&self, name: impl AsRef<[u8]>) -> Result<Option<Entry>, Error> {
        Ok(Queue::new(self, name).first().await?.entries.pop())
    }

    /// Observes the leader changes in the election called `name`. No request is sent until the
    /// first call to [`Leaders::next`].
    #[must_use]
    pub fn leaders(&self, name: impl AsRef<[u8]>) -> Leaders {
        Leaders { queue: Queue::new(self, name), last_reported: None }
    }

    /// Creates a linearizable read regardless of the client's default, because a stale read could
    /// grant a lock to two holders.
    fn get_current(&self, key: &[u8]) -> Get {
        self.get(key).consistency(Consistency::LINEARIZABLE)
    }
}

impl LockRequest {
    /// Sets the TTL of the lock's lease, which is how long the lock remains held after its holder
    /// crashes or is partitioned. The default is 10 seconds.
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Waits for the lock until the `give_up` future completes, for example
    /// `tokio::time::sleep(limit)`. If `give_up` completes first, leaves the queue and returns
    /// `None`.
    pub async fn until(self, give_up: impl Future) -> Result<Option<Lock>, Error> {
        let lease = self.queue.client.lease(self.ttl).await?;
        let key = [&self.queue.prefix, format!("{:x}", lease.id()).as_bytes()].concat();
        let outcome = tokio::select! {
            biased;
            _ = give_up => Ok(None),
            () = lease.lost() => Err(Error::LeaseLost),
            fence = self.wait_for_turn(&key, lease.id()) => fence.map(Some),
        };
        if let Ok(Some(fence)) = outcome {
            return Ok(Some(Lock { lease, key: key.into(), fence }));
        }
        // If this fails, the next waiter waits for the lease to expire.
        drop(lease.revoke().await);
        outcome.map(|_| None).map_err(|error| error.of_queue().of_lease())
    }

    /// Creates the key and returns its create revision. Retries indefinitely, because a restored
    /// keyspace has a lock delay. If the cluster stays unreachable, the caller stops waiting when
    /// the lease is lost.
    async fn enqueue(&self, key: &[u8], lease: i64) -> Result<i64, Error> {
        let client = &self.queue.client;
        let put = client.put(key, &self.value).lease(lease).when(Condition::absent(key));
        // Covering the whole queue makes the transaction fail if the queue spans several shards.
        let put = put.otherwise(self.queue.oldest());
        let response = through_outage(Duration::MAX, || put.clone(), |_| {}).await?;
        if response.succeeded {
            return Ok(response.revision);
        }
        // An earlier attempt already created the key.
        let own = client.get_current(key).await?;
        own.entry().map(|it| it.create_revision).ok_or(Error::LeaseLost)
    }

    /// Creates the key, waits until it is the oldest, and returns its create revision.
    async fn wait_for_turn(&self, key: &[u8], lease: i64) -> Result<i64, Error> {
        let queue = &self.queue;
        let client = &queue.client;
        let fence = self.enqueue(key, lease).await?;
        let mut predecessor = queue.oldest().descending();
        predecessor.request.max_create_revision = fence - 1;
        loop {
            let found = predecessor.clone().await?;
            let Some(last) = found.entry() else { break };
            wait_for(client.watch(&last.key).after(found.revision), is_deletion).await?;
        }
        // Our own key may have been deleted while we were waiting.
        let own = client.get_current(key).await?;
        own.entry().map(|own| own.create_revision).filter(|it| *it == fence).ok_or(Error::LeaseLost)
    }
}

impl IntoFuture for LockRequest {
    type Output = Result<Lock, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let never = std::future::pending::<()>();
        Box::pin(async { self.until(never).await?.ok_or(Error::LeaseLost) })
    }
}

impl Lock {
    /// Returns the fencing token, which is greater than the token of every previous holder. It is
    /// the create revision of the holder's key.
    ///
    /// A protected resource should reject any request whose token is lower than the highest token
    /// it has seen.
    #[must_use]
    pub const fn fence(&self) -> i64 {
        self.fence
    }

    /// Returns a condition that holds only while this client still has the lock, for use with
    /// [`Put::when`](crate::Put::when) and transactions.
    #[must_use]
    pub fn held(&self) -> Condition {
        Condition::created_at(&self.key, self.fence)
    }

    /// Returns the holder's key in the lock's queue.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the lock's lease. Keys attached to it are deleted when the lock is released.
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Waits until another client may hold the lock, because the holder's key was deleted or its
    /// lease was [lost](Lease::lost). This method is cancel safe.
    pub async fn lost(&self) {
        let deleted = async {
            // While the cluster is unreachable, rely on the lease to detect the loss.
            while self.wait_for_deletion().await.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            () = deleted => {}
            () = self.lease.lost() => {}
        }
    }

    /// Releases the lock, or resigns from the election.
    ///
    /// # Errors
    ///
    /// Returns [`Error::LeaseLost`] if the lock's lease had already expired or been revoked.
    pub async fn release(self) -> Result<(), Error> {
        self.lease.revoke().await
    }

    async fn wait_for_deletion(&self) -> Result<(), Error> {
        let client = &self.lease.client;
        loop {
            let found = client.get_current(&self.key).await?;
            if found.entry().is_none_or(|own| own.create_revision != self.fence) {
                return Ok(());
            }
            wait_for(client.watch(&self.key).after(found.revision), is_deletion).await?;
        }
    }
}

impl Leaders {
    /// Returns the entry of the current leader. Subsequent calls wait until the leader or its value
    /// changes.
    ///
    /// Rapid changes are coalesced. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Entry, Error> {
        let Queue { client, prefix } = &self.queue;
        loop {
            let mut found = self.queue.first().await?;
            let watch = match found.entries.pop() {
                None => client.watch(prefix).prefix(),
                Some(first) => {
                    let now = Some((first.create_revision, first.mod_revision));
                    if self.last_reported != now {
                        self.last_reported = now;
                        return Ok(first);
                    }
                    client.watch(first.key)
                }
            };
            wait_for(watch.after(found.revision), |_| true).await?;
        }
    }
}

impl Queue {
    fn new(client: &Client, name: impl AsRef<[u8]>) -> Self {
        Self { client: client.clone(), prefix: [name.as_ref(), b"/"].concat() }
    }

    /// Builds a request for the oldest key in the queue.
    fn oldest(&self) -> Get {
        let mut get = self.client.get_current(&self.prefix).prefix().limit(1);
        get.request.set_sort_order(SortOrder::Ascend);
        get.request.set_sort_target(SortTarget::Create);
        get
    }

    async fn first(&self) -> Result<GetResponse, Error> {
        self.oldest().await.map_err(Error::of_queue)
    }
}

const fn is_deletion(event: &Event) -> bool {
    matches!(event, Event::Delete(_))
}

/// Waits for a `wanted` event. Also returns if the history is compacted or the watch does not open
/// in time, so the caller must read the state again.
async fn wait_for(watch: WatchRequest, wanted: fn(&Event) -> bool) -> Result<(), Error> {
    let waited = async {
        let mut watch = watch.await?;
        while !wanted(&watch.next().await?) {}
        Ok(())
    };
    match waited.await {
        Err(Error::Compacted { .. } | Error::Unavailable { .. }) => Ok(()),
        outcome => outcome,
    }
}
