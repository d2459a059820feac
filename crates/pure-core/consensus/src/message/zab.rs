//! Zab messages and their wire format. See [`crate::zab`] for how they are used.
//!
//! The names follow `ZooKeeper` and the paper (Junqueira, Reed and Serafini, "Zab: high-performance
//! broadcast for primary-backup systems", DSN 2011, section IV), with four additions. `Claim`
//! requests a CEPOCH. `Pull` and `Pulled` fetch the best history, so that followers need not send
//! their entire logs. `Reject` reports a log mismatch. `UpToDate` serves as the COMMIT for the
//! inherited history.
//!
//! Numbers are encoded as varints, and a log position as (epoch, owner, index).

use super::table::message_table;
use crate::entry::encode::{Counter, Position, read_entries, write_entries};
use crate::entry::{Entry, Place};
use alloc::vec::Vec;
use base::codec::{Format, Read, Reader};
use base::{Ballot, Index};

/// A Zab message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The epoch that the message refers to, and the node that owns it. In `Claim`, `CEpoch` and
    /// `EpochOver`, this is the epoch that the sender has promised.
    pub ballot: Ballot,
    /// True if the sender has lost its promises, in which case the leader uses the message only for
    /// flow control. Only set on messages to a leader.
    pub non_voting: bool,
    /// The payload.
    pub content: Content,
}

/// A summary of a replica's log, used to pick the log that a new leader adopts (DSN 2011, phase 1,
/// step l.1.2).
///
/// Histories are ordered by the epoch in which they were accepted, and then by their last position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct History {
    /// The epoch in which the log was last accepted. This is f.a in the paper and `currentEpoch` in
    /// `ZooKeeper`.
    pub accepted: Ballot,
    /// The end of the log.
    pub last: Place,
}

/// The payload of a message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// A prospective leader's request for the receiver's promised epoch. It serves as a pre-vote
    /// and changes no persistent state.
    Claim {
        /// The sender's history.
        history: History,
    },
    /// The response to `Claim`, which reports the sender's promised epoch (CEPOCH). It is only sent
    /// by a replica that is not in contact with a leader.
    CEpoch,
    /// Requests a promise to follow the sender in this epoch and to reject earlier epochs
    /// (NEWEPOCH).
    NewEpoch {
        /// True during a leadership transfer. The receiver then responds even if it is in contact
        /// with a leader.
        forced: bool,
    },
    /// Grants the promise and reports the sender's history (ACKEPOCH).
    AckEpoch {
        /// The sender's history.
        history: History,
    },
    /// Requests the entries after `near`. If the receiver's log does not contain `near`, it starts
    /// from the last earlier position at which the logs might match. This changes no state on the
    /// receiver.
    Pull {
        /// A position in the sender's log.
        near: Place,
    },
    /// The response to `Pull`.
    Pulled {
        /// The position immediately before `entries`.
        prev: Place,
        /// The end of the sender's log.
        last: Place,
        /// Consecutive entries that start after `prev`.
        entries: Vec<Entry>,
    },
    /// Sends a follower the entries that it is missing from the leader's history (DIFF).
    Diff {
        /// The position immediately before `entries`.
        prev: Place,
        /// Consecutive entries that start after `prev`. Empty if the message only probes whether
        /// the follower has `prev`.
        entries: Vec<Entry>,
    },
    /// Marks the end of the leader's history. The receiver truncates any later entries (TRUNC), and
    /// then accepts its log in this epoch (NEWLEADER).
    NewLeader {
        /// The end of the history.
        history: Place,
    },
    /// Confirms that the sender has durably accepted the leader's history (ACK of NEWLEADER).
    AckNewLeader {
        /// The sender's durable index, which is at least the end of the history.
        matched: Index,
    },
    /// Replicates new entries to a follower that is in sync (PROPOSAL).
    Proposal {
        /// The position immediately before `entries`.
        prev: Place,
        /// The leader's commit index.
        commit: Index,
        /// Consecutive entries that start after `prev`. Empty if the message only probes whether
        /// the follower has `prev`.
        entries: Vec<Entry>,
    },
    /// Like `Proposal`, but carries only committed entries (INFORM). It is sent to non-voting
    /// replicas, which are treated like `ZooKeeper` observers.
    Inform {
        /// The position immediately before `entries`.
        prev: Place,
        /// The leader's commit index.
        commit: Index,
        /// Consecutive entries that start after `prev`.
        entries: Vec<Entry>,
    },
    /// Announces the leader's commit index (COMMIT). This message can overtake entries that are
    /// still in flight, in which case they are committed when they arrive.
    Commit {
        /// The commit index.
        commit: Index,
    },
    /// Acknowledges all entries up to `matched` (a cumulative ACK).
    Ack {
        /// The sender's log is durable up to this index. Zero means only that the sender is alive
        /// and is waiting for its disk.
        matched: Index,
    },
    /// Rejects entries because the sender's log does not contain the position that precedes them.
    Reject {
        /// The index of `prev` in the rejected message.
        tried: Index,
        /// The last position at which the two logs might still match.
        near: Place,
    },
    /// The leader's heartbeat during synchronization, before it can send `UpToDate`.
    Ping,
    /// The leader's heartbeat once its history is committed and the receiver is in sync (UPTODATE).
    /// Unlike in `ZooKeeper`, it is repeated on every tick.
    UpToDate {
        /// The leader's commit index.
        commit: Index,
        /// The leader's latest read confirmation round.
        round: u64,
    },
    /// The response to a heartbeat, from a follower that is in sync.
    Pong {
        /// The last index in the sender's log, which may not be synced yet.
        held: Index,
        /// The index up to which the sender's log is synced.
        matched: Index,
        /// The read confirmation round from the heartbeat.
        round: u64,
    },
    /// Requests a read index for the reads that are waiting on the sender.
    ReadRequest {
        /// The request ID, which is never reused.
        ctx: u64,
    },
    /// The response to `ReadRequest`.
    ReadResponse {
        /// The request ID.
        ctx: u64,
        /// The read index.
        index: Index,
    },
    /// Tells the transferee in a leadership transfer to claim the next epoch immediately. It is
    /// sent once the transferee has the leader's entire log.
    TransferLeadership,
    /// Rejects a request because the sender has promised a later epoch, or has promised the same
    /// epoch to another node.
    EpochOver,
}

impl Message {
    /// See [`crate::message::ProtocolMessage::for_other_incarnation`].
    pub(crate) fn for_other_incarnation(self) -> Option<Self> {
        match self.content {
            Content::CEpoch => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Returns true if this message can carry log entries or must stay in order with them. See
    /// [`crate::message::ProtocolMessage::is_bulk`].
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
    /// Returns true if the leader counts this message toward a quorum, in which case a non-voting
    /// sender must flag it.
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

    /// Returns true if this message can only come from the leader of an epoch, which proves that
    /// the sender has a quorum of promises.
    pub(crate) const fn is_leader_only(&self) -> bool {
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
                | Self::TransferLeadership
        )
    }
}

message_table! {
    "Zab message type", ballot;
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
    20 => TransferLeadership {}
    21 => EpochOver {}
}

base::record!(History { accepted: Counter, last: Position });
