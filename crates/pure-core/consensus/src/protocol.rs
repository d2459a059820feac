//! The entry point of this crate: a replica that runs any of the three protocols.

pub use crate::message::kind::ProtocolKind;

use crate::contract::{Input, Outbox, Setup, Stable, Status, Write};
use crate::entry::{Entry, Place};
use crate::members::{Change, ChangeError, Roster, Viewer};
use crate::paxos::Paxos;
use crate::raft::Raft;
use crate::replica::Replica;
use crate::replica::elect::Elect;
pub use crate::replica::open::OpenError;
use crate::replica::replicate::Replicate;
use crate::replica::restore::Restore;
use crate::replica::role::Roles;
use crate::zab::Zab;
use alloc::vec::Vec;
use base::codec::CodecError;
use base::time::earliest;
use base::{Ballot, Index, Lsn, NodeId, Time};
use bytes::Bytes;

/// A single replica of a consensus group.
///
/// Create a replica with [`Protocol::open`] and drive it with [`Protocol::step`], as described in
/// [`crate::contract`]. A replica is deterministic: given the same configuration, persistent state
/// and inputs, it always produces the same outputs.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "one variant for each protocol")]
pub enum Protocol {
    Raft(Raft),
    Paxos(Paxos),
    Zab(Zab),
}

/// Evaluates an expression on the inner replica, whichever protocol it runs.
macro_rules! dispatch {
    ($protocol:expr, $replica:ident => $body:expr) => {
        match $protocol {
            Protocol::Raft($replica) => $body,
            Protocol::Paxos($replica) => $body,
            Protocol::Zab($replica) => $body,
        }
    };
}

impl Protocol {
    /// Opens a replica from its persistent state. Pass an empty [`Stable`] on the first start.
    pub fn open(kind: ProtocolKind, setup: Setup, stable: Stable) -> Result<Self, OpenError> {
        match kind {
            ProtocolKind::Raft => Raft::open(setup, stable).map(Self::Raft),
            ProtocolKind::Paxos => Paxos::open(setup, stable).map(Self::Paxos),
            ProtocolKind::Zab => Zab::open(setup, stable).map(Self::Zab),
        }
    }

    /// Returns the ballot and the encoded promise with which to bootstrap a group from existing
    /// data, such as a backup. A replica that had data but no promise would appear to have lost its
    /// promises.
    #[must_use]
    pub fn bootstrap(kind: ProtocolKind) -> (Ballot, Bytes) {
        match kind {
            ProtocolKind::Raft => Raft::bootstrap(),
            ProtocolKind::Paxos => Paxos::bootstrap(),
            ProtocolKind::Zab => Zab::bootstrap(),
        }
    }

    /// Strips the parts of an encoded promise that refer to the log. A replica that replaces an
    /// earlier one starts with a new log, but must still honor the rest of the promise.
    pub fn without_log(kind: ProtocolKind, promise: &Bytes) -> Result<Bytes, CodecError> {
        match kind {
            ProtocolKind::Raft => Ok(promise.clone()),
            ProtocolKind::Paxos => Paxos::without_log(promise),
            ProtocolKind::Zab => Zab::without_log(promise),
        }
    }

    /// Processes one input and adds the resulting effects to `out`. This never fails: an invalid
    /// message is dropped, and the reason is recorded in the outbox.
    pub fn step(&mut self, now: Time, input: Input, out: &mut Outbox) {
        dispatch!(self, it => it.step(now, input, out));
    }

    /// Normalizes all state that affects only timing, so that the model checker can recognize
    /// equivalent states.
    ///
    /// Sets timestamps and deadlines to `now`, reseeds the random number generator from `seed`, and
    /// renumbers LSNs relative to the durable LSN. Returns the durable LSN from before the
    /// renumbering.
    pub fn normalize_timing(&mut self, now: Time, seed: u64) -> Lsn {
        dispatch!(self, it => it.normalize_timing(now, seed))
    }

    /// Returns the protocol that this replica runs.
    #[must_use]
    pub const fn kind(&self) -> ProtocolKind {
        match self {
            Self::Raft(_) => ProtocolKind::Raft,
            Self::Paxos(_) => ProtocolKind::Paxos,
            Self::Zab(_) => ProtocolKind::Zab,
        }
    }

    /// Returns the time at which the caller must step the replica with [`Input::Timeout`], if any.
    /// Every step can change the deadline.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        dispatch!(self, it => earliest(it.deadline(), it.read_due()))
    }

    /// Returns a summary of the replica's state.
    #[must_use]
    pub fn status(&self) -> Status {
        dispatch!(self, it => it.status())
    }

    /// Returns true if a checkpoint at `place` would advance this replica without conflicting with
    /// its log. If this returns false, the caller must not restore the checkpoint, and
    /// [`Input::Restore`] would be dropped. A true result remains valid until the log is committed
    /// up to `place`.
    #[must_use]
    pub fn takes(&self, place: Place) -> bool {
        dispatch!(self, it => it.takes(place))
    }

    /// Returns the index up to which the log is durable on this node.
    ///
    /// The caller must not take a checkpoint beyond this index. If such a checkpoint were damaged,
    /// the log could not rebuild it, and the log might not even contain the matching promise.
    #[must_use]
    pub fn durable(&self) -> Index {
        dispatch!(self, it => it.core().log.durable())
    }

    /// Sets this replica's incarnation, which distinguishes it from earlier replicas on the same
    /// node. Membership entries that refer to an earlier incarnation do not apply to this replica.
    /// Call this before the first step, or as soon as the incarnation is known.
    pub fn set_incarnation(&mut self, incarnation: u64) {
        let viewer = Viewer { node: dispatch!(&self, it => it.core().me), incarnation };
        if let Self::Paxos(paxos) = self {
            paxos.view_window_as(viewer);
        }
        dispatch!(self, it => it.core_mut().log.view_as(viewer));
    }

    /// Sets the body of the first entry that this replica appends when it becomes the leader.
    ///
    /// A random body distinguishes two leaderships even if they have the same ballot, which can
    /// happen after a disk is rolled back. Under Zab, the caller must propose this entry itself.
    pub fn set_opening_body(&mut self, body: Bytes) {
        dispatch!(self, it => it.core_mut().opening_body = body);
    }

    /// Keeps the entries after the index `after` in memory for a lagging member, even if they could
    /// otherwise be evicted. These entries are called the *backlog*, and the caller is responsible
    /// for limiting its size. Passing `None` allows the next tick to evict them.
    pub fn keep_backlog(&mut self, after: Option<Index>) {
        dispatch!(self, it => it.core_mut().trim.backlog_after = after);
    }

    /// Changes [`Retention::held_bytes`](crate::contract::Retention::held_bytes), and evicts the
    /// entries that exceed it. The outbox of the previous step must have been handled.
    pub fn limit_held(&mut self, now: Time, held_bytes: usize) {
        dispatch!(self, it => {
            it.core_mut().trim.limits.held_bytes = held_bytes;
            it.trim(now, None);
        });
    }

    /// Evicts committed and durable entries until at most `bytes_max` remain, even if followers need
    /// them. Those followers then need a checkpoint. This also evicts the backlog. The outbox of the
    /// previous step must have been handled.
    pub fn evict(&mut self, bytes_max: usize) {
        let log = dispatch!(self, it => &mut it.core_mut().log);
        log.forget(log.evictable_over(bytes_max));
    }

    /// Returns the memory used by uncommitted entries, in bytes.
    #[must_use]
    pub fn uncommitted_bytes(&self) -> usize {
        match self {
            Self::Paxos(paxos) => paxos.window_bytes(),
            _ => dispatch!(self, it => it.core().log.uncommitted_bytes()),
        }
    }

    /// Returns the memory used by the committed entries in the log, including the backlog, in
    /// bytes.
    #[must_use]
    pub fn committed_bytes(&self) -> usize {
        dispatch!(self, it => it.core().log.committed_bytes())
    }

    /// Returns the memory used by the backlog, in bytes.
    #[must_use]
    pub fn backlog_bytes(&self) -> usize {
        dispatch!(self, it => it.core().log.backlog_bytes())
    }

    /// Returns the position up to which `peer` has acknowledged this leader's log as durable, or
    /// `None` if this replica is not the leader. The result can be compared with [`Self::last`] on
    /// the peer. Its ballot is zero if it is unknown.
    #[must_use]
    pub fn acknowledged(&self, peer: NodeId) -> Option<Place> {
        match self {
            Self::Raft(raft) => raft.acknowledged(peer),
            Self::Paxos(paxos) => {
                paxos.acknowledged(peer).map(|place| Place { ballot: Ballot::ZERO, ..place })
            }
            Self::Zab(zab) => zab.accepted_by(peer),
        }
    }

    /// Returns the membership history recorded in the log.
    #[must_use]
    pub fn roster(&self) -> &Roster {
        dispatch!(self, it => it.core().log.roster())
    }

    /// Checks whether this replica is the leader and would accept `change` now, without proposing
    /// it.
    pub fn would(&self, now: Time, change: Change) -> Result<(), ChangeError> {
        dispatch!(self, it => it.would(now, change))
    }

    /// Returns the members whose replication lag exceeds five seconds. The result is empty unless
    /// this replica is the leader.
    #[must_use]
    pub fn behind(&self, now: Time) -> Vec<NodeId> {
        dispatch!(self, it => it.behind(now))
    }

    /// Returns the followers that have reported that they are non-voting. The result is empty
    /// unless this replica is the leader.
    #[must_use]
    pub fn non_voting_peers(&self) -> Vec<NodeId> {
        dispatch!(self, it => it.non_voting_peers())
    }

    /// Returns true if this replica is campaigning under its own ballot and can still win, given
    /// the nodes for which `reaches` returns true.
    #[must_use]
    pub fn is_candidate(&self, reaches: impl Fn(NodeId) -> bool) -> bool {
        dispatch!(self, it => it.is_candidate(reaches))
    }

    /// Returns true if this replica's last promise carries so many entries that the candidate may
    /// need more than an election timeout to receive it. Only Multi-Paxos promises carry entries.
    #[must_use]
    pub fn is_promise_large(&self) -> bool {
        dispatch!(self, it => it.core().backoff.is_promise_large)
    }

    /// Returns the time when this replica last heard from its leader, or `None` if it is not
    /// following one.
    #[must_use]
    pub fn heard(&self) -> Option<Time> {
        dispatch!(self, it => it.heard())
    }

    /// Returns the position of the end of the log, for comparison with other replicas in the group.
    #[must_use]
    pub fn last(&self) -> Place {
        match self {
            Self::Raft(raft) => raft.core().log.last(),
            Self::Paxos(paxos) => paxos.last(),
            Self::Zab(zab) => zab.last(),
        }
    }

    /// Returns records that rewrite all entries above the commit index. Writing them does not
    /// change the log, but allows the caller to delete the earlier records of those entries.
    #[must_use]
    pub fn uncommitted(&self) -> Vec<Write> {
        let committed = self.status().commit;
        if let Self::Paxos(paxos) = self {
            return paxos.accepted_after(committed);
        }
        let entries = (committed.next().0..).map_while(|index| self.entry(Index(index)));
        entries.map(|it| Write::Entry { entry: it.clone(), cut: false, committed }).collect()
    }

    /// Returns the entry at `index`, if it is in memory. The caller must not apply the entry until
    /// it is committed.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        match self {
            Self::Raft(raft) => raft.core().log.entry(index),
            Self::Paxos(paxos) => paxos.entry(index),
            Self::Zab(zab) => zab.core().log.entry(index),
        }
    }
}
