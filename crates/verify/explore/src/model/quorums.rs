//! Defines the three nodes and their quorums.

use base::NodeId;
use consensus::quorum::Voters;

/// The node IDs, which are the same in every world.
pub const NODES: [u64; 3] = [1, 2, 3];

/// The minimal quorums, as indices into [`NODES`].
pub const QUORUMS: [[usize; 2]; 3] = [[0, 1], [0, 2], [1, 2]];

/// Returns the voter configuration, which is the same in every world.
#[must_use]
pub fn voters() -> Voters {
    Voters::majority(NODES.map(NodeId))
}
