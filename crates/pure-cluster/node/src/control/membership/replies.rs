//! Delays the response to a membership change until every affected group has committed it.
//!
//! Scripts treat a successful response as permission to stop a machine. If the change has only been
//! recorded in the metadata, some group may still need that machine for its quorum.
//!
//! ```text
//!   request --> recorded in the metadata --> groups reconfigure --> transition ends --> success
//!                                        +--> the deadline is near --> MemberError::UnderWay
//! ```
//!
//! All progress is stored in the metadata, so the client can retry the request on any member.

use super::obstacles::Obstacles;
use crate::event::{Halt, Member, MemberChange, MemberError, Response, Served};
use crate::host::ReplicaHost;
use alloc::collections::BTreeMap;
use base::{GroupId, NodeId, RequestId, Time};
use metadata::member::{Presence, Role};
use metadata::state::Metadata;

/// The membership changes that are still awaiting a response. Each is an admitted request.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    pending: BTreeMap<RequestId, PendingChange>,
}

#[derive(Debug)]
struct PendingChange {
    change: MemberChange,
    /// The time at which to respond that the change is still in progress.
    until: Time,
    /// Whether the metadata group has accepted the change and this node has applied the entry.
    is_recorded: bool,
}

impl Replies {
    /// Registers the membership change for an admitted request.
    pub(crate) fn insert(&mut self, id: RequestId, change: MemberChange, until: Time) {
        self.pending.insert(id, PendingChange { change, until, is_recorded: false });
    }

    /// Handles the metadata group's response to a change. Rejections and the IDs of new members are
    /// returned to the client immediately.
    pub(crate) fn on_recorded(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        served: Option<Served>,
        response: Response,
    ) {
        match (self.pending.get_mut(&id), response, host.metadata()) {
            (Some(pending), Response::Members(_) | Response::Keyspaces(_), _) => {
                pending.is_recorded = true;
            }
            (Some(pending), Response::Unchanged(why), Some(metadata)) => {
                let response = Obstacles { host, metadata, now }.explain(&pending.change, why);
                host.requests.complete(id, served, response);
            }
            (_, response, _) => host.requests.complete(id, served, response),
        }
        self.send_due(host, now);
    }

    /// Returns the next time at which a caller must be notified that its change is still in
    /// progress.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.pending.values().filter(|it| it.is_recorded).map(|it| it.until).min()
    }

    /// Responds to all changes that have completed or reached their deadline.
    pub(crate) fn send_due(&mut self, host: &mut ReplicaHost, now: Time) {
        self.pending.retain(|id, pending| {
            if let Some(response) = pending.response(host, now) {
                host.requests.complete(
                    *id,
                    host.groups.served_locally(GroupId::METADATA),
                    response,
                );
            }
            host.requests.has(*id)
        });
    }
}

impl PendingChange {
    fn response(&self, host: &ReplicaHost, now: Time) -> Option<Response> {
        let Some(metadata) = host.metadata() else {
            return self.is_recorded.then_some(Response::Unchanged(MemberError::UnderWay));
        };
        let me = host.own.me;
        // A removed node may never receive the final entries. However, it is only stopped once no
        // group needs it, which means that the removal is complete.
        if matches!(host.halt, Some(Halt::Removed)) && self.change == MemberChange::Remove(me) {
            let others = metadata.members().shown().into_iter().filter(|it| it.id != me);
            return Some(Response::Members(others.collect()));
        }
        if let MemberChange::Reconfigure(change) = &self.change
            && self.is_recorded
            && metadata.members().is_last_to_leave(me)
        {
            // The caller cannot read the result from a removed node, so it is part of the response.
            let mut list = metadata.server_list();
            list.is_shrinking &= !matches!(host.halt, Some(Halt::Removed));
            if list.has_completed(change) {
                return Some(Response::Servers(list));
            }
        }
        let obstacles = Obstacles { host, metadata, now };
        if !self.is_recorded {
            // Voters are changed one at a time, so the leader queues this change while another
            // member is catching up.
            let moves_vote =
                matches!(self.change, MemberChange::Remove(_) | MemberChange::Promote(_));
            let is_queued = moves_vote
                && now >= self.until
                && (!host.votes.moving.is_empty() || obstacles.of_moving_vote(None).is_some());
            return is_queued.then(|| obstacles.explain(&self.change, MemberError::UnderWay));
        }
        // A retiring node does not depend on the response, but it needs to be able to report what
        // is blocking it.
        if let MemberChange::Retire { .. } = self.change
            && let blocked @ Response::Blocked(_) =
                obstacles.explain(&self.change, MemberError::UnderWay)
        {
            return (now >= self.until).then_some(blocked);
        }
        match base::mutant!(ReplyBeforeGroupsFollow, outcome(host, metadata, &self.change), Ok(()))
        {
            Ok(()) => Some(Response::Members(metadata.members().shown())),
            Err(MemberError::UnderWay) if now < self.until => None,
            Err(why) => Some(obstacles.explain(&self.change, why)),
        }
    }
}

/// Returns the current outcome of a change that the metadata group has accepted.
fn outcome(
    host: &ReplicaHost,
    metadata: &Metadata,
    change: &MemberChange,
) -> Result<(), MemberError> {
    let members = metadata.members();
    let is_complete = match *change {
        MemberChange::Promote(node) if !members.has(node) => {
            return Err(MemberError::Unknown);
        }
        MemberChange::Promote(node) => !members.is_arriving(node) && !members.awaits_vote(node),
        MemberChange::Remove(node) => !members.is_departing(node),
        MemberChange::Drain(node) if members.has(node) && !members.is_drained(node) => {
            return Err(MemberError::DrainCancelled);
        }
        MemberChange::Drain(node) => has_finished_drain(host, metadata, node),
        MemberChange::Reconfigure(ref change) => metadata.server_list().has_completed(change),
        // Respond right away. The new server itself waits until the member is no longer listed.
        MemberChange::Evict(_) => true,
        // Respond right away. The retiring node itself waits until it halts.
        MemberChange::Retire { .. } => true,
        // These changes do not affect any quorum.
        MemberChange::Add { .. }
        | MemberChange::AddIfHealthy { .. }
        | MemberChange::Join { .. }
        | MemberChange::Readmit { .. }
        | MemberChange::Admit(_)
        | MemberChange::Update { .. }
        | MemberChange::RaiseVersion(_) => true,
    };
    if is_complete { Ok(()) } else { Err(MemberError::UnderWay) }
}

/// Returns true if a drained member has given up all its shards, and also its vote if a standby is
/// available to take it.
fn has_finished_drain(host: &ReplicaHost, metadata: &Metadata, node: NodeId) -> bool {
    let members = metadata.members();
    let is_present = |it: &Member| it.is_up() && it.presence == Presence::Up;
    let can_take =
        |it: &Member| is_present(it) && host.has_space(it.id) && !members.is_drained(it.id);
    let will_transfer = members.has_role(node, Role::Voter)
        && members.with_role(Role::Standby).any(can_take)
        && members.with_role(Role::Voter).all(is_present);
    let is_transferring = members.transition(node).is_some() && !members.is_arriving(node);
    !metadata.keyspaces().has_holder(node) && !will_transfer && !is_transferring
}
