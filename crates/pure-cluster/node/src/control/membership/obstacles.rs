//! Finds the member that is blocking a membership change, so that the response can name it.
//!
//! Voters are changed one at a time, and a member can leave only after its shards have moved. A
//! change can therefore wait indefinitely on a member that the request never mentioned, in which
//! case retrying the request does not help.

use crate::event::{BlockedChange, ChangeObstacle, MemberChange, MemberError, Response};
use crate::host::ReplicaHost;
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use metadata::keyspace::Shard;
use metadata::member::{Member, Presence, Role};
use metadata::state::Metadata;
use placement::tolerance::VoterSet;

/// A blocking member and its problem.
type Blocker<'a> = (&'a Member, ChangeObstacle);

/// This node's view of the cluster, used to diagnose a blocked change.
pub(super) struct Obstacles<'a> {
    pub(super) host: &'a ReplicaHost,
    pub(super) metadata: &'a Metadata,
    pub(super) now: Time,
}

impl<'a> Obstacles<'a> {
    /// Returns the response to a change that failed or is incomplete, naming the blocking member if
    /// there is one.
    pub(super) fn explain(&self, change: &MemberChange, why: MemberError) -> Response {
        let members = self.metadata.members();
        let vacating = || members.all().filter(|it| it.is_vacating()).chain(members.departing());
        let blocker = match (why, change) {
            (MemberError::HoldsShards, MemberChange::Remove(node)) => self.of_shards(*node),
            (MemberError::UnderWay, MemberChange::Remove(node) | MemberChange::Drain(node)) => {
                self.of_departure(*node)
            }
            (MemberError::UnderWay, MemberChange::Promote(node)) => self.of_promotion(*node),
            (MemberError::UnderWay, _) => vacating()
                .find_map(|it| self.of_departure(it.id))
                .or_else(|| self.of_moving_vote(None)),
            (MemberError::ListChanging, _) => vacating()
                .find_map(|it| self.of_departure(it.id))
                .or_else(|| Some((vacating().next()?, ChangeObstacle::StillLeaving))),
            _ => None,
        };
        let Some((member, obstacle)) = blocker else { return Response::Unchanged(why) };
        Response::Blocked(Box::new(BlockedChange { why, member: member.clone(), obstacle }))
    }

    /// Returns the member that is currently becoming a voter, ignoring `except`. No other voter
    /// change can start until it finishes.
    pub(super) fn of_moving_vote(&self, except: Option<NodeId>) -> Option<Blocker<'a>> {
        let members = self.metadata.members();
        // Check the metadata group, because it is the last to promote a member and every node has a
        // replica of it.
        let configuration = self.host.groups.get(GroupId::METADATA)?.log.members();
        let member = members
            .with_role(Role::Voter)
            .find(|it| Some(it.id) != except && !configuration.votes(it.id))?;
        Some(match self.fault_of(member) {
            Some((_, ChangeObstacle::Down)) => (member, ChangeObstacle::NewMemberDown),
            Some(fault) => fault,
            None => (member, ChangeObstacle::NewMemberCopying),
        })
    }

    fn of_promotion(&self, node: NodeId) -> Option<Blocker<'a>> {
        let own_fault = || self.fault_of(self.metadata.members().get(node)?);
        self.of_moving_vote(Some(node)).or_else(own_fault)
    }

    /// Returns the member that prevents `node` from giving up its shards and its vote.
    fn of_departure(&self, node: NodeId) -> Option<Blocker<'a>> {
        let members = self.metadata.members();
        // If the request is queued behind another voter change, no shards have started moving yet.
        let is_moving_shards = members.is_drained(node) || members.is_departing(node);
        if is_moving_shards && let Some(blocker) = self.of_shards(node) {
            return Some(blocker);
        }
        if members.has_role(node, Role::Standby) && members.transition(node).is_none() {
            return None;
        }
        if let Some(blocker) = self.of_moving_vote(Some(node)) {
            return Some(blocker);
        }
        // A group keeps a live voter until a quorum of the remaining voters is responding.
        let remaining = || members.with_role(Role::Voter).filter(|it| it.id != node);
        if VoterSet::majority(remaining().map(|it| it.id)).has_quorum(|id| self.responds(id)) {
            return None;
        }
        Some((remaining().find(|it| !self.responds(it.id))?, ChangeObstacle::Down))
    }

    /// Returns the member that prevents the shards on `node` from moving. Returns `None` as long as
    /// any of those shards is making progress.
    fn of_shards(&self, node: NodeId) -> Option<Blocker<'a>> {
        let held = self.metadata.keyspaces().shards().filter(|it| it.since(node).is_some());
        let mut blocker = None;
        for shard in held {
            let found = self.of_shard(shard, node);
            if found.is_none() && shard.moving {
                return None;
            }
            blocker = blocker.or(found);
        }
        blocker
    }

    fn of_shard(&self, shard: &Shard, leaving: NodeId) -> Option<Blocker<'a>> {
        let others = || self.metadata.members().all().filter(move |it| it.id != leaving);
        let stays = |it: &&Member| shard.nodes.contains(&it.id);
        if shard.moving {
            let mut arriving = others().filter(stays).filter(|it| !shard.is_complete_on(it.id));
            let fault = arriving.find_map(|it| self.fault_of(it));
            let staying = VoterSet::majority(shard.nodes.iter().copied());
            if fault.is_some() || staying.has_quorum(|id| self.responds(id)) {
                return fault;
            }
            return others().filter(stays).find_map(|it| self.fault_of(it));
        }
        // The move has not started, so the planner may be waiting for a member that could take the
        // replica.
        let members = self.metadata.members();
        let mut candidates: Vec<&Member> = others().filter(|it| it.may_hold()).collect();
        candidates.retain(|it| it.presence != Presence::Dead && !members.is_drained(it.id));
        candidates.sort_by_key(|it| stays(it));
        candidates.into_iter().find_map(|it| self.fault_of(it))
    }

    fn fault_of(&self, member: &'a Member) -> Option<Blocker<'a>> {
        if !self.responds(member.id) {
            return Some((member, ChangeObstacle::Down));
        }
        let can_store = self.host.has_space(member.id)
            && !self.host.disk.has_rejected_copy(member.id, GroupId::DEFAULT);
        (!can_store).then_some((member, ChangeObstacle::CannotStore))
    }

    /// Returns true if a member appears to be up. This combines two sources, because this node
    /// monitors only some members and the metadata takes a few seconds to record a failure.
    fn responds(&self, node: NodeId) -> bool {
        let is_listed_as_up = self.metadata.members().get(node).is_some_and(Member::is_up);
        self.host.net.reaches(self.now, node)
            || is_listed_as_up && !self.host.net.links.is_unresponsive(self.now, node)
    }
}
