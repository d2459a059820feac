//! Voter sets and vote counting.
//!
//! A quorum is a majority of the voters, so any two quorums have at least one voter in common.

use alloc::vec::Vec;
use base::NodeId;
use base::limits::VOTERS_MAX;

/// A set of voters, in ascending order of node ID.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Voters(Vec<NodeId>);

impl Voters {
    /// Creates a voter set in which each voter has one vote and a majority forms a quorum. The IDs
    /// must be in ascending order.
    #[must_use]
    pub fn majority(ids: impl IntoIterator<Item = NodeId>) -> Self {
        Self(ids.into_iter().collect())
    }

    /// Returns the node IDs in ascending order.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().copied()
    }

    /// Returns the number of voters.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if there are no voters.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if `id` is a voter.
    #[must_use]
    pub fn contains(&self, id: NodeId) -> bool {
        self.0.contains(&id)
    }

    /// Returns the number of voters needed for a quorum.
    #[must_use]
    pub const fn quorum_size(&self) -> usize {
        self.len() / 2 + 1
    }

    fn count(&self, mut has: impl FnMut(NodeId) -> bool) -> usize {
        self.ids().filter(|id| has(*id)).count()
    }

    /// Returns true if the voters that satisfy `has` form a quorum.
    pub fn is_quorum(&self, has: impl FnMut(NodeId) -> bool) -> bool {
        self.count(has) >= self.quorum_size()
    }

    /// Returns true if every possible quorum includes at least one voter that satisfies `has`.
    pub fn blocks_quorum(&self, has: impl FnMut(NodeId) -> bool) -> bool {
        self.count(has) + self.quorum_size() > self.len()
    }

    /// Returns the highest `value` that a quorum of voters has reached, or the default if there are
    /// no voters.
    ///
    /// The leader uses this to compute the commit index, the time of its last contact with a
    /// quorum, and the last confirmed read round.
    ///
    /// ```text
    /// values    2 5 3 9 5
    /// sorted    2 3 5 5 9      three of the five voters have reached 5
    /// ```
    pub fn reached<T: Ord + Copy + Default>(&self, value: impl Fn(NodeId) -> T) -> T {
        // This runs for every response from a follower, so avoid allocating.
        let mut all = [T::default(); VOTERS_MAX];
        let count = all.iter_mut().zip(self.ids()).map(|(slot, id)| *slot = value(id)).count();
        let values = all.get_mut(..count).unwrap_or_default();
        values.sort_unstable();
        values.iter().rev().nth(self.quorum_size() - 1).copied().unwrap_or_default()
    }
}

/// The outcome of an election so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteResult {
    /// A quorum granted the vote.
    Won,
    /// So many voters rejected the candidate that it can no longer reach a quorum.
    Lost,
    /// The election is still undecided.
    Open,
}

/// The responses to a request for votes. Only the first response from each voter counts.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Tally {
    yes: Vec<NodeId>,
    no: Vec<NodeId>,
}

impl Tally {
    /// Records a response from `voter`, unless it has already responded.
    pub fn note(&mut self, voter: NodeId, granted: bool) {
        if self.yes.contains(&voter) || self.no.contains(&voter) {
            return;
        }
        if granted { self.yes.push(voter) } else { self.no.push(voter) }
    }

    /// Sorts the responses, so that the order in which they arrived does not affect equality.
    pub fn order(&mut self) {
        self.yes.sort_unstable();
        self.no.sort_unstable();
    }

    /// Returns true if any voter rejected the request.
    pub(crate) const fn is_rejected(&self) -> bool {
        !self.no.is_empty()
    }

    /// Returns whether `voter` granted its vote, or `None` if it has not responded.
    #[must_use]
    pub fn vote_of(&self, voter: NodeId) -> Option<bool> {
        let yes = self.yes.contains(&voter).then_some(true);
        yes.or_else(|| self.no.contains(&voter).then_some(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::Members;

    fn ids(count: u64) -> impl Iterator<Item = NodeId> {
        (1..=count).map(NodeId)
    }

    #[test]
    fn a_quorum_is_a_majority_for_one_to_seven_voters() {
        for (count, size) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4)] {
            let voters = Voters::majority(ids(count));
            assert!(voters.is_quorum(|id| id.0 <= size), "{size} of {count}");
            assert!(!voters.is_quorum(|id| id.0 < size), "fewer than {size} of {count}");
        }
    }

    #[test]
    fn reached_returns_the_highest_value_held_by_a_majority() {
        let table: [(&[u64], u64); 6] = [
            (&[], 0),
            (&[4], 4),
            (&[4, 0], 0),
            (&[4, 2, 0], 2),
            (&[9, 9, 1, 1], 1),
            (&[2, 5, 3, 9, 5], 5),
        ];
        for (values, expected) in table {
            let voters = Voters::majority(ids(values.len() as u64));
            let value = |id: NodeId| values[id.0 as usize - 1];
            assert_eq!(voters.reached(value), expected, "{values:?}");
        }
    }

    #[test]
    fn tally_counts_only_the_first_vote_of_each_voter() {
        let voters = Voters::majority(ids(3));
        let vote_result = |tally: &Tally| Members::new(voters.clone()).vote_result(tally);
        let mut tally = Tally::default();
        tally.note(NodeId(1), true);
        tally.note(NodeId(1), true);
        assert_eq!(vote_result(&tally), VoteResult::Open);
        tally.note(NodeId(2), false);
        tally.note(NodeId(2), true);
        assert_eq!(vote_result(&tally), VoteResult::Open);
        tally.note(NodeId(3), true);
        assert_eq!(vote_result(&tally), VoteResult::Won);
    }

    #[test]
    fn election_is_lost_once_a_majority_rejects() {
        let voters = Voters::majority(ids(5));
        let vote_result = |tally: &Tally| Members::new(voters.clone()).vote_result(tally);
        let mut tally = Tally::default();
        tally.note(NodeId(1), true);
        tally.note(NodeId(2), false);
        tally.note(NodeId(3), false);
        assert_eq!(vote_result(&tally), VoteResult::Open);
        tally.note(NodeId(4), false);
        assert_eq!(vote_result(&tally), VoteResult::Lost);
    }
}
