//! Computes which failures a consensus group can survive.
//!
//! Operators rely on `status`, `doctor`, the dashboard, the Consul autopilot API, the ZooKeeper
//! `mntr` command and the membership change checks to decide whether it is safe to stop a machine.
//! To ensure that these never disagree, each of them describes every group as a [`Group`] and calls
//! [`Group::survives`]. A cluster survives a failure if all of its groups do.
//!
//! Counting voters is not enough. The result also depends on joint configurations, on membership
//! changes that have been requested but not started, and on whether the surviving voters can reach
//! each other.
//!
//! The result is conservative. Callers only include voters and links that are known to work, so
//! missing information can lower the reported tolerance but never raise it. The exception is a
//! report from a single node, as for Consul and ZooKeeper. That node cannot observe the links
//! between other voters, so it assumes that they work.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{NodeId, mutant};

/// The maximum number of voters that [`Group::spare`] considers, which is enough for both halves of
/// a joint configuration. Any further voters are treated as unavailable, which bounds the search if
/// a report is malformed.
const SEARCHED_MAX: usize = 2 * base::limits::VOTERS_MAX;

/// Returns the size of a majority of `voters` voters.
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
    /// Creates a voter set in which each voter has one vote and a majority forms a quorum.
    pub fn majority(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self { voters: voters.into_iter().collect() }
    }

    /// Returns how many more voters must be up to form a quorum, or 0 if there already is one.
    pub fn shortfall(&self, is_up: impl Fn(NodeId) -> bool) -> usize {
        majority(self.voters.len()).saturating_sub(self.count(is_up))
    }

    /// Returns true if the voters that are up form a quorum.
    pub fn has_quorum(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        self.shortfall(is_up) == 0
    }

    fn count(&self, is_up: impl Fn(NodeId) -> bool) -> usize {
        self.voters.iter().filter(|voter| is_up(**voter)).count()
    }

    /// Returns true if a quorum remains after the set shrinks to `size` voters. This assumes the
    /// worst case, in which all of the removed voters are up.
    fn keeps_quorum_at(&self, size: usize, is_up: impl Fn(NodeId) -> bool) -> bool {
        let removed = self.voters.len().saturating_sub(size);
        removed == 0 || self.count(is_up).saturating_sub(removed) >= majority(size)
    }
}

/// The known state of one consensus group's voters and quorums.
///
/// The following examples show the resulting number of tolerable failures ([`Group::spare`]):
///
/// ```text
///   voter sets          intended   available   spare
///   {1,2,3}             3          1 2 3       1
///   {1,2,3}             3          1 2         0       n3 is lagging or has not reported
///   {1,2} and {1,2,3}   3          1 2 3       0       the outgoing set needs both n1 and n2
///   {1,2,3}             2          1 2 3       0       a voter may be removed at any time
/// ```
///
/// The default value represents a group about which nothing is known, and does not survive any
/// failure.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Group {
    /// The voter sets, each of which must have a quorum. There are two in a joint configuration,
    /// and there can be more while replicas disagree about the configuration.
    pub voter_sets: Vec<VoterSet>,
    /// The smallest number of voters that the group may have before all requested membership
    /// changes are complete, if known. Those changes proceed automatically, so the result must also
    /// hold for the smaller group.
    pub intended_voters: Option<usize>,
    /// The voters that are known to be able to acknowledge a write right now.
    pub available: BTreeSet<NodeId>,
    /// The pairs of voters that are not known to be able to reach each other. The order within a
    /// pair does not matter.
    pub missing_links: BTreeSet<(NodeId, NodeId)>,
}

impl Group {
    /// Creates a group with these voter sets in which every voter and every link is healthy.
    #[must_use]
    pub fn intact(voter_sets: Vec<VoterSet>) -> Self {
        let group = Self { voter_sets, ..Self::default() };
        Self { available: group.voters(), ..group }
    }

    /// Returns the union of all voter sets.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.voter_sets.iter().flat_map(|set| &set.voters).copied().collect()
    }

    /// Returns true if the nodes that are up form a quorum in every voter set.
    pub fn has_quorum(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        let skipped = mutant!(ToleranceIgnoresOutgoingVoters, 0, self.voter_sets.len() / 2);
        !self.voter_sets.is_empty()
            && self.voter_sets.iter().skip(skipped).all(|set| set.has_quorum(&is_up))
    }

    /// Returns true if the group can still accept writes after all nodes that satisfy `is_lost`
    /// fail at once.
    ///
    /// The leader may be one of the failed nodes. At least one surviving voter must therefore be
    /// able to reach a quorum, both in the current configuration and after any requested shrink.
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

    /// Returns the largest number of node failures that the group [survives](Self::survives),
    /// regardless of which nodes fail. Also returns 0 if the group is already unable to accept
    /// writes.
    #[must_use]
    pub fn spare(&self) -> usize {
        // Groups are small, so try every combination of failures. Bit `i` of `lost` represents
        // `voters[i]`.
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
        fn missing_information_never_raises_the_tolerance(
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
