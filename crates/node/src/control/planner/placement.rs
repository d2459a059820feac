//! Shards go where they should be: when nodes came or left, are drained, or are away for too
//! long. Whoever leads the directory looks after that; the group of each shard gets there by
//! itself, and says so.
//!
//! ```text
//!   members, drained, away --plan--> Assign (a few at a time) --> the directory
//!                                                                     |
//!   Settled  <-- the shard's leader: join, catch up, vote, leave <----+
//! ```
//!
//! Every step is an entry of a log: whoever leads after a crash goes on with what stands there.

use super::{Planner, Step, View};
use crate::control::membership::has_members;
use crate::event::{Member, Note, Reason};
use crate::job::{PlanScope, Planning};
use crate::keyspace::Shard;
use crate::metadata::{Change, Keyspaces};
use crate::replica::Replica;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::MOVES_MAX;
use base::{GroupId, Index, NodeId, Time};
use cluster::place::{Node, Placed};
use core::time::Duration;

/// What is known of where shards should be.
#[derive(Debug)]
pub(super) struct Placement {
    /// After so much silence the shards of a node are held elsewhere; `None`: never.
    replace_after: Option<Duration>,
    /// A plan is being made.
    planning: bool,
    /// What the last plan was made from: there is no other plan until this changes.
    planned_for: Option<(Index, Vec<Node>)>,
    /// What came of that plan may not get into the log of the metadata group: if nothing has changed by
    /// then, the same is planned again.
    plan_again: Option<Time>,
    /// When the leaders of shards may write to the metadata group again.
    next_word: Time,
    /// When it is looked again who should lead.
    next_look: Time,
    /// The newest deletion of a keyspace that the directory was told to be carried out here, and when
    /// it is told again.
    cleared: (Index, Time),
}

impl Placement {
    pub(super) const fn new(replace_after: Option<Duration>) -> Self {
        let (next_word, next_look) = (Time::ZERO, Time::ZERO);
        let (planning, planned_for, plan_again) = (false, None, None);
        let cleared = (Index::ZERO, Time::ZERO);
        Self { replace_after, planning, planned_for, plan_again, next_word, next_look, cleared }
    }
}

impl Planner {
    /// Whoever leads the metadata group looks whether every shard is where it should be.
    pub(super) fn balance(&mut self, view: &View<'_>, steps: &mut Vec<Step>) {
        let Some(since) = view.leads_since() else { return };
        let keyspaces = view.metadata.keyspaces();
        if self.placement.planning || keyspaces.shards().next().is_none() {
            return;
        }
        let nodes = self.holders(view, since);
        if keyspaces.shards().filter(|shard| gets_on(shard, &nodes)).count() >= MOVES_MAX {
            return;
        }
        let state = (view.metadata.applied(), nodes);
        let again = self.placement.plan_again.is_some_and(|at| at <= view.now);
        if self.placement.planned_for.as_ref() == Some(&state) && !again {
            return;
        }
        let wanted = PlanScope::Existing(by_replicas(keyspaces));
        steps.push(Step::Plan(Planning { nodes: state.1.clone(), wanted }));
        self.placement.planned_for = Some(state);
        self.placement.planning = true;
    }

    /// Those who may hold shards. One that was silent for long is to hold none, if this node
    /// has led long enough to know: it hears a majority, so it is not alone with that view.
    pub(super) fn holders(&self, view: &View<'_>, since: Time) -> Vec<Node> {
        let patience = self.placement.replace_after;
        let away = |id| patience.is_some_and(|patience| patience <= view.silence(since, id));
        let members = view.metadata.members();
        let able = members.iter().filter(|member| member.may_hold());
        let node = |(domain, member): (u32, &Member)| {
            let stays = !view.metadata.keyspaces().is_drained(member.id) && !away(member.id);
            // Every node counts the same, and fails alone.
            Node { id: member.id, weight: 1, domain, stays }
        };
        (0..).zip(able).map(node).collect()
    }

    /// The plan is made: a few shards begin to move, and all get the leaders that they should
    /// have.
    pub(crate) fn on_balanced(
        &mut self,
        view: &View<'_>,
        changes: Vec<(GroupId, Placed)>,
        steps: &mut Vec<Step>,
    ) {
        self.placement.planning = false;
        let keyspaces = view.metadata.keyspaces();
        let nodes = self.placement.planned_for.as_ref().map(|(_, nodes)| nodes.as_slice());
        let nodes = nodes.unwrap_or_default();
        let moving = keyspaces.shards().filter(|shard| gets_on(shard, nodes)).count();
        let mut room = MOVES_MAX.saturating_sub(moving);
        let mut assigned = Vec::new();
        for (group, Placed { replicas: mut to, leader }) in changes {
            to.sort_unstable();
            let Some(shard) = keyspaces.shard(group) else { continue };
            let moves = shard.nodes != to;
            if moves && (room == 0 || gets_on(shard, nodes)) {
                continue;
            }
            room -= usize::from(moves);
            let leader = leader.or(to.first().copied()).unwrap_or_default();
            let why = self.reason(view, shard, &to);
            let (from, nodes) = (shard.nodes.clone(), to.clone());
            steps.push(Step::Note(Note::Assigned { group, from, to, leader, why }));
            assigned.push(Change::Assign { group, nodes, leader });
        }
        self.placement.plan_again =
            (!assigned.is_empty()).then_some(view.now + view.host.election_timeout() * 2);
        steps.push(Step::Announce(assigned));
    }

    /// Why a shard is to be held by these nodes.
    fn reason(&self, view: &View<'_>, shard: &Shard, nodes: &[NodeId]) -> Reason {
        let gone = shard.nodes.iter().find(|node| !nodes.contains(node)).copied();
        let silent = |node| view.silence(view.leads_since().unwrap_or(view.now), node);
        match gone {
            None if nodes.len() > shard.nodes.len() => Reason::Missing,
            None => Reason::Balance,
            Some(node) if view.metadata.keyspaces().is_drained(node) => Reason::Drained { node },
            Some(node) if self.placement.replace_after.is_some_and(|it| it <= silent(node)) => {
                let silent_ms = u64::try_from(silent(node).as_millis()).unwrap_or(u64::MAX);
                Reason::Away { node, silent_ms }
            }
            Some(_) => Reason::Balance,
        }
    }

    /// Shards are led where the metadata says, so that all nodes have their share. Whoever
    /// should lead gets there after a while: it may have come back just now, or be about to go.
    pub(super) fn hand_out_leaders(&mut self, view: &View<'_>, steps: &mut Vec<Step>) {
        let (now, me, patience) = (view.now, view.host.own.me, view.host.election_timeout());
        if now < self.placement.next_look || view.leaving {
            return;
        }
        let due = |(group, replica): (GroupId, &Replica)| {
            let since = replica.log.leads_since()?;
            let leader = view.metadata.keyspaces().shard(group)?.leader;
            let fit = leader != me && view.host.connectivity.hears(now, leader);
            let fit = fit && !view.host.space.is_full(leader) && !view.host.stall.has(me, leader);
            // One without a vote gets no leadership, and must not keep the next shard waiting.
            let fit = fit && replica.log.members().votes(leader);
            (fit && since + patience * 6 <= now).then_some(Step::HandOver(group, leader))
        };
        match view.host.groups.iter().find_map(due) {
            None => self.placement.next_look = now + patience,
            Some(step) => steps.push(step),
        }
    }

    /// The leaders of shards that have got where they should be say so.
    pub(super) fn announce_settled(&mut self, view: &View<'_>, steps: &mut Vec<Step>) {
        if view.now < self.placement.next_word {
            return;
        }
        let there = |shard: &&Shard| {
            // A leader that is to go does not say it: those who stay may not know yet that they are enough
            // without it, and it is gone as soon as the metadata group has read this.
            let stays = |it: &&Replica| it.log.leads() && it.log.members().votes(view.host.own.me);
            let replica = view.host.groups.get(shard.group);
            let replica = base::mutant!(
                LeavesBeforeOthersKnow,
                replica.filter(stays),
                replica.filter(|it| it.log.leads())
            );
            replica.is_some_and(|it| has_members(&it.log, &view.metadata.wanted(shard.group)))
        };
        let moving = view.metadata.keyspaces().shards().filter(|shard| shard.moving);
        let settled = { moving.filter(there) }
            .map(|shard| Change::Settled { group: shard.group, assigned: shard.assigned });
        let settled: Vec<Change> = settled.collect();
        if !settled.is_empty() {
            // Whoever led the metadata group may have been replaced, and nobody waits for this.
            self.placement.next_word = view.now + view.host.election_timeout() * 2;
            steps.push(Step::Announce(settled));
        }
    }

    /// Says that nothing is left here of keyspaces that were deleted. Once enough nodes have said so, there
    /// may be others of the same names.
    pub(super) fn confirm_deletion(&mut self, view: &View<'_>, steps: &mut Vec<Step>) {
        let (node, keyspaces) = (view.host.own.me, view.metadata.keyspaces());
        let Some(until) = keyspaces.deletion_to_confirm(node) else { return };
        let (confirmed, again) = self.placement.cleared;
        let here =
            view.host.groups.iter().map(|(group, _)| group).chain(view.shards.in_transition());
        let left = { here }.any(|group| keyspaces.is_gone(group));
        if left || (until <= confirmed && view.now < again) {
            return;
        }
        self.placement.cleared = (until, view.now + view.host.election_timeout() * 2);
        steps.push(Step::Announce(Vec::from([Change::Cleared { node, until }])));
    }
}

/// Whether a shard moves, and all who are to hold it are there: one that waits for somebody who is
/// gone needs another plan.
fn gets_on(shard: &Shard, nodes: &[Node]) -> bool {
    let stays = |id: &NodeId| nodes.iter().any(|node| node.id == *id && node.stays);
    shard.moving && shard.nodes.iter().all(stays)
}

/// All shards, by how many replicas they want.
fn by_replicas(keyspaces: &Keyspaces) -> Vec<(usize, Vec<(GroupId, Placed)>)> {
    let mut all: BTreeMap<usize, Vec<(GroupId, Placed)>> = BTreeMap::new();
    for keyspace in keyspaces.all() {
        let placed = |shard: &Shard| {
            let (replicas, leader) = (shard.nodes.clone(), Some(shard.leader));
            (shard.group, Placed { replicas, leader })
        };
        all.entry(keyspace.replicas).or_default().extend(keyspace.shards.iter().map(placed));
    }
    all.into_iter().collect()
}
