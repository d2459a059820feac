//! Defines voters, vote weights and quorum thresholds, and counts votes.

use alloc::vec::Vec;
use base::NodeId;
use base::limits::VOTERS_MAX;
use core::fmt;

/// The purpose of a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quorum {
    /// Electing a leader for a ballot: phase 1 of Paxos.
    Claim,
    /// Committing an entry or confirming leadership: phase 2 of Paxos.
    Commit,
    /// Both. Campaigning is pointless without this quorum.
    Lead,
}

/// The voters of a group and its quorum thresholds.
///
/// ```text
///   five voters    claim  commit     lost at once, and writes go on
///   majorities     3      3          any two
///   flexible       4      2          three, as long as the leader stays
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Voters {
    /// Each with the weight of its vote, in ascending order.
    all: Vec<(NodeId, u32)>,
    /// claim + commit > total weight, so every election quorum intersects every commit quorum (Howard, Malkhi and
    /// Spiegelman, "Flexible Paxos", 2016).
    claim: u32,
    commit: u32,
}

impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_majority() {
            return f.write_str("a majority of equal votes decides");
        }
        let all = self.weight();
        let Self { claim, commit, .. } = self;
        write!(f, "of {all} votes {claim} elect a leader and {commit} commit")
    }
}

/// The reason weights and thresholds are invalid. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QuorumError {
    /// A weight is zero or above [`WEIGHT_MAX`].
    #[error("each vote weighs 1 to {WEIGHT_MAX}")]
    Weight,
    /// A threshold exceeds the total weight.
    #[error("{needed} votes are needed and there are {all}")]
    Unreachable {
        /// The threshold.
        needed: u32,
        /// The total weight.
        all: u32,
    },
    /// One of several voters would commit alone: what it acknowledges would be on one disk.
    #[error(
        "{commit} votes commit and one node has {weight}: what it acknowledges would be on one \
         disk; at least two nodes must be needed"
    )]
    Alone {
        /// The commit threshold.
        commit: u32,
        /// The weight of the heaviest voter.
        weight: u32,
    },
    /// An election quorum and a commit quorum could be disjoint.
    #[error("{claim} votes elect and {commit} commit, of {all}: a leader could be elected by nodes that \
         know nothing of what others committed; together they must be at least {}", .all + 1)]
    Apart {
        /// The election threshold.
        claim: u32,
        /// The commit threshold.
        commit: u32,
        /// The total weight.
        all: u32,
    },
}

/// The maximum weight of a vote.
pub const WEIGHT_MAX: u32 = 255;

/// How many of `voters` are a majority: any two majorities share a voter.
#[must_use]
pub const fn majority(voters: u32) -> u32 {
    voters / 2 + 1
}

impl Voters {
    /// One vote each, and majorities decide.
    #[must_use]
    pub fn majority(ids: impl IntoIterator<Item = NodeId>) -> Self {
        let all: Vec<(NodeId, u32)> = ids.into_iter().map(|id| (id, 1)).collect();
        let enough = majority(u32::try_from(all.len()).unwrap_or(u32::MAX));
        Self { all, claim: enough, commit: enough }
    }

    /// Creates weighted voters with the election threshold `claim` and the commit threshold `commit`. Each defaults
    /// to a majority of the total weight.
    pub fn weighted(
        all: Vec<(NodeId, u32)>,
        claim: Option<u32>,
        commit: Option<u32>,
    ) -> Result<Self, QuorumError> {
        if all.iter().any(|(_, weight)| !(1..=WEIGHT_MAX).contains(weight)) {
            return Err(QuorumError::Weight);
        }
        let mut voters = Self { all, claim: 0, commit: 0 };
        let whole = voters.weight();
        voters.claim = claim.unwrap_or_else(|| majority(whole));
        voters.commit = commit.unwrap_or_else(|| majority(whole));
        let Self { claim, commit, .. } = voters;
        let heaviest = voters.all.iter().map(|(_, weight)| *weight).max().unwrap_or(0);
        let alone = voters.len() > 1 && heaviest >= commit;
        match claim.max(commit) {
            needed if needed > whole => Err(QuorumError::Unreachable { needed, all: whole }),
            _ if claim + commit <= whole => Err(QuorumError::Apart { claim, commit, all: whole }),
            _ if alone => Err(QuorumError::Alone { commit, weight: heaviest }),
            _ => Ok(voters),
        }
    }

    /// Whether each has one vote and majorities decide.
    #[must_use]
    pub fn is_majority(&self) -> bool {
        *self == Self::majority(self.ids())
    }

    /// The node ids, in ascending order.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.all.iter().map(|(id, _)| *id)
    }

    /// Each with the weight of its vote.
    #[must_use]
    pub fn votes(&self) -> &[(NodeId, u32)] {
        &self.all
    }

    /// The number of voters.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether this node is one of them.
    #[must_use]
    pub fn contains(&self, id: NodeId) -> bool {
        self.ids().any(|voter| voter == id)
    }

    /// The threshold for this quorum.
    #[must_use]
    pub fn least(&self, what: Quorum) -> u32 {
        match what {
            Quorum::Claim => self.claim,
            Quorum::Commit => self.commit,
            Quorum::Lead => self.claim.max(self.commit),
        }
    }

    /// The total weight.
    #[must_use]
    pub fn weight(&self) -> u32 {
        self.all.iter().map(|(_, weight)| weight).sum()
    }

    /// The total weight of the voters that satisfy `has`.
    fn weight_of(&self, mut has: impl FnMut(NodeId) -> bool) -> u32 {
        self.all.iter().filter(|(id, _)| has(*id)).map(|(_, weight)| weight).sum()
    }

    /// Whether the voters that satisfy `has` form a quorum.
    pub fn are_enough(&self, what: Quorum, has: impl FnMut(NodeId) -> bool) -> bool {
        self.weight_of(has) >= self.least(what)
    }

    /// Whether every quorum contains a voter that satisfies `has`.
    pub fn are_needed(&self, what: Quorum, has: impl FnMut(NodeId) -> bool) -> bool {
        self.weight_of(has) + self.least(what) > self.weight()
    }

    /// The greatest `value` that a quorum has reached; the default if there are no voters.
    ///
    /// Used for the commit index, the last contact with a quorum, and the last confirmed round.
    ///
    /// ```text
    /// values             2 5 3 9 5
    /// are there so far   5 3 4 1 3      three of five are enough: 2, 3 and 5
    /// ```
    pub fn reached<T: Ord + Copy + Default>(&self, what: Quorum, value: impl Fn(NodeId) -> T) -> T {
        // This runs for every response, so it does not allocate. With so few voters, counting is cheaper than
        // sorting.
        let mut all = [(T::default(), 0); VOTERS_MAX];
        let weighted = self.all.iter().map(|(id, weight)| (value(*id), *weight));
        let count = all.iter_mut().zip(weighted).map(|(place, weighted)| *place = weighted).count();
        let voters = all.get(..count).unwrap_or_default();
        let weight_at_least = |value: &T| -> u32 {
            voters.iter().filter(|(other, _)| other >= value).map(|(_, weight)| weight).sum()
        };
        let least = self.least(what);
        let enough =
            voters.iter().map(|(value, _)| value).filter(|value| weight_at_least(value) >= least);
        enough.max().copied().unwrap_or_default()
    }
}

/// The current result of a vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteResult {
    /// A quorum granted the vote.
    Won,
    /// Too many voters rejected for a quorum to remain.
    Lost,
    /// Neither yet.
    Open,
}

/// The answers to one request for votes. A voter counts once, and its first
/// answer stands.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Tally {
    yes: Vec<NodeId>,
    no: Vec<NodeId>,
}

impl Tally {
    /// Records the response of `voter`, which must be a voter.
    pub fn note(&mut self, voter: NodeId, granted: bool) {
        if self.yes.contains(&voter) || self.no.contains(&voter) {
            return;
        }
        if granted { self.yes.push(voter) } else { self.no.push(voter) }
    }

    /// Sorts the responses, so that their arrival order does not affect equality.
    pub fn order(&mut self) {
        self.yes.sort_unstable();
        self.no.sort_unstable();
    }

    /// Whether any voter rejected.
    pub(crate) const fn is_refused(&self) -> bool {
        !self.no.is_empty()
    }

    /// What this voter has answered, if it has.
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

    fn weights(all: &[u32]) -> Vec<(NodeId, u32)> {
        ids(9).zip(all.iter().copied()).collect()
    }

    #[test]
    fn default_quorum_is_a_majority_for_one_to_seven_voters() {
        let table = [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4)];
        for (count, enough) in table {
            let voters = Voters::majority(ids(count));
            for what in [Quorum::Claim, Quorum::Commit, Quorum::Lead] {
                assert_eq!(voters.least(what), enough, "of {count}");
            }
            assert!(voters.is_majority());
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
            assert_eq!(voters.reached(Quorum::Commit, value), expected, "{values:?}");
        }
    }

    #[test]
    fn accepted_weighted_election_and_commit_quorums_always_intersect() {
        for all in [&[1, 1, 1][..], &[2, 1, 1], &[1, 1, 1, 1, 1], &[3, 1, 2, 1]] {
            let whole: u32 = all.iter().sum();
            for (claim, commit) in (1..=whole).flat_map(|a| (1..=whole).map(move |b| (a, b))) {
                let voters = Voters::weighted(weights(all), Some(claim), Some(commit));
                let sets = || 0_u32..1 << all.len();
                let sum = |set: u32| -> u32 {
                    (0..all.len()).filter(|at| set >> at & 1 == 1).map(|at| all[at]).sum()
                };
                let apart = sets().filter(|set| sum(*set) >= claim).any(|claims| {
                    sets().any(|commits| sum(commits) >= commit && claims & commits == 0)
                });
                // By weight alone: what some weights cannot add up to is refused too.
                assert!(!(apart && voters.is_ok()), "{all:?} {claim} {commit}");
                let expected = claim + commit > whole && commit > *all.iter().max().unwrap();
                assert_eq!(voters.is_ok(), expected, "{all:?} {claim} {commit}");
            }
        }
    }

    #[test]
    fn invalid_weights_and_quorum_sizes_are_rejected() {
        let of = |all: &[u32], claim, commit| Voters::weighted(weights(all), claim, commit).err();
        assert_eq!(of(&[1, 0], None, None), Some(QuorumError::Weight));
        assert_eq!(of(&[1, 256], None, None), Some(QuorumError::Weight));
        let over = QuorumError::Unreachable { needed: 4, all: 3 };
        assert_eq!(of(&[1, 1, 1], Some(4), None), Some(over));
        let apart = QuorumError::Apart { claim: 2, commit: 1, all: 3 };
        assert_eq!(of(&[1, 1, 1], None, Some(1)), Some(apart));
        let alone = QuorumError::Alone { commit: 1, weight: 1 };
        assert_eq!(of(&[1, 1, 1], Some(3), Some(1)), Some(alone));
        assert_eq!(of(&[1, 1, 1], Some(1), Some(3)), None);
        assert_eq!(of(&[1], Some(1), Some(1)), None, "it is alone anyway");
        assert_eq!(of(&[1, 1, 1], None, None), None);
    }

    #[test]
    fn weighted_voter_counts_with_its_weight() {
        let voters = Voters::weighted(weights(&[3, 1, 1, 1]), Some(3), Some(4)).unwrap();
        assert!(!voters.is_majority());
        let value = |id: NodeId| if id == NodeId(1) { 9 } else { id.0 };
        assert_eq!(voters.reached(Quorum::Claim, value), 9, "its three are enough");
        assert_eq!(voters.reached(Quorum::Commit, value), 4, "with one more they are four");
        assert!(voters.are_needed(Quorum::Commit, |id| id == NodeId(1)));
        assert!(!voters.are_needed(Quorum::Claim, |id| id == NodeId(1)));
    }

    #[test]
    fn tally_counts_only_the_first_vote_of_each_voter() {
        let voters = Voters::majority(ids(3));
        let vote_result =
            |tally: &Tally| Members::new(voters.clone()).vote_result(tally, Quorum::Claim);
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
        let vote_result =
            |tally: &Tally| Members::new(voters.clone()).vote_result(tally, Quorum::Claim);
        let mut tally = Tally::default();
        tally.note(NodeId(1), true);
        tally.note(NodeId(2), false);
        tally.note(NodeId(3), false);
        assert_eq!(vote_result(&tally), VoteResult::Open);
        tally.note(NodeId(4), false);
        assert_eq!(vote_result(&tally), VoteResult::Lost);
    }
}
