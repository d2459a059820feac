//! Answers the question "which failures can this group survive?"
//!
//! `status`, `doctor`, the dashboard, Consul's autopilot, ZooKeeper's `mntr` and the checks of membership changes all
//! give permission to stop a machine. They describe each replication group as a [`Group`] and call
//! [`Group::survives`], so that they cannot disagree. A cluster survives a failure if each of its groups does.
//!
//! Callers list only what they know to work. A voter or a link that nobody has reported is left out, so missing
//! information can lower the answer but never raise it. The exception is a report that one node makes alone, as for
//! Consul and ZooKeeper: it cannot see the links between other voters, and assumes that they work.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{NodeId, mutant};

/// The most voters among which [`Group::spare`] searches: both halves of a joint configuration. Further ones count as
/// unavailable, which bounds the search if a report is malformed.
const SEARCHED_MAX: usize = 2 * base::limits::VOTERS_MAX;

/// The smallest number of `voters` that is more than half of them.
#[must_use]
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// The voters of one configuration, or of one half of a joint configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoterSet {
    /// The voters. A majority of them is a quorum.
    pub voters: Vec<NodeId>,
}

impl VoterSet {
    /// Voters with one vote each, of which a majority decides.
    pub fn majority(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self { voters: voters.into_iter().collect() }
    }

    /// How many voters must come back before those that are up can elect a leader and commit; 0 if they can.
    pub fn shortfall(&self, is_up: impl Fn(NodeId) -> bool) -> usize {
        majority(self.voters.len()).saturating_sub(self.count(is_up))
    }

    /// Whether the voters that are up can elect a leader and commit.
    pub fn has_quorum(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        self.shortfall(is_up) == 0
    }

    fn count(&self, is_up: impl Fn(NodeId) -> bool) -> usize {
        self.voters.iter().filter(|voter| is_up(**voter)).count()
    }

    /// Whether a quorum remains after the set has shrunk to `size` voters. In the worst case, every voter that is
    /// removed is one that is up.
    fn keeps_quorum_at(&self, size: usize, is_up: impl Fn(NodeId) -> bool) -> bool {
        let removed = self.voters.len().saturating_sub(size);
        removed == 0 || self.count(is_up).saturating_sub(removed) >= majority(size)
    }
}

/// What is known about the quorums and the voters of one replication group.
///
/// ```text
///   voter sets          intended   available   spare
///   {1,2,3}             3          1 2 3       1
///   {1,2,3}             3          1 2         0       n3 lags, or has not reported
///   {1,2} and {1,2,3}   3          1 2 3       0       the outgoing voters still need both n1 and n2
///   {1,2,3}             2          1 2 3       0       the group may drop a voter at any moment
/// ```
///
/// The default value describes a group about which nothing is known. It survives nothing.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Group {
    /// The group needs a quorum in each of these. There are two during a joint change, and there can be more while
    /// replicas disagree about the configuration.
    pub voter_sets: Vec<VoterSet>,
    /// The fewest voters that the group may have until the requested changes are complete, if that is known. Those
    /// proceed without further notice, so an answer must also hold for the smaller group.
    pub intended_voters: Option<usize>,
    /// The voters that are known to be able to acknowledge a write now.
    pub available: BTreeSet<NodeId>,
    /// The pairs of voters, in either order, that are not known to reach each other.
    pub missing_links: BTreeSet<(NodeId, NodeId)>,
}

impl Group {
    /// A group with these quorums in which every voter and every link works.
    #[must_use]
    pub fn intact(voter_sets: Vec<VoterSet>) -> Self {
        let group = Self { voter_sets, ..Self::default() };
        Self { available: group.voters(), ..group }
    }

    /// The voters of all sets.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.voter_sets.iter().flat_map(|set| &set.voters).copied().collect()
    }

    /// Whether the nodes that are up could elect a leader and commit in the current configuration.
    pub fn has_quorum(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        let skipped = mutant!(ToleranceIgnoresOutgoingVoters, 0, self.voter_sets.len() / 2);
        !self.voter_sets.is_empty()
            && self.voter_sets.iter().skip(skipped).all(|set| set.has_quorum(&is_up))
    }

    /// Whether the group keeps accepting writes if the nodes for which `is_lost` is true fail together.
    ///
    /// The leader may be among them. So some remaining voter must reach enough of the others to be elected and to
    /// commit, both now and after a requested shrink.
    pub fn survives(&self, is_lost: impl Fn(NodeId) -> bool) -> bool {
        let remains = |node| self.available.contains(&node) && !is_lost(node);
        let intended = mutant!(ToleranceIgnoresShrink, self.intended_voters, None);
        for candidate in self.available.iter().copied().filter(|node| !is_lost(*node)) {
            let is_reached = |node| remains(node) && self.has_link(candidate, node);
            let survives_shrink = intended.is_none_or(|size| {
                self.voter_sets.iter().all(|set| set.keeps_quorum_at(size, is_reached))
            });
            if survives_shrink && self.has_quorum(is_reached) {
                return true;
            }
        }
        false
    }

    /// The largest number of nodes whose failure the group [survives](Self::survives), whichever nodes they are. It is
    /// also 0 if the group cannot accept writes now.
    #[must_use]
    pub fn spare(&self) -> usize {
        // A group has few voters, so every combination is tried. Bit `i` of `lost` stands for `voters[i]`.
        let voters: Vec<NodeId> = self.available.iter().copied().take(SEARCHED_MAX).collect();
        let mut smallest_fatal = voters.len();
        for lost in 0..1_usize << voters.len() {
            let count = lost.count_ones() as usize;
            let is_lost = |node| {
                voters.iter().position(|it| *it == node).is_none_or(|bit| lost & (1 << bit) != 0)
            };
            if count < smallest_fatal && !self.survives(is_lost) {
                smallest_fatal = count;
            }
        }
        smallest_fatal.saturating_sub(1)
    }

    fn has_link(&self, one: NodeId, other: NodeId) -> bool {
        let is_missing = self.missing_links.contains(&(one, other))
            || self.missing_links.contains(&(other, one));
        one == other || mutant!(ToleranceIgnoresLinks, !is_missing, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn group(sets: &[&[u64]]) -> Group {
        let set = |ids: &&[u64]| VoterSet::majority(ids.iter().copied().map(NodeId));
        Group::intact(sets.iter().map(set).collect())
    }

    #[test]
    fn a_group_survives_the_loss_of_any_minority() {
        for (count, spare) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (6, 2), (7, 3)] {
            assert_eq!(group(&[&Vec::from_iter(1..=count)]).spare(), spare, "{count} voters");
        }
    }

    #[test]
    fn an_unknown_configuration_survives_nothing() {
        let unknown = Group { available: [NodeId(1)].into(), ..Group::default() };
        assert!(!unknown.survives(|_| false));
    }

    #[test]
    fn a_joint_configuration_needs_both_halves() {
        assert_eq!(group(&[&[1, 2], &[1, 2, 3]]).spare(), 0);
        assert_eq!(group(&[&[1, 2, 3], &[1, 2]]).spare(), 0);
        let replacing = group(&[&[1, 2, 3], &[1, 2, 4]]);
        assert_eq!(replacing.spare(), 1);
        assert!(replacing.survives(|node| node.0 >= 3));
        assert!(!replacing.survives(|node| node.0 == 1 || node.0 == 4));
    }

    #[test]
    fn a_requested_shrink_counts_before_the_group_has_begun_it() {
        for (count, intended, spare) in [(3, 2, 0), (4, 3, 1), (5, 4, 1), (5, 1, 0), (3, 5, 1)] {
            let all = Vec::from_iter(1..=count);
            let shrinking = Group { intended_voters: Some(intended), ..group(&[&all]) };
            assert_eq!(shrinking.spare(), spare, "{count} to {intended}");
        }
    }

    #[test]
    fn followers_that_do_not_reach_each_other_cannot_replace_the_leader() {
        let cut = Group { missing_links: [(NodeId(3), NodeId(2))].into(), ..group(&[&[1, 2, 3]]) };
        assert!(cut.survives(|node| node.0 == 2));
        assert!(!cut.survives(|node| node.0 == 1));
    }

    proptest! {
        #[test]
        fn missing_information_never_raises_the_answer(
            count in 1..=7_u64,
            hidden in prop::collection::vec((1..=7_u64, 1..=7_u64), 0..8),
        ) {
            let mut group = group(&[&Vec::from_iter(1..=count)]);
            for (one, other) in hidden {
                let before = group.spare();
                if one == other {
                    group.available.remove(&NodeId(one));
                } else {
                    group.missing_links.insert((NodeId(one), NodeId(other)));
                }
                prop_assert!(group.spare() <= before);
            }
        }
    }
}
