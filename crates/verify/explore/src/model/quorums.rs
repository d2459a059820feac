//! Defines the election and commit quorums of the three nodes.

use base::NodeId;
use consensus::quorum::{Quorum, Voters};

/// The nodes of every world.
pub const NODES: [u64; 3] = [1, 2, 3];

/// How the nodes of a world vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuorumWeights {
    /// What the vote of each weighs.
    pub votes: [u32; 3],
    /// The weight needed to elect a leader.
    pub claim: u32,
    /// The weight needed to commit.
    pub commit: u32,
}

/// Two of three, for everything.
pub const MAJORITIES: QuorumWeights = QuorumWeights { votes: [1, 1, 1], claim: 2, commit: 2 };

impl QuorumWeights {
    /// The equivalent configuration for a replica.
    #[must_use]
    pub fn voters(&self) -> Voters {
        let votes = NODES.map(NodeId).into_iter().zip(self.votes).collect();
        let voters = Voters::weighted(votes, Some(self.claim), Some(self.commit));
        voters.expect("the votes of a world make quorums")
    }

    /// The minimal quorums.
    #[must_use]
    pub fn sets(&self, what: Quorum) -> Vec<Vec<usize>> {
        let voters = self.voters();
        let enough = |set: u32| voters.are_enough(what, |id| set >> (id.0 - 1) & 1 == 1);
        let least = |set: &u32| {
            enough(*set)
                && (0..3).filter(|at| set >> at & 1 == 1).all(|at| !enough(set & !(1 << at)))
        };
        let places = |set: u32| (0..3).filter(|at| set >> at & 1 == 1).collect();
        (0..8).filter(least).map(places).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_returns_the_minimal_quorums() {
        let pairs = vec![vec![0, 1], vec![0, 2], vec![1, 2]];
        assert_eq!(MAJORITIES.sets(Quorum::Commit), pairs);
        let heavy = QuorumWeights { votes: [2, 1, 1], claim: 2, commit: 3 };
        assert_eq!(heavy.sets(Quorum::Claim), [vec![0], vec![1, 2]]);
        assert_eq!(heavy.sets(Quorum::Commit), [vec![0, 1], vec![0, 2]]);
    }
}
