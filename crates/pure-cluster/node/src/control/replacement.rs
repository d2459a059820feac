//! Replaces a member that has returned on an empty disk by one with a new id.
//!
//! The member has forgotten its votes, so its id must never vote again (I161). But the empty node may be a second
//! process that was started by mistake, and the old disk may be all that can bring a group back. So the leader retires
//! the id only if it has heard no other disk of that member for two election timeouts, and every group has a quorum
//! without it.
//!
//! ```text
//!   emptied node --ReplacementRequest--> metadata leader --Change::Replace--> every group: learner, then voter
//!   emptied node <------Successor------- any member that has applied it
//!   emptied node: halts, discards its directory, and starts as a member that has joined
//! ```
//!
//! The argument is in docs/decisions/0067-replacing-an-emptied-member.md.

use crate::event::{self, Action, Note, RepairStep, ReplacementObstacle, Response};
use crate::host::ReplicaHost;
use crate::host::leaders::RemoteLead;
use crate::peer::wire::PeerMessage;
use crate::pipeline::execute::{ExecuteResult, write_metadata};
use crate::replica::write::pending::WriteOrigin;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, Incarnation, NodeId, RequestId, Time};
use metadata::member::{MemberError, Presence};
use metadata::state::Metadata;
use metadata::state::change::Change;
use placement::risk::Risk;

/// For how many election timeouts no other process may have been heard under the member's id.
const OLD_DISK_SILENCE_ELECTIONS: u32 = 2;

/// The requests that this node has received as the metadata leader: at most one for each member.
#[derive(Debug, Default)]
pub(crate) struct Replacements {
    requests: BTreeMap<NodeId, Request>,
}

/// A request that an emptied node keeps repeating.
#[derive(Clone, Copy, Debug)]
struct Request {
    /// The disk of that node.
    incarnation: Incarnation,
    /// When the request came last.
    repeated: Time,
    /// Since when no other disk of the member was heard, and no replacement was proposed.
    quiet_since: Time,
    /// Whether another disk of the member was heard meanwhile.
    has_duplicate: bool,
}

impl Replacements {
    /// Handles the request of the member `from`, whose new disk has this incarnation.
    pub(crate) fn on_request(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        from: NodeId,
        incarnation: Incarnation,
        out: &mut Vec<Action>,
    ) {
        let patience = host.election_timeout() * OLD_DISK_SILENCE_ELECTIONS;
        // After a gap this node may have missed the heartbeats of a duplicate process too.
        self.requests.retain(|_, request| now.since(request.repeated) < patience);
        let log = host.groups.get(GroupId::METADATA).map(|replica| &replica.log);
        let log = log.filter(|log| log.protocol().status().serves);
        let Some(metadata) = log.and(host.metadata()) else { return };
        if !metadata.members().has(from)
            || metadata.members().incarnation(from) == Some(incarnation)
        {
            return;
        }
        let unsettled = unsettled_groups(metadata, from);
        unsettled.iter().for_each(|group| host.tracked_leaders.track(now, *group));
        let first = Request { incarnation, repeated: now, quiet_since: now, has_duplicate: false };
        let known = self.requests.get(&from).filter(|it| it.incarnation == incarnation);
        let mut request = Request { repeated: now, ..known.copied().unwrap_or(first) };
        let obstacle = if now.since(request.quiet_since) < patience {
            request.has_duplicate.then_some(ReplacementObstacle::DuplicateProcess)
        } else if let Some(group) = self.group_that_needs(host, now, from, &unsettled) {
            Some(ReplacementObstacle::Shard(group))
        } else {
            request = first;
            propose(host, now, from, out);
            None
        };
        self.requests.insert(from, request);
        if let Some(obstacle) = obstacle {
            host.net.send(from, PeerMessage::ReplacementRefused(obstacle));
        }
    }

    /// A process with this disk runs as the member `from`.
    pub(crate) fn on_heartbeat(&mut self, now: Time, from: NodeId, incarnation: Incarnation) {
        let request = self.requests.get_mut(&from).filter(|it| it.incarnation != incarnation);
        if let Some(request) = base::mutant!(LiveTwinReplaced, request, None) {
            request.quiet_since = now;
            request.has_duplicate = true;
        }
    }

    /// A group that has no quorum without `node`. Of the `unsettled` ones only a leader proves the opposite.
    fn group_that_needs(
        &self,
        host: &ReplicaHost,
        now: Time,
        node: NodeId,
        unsettled: &[GroupId],
    ) -> Option<GroupId> {
        let is_up = |other| host.net.reaches(now, other) && !self.requests.contains_key(&other);
        // The local replica may have been removed while this node was down, and then knows no leader for ever.
        let is_in_doubt = |group: &GroupId| {
            host.leaders().has_leader(now, *group) != Some(true)
                && !matches!(host.leaders().remote_lead(now, *group), RemoteLead::Led { .. })
        };
        for risk in host.metadata()?.risks_of_losing(node, is_up) {
            if let Risk::NoMajority(group) = risk {
                return Some(group);
            }
        }
        unsettled.iter().copied().find(is_in_doubt)
    }
}

/// Proposes to remove a dead member. This bypasses the planner, which would drain a member that came back while the
/// request waited.
pub(super) fn evict(
    host: &mut ReplicaHost,
    now: Time,
    id: RequestId,
    request: &event::Request,
    node: NodeId,
    out: &mut Vec<Action>,
) -> ExecuteResult {
    match check_eviction(host, now, node) {
        Ok(()) => write_metadata(host, now, id, request, &Change::Remove { node, dead: true }, out),
        Err(why) => Ok(Some(Response::Unchanged(why))),
    }
}

/// Checks that a member may be removed because a new server needs its name or address.
///
/// The metadata must have recorded that no voter hears the member, and it must not have been heard since. A member that is
/// offline or drained stays, because an operator has announced its absence.
fn check_eviction(host: &ReplicaHost, now: Time, node: NodeId) -> Result<(), MemberError> {
    let metadata = host.metadata().ok_or(MemberError::Unknown)?;
    let member = metadata.members().get(node).ok_or(MemberError::Unknown)?;
    let is_up = |other| other == host.own.me || host.net.reaches(now, other);
    let responds = !member.is_silent || is_up(node) || host.net.links.is_heard_by_others(now, node);
    let is_excused = member.presence == Presence::Offline || metadata.members().is_drained(node);
    if responds || is_excused {
        Err(MemberError::IdTaken)
    } else if metadata.risks_of_losing(node, is_up).is_empty() {
        Ok(())
    } else {
        Err(MemberError::NoMajority)
    }
}

/// The groups of a member whose voters the metadata does not know: `default`, and the shards that are moving.
fn unsettled_groups(metadata: &Metadata, node: NodeId) -> Vec<GroupId> {
    let shards = metadata.keyspaces().shards();
    let moving = shards.filter(|it| it.moving && it.since(node).is_some()).map(|it| it.group);
    [GroupId::DEFAULT].into_iter().chain(moving).collect()
}

fn propose(host: &mut ReplicaHost, now: Time, old: NodeId, out: &mut Vec<Action>) {
    let new = NodeId(host.prng.next().max(1));
    out.push(Action::Note(Note::Repair(RepairStep::Replaced { old, new })));
    host.with_replica(now, out, GroupId::METADATA, |replica, turn| {
        replica.write(turn, WriteOrigin::Housekeeping, Change::Replace { old, new }.encode());
    });
}
