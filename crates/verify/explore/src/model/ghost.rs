//! Defines the ghost state, which is global history that the checks need but no single node stores.

use crate::model::scope::ActionCounts;
use base::NodeId;
use consensus::entry::Entry;

/// Global history that is only visible to the checker. It is part of each explored state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Ghost {
    /// The entries that any node has reported as committed.
    pub committed: Vec<Entry>,
    /// The term in which each entry in `committed` was committed. This may differ from the entry's
    /// own term.
    pub committed_in: Vec<u64>,
    /// The leader of each term that has had one, sorted by term.
    pub leaders: Vec<(u64, NodeId)>,
    /// The pending reads, as pairs of request ID and the number of committed entries when the read
    /// started.
    pub reads: Vec<(u64, u64)>,
    /// The remaining action budget.
    pub left: ActionCounts,
}
