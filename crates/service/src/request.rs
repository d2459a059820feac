//! The request and response types of all services.

use crate::counter::{self, Count};
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::prng::Prng;
use bytes::Bytes;
pub use kv::command::LeaseStatus;
use kv::command::{Alarm, Changes, KvError, LeaseGrant, Reply};
/// Types that all services share.
pub use kv::command::{ClientId, Envelope, KeyRange, Level, RequestError};
pub use kv::machine::fingerprint_keys;
use kv::scan::Scan;
pub use kv::touch::{Access, Need};
use kv::watch::WatchFilter;

/// The service that a keyspace runs. The discriminants are stored in the cluster metadata.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[repr(u8)]
pub enum ServiceKind {
    /// etcd's data model.
    #[default]
    Etcd = 0,
    /// A counter.
    Counter = 1,
}

/// A change to a service's state: the content of a log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// An etcd command.
    Etcd(kv::command::Command),
    /// An addition to a counter.
    Counter(counter::Add),
}

/// A read request to a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    /// etcd: pairs.
    Kv(kv::command::Query),
    /// etcd: renews a lease or reads its remaining TTL. Only the leader can answer.
    Lease(LeaseQuery),
    /// etcd: the keys attached to a lease, returned together with the status that the leader reported.
    LeaseKeys(LeaseQuery, LeaseStatus),
    /// etcd: the ids of all leases.
    Leases,
    /// etcd: which of these leases have ended or never existed. Sent between shards.
    EndedLeases(Vec<i64>),
    /// etcd: the alarms that are raised.
    Alarms,
    /// etcd: a hash of the pairs as of a revision; `None` is the newest.
    HashKv(Option<Revision>),
    /// Counter: the current value.
    Count,
}

/// The wildcard id that selects the keys of all leases. No lease has this id.
pub const ALL_LEASES: i64 = 0;

/// A keep-alive or time-to-live request for a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseQuery {
    /// The lease id.
    pub id: i64,
    /// Whether to restart the TTL.
    pub renew: bool,
}

/// A service's response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// etcd: the reply to a command or a read.
    Kv(Reply),
    /// etcd: a large range, which the caller reads in parts.
    Scan(Box<Scan>),
    /// etcd: a lease, renewed or not.
    Lease {
        /// The status according to the leader.
        status: LeaseStatus,
        /// The attached keys in order; empty for a renewal.
        keys: Vec<Bytes>,
    },
    /// etcd: the ids of leases.
    Leases(Vec<i64>),
    /// etcd: the alarms that are raised.
    Alarms(Vec<Alarm>),
    /// etcd: a hash of the pairs.
    HashKv {
        /// The keyspace's revision.
        revision: Revision,
        /// The hash, or why there is none.
        hash: Result<u64, KvError>,
        /// The revision that was hashed.
        at: Revision,
        /// The revision of the last compaction, if there was one.
        compacted: Option<Revision>,
    },
    /// Counter: the current value.
    Count(Count),
}

/// Selects the changes that a watch receives. The `Ord` implementation is arbitrary.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Filter {
    /// Changes to etcd keys.
    Etcd(WatchFilter),
    /// Every change of a counter.
    Counter,
}

/// One change of a service's state. A clone shares its keys and values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// A change to an etcd key.
    Etcd(kv::command::Change),
    /// A new value of a counter.
    Counter(Count),
}

/// A batch of watch events: whole revisions in order, shared by all watches that receive the same batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchChanges {
    /// Changes to etcd keys.
    Etcd(Arc<[Changes]>),
    /// Successive values of a counter.
    Counter(Arc<[Count]>),
}

impl ServiceKind {
    /// The kind with this discriminant.
    #[must_use]
    pub const fn from_u8(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Etcd),
            1 => Some(Self::Counter),
            _ => None,
        }
    }
}

impl Command {
    /// The body of the log entry.
    #[must_use]
    pub fn encode(&self, envelope: &Envelope) -> Bytes {
        match self {
            Self::Etcd(command) => kv::encode::encode(envelope, command),
            Self::Counter(add) => add.encode(envelope),
        }
    }

    /// Fills in what the client left open and replicas must agree on: a lease without an id gets a random one, and
    /// its TTL is raised to at least `lease_floor_s` seconds.
    pub fn complete(&mut self, prng: &mut Prng, lease_floor_s: u64) {
        if let Self::Etcd(kv::command::Command::LeaseGrant(LeaseGrant { id, ttl_s })) = self {
            if *id == 0 {
                *id = new_lease(prng);
            }
            // A TTL of 0 marks a reference to a lease that another shard times.
            if *ttl_s > 0 {
                *ttl_s = (*ttl_s).max(lease_floor_s);
            }
        }
    }

    /// Assigns the lease id in a sharded keyspace. The id determines the owning shard, so clients may not choose it.
    pub fn complete_for_shards(&mut self, prng: &mut Prng) -> Result<(), RequestError> {
        if let Self::Etcd(kv::command::Command::LeaseGrant(LeaseGrant { id, .. })) = self {
            if *id != 0 {
                return Err(RequestError::LeaseIdTaken);
            }
            *id = new_lease(prng);
        }
        Ok(())
    }

    /// Calls `need` for each required permission.
    pub fn each_need(&self, mut need: impl FnMut(Need)) {
        match self {
            Self::Etcd(command) => command.each_need(need),
            Self::Counter(_) => need(Need::User),
        }
    }

    /// The name of the operation.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Etcd(command) => command.name(),
            Self::Counter(_) => "Add",
        }
    }

    /// The command after which a shard of `service` rejects all requests that were authorized before this auth
    /// revision. `None` only for a service that no client API exposes.
    #[must_use]
    pub const fn fence(service: ServiceKind, revision: u64) -> Option<Self> {
        match service {
            ServiceKind::Etcd => Some(Self::Etcd(kv::command::Command::Fence { revision })),
            ServiceKind::Counter => None,
        }
    }

    /// Whether this is a [`Command::fence`].
    #[must_use]
    pub const fn is_fence(&self) -> bool {
        match self {
            Self::Etcd(command) => matches!(command, kv::command::Command::Fence { .. }),
            Self::Counter(_) => false,
        }
    }

    /// The lease that the command revokes, if any.
    #[must_use]
    pub const fn ends_lease(&self) -> Option<i64> {
        match self {
            Self::Etcd(kv::command::Command::LeaseRevoke { id }) => Some(*id),
            _ => None,
        }
    }

    /// Whether the command needs no space and so runs even when the quota is exhausted.
    #[must_use]
    pub fn is_free(&self) -> bool {
        match self {
            Self::Etcd(command) => kv::quota::cost(command) == 0,
            Self::Counter(_) => true,
        }
    }

    /// The most bytes that applying the command stores beyond its own size.
    #[must_use]
    pub fn copied_bytes(&self) -> usize {
        match self {
            Self::Etcd(command) => kv::quota::copied_bytes(command),
            Self::Counter(_) => 0,
        }
    }

    /// Whether the response waits until the compacted data has been freed.
    #[must_use]
    pub const fn waits_for_sweep(&self) -> bool {
        matches!(self, Self::Etcd(kv::command::Command::Compact(compact)) if compact.physical)
    }

    /// Whether the answer may be as large as the whole state.
    #[must_use]
    pub fn has_large_response(&self) -> bool {
        matches!(self, Self::Etcd(command) if command.has_large_response())
    }
}

/// A fresh random lease id.
fn new_lease(prng: &mut Prng) -> i64 {
    (prng.next() >> 1).max(1).cast_signed()
}

impl Answer {
    /// Why the service rejected the request, if it did.
    #[must_use]
    pub fn error(&self) -> Option<KvError> {
        match self {
            Self::Kv(reply) => reply.result.as_ref().err().copied(),
            Self::HashKv { hash, .. } => hash.err(),
            Self::Scan(_)
            | Self::Lease { .. }
            | Self::Leases(_)
            | Self::Alarms(_)
            | Self::Count(_) => None,
        }
    }
}

impl Query {
    /// The service that answers it.
    #[must_use]
    pub const fn service(&self) -> ServiceKind {
        match self {
            Self::Kv(_)
            | Self::Lease(_)
            | Self::LeaseKeys(..)
            | Self::Leases
            | Self::EndedLeases(_)
            | Self::Alarms
            | Self::HashKv(_) => ServiceKind::Etcd,
            Self::Count => ServiceKind::Counter,
        }
    }

    /// Calls `need` for each required permission.
    pub fn each_need(&self, mut need: impl FnMut(Need)) {
        match self {
            Self::Kv(query) => query.each_need(need),
            Self::Lease(LeaseQuery { id, renew: true }) => need(Need::Lease(*id, Access::WRITE)),
            Self::Lease(LeaseQuery { id, renew: false }) => need(Need::Lease(*id, Access::READ)),
            Self::Leases => need(Need::Lease(ALL_LEASES, Access::READ)),
            Self::Alarms | Self::Count => need(Need::User),
            Self::HashKv(_) => need(Need::Root),
            Self::LeaseKeys(..) | Self::EndedLeases(_) => need(Need::Node),
        }
    }

    /// Whether only the leader can answer it, from what it keeps in memory.
    #[must_use]
    pub const fn is_for_leader(&self) -> bool {
        matches!(self, Self::Lease(_))
    }

    /// The follow-up query that completes the leader's response, if one is needed.
    #[must_use]
    pub fn after_leader(&self, answer: &Answer) -> Option<Self> {
        match (self, answer) {
            (Self::Lease(request), Answer::Lease { status, .. })
                if !request.renew && status.ttl_s > 0 =>
            {
                Some(Self::LeaseKeys(*request, *status))
            }
            _ => None,
        }
    }

    /// Whether a single response may be as large as the whole state. `in_parts`: large ranges can be streamed.
    #[must_use]
    pub fn has_large_response(&self, in_parts: bool) -> bool {
        let Self::Kv(query) = self else { return false };
        !(in_parts && query.is_read_in_parts()) && query.has_large_response()
    }
}

impl Change {
    /// The key by which watches find it; see [`Filter::keys`].
    #[must_use]
    pub fn key(&self) -> &[u8] {
        match self {
            Self::Etcd(change) => change.kv.key(),
            Self::Counter(_) => &[],
        }
    }

    /// The revision that it belongs to.
    #[must_use]
    pub fn revision(&self) -> Revision {
        match self {
            Self::Etcd(change) => change.kv.modified(),
            Self::Counter(count) => count.revision,
        }
    }

    /// The bytes of the keys and values that it keeps in memory.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Etcd(change) => change.bytes(),
            Self::Counter(_) => 0,
        }
    }
}

impl Filter {
    /// A range that holds the key of every change that the watch may want.
    #[must_use]
    pub fn keys(&self) -> KeyRange {
        match self {
            Self::Etcd(filter) => filter.range.clone(),
            Self::Counter => KeyRange::From(Bytes::new()),
        }
    }

    /// Makes a batch of those `changes` that the watch wants. They must be whole revisions, in order.
    pub fn select<'a>(&self, changes: impl Iterator<Item = &'a Change>) -> WatchChanges {
        match self {
            Self::Etcd(filter) => {
                let wanted = changes.filter_map(|change| match change {
                    Change::Etcd(change) => filter.wants(change).then(|| filter.trim(change)),
                    Change::Counter(_) => None,
                });
                let wanted: Vec<_> = wanted.collect();
                let revisions = wanted.chunk_by(|a, b| a.kv.modified() == b.kv.modified());
                let batches = revisions.filter_map(|changes| {
                    let revision = changes.first()?.kv.modified();
                    Some(Changes { revision, changes: changes.into() })
                });
                WatchChanges::Etcd(batches.collect())
            }
            Self::Counter => {
                let counts = changes.filter_map(|change| match change {
                    Change::Counter(count) => Some(*count),
                    Change::Etcd(_) => None,
                });
                WatchChanges::Counter(counts.collect())
            }
        }
    }

    /// Calls `need` for each permission that the watch requires.
    pub fn each_need(&self, mut need: impl FnMut(Need)) {
        match self {
            Self::Etcd(filter) => need(Need::Keys(Cow::Borrowed(&filter.range), Access::READ)),
            Self::Counter => need(Need::User),
        }
    }
}

impl WatchChanges {
    /// Whether there is nothing in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Etcd(changes) => changes.is_empty(),
            Self::Counter(changes) => changes.is_empty(),
        }
    }
}

impl From<kv::command::Command> for Command {
    fn from(command: kv::command::Command) -> Self {
        Self::Etcd(command)
    }
}
