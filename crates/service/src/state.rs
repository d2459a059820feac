//! The replicated state of a service, identical on all replicas at the same applied index.

use crate::counter::{self, Counter};
use crate::etcd;
use crate::request::{Answer, Change, ClientId, Command, Filter, Query, ServiceKind, WatchChanges};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::codec::CodecError;
use base::{Index, KeyspaceId, NodeId, Revision};
use bytes::Bytes;
use core::fmt;
use kv::command::{Alarm, AlarmKind, KvError, Reply};
use kv::machine::Machine;
use kv::snapshot::SnapshotError;
use kv::watch::ChangesPage;
pub use kv::watch::Compacted;

/// The state of one shard.
#[derive(Clone, Debug)]
pub enum State {
    /// An etcd keyspace.
    Etcd(Box<Machine>),
    /// A counter.
    Counter(Counter),
}

/// The log holds something that this version cannot read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnknownCommand;

/// Statistics of a state, for operators and for shard placement.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Summary {
    /// It grows with every change that can be watched.
    pub revision: Revision,
    /// How many keys exist.
    pub keys: u64,
    /// Bytes that the state holds.
    pub bytes: u64,
    /// The part of `bytes` that is history, which a compaction frees.
    pub history: u64,
    /// The active alarms. They block either writes that need space or all writes.
    pub alarms: Vec<Alarm>,
}

/// A page of history, filtered for one watch.
#[derive(Clone, Debug)]
pub struct WatchPage {
    /// The matching changes.
    pub changes: WatchChanges,
    /// The revision at which to resume; above the current revision once all history was examined.
    pub next: Revision,
    /// How many keys and changes were visited: the cost of the page.
    pub visited: usize,
}

impl Summary {
    /// The active alarms, plus `NoSpace` for each node whose disk is `full`. The latter clear automatically.
    #[must_use]
    pub fn alarms_with_disks(&self, full: &[NodeId]) -> Vec<Alarm> {
        let disks = full.iter().map(|node| Alarm { member: node.0, kind: AlarmKind::NoSpace });
        let mut all: Vec<Alarm> = self.alarms.iter().copied().chain(disks).collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

impl State {
    /// The state before the first entry.
    #[must_use]
    pub fn new(kind: ServiceKind, keyspace: KeyspaceId) -> Self {
        match kind {
            ServiceKind::Etcd => Self::Etcd(Box::new(Machine::new(keyspace))),
            ServiceKind::Counter => Self::Counter(Counter::new(keyspace)),
        }
    }

    /// How far the log is applied.
    #[must_use]
    pub const fn applied(&self) -> Index {
        match self {
            Self::Etcd(machine) => machine.applied(),
            Self::Counter(counter) => counter.applied(),
        }
    }

    /// Applies the command at `index`, which the leader stamped with `clock`. A large response is built only if
    /// `is_awaited` says that a client of this node may wait for it; otherwise the result is `None`.
    pub fn apply(
        &mut self,
        index: Index,
        clock: u64,
        body: &Bytes,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Option<Answer>, UnknownCommand> {
        match self {
            Self::Etcd(machine) => {
                machine.apply_for(index, clock, body, is_awaited).map(|it| it.map(Answer::Kv)).ok()
            }
            Self::Counter(counter) => counter.apply(index, body).map(Answer::Count).map(Some).ok(),
        }
        .ok_or(UnknownCommand)
    }

    /// Passes over the entry at `index`, which holds no command.
    pub fn skip(&mut self, index: Index) {
        match self {
            Self::Etcd(machine) => machine.skip(index),
            Self::Counter(counter) => counter.skip(index),
        }
    }

    /// Whether an encoded command needs no space; `None` if [`State::apply`] could not decode it. An undecodable
    /// entry stops every replica, so call this before proposing a body from another node.
    #[must_use]
    pub fn is_free(&self, body: &Bytes) -> Option<bool> {
        match self {
            Self::Etcd(machine) => machine.cost(body).map(|cost| cost == 0),
            Self::Counter(counter) => counter.decode(body).ok().map(|_| true),
        }
    }

    /// The client and sequence number of a command, if it is numbered.
    #[must_use]
    pub fn number(&self, body: &Bytes) -> Option<(ClientId, u64)> {
        match self {
            Self::Etcd(_) => kv::encode::number(body),
            Self::Counter(_) => None,
        }
    }

    /// Reads the state as it is; `None` if the query is for another service.
    #[must_use]
    pub fn query(&self, query: &Query) -> Option<Answer> {
        match (self, query) {
            (Self::Etcd(machine), query) => etcd::query(machine, query),
            (Self::Counter(counter), Query::Count) => Some(Answer::Count(counter.count())),
            (Self::Counter(_), _) => None,
        }
    }

    /// The error response for a command of this service ([`State::takes`]) that is rejected without a log entry,
    /// because it is invalid or lacks space.
    #[must_use]
    pub fn refusal(&self, command: &Command, has_space: bool) -> Option<Answer> {
        match (self, command) {
            (Self::Etcd(machine), Command::Etcd(command)) => {
                let why = match kv::check::check(command) {
                    Ok(()) if has_space => return None,
                    Ok(()) => KvError::NoSpace,
                    Err(why) => why,
                };
                Some(Answer::Kv(Reply { revision: machine.revision(), result: Err(why) }))
            }
            _ => None,
        }
    }

    /// Whether the command is for this service and, if it is `numbered`, the service supports sequence numbers.
    #[must_use]
    pub const fn takes(&self, command: &Command, numbered: bool) -> bool {
        match self {
            Self::Etcd(_) => matches!(command, Command::Etcd(_)),
            Self::Counter(_) => matches!(command, Command::Counter(_)) && !numbered,
        }
    }

    /// Rejects a watch from a revision that is no longer kept.
    pub fn check_retained(&self, from: Revision) -> Result<(), Compacted> {
        match self {
            Self::Etcd(machine) => machine.changes_since(from).map(drop),
            Self::Counter(counter) => counter.changes(from, 1).map(drop),
        }
    }

    /// Calls `visit` for every change from revision `from` on, in order.
    pub fn each_change(
        &self,
        from: Revision,
        mut visit: impl FnMut(Change),
    ) -> Result<(), Compacted> {
        match self {
            Self::Etcd(machine) => machine.changes_since(from)?.for_each(|revision| {
                revision.changes.iter().cloned().map(Change::Etcd).for_each(&mut visit);
            }),
            Self::Counter(counter) => {
                counter.changes(from, usize::MAX)?.into_iter().map(Change::Counter).for_each(visit);
            }
        }
        Ok(())
    }

    /// The changes that match `filter` from revision `from` on, of at most `most` revisions.
    pub fn changes(
        &self,
        filter: &Filter,
        from: Revision,
        most: usize,
    ) -> Result<WatchPage, Compacted> {
        match (self, filter) {
            (Self::Etcd(machine), Filter::Etcd(filter)) => {
                let ChangesPage { batches, next, visited } = machine.changes(filter, from, most)?;
                Ok(WatchPage { changes: WatchChanges::Etcd(batches.into()), next, visited })
            }
            (Self::Counter(counter), Filter::Counter) => {
                let changes = counter.changes(from, most)?;
                let next = changes.last().map_or(counter.count().revision, |last| last.revision);
                let (next, visited) = (next.next().max(from), changes.len());
                Ok(WatchPage { changes: WatchChanges::Counter(changes.into()), next, visited })
            }
            _ => Ok(WatchPage {
                changes: WatchChanges::Etcd(Arc::new([])),
                next: self.revision().next(),
                visited: 0,
            }),
        }
    }

    /// Whether this is a query for this service.
    #[must_use]
    pub fn answers(&self, query: &Query) -> bool {
        match self {
            Self::Etcd(_) => query.service() == ServiceKind::Etcd,
            Self::Counter(_) => query.service() == ServiceKind::Counter,
        }
    }

    /// Whether a watch with this filter can be opened here.
    #[must_use]
    pub const fn can_watch(&self, filter: &Filter) -> bool {
        match self {
            Self::Etcd(_) => matches!(filter, Filter::Etcd(_)),
            Self::Counter(_) => matches!(filter, Filter::Counter),
        }
    }

    /// The minimum auth revision at which a request must have been authorised.
    #[must_use]
    pub const fn fence(&self) -> u64 {
        match self {
            Self::Etcd(machine) => machine.fence(),
            Self::Counter(_) => 0,
        }
    }

    /// The newest revision.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        match self {
            Self::Etcd(machine) => machine.revision(),
            Self::Counter(counter) => counter.count().revision,
        }
    }

    /// The current statistics.
    #[must_use]
    pub fn summary(&self) -> Summary {
        match self {
            Self::Etcd(machine) => Summary {
                revision: machine.revision(),
                keys: machine.keys(),
                bytes: machine.bytes_held(),
                history: machine.bytes_of_history(),
                alarms: machine.alarms(),
            },
            Self::Counter(counter) => {
                Summary { revision: counter.count().revision, keys: 1, ..Summary::default() }
            }
        }
    }

    /// Frees about `budget` compacted changes and returns whether more remain. Replicas may sweep at any time and
    /// rate: no response depends on it.
    pub fn sweep(&mut self, budget: usize) -> bool {
        match self {
            Self::Etcd(machine) => machine.sweep(budget),
            Self::Counter(_) => false,
        }
    }

    /// Whether there is nothing to free.
    #[must_use]
    pub fn is_swept(&self) -> bool {
        match self {
            Self::Etcd(machine) => machine.is_swept(),
            Self::Counter(_) => true,
        }
    }

    /// Bumps the revision by at least `by`, keeping the data. Used when acknowledged writes were lost, so that
    /// revisions which clients have seen are not reused.
    pub fn raise(&mut self, by: u64) {
        match self {
            Self::Etcd(machine) => machine.raise(by),
            Self::Counter(counter) => counter.raise(by),
        }
    }

    /// Resets the auth fence when this state seeds a new cluster with its own users.
    pub fn lift_fence(&mut self) {
        match self {
            Self::Etcd(machine) => machine.lift_fence(),
            Self::Counter(_) => {}
        }
    }

    /// A hash of the state, equal on all replicas at the same applied index.
    #[must_use]
    pub fn hash(&self) -> u64 {
        match self {
            Self::Etcd(machine) => machine.state_hash(),
            Self::Counter(counter) => base::checksum::hash64(&counter.encode()),
        }
    }

    /// Takes a cheap snapshot for a slow reader.
    #[must_use]
    pub fn freeze(&self) -> StateSnapshot {
        match self {
            Self::Etcd(machine) => StateSnapshot::Etcd(Box::new(machine.freeze())),
            Self::Counter(counter) => StateSnapshot::Counter {
                revision: counter.count().revision,
                chunk: Some(counter.encode()),
            },
        }
    }
}

/// A snapshot of a state, serialised chunk by chunk.
#[derive(Clone, Debug)]
pub enum StateSnapshot {
    /// An etcd keyspace.
    Etcd(Box<kv::snapshot::Frozen>),
    /// A counter.
    Counter {
        /// Its revision.
        revision: Revision,
        /// Its only chunk, until it was taken.
        chunk: Option<Bytes>,
    },
}

impl StateSnapshot {
    /// The newest revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        match self {
            Self::Etcd(frozen) => frozen.revision(),
            Self::Counter { revision, .. } => *revision,
        }
    }

    /// How many keys exist.
    #[must_use]
    pub fn keys(&self) -> u64 {
        match self {
            Self::Etcd(frozen) => frozen.keys(),
            Self::Counter { .. } => 1,
        }
    }

    /// The next chunk, in canonical order.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        match self {
            Self::Etcd(frozen) => frozen.next_chunk(),
            Self::Counter { chunk, .. } => chunk.take(),
        }
    }
}

/// A restore in progress. The first chunk determines the service.
#[derive(Debug)]
pub enum Restore {
    /// An etcd keyspace. Also the variant before the first chunk.
    Etcd(Box<kv::snapshot::SnapshotRestore>),
    /// A counter.
    Counter(Counter),
}

/// Why a snapshot could not be restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RestoreError {
    /// An etcd snapshot is invalid.
    Etcd(SnapshotError),
    /// A counter's snapshot is invalid.
    Counter(CodecError),
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Etcd(error) => error.fmt(f),
            Self::Counter(error) => write!(f, "the counter cannot be read: {error}"),
        }
    }
}

impl core::error::Error for RestoreError {}

impl Restore {
    /// Starts restoring `keyspace`.
    #[must_use]
    pub fn new(keyspace: KeyspaceId) -> Self {
        Self::Etcd(Box::new(kv::snapshot::SnapshotRestore::new(keyspace)))
    }

    /// Adds the next chunk, in canonical order.
    pub fn add(&mut self, keyspace: KeyspaceId, chunk: &Bytes) -> Result<(), RestoreError> {
        match self {
            _ if chunk.starts_with(counter::MAGIC) => {
                *self = Self::Counter(
                    Counter::restore(keyspace, chunk).map_err(RestoreError::Counter)?,
                );
                Ok(())
            }
            Self::Etcd(restore) => restore.add(chunk).map_err(RestoreError::Etcd),
            Self::Counter(_) => {
                let (what, got) = ("chunks of a counter", 2);
                Err(RestoreError::Counter(CodecError::Invalid { what, got }))
            }
        }
    }

    /// Verifies that the snapshot is complete and returns the state.
    pub fn finish(self) -> Result<State, RestoreError> {
        match self {
            Self::Etcd(restore) => {
                let machine = restore.finish().map_err(RestoreError::Etcd)?;
                Ok(State::Etcd(Box::new(machine)))
            }
            Self::Counter(counter) => Ok(State::Counter(counter)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A keyspace of a kind that cannot be read back would stop every node.
    #[test]
    fn every_kind_of_service_is_read_back() {
        let all = [ServiceKind::Etcd, ServiceKind::Counter];
        for kind in all {
            // Does not compile if a kind is missing here: add it above as well.
            match kind {
                ServiceKind::Etcd | ServiceKind::Counter => {}
            }
            assert_eq!(ServiceKind::from_u8(kind as u8), Some(kind));
        }
    }

    #[test]
    fn a_watch_of_a_counter_goes_on_from_where_there_is_nothing_yet() {
        let state = State::new(ServiceKind::Counter, KeyspaceId(7));
        let page = state.changes(&Filter::Counter, Revision::ZERO, 9).unwrap();
        assert!(page.changes.is_empty() && page.next > Revision::ZERO);
    }
}
