//! Gives a new ID to a member that comes back with a wiped disk.
//!
//! Such a member has forgotten its votes, so its old ID must never vote again (I161). However,
//! retiring the ID right away is dangerous. The wiped node could be a second process that was
//! started by mistake, and the original disk could be the only way to restore some group's quorum.
//! The metadata leader therefore retires the ID only if both of these hold:
//!
//! - No other disk has sent heartbeats under that ID for two election timeouts.
//! - Every group has a quorum without the member.
//!
//! ```text
//!   wiped node --ReplacementRequest--> metadata leader --Change::Replace--> every group adds
//!                                                                           the new ID as a
//!                                                                           learner, then voter
//!   wiped node <------Successor------- any member that has applied the change
//!   wiped node halts, discards its data directory, and rejoins under the new ID
//! ```
//!
//! See docs/design/repair.md for the full safety argument.

use crate::event::{self, Action, AutomaticStep, Note, ReplacementObstacle, Response};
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

/// The number of election timeouts for which no other process may have used the member's ID.
const OLD_DISK_SILENCE_ELECTIONS: u32 = 2;

/// The replacement requests that this node has received as the metadata leader, at most one per
/// member.
#[derive(Debug, Default)]
pub(crate) struct Replacements {
    requests: BTreeMap<NodeId, Request>,
}

/// A replacement request, which the wiped node repeats on every tick.
#[derive(Clone, Copy, Debug)]
struct Request {
    /// The incarnation of the wiped node's new disk.
    incarnation: Incarnation,
    /// When the request was last received.
    repeated: Time,
    /// The start of the current waiting period. It restarts whenever another disk sends a heartbeat
    /// under this ID, or a replacement is proposed.
    quiet_since: Time,
    /// Whether another disk has sent a heartbeat under this ID.
    has_duplicate: bool,
}

impl Replacements {
    /// Handles a replacement request from member `from`, whose new disk has the given incarnation.
    pub(crate) fn on_request(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        from: NodeId,
        incarnation: Incarnation,
        out: &mut Vec<Action>,
    ) {
        let timeout = host.election_timeout() * OLD_DISK_SILENCE_ELECTIONS;
        // If the requests were interrupted, this node may also have missed heartbeats from a
        // duplicate process, so start over.
        self.requests.retain(|_, request| now.since(request.repeated) < timeout);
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
        let obstacle = if now.since(request.quiet_since) < timeout {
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
            host.net.send(from, PeerMessage::ReplacementRejected(obstacle));
        }
    }

    /// Records a heartbeat from member `from`. If it comes from a different disk than the pending
    /// request, the waiting period restarts.
    pub(crate) fn on_heartbeat(&mut self, now: Time, from: NodeId, incarnation: Incarnation) {
        let request = self.requests.get_mut(&from).filter(|it| it.incarnation != incarnation);
        if let Some(request) = base::mutant!(LiveTwinReplaced, request, None) {
            request.quiet_since = now;
            request.has_duplicate = true;
        }
    }

    /// Returns a group that would have no quorum without `node`, if there is one. The voters of the
    /// `unsettled` groups are unknown, so each is assumed to need `node` unless it currently has a
    /// leader.
    fn group_that_needs(
        &self,
        host: &ReplicaHost,
        now: Time,
        node: NodeId,
        unsettled: &[GroupId],
    ) -> Option<GroupId> {
        let is_up = |other| host.net.reaches(now, other) && !self.requests.contains_key(&other);
        // Also consult other nodes. If the local replica was removed while this node was down, it
        // will never learn of a leader.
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

/// Proposes the removal of a dead member. This bypasses the planner, which would start draining the
/// member if it came back while the request was waiting.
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

/// Checks that a member may be evicted to free its name or address for a new server.
///
/// The metadata must mark the member as unresponsive, and no node may have heard from it since.
/// Members that are offline for maintenance or drained are never evicted, because an operator has
/// announced their absence.
fn check_eviction(host: &ReplicaHost, now: Time, node: NodeId) -> Result<(), MemberError> {
    let metadata = host.metadata().ok_or(MemberError::Unknown)?;
    let member = metadata.members().get(node).ok_or(MemberError::Unknown)?;
    let is_up = |other| other == host.own.me || host.net.reaches(now, other);
    let responds =
        !member.is_unresponsive || is_up(node) || host.net.links.is_heard_by_others(now, node);
    let is_excused = member.presence == Presence::Offline || metadata.members().is_drained(node);
    if responds || is_excused {
        Err(MemberError::IdTaken)
    } else if metadata.risks_of_losing(node, is_up).is_empty() {
        Ok(())
    } else {
        Err(MemberError::NoMajority)
    }
}

/// Returns the member's groups whose current voters cannot be derived from the metadata: the
/// `default` group and any shards that are moving.
fn unsettled_groups(metadata: &Metadata, node: NodeId) -> Vec<GroupId> {
    let shards = metadata.keyspaces().shards();
    let moving = shards.filter(|it| it.moving && it.since(node).is_some()).map(|it| it.group);
    [GroupId::DEFAULT].into_iter().chain(moving).collect()
}

fn propose(host: &mut ReplicaHost, now: Time, old: NodeId, out: &mut Vec<Action>) {
    let new = NodeId(host.prng.next().max(1));
    out.push(Action::Note(Note::Repair(AutomaticStep::Replaced { old, new })));
    host.with_replica(now, out, GroupId::METADATA, |replica, turn| {
        replica.write(turn, WriteOrigin::Housekeeping, Change::Replace { old, new }.encode());
    });
}
