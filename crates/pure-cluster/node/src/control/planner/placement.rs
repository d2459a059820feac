//! Rebalances shards when members join, leave, are drained or die.
//!
//! Without rebalancing, the shards of a dead node would stay under-replicated, and a new node would
//! stay empty. A move involves two leaders. The metadata leader assigns the shard to a new set of
//! nodes, and the shard's own leader then reconfigures its group and reports back:
//!
//! ```text
//!   metadata leader                             shard leader
//!
//!   compute a placement
//!   commit Assign { group, nodes } -----------> add the new node as a learner
//!                                               wait for it to catch up
//!                                               make it a voter in place of the old node
//!   commit Settled { group } <----------------- report that the move is complete
//!
//!   the old node applies Settled and deletes its replica
//! ```
//!
//! Every step is a log entry, so if either leader crashes, its successor resumes the move.
//!
//! Only a few shards move at a time, so under-replicated shards go first. A move to an unresponsive
//! or full node is never started, because it would hold up the other moves.

use super::move_budget::MoveBudget;
use super::substitute::Substitutes;
use super::{Planner, PlannerStep, PlannerView};
use crate::control::membership::has_members;
use crate::control::shards::has_stored;
use crate::event::{Member, Note, Reason};
use crate::job::{PlanScope, Planning};
use crate::replica::Replica;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, Index, NodeId, Time};
use metadata::keyspace::Shard;
use metadata::member::Presence;
use metadata::state::change::Change;
use metadata::state::{Keyspaces, Membership};
use placement::place::{Node, Placed, domains};

/// The maximum number of leadership transfers to preferred leaders that a node starts per heartbeat
/// interval.
const TRANSFERS_MAX: usize = 32;

/// The state of shard rebalancing.
#[derive(Debug, Default)]
pub(super) struct Placement {
    /// Whether a placement job is running.
    planning: bool,
    /// The input to the last placement job. No new job is started until the input changes.
    planned_for: Option<(Index, Vec<Node>)>,
    /// When to rerun the job with the same input, in case the resulting proposals were lost.
    plan_again: Option<Time>,
    /// The moves that this node has reported as complete, each with its assignment index.
    reported: BTreeSet<(GroupId, Index)>,
    /// When to resend those reports.
    next_report: Time,
    /// When to next check whether leaderships should be transferred.
    next_leader_check: Time,
    /// The latest keyspace deletion that this node confirmed, and when to resend the confirmation.
    cleared: (Index, Time),
    /// When to confirm the checkpoints of a rebuilt keyspace again.
    next_confirmation: Time,
}

impl Planner {
    /// On the metadata leader, starts a placement job if its input has changed.
    pub(super) fn balance(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        if !self.liveness.may_act()
            || self.placement.planning
            || view.keyspaces.shards().next().is_none()
        {
            return;
        }
        let nodes = holders(view.members, |presence| presence == Presence::Up);
        let state = (view.metadata.applied(), nodes);
        let is_blocked =
            |it: &Shard| it.nodes.iter().any(|node| view.is_move_blocked_by(it, *node));
        // Running out of space does not change the metadata, so check for blocked moves explicitly.
        let again = match self.placement.plan_again {
            Some(at) => at <= view.now,
            None => view.keyspaces.shards().any(is_blocked),
        };
        if self.placement.planned_for.as_ref() == Some(&state) && !again {
            return;
        }
        if MoveBudget::new(view).is_spent() {
            return;
        }
        let wanted = PlanScope::Existing(by_replicas(view.keyspaces));
        steps.push(PlannerStep::Plan(Planning { nodes: state.1.clone(), wanted }));
        self.placement.planned_for = Some(state);
        self.placement.planning = true;
    }

    /// Applies a finished plan: starts a limited number of moves and assigns the preferred leaders.
    pub(crate) fn on_balanced(
        &mut self,
        view: &PlannerView<'_>,
        changes: Vec<(GroupId, Placed)>,
        steps: &mut Vec<PlannerStep>,
    ) {
        self.placement.planning = false;
        let nodes = self.placement.planned_for.as_ref().map(|(_, nodes)| nodes.as_slice());
        let nodes = nodes.unwrap_or_default();
        let mut budget = MoveBudget::new(view);
        let mut assigned = Vec::new();
        let mut is_waiting = false;
        let changes = with_substitutes(view, changes, &mut is_waiting);
        let is_maintenance = view.members.all().any(|it| it.presence == Presence::Offline);
        let explain = |(group, Placed { replicas: mut to, leader }): (GroupId, Placed)| {
            to.sort_unstable();
            let shard = view.keyspaces.shard(group)?;
            Some((reason(view, shard, &to), shard, to, leader))
        };
        let mut changes: Vec<_> = changes.into_iter().filter_map(explain).collect();
        // Repairs take priority over moves that merely improve the balance.
        changes.sort_by_key(|(why, ..)| match why {
            Reason::Dead { .. } | Reason::Missing => 0,
            Reason::Drained { .. } | Reason::Full { .. } => 1,
            Reason::Zones => 2,
            Reason::Balance => 3,
        });
        for (why, shard, to, leader) in changes {
            let group = shard.group;
            let moves = shard.nodes != to;
            if moves && move_can_finish(shard, nodes) && !matches!(why, Reason::Full { .. }) {
                continue;
            }
            // The plan excludes members that are offline for maintenance, so following it would
            // move their shards away.
            if is_maintenance
                && matches!(why, Reason::Balance | Reason::Zones)
                && shard.nodes.len() == to.len()
            {
                continue;
            }
            // A move to an unresponsive or full node, or of a shard without a majority, would hold
            // up the other moves.
            let is_heard = |node: NodeId| view.is_reachable(node);
            let arrives =
                to.iter().all(|node| shard.nodes.contains(node) || view.can_take(shard, *node));
            // If too few replicas are healthy, a smaller group may be left without a quorum.
            let shrinks_to_minority = to.len() < shard.nodes.len()
                && to.iter().filter(|node| !view.is_suspected(**node)).count() * 2 <= to.len();
            if !self.liveness.may_act()
                || shrinks_to_minority
                || moves && !(arrives && (shard.moving || shard.has_majority(is_heard)))
            {
                is_waiting = true;
                continue;
            }
            if moves && !budget.take(view, shard) {
                continue;
            }
            let leader = leader.or(to.first().copied()).unwrap_or_default();
            let from = shard.nodes.clone();
            let nodes = to.clone();
            steps.push(PlannerStep::Note(Note::Assigned { group, from, to, leader, why }));
            assigned.push(Change::Assign { group, nodes, leader });
        }
        self.placement.plan_again = (is_waiting || !assigned.is_empty())
            .then_some(view.now + view.host.election_timeout() * 2);
        steps.push(PlannerStep::Announce(assigned));
    }

    /// Transfers shard leaderships to their preferred leaders in order to spread the load. A new
    /// leader waits before doing this, because the preferred leader may have just restarted or may
    /// be about to stop.
    pub(super) fn balance_leaders(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        let now = view.now;
        let me = view.host.own.me;
        let timeout = view.host.election_timeout();
        if now < self.placement.next_leader_check || view.leaving {
            return;
        }
        let due = |(group, replica): (GroupId, &Replica)| {
            let since = replica.log.leads_since()?;
            let leader = view.keyspaces.shard(group)?.leader;
            let fit = leader != me && view.host.net.links.hears(now, leader);
            let fit =
                fit && !view.host.disk.is_full(leader) && !view.host.disk.stall.has(me, leader);
            // A non-voter cannot become the leader, and trying would delay the transfers of other
            // shards.
            let fit = fit && replica.log.members().votes(leader);
            // A new member's links are saturated while it copies data, so requests to it would be
            // slow.
            let fit = fit && !view.members.is_arriving(leader);
            (fit && since + timeout * 6 <= now)
                .then_some(PlannerStep::TransferLeadership(group, leader))
        };
        let before = steps.len();
        steps.extend(view.host.groups.iter().filter_map(due).take(TRANSFERS_MAX));
        if steps.len() == before {
            self.placement.next_leader_check = now + timeout;
        }
    }

    /// Reports completed moves to the metadata group, for the shards that this node leads.
    pub(super) fn announce_settled(
        &mut self,
        view: &PlannerView<'_>,
        steps: &mut Vec<PlannerStep>,
    ) {
        let Placement { reported, next_report, .. } = &mut self.placement;
        if *next_report <= view.now {
            // Resend the reports, because a proposal can be silently lost when the metadata leader
            // changes.
            reported.clear();
        }
        if reported.is_empty() {
            *next_report = view.now + view.host.election_timeout() * 2;
        }
        let there = |shard: &&Shard| {
            // A departing leader must not send the report. Its replica is deleted once the report
            // is applied, and the remaining members may not know yet that they form a quorum
            // without it.
            let stays = |it: &&Replica| it.log.leads() && it.log.members().votes(view.host.own.me);
            let replica = view.host.groups.get(shard.group);
            let replica = base::mutant!(
                MoveReportedBeforeCommit,
                replica.filter(stays),
                replica.filter(|it| it.log.leads())
            );
            replica.is_some_and(|it| has_members(&it.log, &view.metadata.wanted(shard.group)))
        };
        let moving = view.keyspaces.shards().filter(|shard| shard.moving);
        let settled = { moving.filter(there) }
            .filter(|shard| reported.insert((shard.group, shard.assigned)))
            .map(|shard| Change::Settled { group: shard.group, assigned: shard.assigned });
        let settled: Vec<Change> = settled.collect();
        if !settled.is_empty() {
            steps.push(PlannerStep::Announce(settled));
        }
    }

    /// Confirms that this node has checkpoints of its replicas of rebuilt keyspaces. The old shards
    /// are deleted once enough nodes have confirmed.
    pub(super) fn confirm_checkpoints(
        &mut self,
        view: &PlannerView<'_>,
        steps: &mut Vec<PlannerStep>,
    ) {
        let node = view.host.own.me;
        if view.now < self.placement.next_confirmation {
            return;
        }
        let stored: Vec<Change> = { view.metadata.rebuilds().unreleased() }
            .filter(|(_, stored_by)| !stored_by.contains(&node))
            .filter_map(|(id, _)| view.keyspaces.get(id))
            .filter(|keyspace| keyspace.shards.iter().any(|it| it.since(node).is_some()))
            .filter(|keyspace| has_stored(view.host, keyspace))
            .filter_map(|keyspace| Some(Change::Stored { node, first_group: keyspace.group(0)? }))
            .collect();
        if !stored.is_empty() {
            self.placement.next_confirmation = view.now + view.host.election_timeout();
            steps.push(PlannerStep::Announce(stored));
        }
    }

    /// Confirms that this node has removed its replicas of deleted keyspaces. A keyspace name can
    /// be reused once enough nodes have confirmed.
    pub(super) fn confirm_deletion(
        &mut self,
        view: &PlannerView<'_>,
        steps: &mut Vec<PlannerStep>,
    ) {
        let node = view.host.own.me;
        let Some(until) = view.keyspaces.deletion_to_confirm(node) else { return };
        let (confirmed, again) = self.placement.cleared;
        let here = view.host.groups.iter().map(|(group, _)| group).chain(view.shards.unconfirmed());
        let left = { here }.any(|group| view.keyspaces.is_gone(group));
        if left || (until <= confirmed && view.now < again) {
            return;
        }
        self.placement.cleared = (until, view.now + view.host.election_timeout() * 2);
        steps.push(PlannerStep::Announce(Vec::from([Change::Cleared { node, until }])));
    }
}

/// Returns the planned changes, plus a fallback placement for each shard that needs a repair the
/// plan does not provide. Sets `is_waiting` if a member that cannot take a replica now may be able
/// to later.
fn with_substitutes(
    view: &PlannerView<'_>,
    planned: Vec<(GroupId, Placed)>,
    is_waiting: &mut bool,
) -> BTreeMap<GroupId, Placed> {
    let mut changes: BTreeMap<GroupId, Placed> = planned.into_iter().collect();
    let mut substitutes = Substitutes::new(view);
    let is_late = |it: &Member| it.presence == Presence::Up && !view.can_take_replica(it.id);
    let has_late_member = view.members.all().any(is_late);
    for keyspace in view.keyspaces.all() {
        for shard in &keyspace.shards {
            // The replication factor may have changed while the plan was being computed.
            if changes.get(&shard.group).is_some_and(|it| it.replicas.len() != keyspace.replicas) {
                changes.remove(&shard.group);
            }
            let can_follow =
                changes.get(&shard.group).is_some_and(|it| substitutes.can_follow(shard, it));
            if can_follow || !substitutes.is_needed(shard, keyspace.replicas) {
                continue;
            }
            *is_waiting |= has_late_member;
            *is_waiting |=
                view.members.all().any(|it| view.host.disk.has_rejected_copy(it.id, shard.group));
            let placed = substitutes.place(shard, keyspace.replicas);
            if placed.replicas == shard.nodes {
                changes.remove(&shard.group);
            } else {
                changes.insert(shard.group, placed);
            }
        }
    }
    changes
}

/// Returns the nodes that can hold shards. Nodes that are drained, or whose presence `counts`
/// rejects, are marked to be emptied of shards.
pub(super) fn holders(members: &Membership, counts: impl Fn(Presence) -> bool) -> Vec<Node> {
    let able = || members.all().filter(|member| member.may_hold());
    let node = |(member, domain): (&Member, u32)| {
        let stays = !members.is_drained(member.id) && counts(member.presence);
        Node { id: member.id, weight: member.site.weight, domain, stays }
    };
    able().zip(domains(able().map(|member| member.site.zone.as_str()))).map(node).collect()
}

/// Returns the reason for moving a shard to the given nodes.
fn reason(view: &PlannerView<'_>, shard: &Shard, nodes: &[NodeId]) -> Reason {
    let leaving = || shard.nodes.iter().copied().filter(|node| !nodes.contains(node));
    let is_dead = |node: &NodeId| view.has_presence(*node, Presence::Dead);
    let spread = |nodes: &[NodeId]| {
        let zones =
            nodes.iter().filter_map(|node| Some(view.members.get(*node)?.site.zone.as_str()));
        domains(zones).into_iter().collect::<BTreeSet<u32>>().len()
    };
    if let Some(node) = leaving().find(is_dead) {
        Reason::Dead { node }
    } else if let Some(node) = leaving().find(|node| view.members.is_drained(*node)) {
        Reason::Drained { node }
    } else if let Some(node) = leaving().find(|node| view.is_move_blocked_by(shard, *node)) {
        Reason::Full { node }
    } else if nodes.len() > shard.nodes.len() {
        Reason::Missing
    } else if spread(nodes) > spread(&shard.nodes) {
        Reason::Zones
    } else {
        Reason::Balance
    }
}

/// Returns true if a shard is moving and all of its target nodes are available. A move that cannot
/// finish needs a new plan.
fn move_can_finish(shard: &Shard, nodes: &[Node]) -> bool {
    let stays = |id: &NodeId| nodes.iter().any(|node| node.id == *id && node.stays);
    shard.moving && shard.nodes.iter().all(stays)
}

/// Returns all shards, grouped by replication factor.
fn by_replicas(keyspaces: &Keyspaces) -> Vec<(usize, Vec<(GroupId, Placed)>)> {
    let mut all: BTreeMap<usize, Vec<(GroupId, Placed)>> = BTreeMap::new();
    for keyspace in keyspaces.all() {
        let placed = |shard: &Shard| (shard.group, shard.placed());
        all.entry(keyspace.replicas).or_default().extend(keyspace.shards.iter().map(placed));
    }
    all.into_iter().collect()
}
