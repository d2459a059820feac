//! Decides where shards belong, creates keyspaces and removes members.
//!
//! The planner changes nothing itself: it reads a [`PlannerView`] of the node and returns [`PlannerStep`]s. Its progress is in
//! the log of the metadata group, so the next leader of that group continues from there.

pub(crate) mod keyspaces;
mod placement;
mod removal;

use super::shards::ShardReconciler;
use crate::event::{Note, Response};
use crate::host::ReplicaHost;
use crate::job::Planning;
use alloc::vec::Vec;
use base::{GroupId, NodeId, RequestId, Time};
use core::time::Duration;
use metadata::state::Metadata;
use metadata::state::change::Change;

/// What the planner sees of the node.
pub(crate) struct PlannerView<'a> {
    pub(crate) now: Time,
    pub(crate) host: &'a ReplicaHost,
    /// The metadata of the cluster, as far as this node has applied it.
    pub(crate) metadata: &'a Metadata,
    pub(crate) shards: &'a ShardReconciler,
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
    /// Log an event for operators.
    Note(Note),
}

/// The planner's work in progress.
#[derive(Debug)]
pub(crate) struct Planner {
    placement: placement::Placement,
    /// Pending requests for keyspaces that wait for members.
    unplaced: Vec<keyspaces::Unplaced>,
    /// Pending requests to remove members.
    removals: Vec<removal::Removal>,
}

/// The duties of the planner, in their order.
pub(crate) const DUTIES: [fn(&mut Planner, &PlannerView<'_>, &mut Vec<PlannerStep>); 6] = [
    Planner::balance_leaders,
    Planner::announce_settled,
    Planner::confirm_deletion,
    Planner::balance,
    Planner::place_keyspaces,
    Planner::remove_members,
];

impl Planner {
    /// The shards of a node move elsewhere after `replace_after` of silence; `None` disables that.
    pub(crate) const fn new(replace_after: Option<Duration>) -> Self {
        let placement = placement::Placement::new(replace_after);
        Self { placement, unplaced: Vec::new(), removals: Vec::new() }
    }
}

impl PlannerView<'_> {
    /// Since when this node leads the metadata group, if it does.
    fn leads_since(&self) -> Option<Time> {
        self.host.groups.get(GroupId::METADATA).and_then(|it| it.log.leads_since())
    }

    /// How long a node has been silent, counted at most from `since`, when this node became the metadata leader.
    fn silence(&self, since: Time, id: NodeId) -> Duration {
        let heard = self.host.connectivity.heard(id).unwrap_or(Time::ZERO).max(since);
        if id == self.host.own.me { Duration::ZERO } else { self.now.since(heard) }
    }

    /// How long a new request may wait in the planner. Its client must learn the reason before it times out.
    fn wait_until(&self) -> Time {
        self.now + self.host.requests.timeout() / 2
    }

    fn is_reachable(&self, node: NodeId) -> bool {
        node == self.host.own.me || self.host.connectivity.hears(self.now, node)
    }
}
