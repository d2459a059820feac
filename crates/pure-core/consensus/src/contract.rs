//! The interface between a replica and its caller, which is the same for all three protocols.
//!
//! # The event loop
//!
//! The caller opens a replica from its configuration ([`Setup`]) and the state recovered from disk
//! ([`Stable`]). It then drives the replica in *turns*. A turn is one iteration of the caller's
//! event loop:
//!
//! 1. Step the replica with each pending [`Input`], and finish with [`Input::Flush`].
//! 2. Append [`Outbox::writes`] to the disk log in order. When a sync completes, report it with
//!    [`Input::Durable`].
//! 3. Send each of the [`Outbox::parcels`] as soon as [`Parcel::release`] allows it.
//! 4. Apply the entries up to [`Outbox::commit`], and deliver [`Outbox::responses`].
//! 5. Set a timer for the replica's deadline, and step it with [`Input::Timeout`] when the timer
//!    fires.
//!
//! The groups that run on one thread and share one disk log form a *lane*. A single sync covers the
//! writes of all groups in the lane.
//!
//! # Persist before sending
//!
//! A replica must not send a vote or an acknowledgement until it is on disk, or a crash could make
//! the replica break its word. This interface enforces the rule with types. Every write gets the
//! lane's next log sequence number ([`Lsn`]). Every outgoing message is wrapped in a [`Parcel`]
//! with the LSN that it depends on, and cannot be unwrapped until that LSN is durable.
//!
//! For example, this is how a Raft follower handles a new entry:
//!
//! ```text
//!   input                 outbox                                  caller
//!   Append(entry 7)       write: entry 7, LSN 42                  starts the write
//!                         parcel: AppendResponse(7), after 42     holds the parcel
//!   Durable(42)                                                   releases and sends it
//! ```
//!
//! Durability is tracked by LSN rather than by log index because an index can be overwritten. The
//! new entry gets a new LSN, so a late sync of the old entry is never mistaken for a sync of the
//! new one.

use crate::entry::{Entry, EntryKind, Place};
use crate::members::{Change, ChangeError, Members};
use crate::message::ProtocolMessage;
use alloc::vec::Vec;
use base::limits::{HELD_BYTES, PINNED_BYTES_MAX, TAIL_BYTES, TAIL_ENTRIES};
use base::{Ballot, Index, Lsn, NodeId, RequestId, invariant};
use bytes::Bytes;
use core::fmt;

/// An event that drives a replica.
///
/// Processing an input never fails. If a message is invalid, the replica drops it and records the
/// reason in [`Outbox::dropped`].
#[derive(Clone, Debug)]
pub enum Input {
    /// The timer for the replica's deadline fired. An early or spurious timeout is harmless.
    Timeout,
    /// The node's heartbeat timer fired. If this replica is the leader, it sends heartbeats to its
    /// followers.
    Tick,
    /// A message from another replica in the group.
    ProtocolMessage {
        /// The sender.
        from: NodeId,
        /// The message.
        message: ProtocolMessage,
    },
    /// Proposes a new log entry. The replica responds in the same step, with either
    /// [`InputResponse::Accepted`] or [`InputResponse::Error`].
    Propose {
        /// The request ID, which is echoed in the response.
        id: RequestId,
        /// The entry type.
        kind: EntryKind,
        /// The entry's payload.
        body: Bytes,
    },
    /// Requests a read index for a linearizable read that starts now. The replica responds in this
    /// step or a later one, with either [`InputResponse::ReadAt`] or [`InputResponse::Error`].
    Read {
        /// The request ID, which is echoed in the response. It must never be reused.
        id: RequestId,
    },
    /// All writes up to and including this LSN are on stable storage.
    Durable(Lsn),
    /// The connection to a peer went up or down. This is only a hint: a wrong value can cause an
    /// unnecessary election, but cannot violate safety.
    Link {
        /// The peer.
        peer: NodeId,
        /// False if the connection was closed or refused, or if the peer is suspected to have
        /// failed.
        up: bool,
    },
    /// Unacknowledged messages to a peer may have been lost, because the connection was replaced or
    /// its buffer was full. Messages sent from now on are delivered once and in order.
    Lost {
        /// The peer.
        peer: NodeId,
        /// True if bulk messages (see [`ProtocolMessage::is_bulk`]) may have been lost. False if
        /// the loss affects the other messages.
        bulk: bool,
    },
    /// Suggests that the replica start an election now. The replica may ignore this.
    Campaign,
    /// Like `Campaign`, but sent by the [election coordinator](crate::coordinator) when it is this
    /// replica's turn. If the voters reject the replica because it is missing entries, it may fetch
    /// those entries and try again. The coordinator never sends this to a candidate that can still
    /// win.
    Claim,
    /// Reports whether this node has two-way contact with a majority of the voters. Without such
    /// contact, the replica does not campaign when its election timer fires. This is only a hint.
    Reach {
        /// True if a majority is reachable. The replica assumes this until it is told otherwise.
        quorum: bool,
    },
    /// Reports whether the [election coordinator](crate::coordinator) sees another replica's
    /// election in progress. While this is true, the replica does not start an election unless
    /// leadership is transferred to it. This is only a hint.
    Defer(bool),
    /// Starts a leadership transfer. The leader rejects proposals with `NotLeader(None)` while the
    /// transfer is in progress. If the transfer times out, the leader resumes accepting proposals
    /// and sets [`Outbox::lead`] again.
    Transfer {
        /// The transferee, or `None` to pick the most up-to-date follower.
        to: Option<NodeId>,
    },
    /// A new local checkpoint is complete, so the entries that it covers may be evicted from
    /// memory. The replica keeps the most recent of them for slow followers (see [`Retention`]).
    Trim {
        /// The last index that the checkpoint covers.
        upto: Index,
    },
    /// The state machine was restored from a local checkpoint, so everything up to `place` is
    /// committed. If the log contains `place`, the entries after it are kept. Otherwise the log is
    /// discarded. The restored entries are not reported in [`Outbox::commit`].
    ///
    /// The caller must check `Protocol::takes` before it replaces the state machine, because the
    /// replica drops this input if that check fails.
    Restore {
        /// The log position of the checkpoint.
        place: Place,
        /// The log time of the entry at that position.
        log_time: u64,
        /// The membership at that position.
        members: Members,
    },
    /// Proposes a membership change. The replica responds in the same step, with either
    /// [`InputResponse::Accepted`] or [`InputResponse::Error`]. If the change takes more than one
    /// entry, this leader or its successor appends the remaining one automatically.
    Change {
        /// The request ID, which is echoed in the response.
        id: RequestId,
        /// The requested change.
        change: Change,
    },
    /// The node has discovered that this replica lost promises that it made. The replica becomes
    /// non-voting (see [`Setup::non_voting`]), and steps down if it is a leader or a candidate.
    LoseVote,
    /// This non-voting replica is about to become a voter again. Under Raft, it first persists a
    /// vote for the current term, so that it cannot contradict a vote that it lost. Under
    /// Multi-Paxos and Zab, it has already written a promise to its leader, and this input does
    /// nothing.
    PersistVote,
    /// Makes a non-voting replica (see [`Setup::non_voting`]) an ordinary voter again. The caller
    /// must have established that the data loss can no longer cause the replica to break a promise.
    RegainVote,
    /// Ends the turn. The replica sends the entries and read requests that have accumulated, so
    /// that all proposals of one turn are batched into one message per follower.
    Flush,
}

/// A record that the caller must append to the disk log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Write {
    /// Appends an entry to the log (Raft and Zab).
    Entry {
        /// The entry.
        entry: Entry,
        /// If true, existing entries at this index and above are truncated first. The truncation
        /// and the new entry share one record, so they are atomic across a crash.
        cut: bool,
        /// The commit index at the time of the write. It refers only to entries that were written
        /// to this log or are covered by a checkpoint.
        committed: Index,
    },
    /// Stores an entry in one slot of a log that can be filled in any order (Multi-Paxos). It
    /// replaces any earlier entry in that slot and leaves the other slots unchanged.
    Slot {
        /// The entry. Its `ballot` is the one under which it was first proposed.
        entry: Entry,
        /// The ballot under which this replica accepted the entry.
        accepted: Ballot,
        /// The commit index, as in [`Write::Entry`].
        committed: Index,
    },
    /// Re-accepts a contiguous range of slots under a new ballot, without rewriting their entries
    /// (Multi-Paxos).
    Again {
        /// The first slot in the range.
        first: Index,
        /// The last slot in the range, inclusive.
        last: Index,
        /// The ballot under which the slots are now accepted.
        accepted: Ballot,
        /// The commit index, as in [`Write::Entry`].
        committed: Index,
    },
    /// Stores the replica's promise, replacing any earlier one.
    Vote {
        /// The promised ballot, for tools that inspect the log.
        ballot: Ballot,
        /// The promise, in a protocol-specific encoding.
        body: Bytes,
    },
    /// Truncates the log without appending an entry.
    Cut {
        /// The first index to remove.
        from: Index,
    },
    /// Records that a local checkpoint has replaced the log up to `place`, which becomes the new
    /// base of the log.
    Restore {
        /// The log position of the checkpoint.
        place: Place,
        /// If true, the entries after `place` are kept. Otherwise all previously written entries
        /// are discarded.
        keep: bool,
    },
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entry { entry, cut: false, .. } => write!(f, "entry {entry}"),
            Self::Entry { entry, cut: true, .. } => write!(f, "entry {entry}, truncating"),
            Self::Cut { from } => write!(f, "truncate from {from}"),
            Self::Slot { entry, accepted, committed } => {
                write!(f, "slot {entry} under {accepted}, chosen {committed}")
            }
            Self::Again { first, last, accepted, committed } => {
                write!(f, "re-accept {first} to {last} under {accepted}, chosen {committed}")
            }
            Self::Restore { place, keep: true } => {
                write!(f, "restore {place}, keeping later entries")
            }
            Self::Restore { place, keep: false } => write!(f, "restore {place}"),
            Self::Vote { ballot, .. } if ballot.node.0 == 0 => write!(f, "round {}", ballot.round),
            Self::Vote { ballot, .. } => write!(f, "vote {ballot}"),
        }
    }
}

/// An outgoing message that must be held back until a particular write is durable.
#[derive(Clone, Debug)]
pub struct Parcel {
    /// The recipient.
    pub to: NodeId,
    message: ProtocolMessage,
    after: Lsn,
}

impl Parcel {
    /// Returns the recipient and the message if the write that the message depends on is durable.
    /// Otherwise returns the parcel unchanged. There is no other way to access the message, so it
    /// cannot be sent too early.
    pub fn release(self, durable: Lsn) -> Result<(NodeId, ProtocolMessage), Self> {
        if self.after <= durable { Ok((self.to, self.message)) } else { Err(self) }
    }

    /// Returns the LSN that must be durable before the message can be sent.
    #[must_use]
    pub const fn after(&self) -> Lsn {
        self.after
    }
}

/// The reason why a request was rejected. A rejected request has no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// This replica is not the leader, or is transferring leadership. Contains the current leader,
    /// if known.
    NotLeader(Option<NodeId>),
    /// Too many requests are in flight. The caller should retry later.
    Busy,
    /// The membership change was rejected.
    Members(ChangeError),
}

/// The response to an [`Input`] that carries a request ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InputResponse {
    /// The leader appended the proposal to its log, but has not committed it yet. The proposal
    /// succeeds if and only if the entry that is eventually committed at `index` has this ballot.
    Accepted {
        /// The request ID.
        id: RequestId,
        /// The index of the entry.
        index: Index,
        /// The ballot of the entry.
        ballot: Ballot,
    },
    /// The request was rejected.
    Error {
        /// The request ID.
        id: RequestId,
        /// The reason for the rejection.
        why: Rejection,
    },
    /// The read can be served as soon as the state machine has applied `index`.
    ReadAt {
        /// The request ID.
        id: RequestId,
        /// The read index.
        index: Index,
    },
}

/// A replica's view of the current ballot and leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Lead {
    /// The current ballot.
    pub ballot: Ballot,
    /// The leader of that ballot, or `None` if it is unknown.
    pub leader: Option<NodeId>,
}

/// Collects the output of a replica: the writes, messages and notifications that the caller must
/// act on.
///
/// The caller owns the outbox and reuses it. Output may accumulate over several steps, but the
/// caller must drain the outbox before any step that can evict committed entries (`Tick`, `Trim`
/// and `Restore`).
#[derive(Debug, Default)]
pub struct Outbox {
    /// The LSN of the most recent write. The caller sets this to the lane's current LSN before a
    /// step, and the replica increments it for each write.
    pub lsn: Lsn,
    /// The peers whose connections have no capacity for more entries. The leader holds back their
    /// entries until a later turn. The caller sets this before [`Input::Flush`].
    pub full: Vec<NodeId>,
    /// The records to write, in order. The last one has the LSN `self.lsn`.
    pub writes: Vec<Write>,
    /// The messages to send, in order.
    pub parcels: Vec<Parcel>,
    /// The new commit index, if it advanced. The caller should apply the entries up to this index.
    pub commit: Option<Index>,
    /// The responses to proposals, reads and membership changes.
    pub responses: Vec<InputResponse>,
    /// Set when the ballot or the leader changes, and when a leader resumes accepting proposals
    /// after a failed transfer.
    pub lead: Option<Lead>,
    /// The peers that need a checkpoint because the entries they are missing have been evicted from
    /// this log, each with its match index. A follower is reported when this is first detected, and
    /// then on every tick for as long as it is responsive. A candidate is reported when it requests
    /// evicted entries from this replica.
    pub behind: Vec<(NodeId, Index)>,
    /// The reason why the last step dropped its input, if it did. This is for diagnostics only.
    pub dropped: Option<&'static str>,
}

impl Outbox {
    /// Returns true if the connection to `peer` has capacity for more entries.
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

    /// Records that the entry at `index` is re-accepted under the ballot `accepted`, and returns
    /// the LSN of the write. Consecutive slots are merged into a single write.
    pub fn write_again(&mut self, index: Index, accepted: Ballot, committed: Index) -> Lsn {
        if let Some(Write::Again { last, accepted: under, .. }) = self.writes.last_mut()
            && (last.next(), *under) == (index, accepted)
        {
            *last = index;
            return self.lsn;
        }
        self.write(Write::Again { first: index, last: index, accepted, committed })
    }

    /// Queues a message that must not be sent until the write `after` is durable. That write must
    /// already have been issued.
    pub fn send(&mut self, to: NodeId, message: ProtocolMessage, after: Lsn) {
        invariant!(
            I25,
            after <= self.lsn,
            "message waits for {after}, but the last write is {}",
            self.lsn
        );
        self.parcels.push(Parcel { to, message, after });
    }

    /// Records why the current step dropped its input.
    pub const fn drop_message(&mut self, why: &'static str) {
        self.dropped = Some(why);
    }
}

/// The persistent state that a replica recovers at startup.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stable {
    /// The most recent promise in a protocol-specific encoding, or `None` if none was written.
    pub vote: Option<Bytes>,
    /// The position of the checkpoint from which the state machine was restored. Everything up to
    /// it is committed and applied. Without a checkpoint, this is the position before the first
    /// entry.
    pub base: Place,
    /// The log time of the entry at `base`.
    pub base_log_time: u64,
    /// True if the stored log may be inconsistent with `base`, which happens if the node crashed
    /// after installing a checkpoint but before writing its [`Write::Restore`] record. The first
    /// step then writes that record before any other. Under Raft and Zab the record discards all
    /// entries, so `entries` must be empty.
    pub restore_unwritten: bool,
    /// The entries after `base`, in ascending order. They are contiguous unless the protocol allows
    /// gaps (see [`crate::message::kind::ProtocolKind::has_gaps`]).
    pub entries: Vec<Entry>,
    /// The ballot under which each entry was last accepted. Only Multi-Paxos uses this, and it is
    /// empty for the other protocols.
    pub accepted: Vec<Ballot>,
    /// The recovered commit index, which must be valid for `entries`. The first step reports it if
    /// it is above `base`.
    pub committed: Index,
    /// The LSN of the last record that was read from disk. All writes up to it are durable.
    pub durable: Lsn,
}

/// The timeouts of a group. All of its replicas must use the same values.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Timing {
    /// The heartbeat interval.
    pub heartbeat: core::time::Duration,
    /// The election timeout. A follower that has lost contact with its leader waits for a random
    /// time between this and twice this before it campaigns on its own timer. A leader must not
    /// treat this as a lease, because [`Input::Link`] can cut the wait short at any time.
    pub election: core::time::Duration,
}

/// Limits on how many log entries are kept in memory. The byte limits include the per-entry
/// overhead.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Retention {
    /// The maximum number of entries to keep below the latest checkpoint, so that a slow follower
    /// can catch up without a checkpoint.
    pub entries: usize,
    /// The maximum total size of those entries, in bytes.
    pub bytes: usize,
    /// How many additional bytes of entries may be kept while a follower is receiving a checkpoint.
    pub pinned_bytes: usize,
    /// The size limit, in bytes, for entries that are not yet covered by a checkpoint. Above the
    /// limit, the oldest committed entries are evicted unless a follower is known to be missing
    /// them. A follower that later turns out to need them must wait for a newer checkpoint.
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
    /// The ID of the local node.
    pub me: NodeId,
    /// The membership at the base of the log, which is either the checkpoint's membership or the
    /// initial one. Later changes are read from the log.
    pub members: Members,
    /// The heartbeat interval and election timeout.
    pub timing: Timing,
    /// The limits on the in-memory log.
    pub retention: Retention,
    /// The seed for all random choices, such as election timeouts.
    pub seed: u64,
    /// True if this replica has lost promises because its disk was damaged or wiped. A non-voting
    /// replica follows the leader and applies entries, and still counts when the quorum size is
    /// computed. However, it never votes or campaigns, and the leader uses its acknowledgements
    /// only for flow control.
    pub non_voting: bool,
}

/// A summary of a replica's state, for operators and tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    /// The current ballot.
    pub ballot: Ballot,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// True if this replica is the leader.
    pub leads: bool,
    /// True if this replica is the leader and has committed everything that it inherited, so that
    /// it can serve linearizable reads.
    pub serves: bool,
    /// True if this replica has lost its promises (see [`Setup::non_voting`]).
    pub non_voting: bool,
    /// The transferee, if a leadership transfer is in progress.
    pub transfer: Option<NodeId>,
    /// The first index in the in-memory log. If the log is empty, this is `last + 1`.
    pub first: Index,
    /// The last index in the log. Under Multi-Paxos, this is the index up to which every slot is
    /// either chosen or accepted under the promised ballot.
    pub last: Index,
    /// The commit index.
    pub commit: Index,
    /// The index up to which the log is durable and known to match the current leader's log. On the
    /// leader, this is its own durable index.
    pub confirmed: Index,
    /// True if the replica has not yet durably accepted the history of the current epoch
    /// (NEWLEADER). Always false for Raft and Multi-Paxos.
    pub synchronizing: bool,
}
