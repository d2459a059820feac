//! Implements locks and elections as a queue of keys under a name, each attached to its owner's lease. The oldest key
//! holds the lock, and every other key waits for its predecessor.
//!
//! ```text
//!   backup/694d81417a2ec109   created at 17   has it
//!   backup/694d81417a2ec10e   created at 19   waits for the one above
//! ```
//!
//! etcd's clients use the same layout, so they can share a queue with this client.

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

/// The options of a lock or a campaign, from [`Client::lock`] or [`Client::campaign`]. `.await` waits without a
/// deadline and gives the [`Lock`]. Waiters get it in the order of their arrival.
///
/// Dropping the future leaves the queue in the background. If the cluster is out of reach for longer than the client's
/// timeout, the wait may end with an error.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct LockRequest {
    queue: Queue,
    value: Bytes,
    ttl: Duration,
}

/// A lock that this client holds, or its leadership of an election.
///
/// A holder that is paused or cut off for longer than the TTL loses the lock, and may notice too late. Protect writes
/// to the store with [`Lock::held`], and other resources with [`Lock::fence`]. Dropping the lock releases it in the
/// background; call [`Lock::release`] before the program ends, or the next waiter waits for the TTL.
#[derive(Debug)]
#[must_use = "dropping a lock releases it"]
pub struct Lock {
    lease: Lease,
    key: Bytes,
    fence: i64,
}

/// The successive leaders of an election, from [`Client::leaders`].
#[derive(Debug)]
pub struct Leaders {
    queue: Queue,
    /// The create and mod revisions of the leader key that was returned last.
    last_reported: Option<(i64, i64)>,
}

/// The keys below a name.
#[derive(Clone, Debug)]
struct Queue {
    client: Client,
    prefix: Vec<u8>,
}

impl Client {
    /// Acquires the lock `name`. It uses the keys below `name/`, which must be in one shard. It is not reentrant.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> LockRequest {
        self.campaign(name, "")
    }

    /// Campaigns to lead the election `name`. An election is a lock whose holder publishes a value, such as its
    /// address, which [`Client::leader`] and [`Client::leaders`] return.
    pub fn campaign(&self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> LockRequest {
        LockRequest { queue: Queue::new(self, name), value: copy(value), ttl: TTL }
    }

    /// Returns the entry of the current leader of the election `name`; `None` if nobody campaigns.
    pub async fn leader(&self, name: impl AsRef<[u8]>) -> Result<Option<Entry>, Error> {
        Ok(Queue::new(self, name).first().await?.entries.pop())
    }

    /// Observes the leaders of the election `name`. Nothing is sent before the first [`Leaders::next`].
    #[must_use]
    pub fn leaders(&self, name: impl AsRef<[u8]>) -> Leaders {
        Leaders { queue: Queue::new(self, name), last_reported: None }
    }

    /// A linearizable read, whatever the client's default is: a stale one could give a lock to two holders.
    fn get_current(&self, key: &[u8]) -> Get {
        self.get(key).consistency(Consistency::LINEARIZABLE)
    }
}

impl LockRequest {
    /// Sets how long the lock outlives a holder that has crashed or is cut off. The default is 10 s.
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Waits for the lock until `give_up` completes, such as `tokio::time::sleep(limit)`. Then it leaves the queue and
    /// returns `None`.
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

    /// Creates the key, and returns its create revision. It keeps trying, because a restored keyspace delays its locks. If the
    /// cluster is out of reach, the loss of the lease ends that.
    async fn enqueue(&self, key: &[u8], lease: i64) -> Result<i64, Error> {
        let client = &self.queue.client;
        let put = client.put(key, &self.value).lease(lease).when(Condition::absent(key));
        // Covering the whole queue makes the transaction fail if the queue spans several shards.
        let put = put.otherwise(self.queue.oldest());
        let response = through_outage(Duration::MAX, || put.clone(), |_| {}).await?;
        if response.succeeded {
            return Ok(response.revision);
        }
        // An earlier attempt has created it.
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
        // The own key may have been deleted during the wait.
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
    /// The fencing token: the create revision of the holder's key, which exceeds that of every earlier holder. A
    /// protected resource should reject a request with a lower token than the highest that it has seen.
    #[must_use]
    pub const fn fence(&self) -> i64 {
        self.fence
    }

    /// The condition that this holder still has the lock, for [`Put::when`](crate::Put::when) and transactions.
    #[must_use]
    pub fn held(&self) -> Condition {
        Condition::created_at(&self.key, self.fence)
    }

    /// The holder's key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// The lock's own lease. Keys that are attached to it are deleted with the lock.
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Returns when another client may hold the lock: its key was deleted, or its lease is [lost](Lease::lost).
    /// Cancel safe.
    pub async fn lost(&self) {
        let deleted = async {
            // While the cluster does not answer, the lease decides.
            while self.wait_for_deletion().await.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            () = deleted => {}
            () = self.lease.lost() => {}
        }
    }

    /// Releases the lock, or resigns from the election. [`Error::LeaseLost`] means that its lease had ended before.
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
    /// Returns the entry of the current leader, then waits for the leader or its value to change. Rapid changes are
    /// coalesced. Cancel safe.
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

    /// A request for the oldest key.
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

/// Waits for a `wanted` event. Also returns if the history is compacted or the watch does not open in time, so the
/// caller must read the state again.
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
