//! Draws flexible and weighted quorums.

use super::{Params, one_of};
use base::NodeId;
use base::prng::Prng;
use consensus::quorum::Voters;

/// By cluster size: the election quorum, the commit quorum and the weight of the first voter.
const THREE: &[(u32, u32, u32)] = &[(2, 2, 1), (1, 3, 1), (2, 3, 2)];
const FIVE: &[(u32, u32, u32)] = &[(3, 3, 1), (4, 2, 1), (2, 4, 1), (4, 3, 2), (3, 4, 2)];
const SEVEN: &[(u32, u32, u32)] = &[(4, 4, 1), (5, 3, 1), (3, 5, 1), (6, 3, 2)];

impl Params {
    /// Gives each node one vote, with majority quorums.
    pub(crate) fn count_equally(&mut self) {
        self.voters = Voters::majority((0..self.founders()).map(voter));
    }

    /// Draws quorums from a separate random stream, which leaves the other parameters unchanged.
    pub(crate) fn count_flexibly(&mut self, prng: &Prng) {
        self.count_equally();
        let choice = match self.nodes {
            3 => THREE,
            5 => FIVE,
            7 => SEVEN,
            _ => return,
        };
        let (claim, commit, first) = one_of(&mut prng.clone().fork(), choice);
        let votes = (0..self.nodes).map(|node| (voter(node), if node == 0 { first } else { 1 }));
        if let Ok(voters) = Voters::weighted(votes.collect(), Some(claim), Some(commit)) {
            self.voters = voters;
        }
    }
}

/// The voter id of a node.
pub(crate) const fn voter(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_selectable_quorum_configurations_are_valid() {
        for (nodes, choice) in [(3, THREE), (5, FIVE), (7, SEVEN)] {
            for (claim, commit, first) in choice {
                let votes =
                    (0..nodes).map(|node| (voter(node), if node == 0 { *first } else { 1 }));
                let voters = Voters::weighted(votes.collect(), Some(*claim), Some(*commit));
                assert!(voters.is_ok(), "{nodes}: {claim} {commit} {first}: {voters:?}");
            }
        }
    }
}
