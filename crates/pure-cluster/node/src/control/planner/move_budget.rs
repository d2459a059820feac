//! Limits the shards that move at one time, by the data that they may have to copy.
//!
//! When a node joins or dies, many shards should move, and copying all at once would take the disks and links from the
//! clients. A plain count would make hundreds of tiny shards move needlessly slowly, so a small shard costs a fraction
//! of a move.
//!
//! The metadata leader knows the sizes of its own replicas only. Keys without a partition are spread evenly, so the
//! largest of those stands for the other shards of such a keyspace. With a partition it does so only if the leader holds
//! many. Any other shard counts as large.
//!
//! Moves that may wait for a silent or full member have a budget of their own, so that they hold up no others.

use super::PlannerView;
use alloc::collections::BTreeSet;
use base::limits::MOVES_MAX;
use base::{GroupId, NodeId};
use metadata::keyspace::Shard;
use metadata::member::Presence;

/// A shard with at most this many bytes of data and history is small.
const SMALL_BYTES_MAX: u64 = 256 << 10;

/// This many small shards count as one of the [`MOVES_MAX`] moves.
const SMALL_PER_MOVE: usize = 64;

/// If this many shards of a keyspace are all small, few of its others are large.
const SAMPLE_MIN: usize = 16;

/// How many more shards may begin to move.
pub(super) struct MoveBudget {
    small: BTreeSet<GroupId>,
    /// The moves that are counted already. Another plan for one of them costs nothing.
    counted: BTreeSet<GroupId>,
    /// The remaining budget, counted in small shards.
    left: usize,
    /// The remaining budget for the shards that are [obstructed](is_obstructed).
    left_obstructed: usize,
}

impl MoveBudget {
    /// What the shards that are moving leave of the budget.
    pub(super) fn new(view: &PlannerView<'_>) -> Self {
        let left = MOVES_MAX * SMALL_PER_MOVE;
        let small = small_shards(view);
        let mut budget = Self { small, counted: BTreeSet::new(), left, left_obstructed: left };
        for shard in view.keyspaces.shards().filter(|shard| may_copy(view, shard)) {
            let cost = budget.cost(shard.group);
            let left = budget.left_for(view, shard);
            *left = left.saturating_sub(cost);
            budget.counted.insert(shard.group);
        }
        budget
    }

    pub(super) const fn is_spent(&self) -> bool {
        self.left == 0
    }

    /// Counts the move of a shard if it fits, and returns whether it does.
    pub(super) fn take(&mut self, view: &PlannerView<'_>, shard: &Shard) -> bool {
        let cost = if self.counted.contains(&shard.group) { 0 } else { self.cost(shard.group) };
        let left = self.left_for(view, shard);
        left.checked_sub(cost).map(|rest| *left = rest).is_some()
    }

    fn left_for(&mut self, view: &PlannerView<'_>, shard: &Shard) -> &mut usize {
        if is_obstructed(view, shard) { &mut self.left_obstructed } else { &mut self.left }
    }

    fn cost(&self, group: GroupId) -> usize {
        if self.small.contains(&group) { 1 } else { SMALL_PER_MOVE }
    }
}

/// The nodes that a shard is assigned to, and that may have no complete replica yet.
fn arriving(shard: &Shard) -> impl Iterator<Item = NodeId> {
    shard.nodes.iter().copied().filter(|node| !shard.is_complete_on(*node))
}

/// Whether a shard is moving, and has both a majority to copy from and living nodes to copy to.
fn may_copy(view: &PlannerView<'_>, shard: &Shard) -> bool {
    let is_alive = |node| view.has_presence(node, Presence::Up) || view.is_reachable(node);
    shard.moving && arriving(shard).all(is_alive) && shard.has_majority(is_alive)
}

/// Whether a move of the shard may have to wait for a member that is not declared dead.
fn is_obstructed(view: &PlannerView<'_>, shard: &Shard) -> bool {
    shard
        .holders
        .iter()
        .any(|it| view.has_presence(it.node, Presence::Up) && !view.is_reachable(it.node))
        || !arriving(shard).all(|node| view.can_take(shard, node))
}

fn small_shards(view: &PlannerView<'_>) -> BTreeSet<GroupId> {
    let bytes = |shard: &Shard| {
        // A replica that is still being filled says nothing about its shard.
        let replica = view.host.groups.get(shard.group).filter(|it| it.is_caught_up())?;
        Some(replica.machine().summary().bytes)
    };
    let mut small = BTreeSet::new();
    for keyspace in view.keyspaces.all() {
        let is_even = keyspace.partition.depth == 0
            || keyspace.shards.iter().filter_map(bytes).count() >= SAMPLE_MIN;
        let estimate = keyspace.shards.iter().filter_map(bytes).max().filter(|_| is_even);
        let is_small = |it: &&Shard| bytes(it).or(estimate).is_some_and(|it| it <= SMALL_BYTES_MAX);
        small.extend(keyspace.shards.iter().filter(is_small).map(|shard| shard.group));
    }
    small
}
