//! Converts this node's view of the consensus groups into input for [`placement::tolerance`].

use crate::host::ReplicaHost;
use crate::replica::Replica;
use crate::replica::log::pending_changes::pending_changes;
use crate::request::response::KeyspaceStatus;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use metadata::member::{Member, Role};
use metadata::state::change::Change;
use placement::tolerance::{Group, VoterSet};

/// Returns the lowest number of voters that a group may have before the requested changes are
/// complete, or `None` if this node cannot tell.
pub(crate) fn intended_voters(host: &ReplicaHost, group: GroupId) -> Option<usize> {
    let metadata = host.metadata().filter(|it| !it.members().is_empty())?;
    if group > GroupId::DEFAULT {
        // When a keyspace's replication factor is reduced, the planner only reassigns its shards
        // after a delay.
        let replicas = metadata.keyspaces().of_shard(group)?.replicas;
        return Some(metadata.keyspaces().shard(group)?.nodes.len().min(replicas));
    }
    let members = metadata.members();
    let mut removed = Vec::new();
    for change in pending_changes(&host.groups.get(GroupId::METADATA)?.log, metadata.applied()) {
        if let Change::Remove { node, .. } = change {
            removed.push(node);
        }
    }
    let voters = || members.with_role(Role::Voter).filter(|it| !removed.contains(&it.id));
    let vacating = voters().filter(|it| it.is_vacating()).count();
    let successors = members.with_role(Role::Standby).filter(|it| it.is_up() && !it.is_vacating());
    let remaining = voters().count() - vacating.saturating_sub(successors.count());
    let fewest = staying_voters(host, group).map_or(remaining, |it| it.min(remaining));
    // The last voter is never removed.
    Some(fewest.min(members.voters_max()).max(1))
}

/// Returns the number of voters that the metadata group or `default` will have once the departing
/// voters are gone, or `None` if no voter is departing. A voter is departing if it was removed, or
/// if it is drained and has a successor.
///
/// A removal starts with a drain, and finishes as soon as the member's shards have moved. The group
/// then drops the member, even if its successor is still catching up. A drained voter without a
/// successor is not considered departing, because it may keep its vote indefinitely. Removing it
/// would require shards with fewer replicas, which already lowers the tolerance of the cluster as a
/// whole.
fn staying_voters(host: &ReplicaHost, group: GroupId) -> Option<usize> {
    let members = host.metadata()?.members();
    let can_take_over = |it: &Member| it.is_up() && !it.is_vacating() && !members.is_drained(it.id);
    let has_standby = members.with_role(Role::Standby).any(can_take_over);
    let is_leaving = |node: NodeId| {
        let has_successor = has_standby || members.has_role(node, Role::Standby);
        !members.has(node) || members.is_drained(node) && has_successor
    };
    let voters = host.groups.get(group)?.log.members().voters();
    let staying = voters.iter().filter(|it| !is_leaving(**it)).count();
    (staying < voters.len()).then_some(staying)
}

/// Describes a keyspace's only shard, together with the metadata group and `default`. An operator
/// who stops a server based on this keyspace's fault tolerance also stops the server's other
/// replicas.
pub(super) fn with_cluster_groups(
    host: &ReplicaHost,
    now: Time,
    shard: GroupId,
    status: &KeyspaceStatus,
) -> Vec<Group> {
    let local = |group| host.groups.get(group).filter(|_| host.groups.holds(group));
    let describe = |replica| of_replica(host, now, replica, &status.unready);
    let mut groups = Vec::from([match local(shard).filter(|_| host.groups.is_informed(shard)) {
        Some(replica) => describe(replica),
        None => of_remote_shard(host, now, shard, status),
    }]);
    for group in [GroupId::METADATA, GroupId::DEFAULT] {
        if group != shard {
            groups.extend(local(group).map(describe));
        }
    }
    groups
}

/// Describes a group using its local replica. Lagging voters are only known if that replica is the
/// leader.
pub(super) fn of_replica(
    host: &ReplicaHost,
    now: Time,
    replica: &Replica,
    unready: &[NodeId],
) -> Group {
    let log = &replica.log;
    let group = log.sender.group;
    let members = log.members_after_failover();
    let mut impaired = replica.lagging_voters(now);
    impaired.extend(host.disk.stall.of(log.me, members));
    impaired.extend(host.disk.space.full_of(log.me, group, members));
    impaired.extend(log.protocol().non_voting_peers());
    impaired.extend(unready);
    let mut described =
        Group::intact(members.voter_sets().map(|it| VoterSet::majority(it.ids())).collect());
    described.intended_voters = intended_voters(host, group);
    described.available.retain(|node| {
        // Only voters exchange heartbeats with all other voters.
        let is_up = if members.votes(log.me) {
            host.net.reaches(now, *node)
                && host.metadata().is_some_and(|it| it.members().has(*node))
        } else {
            is_believed_up(host, now, *node)
        };
        is_up && !impaired.contains(node)
    });
    described
}

/// Describes a shard using the voters that another node reported. The report omits the incoming
/// half of a joint configuration, so the quorums of a shard that is being moved are unknown.
fn of_remote_shard(
    host: &ReplicaHost,
    now: Time,
    group: GroupId,
    status: &KeyspaceStatus,
) -> Group {
    let shard = host.metadata().and_then(|it| it.keyspaces().shard(group));
    if shard.is_some_and(|it| it.moving) {
        return Group::default();
    }
    let mut described = Group::intact(Vec::from([VoterSet::majority(status.voters.clone())]));
    described.intended_voters = intended_voters(host, group);
    described.available.retain(|node| {
        is_believed_up(host, now, *node) && host.has_space(*node) && !status.unready.contains(node)
    });
    described
}

/// Returns true if the metadata lists a member as up, and this node has no evidence to the
/// contrary.
fn is_believed_up(host: &ReplicaHost, now: Time, node: NodeId) -> bool {
    let member = host.metadata().and_then(|it| it.members().get(node));
    member.is_some_and(Member::is_up) && !host.net.links.is_unresponsive(now, node)
}
