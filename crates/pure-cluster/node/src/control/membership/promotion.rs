//! Decides the order in which a new member is promoted in its groups.
//!
//! Each group promotes a learner once it has caught up with that group. The metadata group is
//! small, so it would normally be first. But if the member then died while copying the other
//! groups, it could cost the metadata group its quorum, and with it the ability to remove the
//! member. The metadata group therefore waits until the `default` group has promoted the member.

use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::replica::Replica;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use consensus::members::{Change, ChangeError};
use metadata::member::Role;
use metadata::state::{DesiredMembers, MemberRole};

/// Returns the learners that the leader of `group` must not promote yet because they are waiting on
/// other groups.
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
        // If this node was replaced in the `default` group, its replica may have a stale
        // configuration.
        let is_excluded = super::is_excluded_from_default(host, now);
        return !is_excluded && members(GroupId::DEFAULT).is_some_and(|it| !it.votes(node));
    }
    // A group of two voters cannot tolerate any failure, so a sole voter promotes the second one as
    // late as possible.
    if !members(GroupId::METADATA).is_some_and(|it| it.is_alone(host.own.me)) {
        return false;
    }
    let is_copying = |replica: &Replica| {
        let group_time = replica.quiescence.group_time(now);
        let rejection = replica.log.protocol().would(group_time, Change::Promote(node)).err();
        rejection == Some(ChangeError::Behind(node))
    };
    host.groups.awake().any(is_copying) || group == GroupId::DEFAULT && awaits_replicas(host, node)
}

/// Returns true if an under-replicated shard is being copied to this member, or is likely to be.
pub(crate) fn awaits_replicas(host: &ReplicaHost, node: NodeId) -> bool {
    let Some(metadata) = host.metadata() else { return false };
    metadata.is_getting_replicas(node) || host.has_space(node) && metadata.may_get_replicas(node)
}

/// Returns true if this node can see that a learner has not caught up with the `default` group. As
/// in etcd, promoting such a learner is rejected. If this node cannot tell, the promotion is
/// accepted and waits for the learner to catch up.
pub(crate) fn is_learner_behind(groups: &Groups, node: NodeId) -> bool {
    let is_learner = groups.metadata().is_some_and(|it| it.members().has_role(node, Role::Learner));
    let Some(Replica { log, leadership, .. }) = groups.get(GroupId::DEFAULT) else {
        return false;
    };
    // A learner that has caught up has a non-empty log, which includes the entry that added it.
    let added = log.protocol().roster().since().0.max(1);
    let end = leadership.coordinator.log_end_of(node);
    is_learner && groups.holds(GroupId::DEFAULT) && end.is_some_and(|it| it.index.0 < added)
}
