//! The interface that all protocols share: one input type, one outbox, one deadline.
//!
//! Ordering is explicit in the data. The k-th write of a lane gets the k-th [`Lsn`]. Each message carries the LSN it
//! depends on and cannot be released earlier. Durability is reported as one increasing LSN. A rewritten index gets a
//! new LSN, so an old confirmation is never mistaken for a new one.

use crate::entry::{Entry, EntryKind, Place};
use crate::members::{Change, ChangeError, Members};
use crate::message::ProtocolMessage;
use alloc::vec::Vec;
use base::limits::{HELD_BYTES, PINNED_BYTES_MAX, TAIL_BYTES, TAIL_ENTRIES};
use base::{Ballot, Index, Lsn, NodeId, RequestId};
use bytes::Bytes;
use core::fmt;

/// An event that drives a replica. No input fails: an invalid message is dropped, counted and reported with a reason.
#[derive(Clone, Debug)]
pub enum Input {
    /// The deadline may have passed.
    Timeout,
    /// The node's heartbeat timer fired. A leader sends heartbeats to its followers.
    Tick,
    /// A message of another replica of the group.
    ProtocolMessage {
        /// The sender.
        from: NodeId,
        /// The payload.
        message: ProtocolMessage,
    },
    /// Appends an entry to the log. Answered immediately with [`InputResponse::Accepted`] or [`InputResponse::Error`].
    Propose {
        /// Matches the response to this request.
        id: RequestId,
        /// The entry type.
        kind: EntryKind,
        /// The payload.
        body: Bytes,
    },
    /// Requests the read index for a linearizable read that starts now. Answered, now or later, with
    /// [`InputResponse::ReadAt`] or [`InputResponse::Error`]. Ids are never reused.
    Read {
        /// Matches the response to this request.
        id: RequestId,
    },
    /// All writes up to this LSN are on stable storage.
    Durable(Lsn),
    /// The state of the link to a peer. Only a hint: a wrong value can cost an election, but never safety.
    Link {
        /// The peer.
        peer: NodeId,
        /// False: its sockets are closed or refused, or it is suspected to have failed.
        up: bool,
    },
    /// Unacknowledged messages to a peer may be lost, because their connection was replaced or full. Messages sent
    /// from now on arrive once and in order.
    Lost {
        /// The peer.
        peer: NodeId,
        /// Whether the loss affects bulk messages ([`ProtocolMessage::is_bulk`]) or all others.
        bulk: bool,
    },
    /// Starts an election now. Only a hint.
    Campaign,
    /// Like `Campaign`, but sent by the `coordinator` when no other replica can campaign. A replica that is rejected
    /// for missing entries may fetch them before it retries. A candidate receives this only when it can no longer
    /// win.
    Claim,
    /// Whether this node has two-way contact with a majority. Only a hint: without such contact, the replica does not
    /// campaign on its own timer.
    Reach {
        /// Initially true.
        quorum: bool,
    },
    /// Whether another replica is being elected (see `coordinator`). A hint: meanwhile this replica begins no
    /// election, unless a leader hands over to it.
    Defer(bool),
    /// Transfers leadership to `to`, or to the most up-to-date follower. Proposals are rejected with
    /// `NotLeader(None)` until the transfer completes or an election timeout passes; then `lead` is reported again.
    Transfer {
        /// The transfer target.
        to: Option<NodeId>,
    },
    /// The newest local checkpoint covers the state up to this index, so entries that are no longer needed may be
    /// evicted from memory. A tail is kept for slow followers.
    Trim {
        /// The index of the checkpoint.
        upto: Index,
    },
    /// The state machine was restored from a local checkpoint at `place`; everything up to there is committed. Later
    /// entries are kept if the log contains `place`; otherwise the log is discarded. Check `Protocol::takes` before
    /// replacing the state: this input is dropped if that check fails. `commit` does not report the restored entries
    /// again.
    Restore {
        /// The log position of the checkpoint.
        place: Place,
        /// The log time of the entry at that position.
        log_time: u64,
        /// The membership at that position.
        members: Members,
    },
    /// Changes the membership. Answered immediately with [`InputResponse::Accepted`] or [`InputResponse::Error`].
    /// This leader or the next one completes the remaining steps.
    Change {
        /// Matches the response to this request.
        id: RequestId,
        /// The requested change.
        change: Change,
    },
    /// This replica has turned out to lack promises that it made. It is non-voting from now on (see
    /// [`Setup::non_voting`]), and ends its leadership or campaign.
    LoseVote,
    /// This non-voting replica lost its promises and is about to become a voter again. It persists a vote for the
    /// current term, so that it cannot contradict a lost one.
    PersistVote,
    /// The disk loss (see [`Setup::non_voting`]) is known to have broken no promise. The replica is an ordinary voter
    /// from now on.
    RegainVote,
    /// Ends the turn and sends the messages that its inputs caused. All proposals of a turn are batched into one
    /// message per follower.
    Flush,
}

/// A record that must survive a crash.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Write {
    /// One entry of the log.
    Entry {
        /// The entry.
        entry: Entry,
        /// Truncates earlier entries at this index and above. The truncation and the new entry are one record, so a
        /// crash cannot separate them.
        cut: bool,
        /// The commit index. It refers to the entries written to this log or covered by a checkpoint.
        committed: Index,
    },
    /// An entry of a log whose slots are filled in any order. It replaces only the entry at its own index.
    Slot {
        /// The entry, with the ballot under which it was proposed first.
        entry: Entry,
        /// The ballot under which it was accepted.
        accepted: Ballot,
        /// As in [`Write::Entry`].
        committed: Index,
    },
    /// Accepts an already written range of slots again, under another ballot. The range has no holes.
    Again {
        /// The first slot.
        first: Index,
        /// The last slot.
        last: Index,
        /// The new accepted ballot.
        accepted: Ballot,
        /// As in [`Write::Entry`].
        committed: Index,
    },
    /// The replica's promise, in a protocol-specific encoding. The newest record wins.
    Vote {
        /// The promised ballot, for log inspection.
        ballot: Ballot,
        /// The promise.
        body: Bytes,
    },
    /// Truncates the log without appending an entry.
    Cut {
        /// The first index removed.
        from: Index,
    },
    /// A local checkpoint replaces the log up to `place`, which becomes the log's base.
    Restore {
        /// The log position of the checkpoint.
        place: Place,
        /// Whether entries after `place` are kept. If not, all previously written entries are discarded.
        keep: bool,
    },
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entry { entry, cut: false, .. } => write!(f, "entry {entry}"),
            Self::Entry { entry, cut: true, .. } => write!(f, "entry {entry}, cutting"),
            Self::Cut { from } => write!(f, "cut from {from}"),
            Self::Slot { entry, accepted, committed } => {
                write!(f, "slot {entry} under {accepted}, chosen {committed}")
            }
            Self::Again { first, last, accepted, committed } => {
                write!(f, "{first} to {last} again under {accepted}, chosen {committed}")
            }
            Self::Restore { place, keep: true } => write!(f, "restore {place}, keeping"),
            Self::Restore { place, keep: false } => write!(f, "restore {place}"),
            Self::Vote { ballot, .. } if ballot.node.0 == 0 => write!(f, "round {}", ballot.round),
            Self::Vote { ballot, .. } => write!(f, "vote {ballot}"),
        }
    }
}

/// A message and the write it must not overtake.
#[derive(Clone, Debug)]
pub struct Parcel {
    /// The replica it goes to.
    pub to: NodeId,
    message: ProtocolMessage,
    after: Lsn,
}

impl Parcel {
    /// Returns the message if the write it depends on is durable, and the parcel otherwise. This is the only way to
    /// get at the message.
    pub fn release(self, durable: Lsn) -> Result<(NodeId, ProtocolMessage), Self> {
        if self.after <= durable { Ok((self.to, self.message)) } else { Err(self) }
    }

    /// The write it waits for.
    #[must_use]
    pub const fn after(&self) -> Lsn {
        self.after
    }
}

/// The reason a request was rejected. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// This replica is not the leader, or is transferring leadership. Carries a leader hint.
    NotLeader(Option<NodeId>),
    /// Too many requests are in flight; try again later.
    Busy,
    /// The membership change was rejected.
    Members(ChangeError),
}

/// The response to an [`Input`] that has an id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InputResponse {
    /// The leader appended the proposal. It is committed if and only if the entry committed at `index` has this
    /// ballot.
    Accepted {
        /// The request id.
        id: RequestId,
        /// The index of the entry.
        index: Index,
        /// The ballot of the entry.
        ballot: Ballot,
    },
    /// The request was rejected.
    Error {
        /// The request id.
        id: RequestId,
        /// The reason.
        why: Refusal,
    },
    /// The read may be served by any state that has applied `index`.
    ReadAt {
        /// The request id.
        id: RequestId,
        /// The read index.
        index: Index,
    },
}

/// The current leader, as far as this replica knows.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Lead {
    /// The current ballot.
    pub ballot: Ballot,
    /// Its leader, if known.
    pub leader: Option<NodeId>,
}

/// The effects that a replica requests. The caller owns and reuses the outbox, and drains it after one or more steps:
/// at the latest before a step that may evict committed entries (`Tick`, `Trim`, `Restore`).
#[derive(Debug, Default)]
pub struct Outbox {
    /// The LSN of the newest write. The caller sets it to the lane's LSN before a step; a step only increases it.
    pub lsn: Lsn,
    /// Peers whose connection can take no more entries now: they wait in the log. Set by
    /// the caller before [`Input::Flush`].
    pub full: Vec<NodeId>,
    /// Writes in order; the last one has the LSN `self.lsn`.
    pub writes: Vec<Write>,
    /// Messages, in the order they were written.
    pub parcels: Vec<Parcel>,
    /// The new commit index. The caller applies the entries up to it.
    pub commit: Option<Index>,
    /// Responses to requests.
    pub responses: Vec<InputResponse>,
    /// Set when the leader changes, and when a leader accepts proposals again after a failed transfer.
    pub lead: Option<Lead>,
    /// Followers that need a checkpoint because this log no longer holds the entries they lack, each with its match
    /// index. Reported on detection and at every tick while the follower responds. Also lists candidates that
    /// requested such entries from this replica.
    pub behind: Vec<(NodeId, Index)>,
    /// The reason this step's message or request was dropped, for diagnostics. It changed nothing.
    pub dropped: Option<&'static str>,
}

impl Outbox {
    /// Whether the connection to this peer can take entries now.
    #[must_use]
    pub fn has_capacity(&self, peer: NodeId) -> bool {
        !self.full.contains(&peer)
    }

    /// Adds a write and returns its LSN.
    #[inline]
    pub fn write(&mut self, write: Write) -> Lsn {
        self.lsn = self.lsn.next();
        self.writes.push(write);
        self.lsn
    }

    /// Records that the entry at `index` is accepted again. Consecutive slots are merged into one write.
    pub fn write_again(&mut self, index: Index, accepted: Ballot, committed: Index) -> Lsn {
        if let Some(Write::Again { last, accepted: under, .. }) = self.writes.last_mut()
            && (last.next(), *under) == (index, accepted)
        {
            *last = index;
            return self.lsn;
        }
        self.write(Write::Again { first: index, last: index, accepted, committed })
    }

    /// Adds a message that must not leave before `after` is durable.
    pub fn send(&mut self, to: NodeId, message: ProtocolMessage, after: Lsn) {
        self.parcels.push(Parcel { to, message, after });
    }

    /// Records why this step's message or request was dropped.
    pub const fn drop_message(&mut self, why: &'static str) {
        self.dropped = Some(why);
    }
}

/// The persistent state that a replica recovers at startup.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stable {
    /// The newest promise, in a protocol-specific encoding.
    pub vote: Option<Bytes>,
    /// The position of the checkpoint that the state machine starts from; everything up to it is committed and
    /// applied. Defaults to the position before the first entry.
    pub base: Place,
    /// The log time of the entry at that position.
    pub base_log_time: u64,
    /// The stored log may not lead to `base`, as after a crash between a checkpoint and its [`Write::Restore`]. The first
    /// step writes that record before any other. In a log without gaps it discards all entries, so `entries` is empty.
    pub restore_unwritten: bool,
    /// The entries after `base`, in ascending order. Contiguous unless the protocol allows gaps (see
    /// [`crate::message::kind::ProtocolKind::has_gaps`]).
    pub entries: Vec<Entry>,
    /// The last accepted ballot of each entry. Empty unless the protocol accepts entries more than once.
    pub accepted: Vec<Ballot>,
    /// The recovered commit index, valid for these entries. The first step reports it if it is above the checkpoint.
    pub committed: Index,
    /// The last LSN that was read back, and is therefore durable.
    pub durable: Lsn,
}

/// The timeouts of a group, identical on all its replicas.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Timing {
    /// The heartbeat interval.
    pub heartbeat: core::time::Duration,
    /// The minimum time without leader contact before a follower campaigns on its own timer. The maximum is twice
    /// that. A leader must not rely on it: [`Input::Link`] can end the wait at any time.
    pub election: core::time::Duration,
}

/// Limits on the entries kept in memory below the newest checkpoint. Byte limits include the per-entry overhead.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Retention {
    /// The number of entries kept for slow followers.
    pub entries: usize,
    /// The maximum size of those entries.
    pub bytes: usize,
    /// Additional bytes kept while a follower receives a checkpoint.
    pub pinned_bytes: usize,
    /// The size limit for entries that no checkpoint covers yet. Older entries are evicted if they are committed and no
    /// follower is known to lack them. A follower that does lack them needs a newer checkpoint.
    pub held_bytes: usize,
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            entries: TAIL_ENTRIES,
            bytes: TAIL_BYTES,
            pinned_bytes: PINNED_BYTES_MAX,
            held_bytes: HELD_BYTES,
        }
    }
}

/// The configuration of a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setup {
    /// This replica's node.
    pub me: NodeId,
    /// The membership at the log's base: that of the checkpoint, or the initial one. Later changes are in the log.
    pub members: Members,
    /// The timeouts.
    pub timing: Timing,
    /// How much of the log stays in memory.
    pub retention: Retention,
    /// Seeds all random choices.
    pub seed: u64,
    /// Whether this replica lost its promises with its disk. It follows, applies, and counts towards quorum sizes,
    /// but it never votes or campaigns, and its responses are used only for flow control.
    pub non_voting: bool,
}

/// A replica's state as exposed to operators and tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    /// The current ballot.
    pub ballot: Ballot,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Whether this replica leads.
    pub leads: bool,
    /// Whether it leads and an entry of its own ballot is committed.
    pub serves: bool,
    /// Whether its promises are lost (see [`Setup::non_voting`]).
    pub non_voting: bool,
    /// The target of the leadership transfer in progress.
    pub transfer: Option<NodeId>,
    /// The first index that its log holds in memory, or would hold.
    pub first: Index,
    /// The last index of its log.
    pub last: Index,
    /// The commit index.
    pub commit: Index,
    /// The index up to which the log is durable and matches the current leader's. On a leader, its durable index.
    pub confirmed: Index,
    /// Whether it has yet to durably accept the current epoch's history (NEWLEADER). Only Zab has this phase.
    pub synchronizing: bool,
}
