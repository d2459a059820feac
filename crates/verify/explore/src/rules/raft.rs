//! Checks the safety properties of Raft (Ongaro and Ousterhout, 2014, figure 3).

use crate::model::disk::DurableState;
use crate::model::net::SentMessage;
use consensus::entry::Entry;
use consensus::message::ProtocolMessage;
use consensus::message::raft::{Content, Message};

/// Descriptions of the Raft properties.
pub const RULES: &[&str] = &[
    "Election Safety: at most one leader is elected in a given term",
    "Leader Append-Only: a leader only appends to its log",
    "Log Matching: if two logs contain the same entry, they are identical up to that entry",
    "Leader Completeness: a leader's log contains every entry that was committed in an earlier term",
    "State Machine Safety: all nodes commit the same entry at a given index",
    "after a cluster-wide power failure, only a node with all committed entries can be elected",
    "a node's vote is durable before it requests votes, grants the vote or counts it",
    "a node votes at most once per term, even across restarts",
    "a follower only acknowledges durable entries, and only in its current term",
    "a node persists its term before pulling entries",
];

/// Returns true if every node that this quorum could elect has the entry.
#[must_use]
pub fn survives(entry: &Entry, disks: &[&DurableState]) -> bool {
    let best = disks.iter().map(|disk| disk.last()).max();
    disks.iter().all(|disk| Some(disk.last()) < best || disk.holds(entry))
}

/// Returns true if the two messages grant the same node's vote to different candidates in the same
/// term.
#[must_use]
pub fn contradict(a: &SentMessage, b: &SentMessage) -> bool {
    a.from == b.from && a.to != b.to && granted(a).is_some() && granted(a) == granted(b)
}

const fn granted(sent: &SentMessage) -> Option<u64> {
    match &sent.message {
        ProtocolMessage::Raft(Message {
            term,
            content: Content::VoteResponse { granted: true, .. },
            ..
        }) => Some(*term),
        _ => None,
    }
}
