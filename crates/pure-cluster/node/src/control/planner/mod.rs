//! The planner, which decides where votes and shards should be, and what to do about dead members.
//!
//! The planner has no side effects. On every tick, each of its [`DUTIES`] reads a [`PlannerView`]
//! of the node and returns [`PlannerStep`]s, most of which are proposals to the metadata group.
//! Cluster-wide decisions are made only on the metadata leader. Since all progress is recorded in
//! the metadata log, a new leader picks up where the previous one stopped.
//!
//! # Votes and shards
//!
//! There are two things to place. Up to seven members are *voters* in the two cluster-wide groups,
//! the metadata group and `default`. Members beyond that limit are *standbys*, which can take over
//! a vote ([`voters`]). Separately, each shard is assigned to its own set of nodes ([`placement`]).
//!
//! # Example: a member dies
//!
//! Nodes A, B and C are voters, D is a standby, and a shard is assigned to A, B and C. When C
//! fails, the metadata log records these steps:
//!
//! ```text
//!   entry                      written when
//!   Unresponsive(C)            no voter has heard from C for three election timeouts
//!   Dead(C)                    C has been unresponsive for `replace_after`
//!   Vote { from: C, to: D }    C is dead, and D is a healthy standby
//!   Assign(shard, [A, B, D])   C is dead, and the move fits in the move budget
//!   Settled(shard)             the shard's leader reports that D has replaced C
//!   Remove(C)                  C has no vote or shards, and `remove_after` has passed
//! ```
//!
//! The planner only updates the desired state. Each group's leader then performs the actual
//! reconfiguration ([`crate::control::membership`]). If C comes back before it is removed, it is
//! marked as up again.
//!
//! # Limits
//!
//! Repair must not make an outage worse. The planner declares no members dead and does not
//! rebalance while it can reach only half of the members or fewer ([`liveness`]). It changes one
//! voter at a time, and limits the number of concurrent shard moves ([`move_budget`]).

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
use base::limits::REPLICAS_DEFAULT;
use base::{GroupId, NodeId, RequestId, Time};
use core::time::Duration;
use metadata::keyspace::Shard;
use metadata::member::Presence;
use metadata::state::change::Change;
use metadata::state::{Keyspaces, Membership, Metadata};
use model::Version;

/// The settings for automatic cluster repair. Only the settings of the current metadata leader are
/// in effect.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ReplacementPolicy {
    /// The maximum number of voters, from 1 to [`base::limits::VOTERS_MAX`]. `None` keeps the
    /// cluster's current limit.
    pub voters: Option<u8>,
    /// How long a member may be unresponsive before its vote and shards are moved to other members.
    /// `None` disables replacement. If a newly joined node is waiting to take over, one voter is
    /// replaced sooner.
    pub replace_after: Option<Duration>,
    /// The number of voters listed in this node's configuration files. If the cluster has more, a
    /// new node must have joined before the voter that it replaces was stopped. An unresponsive
    /// voter then loses its vote as quickly as if a new node were waiting for it, as long as at
    /// least three voters remain.
    pub expected_voters: Option<usize>,
    /// How much longer a dead member may stay unresponsive before it is removed from the cluster.
    /// `None` disables automatic removal.
    pub remove_after: Option<Duration>,
}

impl ReplacementPolicy {
    /// Returns true if `voters` exceeds [`Self::expected_voters`].
    fn has_surplus(self, voters: usize, metadata: &Metadata) -> bool {
        let is_exceeded = |expected: usize| voters > expected.max(REPLICAS_DEFAULT);
        metadata.version() >= Version::V2 && self.expected_voters.is_some_and(is_exceeded)
    }
}

/// The planner's read-only view of the node.
pub(crate) struct PlannerView<'a> {
    pub(crate) now: Time,
    pub(crate) host: &'a ReplicaHost,
    /// The cluster metadata as applied on this node.
    pub(crate) metadata: &'a Metadata,
    /// Shortcuts to the two parts of the metadata that most duties use.
    pub(crate) members: &'a Membership,
    pub(crate) keyspaces: &'a Keyspaces,
    pub(crate) shards: &'a ShardReconciler,
    /// New members that must not be assigned replicas yet. See [`Metadata::awaits_role`].
    pub(crate) undecided: Vec<NodeId>,
    /// Whether the node is shutting down.
    pub(crate) leaving: bool,
}

/// An action that the planner requests.
#[derive(Debug)]
pub(crate) enum PlannerStep {
    /// Proposes a change to the metadata group, and responds to the request when the change is
    /// applied.
    Change(RequestId, Change),
    /// Proposes a preparatory change for a request, which remains pending. The planner retries if
    /// the proposal is lost.
    Prepare(RequestId, Change),
    /// Proposes changes to the metadata group without waiting for the outcome. The planner retries
    /// if they are lost.
    Announce(Vec<Change>),
    /// Computes a shard placement in a background job.
    Plan(Planning),
    /// Transfers a group's leadership to the given node.
    TransferLeadership(GroupId, NodeId),
    /// Responds to a request.
    Respond(RequestId, Response),
    /// Starts monitoring these nodes.
    Monitor(Vec<NodeId>),
    /// Logs an event for operators.
    Note(Note),
}

/// The planner's in-memory state. A request is in at most one of these queues, so its change is
/// proposed only once (I241).
#[derive(Debug, Default)]
pub(crate) struct Planner {
    policy: ReplacementPolicy,
    liveness: liveness::Liveness,
    placement: placement::Placement,
    /// Shard move requests that are waiting for heartbeats from their target nodes.
    moves: Vec<keyspaces::RequestedMove>,
    /// Keyspace creation requests that are waiting for enough members.
    unplaced: Vec<keyspaces::Unplaced>,
    /// Requests to remove voters that are waiting for heartbeats from the remaining voters.
    quorum_checks: Vec<quorum_check::QuorumCheck>,
    /// Member removals in progress.
    removals: Vec<removal::Removal>,
    /// A voter with a full disk, and the time at which this leader first noticed it.
    full_since: Option<(NodeId, Time)>,
}

/// The planner's duties, in the order in which they run on each tick.
pub(crate) const DUTIES: [fn(&mut Planner, &PlannerView<'_>, &mut Vec<PlannerStep>); 14] = [
    Planner::mark_unresponsive,
    Planner::track_liveness,
    Planner::assign_votes,
    Planner::balance_leaders,
    Planner::announce_settled,
    Planner::confirm_deletion,
    Planner::confirm_checkpoints,
    Planner::balance,
    Planner::place_keyspaces,
    Planner::move_shards,
    Planner::remove_members,
    Planner::check_quorums,
    Planner::vacate_members,
    Planner::end_transitions,
];

impl Planner {
    pub(crate) fn new(policy: ReplacementPolicy) -> Self {
        Self { policy, ..Self::default() }
    }

    /// Panics if an invariant is violated.
    pub(super) fn validate(&self) {
        let mut waiting = BTreeSet::new();
        base::invariant!(I241, self.moves.iter().all(|it| waiting.insert(it.0)));
        base::invariant!(I241, self.unplaced.iter().all(|it| waiting.insert(it.id)));
        base::invariant!(I241, self.quorum_checks.iter().all(|it| waiting.insert(it.id)));
        base::invariant!(I241, self.removals.iter().all(|it| waiting.insert(it.id)));
    }
}

impl PlannerView<'_> {
    /// Returns the metadata group's log if this node is its leader and has applied all entries
    /// committed by earlier leaders.
    fn led_log(&self) -> Option<&ReplicatedLog> {
        let log = &self.host.groups.get(GroupId::METADATA)?.log;
        log.protocol().status().serves.then_some(log)
    }

    /// Returns true if this node is the metadata leader and its log contains a matching change that
    /// has not been applied yet.
    fn is_pending(&self, is_meant: impl FnMut(Change) -> bool) -> bool {
        self.led_log()
            .is_some_and(|log| pending_changes(log, self.metadata.applied()).any(is_meant))
    }

    /// Returns the time until which a new request may wait in the planner. This is well before the
    /// request timeout, so that the client receives an explanation rather than a timeout.
    fn wait_until(&self) -> Time {
        self.now + self.host.requests.timeout() / 2
    }

    /// Returns true if `node` is reachable from this node, or was recently reported reachable by a
    /// voter.
    fn is_heard_anywhere(&self, node: NodeId) -> bool {
        self.host.net.reaches(self.now, node)
            || self.host.net.links.is_heard_by_others(self.now, node)
    }

    /// Returns true if a member is reachable, has been given its role, and has a working disk with
    /// space for another replica.
    fn can_take_replica(&self, node: NodeId) -> bool {
        self.is_reachable(node) && self.host.has_space(node) && !self.undecided.contains(&node)
    }

    /// Returns true if a member can take a replica of this shard. The member must not have recently
    /// rejected the shard as too large.
    fn can_take(&self, shard: &Shard, node: NodeId) -> bool {
        self.can_take_replica(node) && !self.host.disk.has_rejected_copy(node, shard.group)
    }

    /// Returns true if a shard is moving to a member that cannot store it. A disk stall may be
    /// temporary, so it only counts if the shard is under-replicated.
    fn is_move_blocked_by(&self, shard: &Shard, node: NodeId) -> bool {
        let disk = &self.host.disk;
        shard.moving
            && !shard.is_complete_on(node)
            && (disk.is_full(node)
                || disk.has_rejected_copy(node, shard.group)
                || disk.stall.has(self.host.own.me, node) && self.is_under_replicated(shard))
    }

    /// Returns true if a shard is under-replicated, meaning that fewer live members have a complete
    /// copy than it is assigned to.
    fn is_under_replicated(&self, shard: &Shard) -> bool {
        let living = self.members.all().filter(|it| it.presence != Presence::Dead);
        living.filter(|it| shard.is_complete_on(it.id)).count() < shard.nodes.len()
    }

    fn has_presence(&self, node: NodeId, presence: Presence) -> bool {
        self.members.get(node).is_some_and(|it| it.presence == presence)
    }

    /// Returns true if a member is in maintenance or appears to be down. This notices a crash as soon
    /// as the connection closes, which is long before the metadata records it.
    fn is_suspected(&self, node: NodeId) -> bool {
        let net = &self.host.net;
        let has_crashed = net.links.hears(self.now, node) && !net.reaches(self.now, node);
        node != self.host.own.me && (has_crashed || net.links.is_unresponsive(self.now, node))
            || self
                .members
                .get(node)
                .is_none_or(|it| it.is_unresponsive || it.presence != Presence::Up)
    }

    fn is_reachable(&self, node: NodeId) -> bool {
        node == self.host.own.me || self.host.net.links.hears(self.now, node)
    }
}
