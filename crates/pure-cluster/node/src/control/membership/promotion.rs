//! Orders the promotions of one member in its groups.
//!
//! Each group promotes a learner only when that has the group's data. But the metadata is small, and a member that dies
//! while it copies the rest must not take the quorum with it that could remove it.

use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::replica::Replica;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use consensus::members::{Change, ChangeError};
use metadata::member::Role;
use metadata::state::{DesiredMembers, MemberRole};

/// The learners whose promotion the leader of `group` must put off because of other groups.
pub(super) fn waiting_learners(
    host: &ReplicaHost,
    now: Time,
    group: GroupId,
    wanted: &DesiredMembers,
) -> Vec<NodeId> {
    let learns = |node| host.groups.get(group).is_some_and(|it| it.log.members().learns(node));
    let voters = wanted.roles.iter().filter(|(_, role)| matches!(role, MemberRole::Voter { .. }));
    let due = voters.map(|(node, _)| *node).filter(|node| learns(*node));
    due.filter(|node| must_wait(host, now, group, *node)).collect()
}

fn must_wait(host: &ReplicaHost, now: Time, group: GroupId, node: NodeId) -> bool {
    let members = |group| host.groups.get(group).map(|it| it.log.members());
    if group == GroupId::METADATA {
        // A voter that `default` has replaced may not have got the entry that says so.
        let is_excluded = super::is_excluded_from_default(host, now);
        return !is_excluded && members(GroupId::DEFAULT).is_some_and(|it| !it.votes(node));
    }
    // A group of two voters needs both. So a lone voter gives the first vote away as late as possible.
    if !members(GroupId::METADATA).is_some_and(|it| it.is_alone(host.own.me)) {
        return false;
    }
    let is_copying = |replica: &Replica| {
        let group_time = replica.quiescence.group_time(now);
        let refusal = replica.log.protocol().would(group_time, Change::Promote(node)).err();
        refusal == Some(ChangeError::Behind(node))
    };
    host.groups.awake().any(is_copying) || group == GroupId::DEFAULT && awaits_replicas(host, node)
}

/// Whether a shard that has too few replicas is getting one on this member, or is likely to.
pub(crate) fn awaits_replicas(host: &ReplicaHost, node: NodeId) -> bool {
    let Some(metadata) = host.metadata() else { return false };
    metadata.is_getting_replicas(node) || host.has_room(node) && metadata.may_get_replicas(node)
}

/// Whether this node sees that a learner lacks the data of `default`. etcd refuses to promote such a learner. If the
/// node cannot tell, the promotion is accepted and waits for the data.
pub(crate) fn lacks_data(groups: &Groups, node: NodeId) -> bool {
    let is_learner = groups.metadata().is_some_and(|it| it.members().has_role(node, Role::Learner));
    let Some(Replica { log, leadership, .. }) = groups.get(GroupId::DEFAULT) else {
        return false;
    };
    // A learner that has caught up has some entry, and the one that added it.
    let added = log.protocol().roster().since().0.max(1);
    let end = leadership.coordinator.log_end_of(node);
    is_learner && groups.holds(GroupId::DEFAULT) && end.is_some_and(|it| it.index.0 < added)
}
