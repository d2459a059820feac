//! Names the initial voters of a world.

use super::Params;
use base::NodeId;
use consensus::quorum::Voters;

impl Params {
    /// Gives each initial member a vote.
    pub(crate) fn count_equally(&mut self) {
        self.voters = Voters::majority((0..self.founders()).map(voter));
    }
}

/// The voter id of a node.
pub(crate) const fn voter(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}
