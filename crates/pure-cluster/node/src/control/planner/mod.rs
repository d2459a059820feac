//! Decides where shards and votes belong, creates keyspaces, and finds and removes dead members.
//!
//! The planner changes nothing itself: it reads a [`PlannerView`] of the node and returns [`PlannerStep`]s. Its progress is in
//! the log of the metadata group, so the next leader of that group continues from there.

pub(crate) mod keyspaces;
mod liveness;
mod move_budget;
mod placement;
pub(super) mod quorum_check;
mod removal;
pub(super) mod strict_check;
mod substitute;
mod transitions;
mod voters;

use super::shards::ShardReconciler;
use crate::event::{Note, Response};
use crate::host::ReplicaHost;
use crate::job::Planning;
use crate::replica::log::ReplicatedLog;
use crate::replica::log::pending_changes::pending_changes;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::limits::REPLICAS_USUAL;
use base::{GroupId, NodeId, RequestId, Time};
use core::time::Duration;
use metadata::keyspace::Shard;
use metadata::member::Presence;
use metadata::state::change::Change;
use metadata::state::{Keyspaces, Membership, Metadata};
use model::Version;

/// How the cluster repairs itself. The settings of the node that leads the metadata group apply.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct RepairPolicy {
    /// How many members vote at most, 1 to [`base::limits::VOTERS_MAX`]. `None` keeps the cluster's number.
    pub voters: Option<u8>,
    /// How long a member may be silent before others take its vote and its shards; `None`: for ever.
    /// A newcomer shortens any such time for one voter.
    pub replace_after: Option<Duration>,
    /// How many voters the node's files name. If there are more, a newcomer has joined before the voter whose place it
    /// takes was stopped. A silent voter then loses its vote as soon as it would to a newcomer, down to three voters.
    pub expected_voters: Option<usize>,
    /// After how much more silence it is removed; `None`: never.
    pub remove_after: Option<Duration>,
}

impl RepairPolicy {
    /// Whether so many voters are more than [`Self::expected_voters`].
    fn has_surplus(self, voters: usize, metadata: &Metadata) -> bool {
        let is_exceeded = |expected: usize| voters > expected.max(REPLICAS_USUAL);
        metadata.version() >= Version::V2 && self.expected_voters.is_some_and(is_exceeded)
    }
}

/// What the planner sees of the node.
pub(crate) struct PlannerView<'a> {
    pub(crate) now: Time,
    pub(crate) host: &'a ReplicaHost,
    /// The metadata of the cluster, as far as this node has applied it.
    pub(crate) metadata: &'a Metadata,
    /// The two parts of it that most duties use.
    pub(crate) members: &'a Membership,
    pub(crate) keyspaces: &'a Keyspaces,
    pub(crate) shards: &'a ShardReconciler,
    /// The new members that get no replicas yet: see [`Metadata::awaits_role`].
    pub(crate) undecided: Vec<NodeId>,
    /// The node is about to stop.
    pub(crate) leaving: bool,
}

/// An action that the planner requests.
#[derive(Debug)]
pub(crate) enum PlannerStep {
    /// Write this to the log of the metadata group: the request is answered when it is applied.
    Change(RequestId, Change),
    /// Propose this for a request that goes on waiting. The planner repeats lost proposals.
    Prepare(RequestId, Change),
    /// Propose these to the metadata group without waiting. The planner repeats lost proposals.
    Announce(Vec<Change>),
    /// Compute a shard placement.
    Plan(Planning),
    /// Hand the leadership of a group over.
    HandOver(GroupId, NodeId),
    /// Answer a request.
    Respond(RequestId, Response),
    /// Ask these nodes for their heartbeats.
    Monitor(Vec<NodeId>),
    /// Log an event for operators.
    Note(Note),
}

/// The planner's work in progress. A request waits in at most one place, so its change is proposed once (I241).
#[derive(Debug, Default)]
pub(crate) struct Planner {
    policy: RepairPolicy,
    liveness: liveness::Liveness,
    placement: placement::Placement,
    /// Pending requests to move a shard that wait to hear its new nodes.
    moves: Vec<keyspaces::RequestedMove>,
    /// Pending requests for keyspaces that wait for members.
    unplaced: Vec<keyspaces::Unplaced>,
    /// Pending requests to give up voters that wait to hear the others.
    quorum_checks: Vec<quorum_check::QuorumCheck>,
    /// Pending requests to remove members.
    removals: Vec<removal::Removal>,
    /// A voter with a full disk, and since when this leader has seen that.
    full_since: Option<(NodeId, Time)>,
}

/// The duties of the planner, in their order.
pub(crate) const DUTIES: [fn(&mut Planner, &PlannerView<'_>, &mut Vec<PlannerStep>); 13] = [
    Planner::mark_silent,
    Planner::track_liveness,
    Planner::assign_votes,
    Planner::balance_leaders,
    Planner::announce_settled,
    Planner::confirm_deletion,
    Planner::balance,
    Planner::place_keyspaces,
    Planner::move_shards,
    Planner::remove_members,
    Planner::check_quorums,
    Planner::vacate_members,
    Planner::end_transitions,
];

impl Planner {
    pub(crate) fn new(policy: RepairPolicy) -> Self {
        Self { policy, ..Self::default() }
    }

    /// Stops the process on a violation.
    pub(super) fn validate(&self) {
        let mut waiting = BTreeSet::new();
        base::invariant!(I241, self.moves.iter().all(|it| waiting.insert(it.0)));
        base::invariant!(I241, self.unplaced.iter().all(|it| waiting.insert(it.id)));
        base::invariant!(I241, self.quorum_checks.iter().all(|it| waiting.insert(it.id)));
        base::invariant!(I241, self.removals.iter().all(|it| waiting.insert(it.id)));
    }
}

impl PlannerView<'_> {
    /// The log of the metadata group, if this node leads it and has applied what earlier leaders committed.
    fn led_log(&self) -> Option<&ReplicatedLog> {
        let log = &self.host.groups.get(GroupId::METADATA)?.log;
        log.protocol().status().serves.then_some(log)
    }

    /// Whether this node leads the metadata group, and has such a change in its log that it has not applied yet.
    fn is_pending(&self, is_meant: impl FnMut(Change) -> bool) -> bool {
        self.led_log()
            .is_some_and(|log| pending_changes(log, self.metadata.applied()).any(is_meant))
    }

    /// How long a new request may wait in the planner. Its client must learn the reason before it times out.
    fn wait_until(&self) -> Time {
        self.now + self.host.requests.timeout() / 2
    }

    /// Whether this node reaches another, or a voter has said lately that it does.
    fn is_heard_anywhere(&self, node: NodeId) -> bool {
        self.host.net.reaches(self.now, node)
            || self.host.net.links.is_heard_by_others(self.now, node)
    }

    /// Whether a member answers, and has its role, a working disk and the room for another replica.
    fn can_take_replica(&self, node: NodeId) -> bool {
        self.is_reachable(node) && self.host.has_room(node) && !self.undecided.contains(&node)
    }

    /// Whether a member can take a replica of this shard, which may have been too large for it before.
    fn can_take(&self, shard: &Shard, node: NodeId) -> bool {
        self.can_take_replica(node) && !self.host.disk.has_refused_copy(node, shard.group)
    }

    /// Whether a shard is moving to a member that cannot store it. A stall may pass, so only a repair gives up its copy for one.
    fn is_move_blocked_by(&self, shard: &Shard, node: NodeId) -> bool {
        let disk = &self.host.disk;
        shard.moving
            && !shard.is_complete_on(node)
            && (disk.is_full(node)
                || disk.has_refused_copy(node, shard.group)
                || disk.stall.has(self.host.own.me, node) && self.lacks_replica(shard))
    }

    /// Whether fewer living members have all data of a shard than it is assigned to.
    fn lacks_replica(&self, shard: &Shard) -> bool {
        let living = self.members.all().filter(|it| it.presence != Presence::Dead);
        living.filter(|it| shard.is_complete_on(it.id)).count() < shard.nodes.len()
    }

    fn has_presence(&self, node: NodeId, presence: Presence) -> bool {
        self.members.get(node).is_some_and(|it| it.presence == presence)
    }

    fn is_reachable(&self, node: NodeId) -> bool {
        node == self.host.own.me || self.host.net.links.hears(self.now, node)
    }
}
