//! Checks the safety properties of Raft (Ongaro and Ousterhout, 2014, figure 3).

use crate::model::disk::DurableState;
use crate::model::net::SentMessage;
use consensus::entry::Entry;
use consensus::message::ProtocolMessage;
use consensus::message::raft::{Content, Message};

/// The rules, as they are printed.
pub const RULES: &[&str] = &[
    "Election Safety: a term has one leader at most",
    "Leader Append-Only: a leader only appends to its log",
    "Log Matching: two logs that hold one entry agree in all before it",
    "Leader Completeness: a leader's log holds everything that was committed in an earlier term",
    "State Machine Safety: everyone commits the same entry at an index",
    "if the power failed everywhere now, only a node with all committed entries could be elected",
    "a vote, asked for, given or counted, is on the voter's disk",
    "a node gives one vote per term, across restarts",
    "what a follower confirms is on its disk, and of the term that it has promised",
    "who pulls has its term on its disk before it asks",
];

/// Whether every node that this quorum could elect has the entry.
#[must_use]
pub fn survives(entry: &Entry, disks: &[&DurableState]) -> bool {
    let best = disks.iter().map(|disk| disk.last()).max();
    disks.iter().all(|disk| Some(disk.last()) < best || disk.holds(entry))
}

/// Whether the two messages give one voter's vote of one term to two candidates.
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
