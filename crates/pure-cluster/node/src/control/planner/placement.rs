//! Rebalances shards when nodes join, leave, are drained or dead. The metadata leader assigns the shards;
//! each shard's group changes its own membership and reports completion.
//!
//! Without it, the shards of a dead node would stay one replica short, and a new node would stay empty. Only a few
//! shards move at a time, so those that lack a replica go first. No move begins towards a node that is silent or full,
//! because it would hold up the others.
//!
//! ```text
//!   members, drained, away --plan--> Assign (a few at a time) --> the metadata
//!                                                                     |
//!   Settled  <-- the shard's leader: join, catch up, vote, leave <----+
//! ```
//!
//! Every step is a log entry, so a new leader resumes after a crash.

use super::move_budget::MoveBudget;
use super::substitute::Substitutes;
use super::{Planner, PlannerStep, PlannerView};
use crate::control::membership::has_members;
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

/// How many leaderships a node hands over to their preferred leaders in one heartbeat interval.
const HANDOVERS_MAX: usize = 32;

/// The state of shard rebalancing.
#[derive(Debug, Default)]
pub(super) struct Placement {
    /// A plan is being made.
    planning: bool,
    /// The input of the last plan. No new plan is made until it changes.
    planned_for: Option<(Index, Vec<Node>)>,
    /// When to plan again with the same input, because the resulting proposals may have been lost.
    plan_again: Option<Time>,
    /// The moves that this node has reported as complete, each with the index of its assignment.
    reported: BTreeSet<(GroupId, Index)>,
    /// When those reports are repeated.
    next_report: Time,
    /// When leader placement is checked next.
    next_leader_check: Time,
    /// The newest keyspace deletion that this node confirmed, and when to repeat the confirmation.
    cleared: (Index, Time),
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
        // A lack of room changes nothing in the metadata.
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
        // A shard that lacks a replica must not wait for those that are only better off elsewhere.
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
            // The plan leaves out the members that are offline, so following it would take their shards away.
            if is_maintenance
                && matches!(why, Reason::Balance | Reason::Zones)
                && shard.nodes.len() == to.len()
            {
                continue;
            }
            // A move to a silent or full node, or of a shard without a majority, would hold up the others.
            let is_heard = |node: NodeId| view.is_reachable(node);
            let arrives =
                to.iter().all(|node| shard.nodes.contains(node) || view.can_take(shard, *node));
            if !self.liveness.may_act()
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

    /// Transfers shard leadership to the preferred leaders, to spread the load. The transfer is delayed, because the
    /// target may have just restarted or be about to stop.
    pub(super) fn balance_leaders(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        let now = view.now;
        let me = view.host.own.me;
        let patience = view.host.election_timeout();
        if now < self.placement.next_leader_check || view.leaving {
            return;
        }
        let due = |(group, replica): (GroupId, &Replica)| {
            let since = replica.log.leads_since()?;
            let leader = view.keyspaces.shard(group)?.leader;
            let fit = leader != me && view.host.net.links.hears(now, leader);
            let fit =
                fit && !view.host.disk.is_full(leader) && !view.host.disk.stall.has(me, leader);
            // A non-voter cannot lead, and must not block the transfer of other shards.
            let fit = fit && replica.log.members().votes(leader);
            // The copies of a new member fill its links, and requests to it would wait behind them.
            let fit = fit && !view.members.is_arriving(leader);
            (fit && since + patience * 6 <= now).then_some(PlannerStep::HandOver(group, leader))
        };
        let before = steps.len();
        steps.extend(view.host.groups.iter().filter_map(due).take(HANDOVERS_MAX));
        if steps.len() == before {
            self.placement.next_leader_check = now + patience;
        }
    }

    /// Reports the shards led by this node whose moves are complete.
    pub(super) fn announce_settled(
        &mut self,
        view: &PlannerView<'_>,
        steps: &mut Vec<PlannerStep>,
    ) {
        let Placement { reported, next_report, .. } = &mut self.placement;
        if *next_report <= view.now {
            // Repeat the reports: a change of the metadata leader may lose a proposal unnoticed.
            reported.clear();
        }
        if reported.is_empty() {
            *next_report = view.now + view.host.election_timeout() * 2;
        }
        let there = |shard: &&Shard| {
            // A departing leader must not report: its replica is removed once the report is applied, and the
            // remaining members may not know yet that they form a quorum without it.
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

    /// Confirms that this node has removed its replicas of deleted keyspaces. The names can be reused once enough
    /// nodes have confirmed.
    pub(super) fn confirm_deletion(
        &mut self,
        view: &PlannerView<'_>,
        steps: &mut Vec<PlannerStep>,
    ) {
        let node = view.host.own.me;
        let Some(until) = view.keyspaces.deletion_to_confirm(node) else { return };
        let (confirmed, again) = self.placement.cleared;
        let here =
            view.host.groups.iter().map(|(group, _)| group).chain(view.shards.in_transition());
        let left = { here }.any(|group| view.keyspaces.is_gone(group));
        if left || (until <= confirmed && view.now < again) {
            return;
        }
        self.placement.cleared = (until, view.now + view.host.election_timeout() * 2);
        steps.push(PlannerStep::Announce(Vec::from([Change::Cleared { node, until }])));
    }
}

/// The planned changes, with another placement for each shard that needs a repair which the plan does not give. Sets
/// `is_waiting` if a member that cannot take a replica now may complete a repair later.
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
            // The number of replicas may have changed while the plan was computed.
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
                view.members.all().any(|it| view.host.disk.has_refused_copy(it.id, shard.group));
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

/// The nodes that may hold shards. Those that are drained or whose presence `counts` rejects are to hold none.
pub(super) fn holders(members: &Membership, counts: impl Fn(Presence) -> bool) -> Vec<Node> {
    let able = || members.all().filter(|member| member.may_hold());
    let node = |(member, domain): (&Member, u32)| {
        let stays = !members.is_drained(member.id) && counts(member.presence);
        Node { id: member.id, weight: member.site.weight, domain, stays }
    };
    able().zip(domains(able().map(|member| member.site.zone.as_str()))).map(node).collect()
}

/// Why a shard is to be held by these nodes.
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

/// Whether a shard is moving and all its target nodes are available. Otherwise a move needs a new plan.
fn move_can_finish(shard: &Shard, nodes: &[Node]) -> bool {
    let stays = |id: &NodeId| nodes.iter().any(|node| node.id == *id && node.stays);
    shard.moving && shard.nodes.iter().all(stays)
}

/// All shards, grouped by replication factor.
fn by_replicas(keyspaces: &Keyspaces) -> Vec<(usize, Vec<(GroupId, Placed)>)> {
    let mut all: BTreeMap<usize, Vec<(GroupId, Placed)>> = BTreeMap::new();
    for keyspace in keyspaces.all() {
        let placed = |shard: &Shard| (shard.group, shard.placed());
        all.entry(keyspace.replicas).or_default().extend(keyspace.shards.iter().map(placed));
    }
    all.into_iter().collect()
}
