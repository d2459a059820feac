//! Implements etcd's `--strict-reconfig-check` for adding a member.
//!
//! Safety does not depend on this check, because a new member only becomes a voter after it has
//! caught up. However, scripts written for etcd rely on the rejection to learn that a dead member
//! must be removed first. As in etcd, the node that receives the request decides based on its own
//! connections.

use crate::event::{Member, MemberError, Response, Unavailable};
use crate::host::ReplicaHost;
use crate::replica::log::pending_changes::pending_changes;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use metadata::member::Role;
use metadata::state::change::Change;
use placement::tolerance::majority;

/// Returns the rejection for a request to add a voter, if the running members would not form a
/// quorum of the enlarged cluster.
pub(crate) fn rejection(host: &ReplicaHost, now: Time) -> Option<Response> {
    let metadata = host.metadata()?;
    // Another node may have acknowledged a removal that this node has not applied yet.
    let pending = pending_changes(&host.groups.get(GroupId::METADATA)?.log, metadata.applied());
    let leaving: Vec<NodeId> = pending
        .filter_map(|change| match change {
            Change::Remove { node, .. } => Some(node),
            _ => None,
        })
        .collect();
    let stays = |it: &&Member| {
        it.role != Role::Learner && !leaving.contains(&it.id) && !metadata.is_replaced(it)
    };
    let mut members: Vec<&Member> = metadata.members().all().filter(stays).collect();
    // Skip the check for a single-member cluster, which could otherwise never grow, and when the
    // new member would be a standby, which does not affect any quorum.
    if members.len() <= 1 || members.len() >= metadata.members().voters_max() {
        return None;
    }
    let quorum = majority(members.len() + 1);
    members.retain(|it| it.has_started() || it.role == Role::Voter || host.net.reaches(now, it.id));
    if members.len() < quorum {
        return Some(Response::Unchanged(MemberError::TooFewStarted));
    }
    // A member that this node does not monitor is not known to be down, so it is counted as
    // running.
    let links = &host.net.links;
    let is_down = |node| links.is_up(node) == Some(false) || links.is_unresponsive(now, node);
    members.retain(|it| host.net.reaches(now, it.id) || !is_down(it.id));
    (members.len() < quorum).then(|| Response::Error(Unavailable::AtRisk.into()))
}
