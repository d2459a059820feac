//! Defines the initial voters of a run.

use super::Params;
use base::NodeId;
use consensus::quorum::Voters;

impl Params {
    /// Gives each initial member one vote.
    pub(crate) fn count_equally(&mut self) {
        self.voters = Voters::majority((0..self.initial_members()).map(voter));
    }
}

/// Returns the ID that represents a node in [`Params::voters`].
pub(crate) const fn voter(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}
