//! Holds the ghost state: history that the checks need and that no node has.

use crate::model::scope::ActionCounts;
use base::NodeId;
use consensus::entry::Entry;

/// The observer's memory. It is part of a state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Ghost {
    /// The entries that any node has reported as committed.
    pub committed: Vec<Entry>,
    /// The term in which each of them was committed, which may differ from the entry's own.
    pub committed_in: Vec<u64>,
    /// The leader of each term that had one, in order.
    pub leaders: Vec<(u64, NodeId)>,
    /// Pending reads, each with the committed log length at its start.
    pub reads: Vec<(u64, u64)>,
    /// The remaining budget.
    pub left: ActionCounts,
}
