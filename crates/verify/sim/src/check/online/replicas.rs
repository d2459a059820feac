//! Checks that the cluster does not reduce its own redundancy. A shard may only lose a replica if a
//! member was declared dead or too few members remain, and the number of voters may only drop when
//! an operator requests it.

use crate::record::Violation;
use crate::record::describe;
use base::{GroupId, NodeId};
use consensus::members::Members;
use std::collections::{BTreeMap, BTreeSet};

/// Tracks the replicas of each shard. Every voter counts as a full copy.
#[derive(Clone, Debug, Default)]
pub struct ReplicaCountChecker {
    shards: BTreeMap<GroupId, ShardReplicas>,
    /// The lowest automatic replica count with which each shard was assigned. That count drops when
    /// members are removed.
    lowest_automatic: BTreeMap<GroupId, usize>,
    /// Members that were removed because they were dead.
    given_up: BTreeSet<NodeId>,
}

#[derive(Clone, Debug)]
struct ShardReplicas {
    /// The initial number of replicas.
    least: usize,
    /// The voters that the leader last reported.
    holders: Vec<NodeId>,
}

impl ReplicaCountChecker {
    /// Records that a member was declared dead, so it may be removed even if it holds replicas.
    pub fn on_given_up(&mut self, node: NodeId) {
        self.given_up.insert(node);
    }

    /// Records a shard's target replica count, whether it was chosen automatically or requested by
    /// the operator.
    pub fn on_automatic(&mut self, group: GroupId, replicas: usize) {
        let lowest = self.lowest_automatic.entry(group).or_insert(replicas);
        *lowest = replicas.min(*lowest);
    }

    /// Checks a new membership reported by a shard's leader.
    pub fn on_members(&mut self, group: GroupId, members: &Members) -> Option<Violation> {
        if group <= GroupId::DEFAULT || members.is_joint() {
            return None;
        }
        let holders = members.voters().to_vec();
        // The shard may already be moving when it is first observed. Its initial replicas are the
        // ones with the oldest incarnation.
        let oldest =
            holders.iter().map(|node| members.incarnation(*node)).min().unwrap_or_default();
        let initial_members = holders.iter().filter(|node| members.incarnation(**node) == oldest);
        let first = || ShardReplicas { least: initial_members.count(), holders: holders.clone() };
        let shard = self.shards.entry(group).or_insert_with(first);
        let before = core::mem::replace(&mut shard.holders, holders.clone());
        let mut lost = before.iter().filter(|node| !holders.contains(node));
        let automatic = self.lowest_automatic.get(&group).copied().unwrap_or(usize::MAX);
        // A report can cover several changes, such as a move and the removal of a dead member.
        let dead = lost.clone().filter(|node| self.given_up.contains(node)).count();
        let fewer = holders.len() + dead < before.len().min(shard.least).min(automatic);
        let alive = lost.find(|node| !self.given_up.contains(node)).filter(|_| fewer)?;
        let what = format!(
            "shard {group} shrank from [{}] to [{}], although {alive} was never declared dead",
            describe::list(&before),
            describe::list(&holders)
        );
        Some(Violation::new("replicas", what))
    }
}

/// Tracks the number of voters in the metadata group and in `default`.
#[derive(Clone, Debug, Default)]
pub struct VoterCountChecker {
    /// For each group, the last voter count and the total number of votes lost below the target.
    groups: BTreeMap<GroupId, (usize, usize)>,
    removals: usize,
}

impl VoterCountChecker {
    /// Records that an operator has requested a member removal, which may reduce the voter count by
    /// one.
    pub const fn on_removal_requested(&mut self) {
        self.removals += 1;
    }

    /// Checks a membership that a leader has committed. `wanted` is the value of `--voters`.
    pub fn on_members(
        &mut self,
        group: GroupId,
        members: &Members,
        wanted: usize,
    ) -> Option<Violation> {
        if group > GroupId::DEFAULT || members.is_joint() {
            return None;
        }
        let count = members.voters().len().min(wanted);
        let (last, falls) = self.groups.entry(group).or_insert((count, 0));
        *falls += core::mem::replace(last, count).saturating_sub(count);
        let what = || {
            format!(
                "{group} lost a voter although no removal was requested; its members are {members}"
            )
        };
        (*falls > self.removals).then(|| Violation::new("voters", what()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::members::Change;
    use consensus::quorum::Voters;

    const GROUP: GroupId = GroupId(2);

    /// Returns true if the checker accepts this sequence of replica sets, given that node 4 was
    /// declared dead.
    fn allowed(history: &[&[u64]]) -> bool {
        let mut copies = ReplicaCountChecker::default();
        copies.on_given_up(NodeId(4));
        let members = |ids: &[u64]| Members::new(Voters::majority(ids.iter().copied().map(NodeId)));
        history.iter().all(|ids| copies.on_members(GROUP, &members(ids)).is_none())
    }

    #[test]
    fn voter_removal_without_an_operator_request_is_detected() {
        let mut voters = VoterCountChecker::default();
        let falls_to = |voters: &mut VoterCountChecker, count| {
            voters.on_members(
                GroupId::DEFAULT,
                &Members::new(Voters::majority((1..=count).map(NodeId))),
                4,
            )
        };
        assert!([5, 4].into_iter().all(|count| falls_to(&mut voters, count).is_none()));
        voters.on_removal_requested();
        assert!(falls_to(&mut voters, 3).is_none() && falls_to(&mut voters, 2).is_some());
    }

    #[test]
    fn replica_dropped_before_its_replacement_exists_is_detected() {
        assert!(!allowed(&[&[1, 2, 3], &[1, 2]]));
        assert!(!allowed(&[&[1, 2, 4], &[1, 2], &[1]]), "node 4 was dead, but node 2 was not");
    }

    #[test]
    fn a_dead_member_accounts_for_only_one_lost_replica() {
        assert!(allowed(&[&[1, 2, 4], &[2, 5]]), "node 1 was replaced, and node 4 was dead");
        assert!(!allowed(&[&[1, 2, 4], &[2]]), "node 1 was not replaced");
    }

    #[test]
    fn shard_first_observed_during_a_move_may_complete_it() {
        let mut copies = ReplicaCountChecker::default();
        let voters = |ids: &[u64]| Voters::majority(ids.iter().copied().map(NodeId));
        let two = Members::new(voters(&[1, 2])).since(5);
        let third = two.changed(Change::Add(NodeId(3), 9)).unwrap();
        let three = third.changed(Change::Promote(NodeId(3))).unwrap().settled();
        assert!(copies.on_members(GROUP, &three).is_none());
        assert!(copies.on_members(GROUP, &Members::new(voters(&[2, 3]))).is_none());
    }

    #[test]
    fn a_replica_may_be_dropped_after_a_copy_or_with_a_dead_member() {
        assert!(allowed(&[&[1, 2, 3], &[1, 2, 3, 5], &[1, 2, 5]]));
        assert!(allowed(&[&[1, 2, 4], &[1, 2], &[1, 2, 5], &[1, 2, 3, 5], &[1, 3, 5]]));
    }
}
