//! Defines Zab's messages and their encoding (Junqueira, Reed and Serafini, "Zab: high-performance broadcast for
//! primary-backup systems", DSN 2011, section IV).
//!
//! Names follow the paper and `ZooKeeper`, with four additions: `Claim` requests CEPOCH, `Pull` and `Pulled` fetch
//! one history instead of receiving all in full, and `Reject` reports a log mismatch. `UpToDate` is the COMMIT of the
//! inherited history. Numbers are varints; a log position is (epoch, owner, index).

use super::table::message_table;
use crate::entry::encode::{Counter, Position, read_entries, write_entries};
use crate::entry::{Entry, Place};
use alloc::vec::Vec;
use base::codec::{Format, Read, Reader};
use base::{Ballot, Index};

/// A message between two replicas.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// In `Claim`, `CEpoch` and `EpochOver`, the sender's promised epoch. Otherwise the epoch that the message refers
    /// to, with its owner.
    pub ballot: Ballot,
    /// Whether the sender has lost its promises, so that the message is used only for flow control. Set only on
    /// messages to a leader.
    pub non_voting: bool,
    /// The payload.
    pub content: Content,
}

/// A log and the epoch that it was accepted in as a whole: the order decides whose
/// history a new leader takes over (DSN 2011, phase 1, step l.1.2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct History {
    /// f.a, `ZooKeeper`'s `currentEpoch`.
    pub accepted: Ballot,
    /// Where the log ends.
    pub last: Place,
}

/// The payload of a message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// A prospective leader requests the receiver's promised epoch. Changes no state.
    Claim {
        /// The sender's log.
        history: History,
    },
    /// Reports the promised epoch (CEPOCH). The sender has no live leader.
    CEpoch,
    /// Requests a promise to reject earlier epochs and follow the sender in this one (NEWEPOCH).
    NewEpoch {
        /// Set during a leadership transfer, to override leader stickiness.
        forced: bool,
    },
    /// Grants the promise and reports the sender's history (ACKEPOCH).
    AckEpoch {
        /// Its log.
        history: History,
    },
    /// Requests the entries after `near`, or after the last earlier position that both logs may share. Changes no
    /// state at the receiver.
    Pull {
        /// A position in the sender's log.
        near: Place,
    },
    /// The response to `Pull`.
    Pulled {
        /// The position before the entries.
        prev: Place,
        /// Where the sender's log ends.
        last: Place,
        /// The entries, contiguous after `prev`.
        entries: Vec<Entry>,
    },
    /// Entries of the leader's history that the receiver lacks (DIFF).
    Diff {
        /// The position before the entries.
        prev: Place,
        /// Contiguous after `prev`. Empty in a probe for `prev`.
        entries: Vec<Entry>,
    },
    /// Marks the end of the leader's history. The receiver truncates later entries (TRUNC) and accepts the rest in
    /// this epoch (NEWLEADER).
    NewLeader {
        /// The end of the history.
        history: Place,
    },
    /// The sender has accepted the history (ACK of NEWLEADER).
    AckNewLeader {
        /// The sender's durable index; at least the end of the history.
        matched: Index,
    },
    /// Entries that the leader proposes in its epoch (PROPOSAL), and what is committed.
    Proposal {
        /// The position before the entries.
        prev: Place,
        /// Everything up to here is committed.
        commit: Index,
        /// Contiguous after `prev`. Empty in a probe for `prev`.
        entries: Vec<Entry>,
    },
    /// The same for an observer: entries that are committed (INFORM).
    Inform {
        /// The position before the entries.
        prev: Place,
        /// Everything up to here is committed.
        commit: Index,
        /// The entries, contiguous after `prev`.
        entries: Vec<Entry>,
    },
    /// Announces the commit index (COMMIT). It may overtake entries in flight, which are then committed on arrival.
    Commit {
        /// The commit index.
        commit: Index,
    },
    /// The sender's log is durable up to here (a cumulative ACK). Zero means that the sender is alive and its disk is
    /// busy.
    Ack {
        /// The match index.
        matched: Index,
    },
    /// The sender's log does not have the leader's entry at `tried`.
    Reject {
        /// The `prev` of the refused message.
        tried: Index,
        /// The last position at which the two logs can still match.
        near: Place,
    },
    /// The leader's heartbeat to a follower that it does not serve yet.
    Ping,
    /// The leader's heartbeat once its history is committed and the receiver is in sync (UPTODATE, repeated at every
    /// tick).
    UpToDate {
        /// Everything up to here is committed.
        commit: Index,
        /// The newest leadership round.
        round: u64,
    },
    /// The heartbeat response of a follower that is in sync.
    Pong {
        /// The log ends here, perhaps in memory only.
        held: Index,
        /// And up to here it is on disk.
        matched: Index,
        /// The newest round that it has received.
        round: u64,
    },
    /// Requests the read index for reads that start now.
    ReadRequest {
        /// The request id; never reused.
        ctx: u64,
    },
    /// The response to `ReadRequest`.
    ReadResponse {
        /// The request id.
        ctx: u64,
        /// The read index.
        index: Index,
    },
    /// Transfers leadership: the receiver has the leader's whole log and should claim the next epoch immediately.
    HandOver,
    /// The receiver's epoch is over, or was promised to another node.
    EpochOver,
}

impl Message {
    /// See [`crate::message::ProtocolMessage::of_another`].
    pub(crate) fn of_another(self) -> Option<Self> {
        match self.content {
            Content::CEpoch => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Whether this is part of the stream of entries and of what goes with it in order.
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        matches!(
            self.content,
            Content::Pulled { .. }
                | Content::Diff { .. }
                | Content::NewLeader { .. }
                | Content::Proposal { .. }
                | Content::Inform { .. }
        )
    }
}

impl Content {
    /// Whether a leader counts this message, so that it must carry the non-voting flag.
    pub(crate) const fn counts(&self) -> bool {
        matches!(
            self,
            Self::AckEpoch { .. }
                | Self::AckNewLeader { .. }
                | Self::Ack { .. }
                | Self::Reject { .. }
                | Self::Pong { .. }
                | Self::ReadRequest { .. }
        )
    }

    /// Whether only an epoch's leader, which has a quorum of promises, sends this message.
    pub(crate) const fn is_leaders(&self) -> bool {
        matches!(
            self,
            Self::Diff { .. }
                | Self::NewLeader { .. }
                | Self::Proposal { .. }
                | Self::Inform { .. }
                | Self::Commit { .. }
                | Self::Ping
                | Self::UpToDate { .. }
                | Self::ReadResponse { .. }
                | Self::HandOver
        )
    }
}

message_table! {
    "kind of a zab message", ballot;
    1 => Claim { history }
    2 => CEpoch {}
    3 => NewEpoch { forced }
    4 => AckEpoch { history }
    5 => Pull { near: Position }
    6 => Pulled { last: Position, prev: Position; entries after prev.index }
    7 => Diff { prev: Position; entries after prev.index }
    8 => NewLeader { history: Position }
    9 => AckNewLeader { matched: Counter }
    10 => Proposal { prev: Position, commit: Counter; entries after prev.index }
    11 => Inform { prev: Position, commit: Counter; entries after prev.index }
    12 => Commit { commit: Counter }
    13 => Ack { matched: Counter }
    14 => Reject { tried: Counter, near: Position }
    15 => Ping {}
    16 => UpToDate { commit: Counter, round: Counter }
    17 => Pong { held: Counter, matched: Counter, round: Counter }
    18 => ReadRequest { ctx }
    19 => ReadResponse { ctx, index: Counter }
    20 => HandOver {}
    21 => EpochOver {}
}

base::record!(History { accepted: Counter, last: Position });
