//! Dispatches calls to the protocol that a replica was opened with.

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

/// One replica of one group. Pure: the same stable state, setup and inputs
/// give the same outputs.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "one variant for each protocol")]
pub enum Protocol {
    Raft(Raft),
    Paxos(Paxos),
    Zab(Zab),
}

/// Evaluates an expression for the replica, whichever protocol it has.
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
    /// Opens a replica from its persistent state. An empty [`Stable`] means a first start.
    pub fn open(kind: ProtocolKind, setup: Setup, stable: Stable) -> Result<Self, OpenError> {
        match kind {
            ProtocolKind::Raft => Raft::open(setup, stable).map(Self::Raft),
            ProtocolKind::Paxos => Paxos::open(setup, stable).map(Self::Paxos),
            ProtocolKind::Zab => Zab::open(setup, stable).map(Self::Zab),
        }
    }

    /// The ballot and promise for bootstrapping a group from a state that its members did not commit. Without the
    /// promise, a replica with that state would appear to have lost its promises.
    #[must_use]
    pub fn bootstrap(kind: ProtocolKind) -> (Ballot, Bytes) {
        match kind {
            ProtocolKind::Raft => Raft::bootstrap(),
            ProtocolKind::Paxos => Paxos::bootstrap(),
            ProtocolKind::Zab => Zab::bootstrap(),
        }
    }

    /// Removes from a promise everything that refers to its log. A replica that replaces an older one must keep the
    /// rest.
    pub fn without_log(kind: ProtocolKind, promise: &Bytes) -> Result<Bytes, CodecError> {
        match kind {
            ProtocolKind::Raft => Ok(promise.clone()),
            ProtocolKind::Paxos => Paxos::without_log(promise),
            ProtocolKind::Zab => Zab::without_log(promise),
        }
    }

    /// Processes one input. Never fails: an invalid message is dropped and the reason recorded.
    pub fn step(&mut self, now: Time, input: Input, out: &mut Outbox) {
        dispatch!(self, it => it.step(now, input, out));
    }

    /// Normalizes state that affects only timing, so that a model checker can compare states. Sets timestamps and
    /// deadlines to `now`, reseeds from `seed`, and renumbers LSNs relative to the durable one, which it returns.
    pub fn timeless(&mut self, now: Time, seed: u64) -> Lsn {
        dispatch!(self, it => it.timeless(now, seed))
    }

    /// Which protocol it is.
    #[must_use]
    pub const fn kind(&self) -> ProtocolKind {
        match self {
            Self::Raft(_) => ProtocolKind::Raft,
            Self::Paxos(_) => ProtocolKind::Paxos,
            Self::Zab(_) => ProtocolKind::Zab,
        }
    }

    /// When to step with [`Input::Timeout`], if nothing comes first.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        dispatch!(self, it => earliest(it.deadline(), it.read_due()))
    }

    /// The state exposed to operators and tests.
    #[must_use]
    pub fn status(&self) -> Status {
        dispatch!(self, it => it.status())
    }

    /// Whether a checkpoint at `place` would advance this replica without conflict. If not, it must not be restored,
    /// and [`Input::Restore`] drops it. The result stays true until the log is committed up to `place`.
    #[must_use]
    pub fn takes(&self, place: Place) -> bool {
        dispatch!(self, it => it.takes(place))
    }

    /// The index up to which committed entries are in the durable log. A checkpoint must not go further: the log
    /// could not replace it if it were corrupted, and might not even hold the matching promise.
    #[must_use]
    pub fn durable(&self) -> Index {
        dispatch!(self, it => it.core().log.durable())
    }

    /// Sets this replica's incarnation, before the first step or as soon as it is known. Log entries about earlier
    /// incarnations of its node do not apply to it.
    pub fn set_incarnation(&mut self, incarnation: u64) {
        let viewer = Viewer { node: dispatch!(&self, it => it.core().me), incarnation };
        if let Self::Paxos(paxos) = self {
            paxos.view_window_as(viewer);
        }
        dispatch!(self, it => it.core_mut().log.view_as(viewer));
    }

    /// Sets the body of the entry that opens a leadership of this replica. A random one tells two leaderships apart
    /// even if a disk went back and they have the same ballot. Under Zab the caller proposes that entry.
    pub fn set_opening_body(&mut self, body: Bytes) {
        dispatch!(self, it => it.core_mut().opening_body = body);
    }

    /// Keeps the entries that a member needs whose log ends at `after`, although they could be evicted. They are the *backlog*,
    /// and the caller must bound it. With `None`, the next tick evicts them.
    pub fn keep_backlog(&mut self, after: Option<Index>) {
        dispatch!(self, it => it.core_mut().trim.backlog_after = after);
    }

    /// The memory of the backlog.
    #[must_use]
    pub fn backlog_bytes(&self) -> usize {
        dispatch!(self, it => it.core().log.backlog_bytes())
    }

    /// If this replica leads: the position up to which `peer` has acknowledged the log as durable in this leadership.
    /// It is comparable with the peer's [`Self::last`]; its ballot is zero if unknown.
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

    /// The membership history in the log.
    #[must_use]
    pub fn roster(&self) -> &Roster {
        dispatch!(self, it => it.core().log.roster())
    }

    /// Whether this replica leads and would take that change of members now.
    pub fn would(&self, now: Time, change: Change) -> Result<(), ChangeError> {
        dispatch!(self, it => it.would(now, change))
    }

    /// The members that lack what this replica had five seconds ago, as far as it leads and knows.
    #[must_use]
    pub fn behind(&self, now: Time) -> Vec<NodeId> {
        dispatch!(self, it => it.behind(now))
    }

    /// The followers that have said that they count for no quorum, as far as this replica leads.
    #[must_use]
    pub fn non_voting_peers(&self) -> Vec<NodeId> {
        dispatch!(self, it => it.non_voting_peers())
    }

    /// Whether this replica has begun a ballot of its own, and can still win it with the nodes that it `reaches`.
    #[must_use]
    pub fn is_candidate(&self, reaches: impl Fn(NodeId) -> bool) -> bool {
        dispatch!(self, it => it.is_candidate(reaches))
    }

    /// Whether this replica's last promise carries so many entries that the candidate may need longer than an
    /// election timeout to receive it. Only promises of Multi-Paxos carry entries.
    #[must_use]
    pub fn is_promise_large(&self) -> bool {
        dispatch!(self, it => it.core().backoff.is_promise_large)
    }

    /// The time of the last contact with the current leader, if there is one.
    #[must_use]
    pub fn heard(&self) -> Option<Time> {
        dispatch!(self, it => it.heard())
    }

    /// Where the log ends.
    #[must_use]
    pub fn last(&self) -> Place {
        match self {
            Self::Raft(raft) => raft.core().log.last(),
            Self::Paxos(paxos) => paxos.last(),
            Self::Zab(zab) => zab.last(),
        }
    }

    /// The records that store the entries above the commit index once more. Writing them changes nothing, and makes the
    /// earlier records of those entries needless.
    #[must_use]
    pub fn uncommitted(&self) -> Vec<Write> {
        let committed = self.status().commit;
        if let Self::Paxos(paxos) = self {
            return paxos.accepted_after(committed);
        }
        let entries = (committed.next().0..).map_while(|index| self.entry(Index(index)));
        entries.map(|it| Write::Entry { entry: it.clone(), cut: false, committed }).collect()
    }

    /// The entry at `index`, if it is in memory. The caller applies it once it is committed.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        match self {
            Self::Raft(raft) => raft.core().log.entry(index),
            Self::Paxos(paxos) => paxos.entry(index),
            Self::Zab(zab) => zab.core().log.entry(index),
        }
    }
}
