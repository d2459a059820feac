//! Decides whether etcd's `--strict-reconfig-check` refuses a new member.
//!
//! Safety does not depend on it: a new member gets its vote only when it has caught up. But scripts written for etcd
//! take the refusal as the sign that a dead member must be removed first. As in etcd, the node that is asked judges
//! by its own links.

use crate::event::{Member, MemberError, Response, Unavailable};
use crate::host::ReplicaHost;
use crate::replica::log::pending_changes::pending_changes;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use metadata::member::Role;
use metadata::state::change::Change;
use placement::tolerance::majority;

/// The response to a request for one more voter, if the members that run would be no quorum with it.
pub(crate) fn refusal(host: &ReplicaHost, now: Time) -> Option<Response> {
    let metadata = host.metadata()?;
    // Another node may have acknowledged a removal that this one has not applied yet.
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
    // A cluster of one could never grow, and a standby changes no quorum.
    if members.len() <= 1 || members.len() >= metadata.members().voters_max() {
        return None;
    }
    let quorum = majority(members.len() + 1);
    members.retain(|it| it.has_started() || it.role == Role::Voter || host.net.reaches(now, it.id));
    if members.len() < quorum {
        return Some(Response::Unchanged(MemberError::TooFewStarted));
    }
    // A member that this node does not monitor is neither reached nor down.
    let links = &host.net.links;
    let is_down = |node| links.is_up(node) == Some(false) || links.is_silent(now, node);
    members.retain(|it| host.net.reaches(now, it.id) || !is_down(it.id));
    (members.len() < quorum).then(|| Response::Error(Unavailable::AtRisk.into()))
}
