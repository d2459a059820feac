//! Limits the number of concurrent shard moves, based on how much data they may have to copy.
//!
//! When a node joins or dies, many shards need to move. Copying them all at once would starve
//! clients of disk and network bandwidth. A simple count would be too conservative for hundreds of
//! tiny shards, so a small shard costs only a fraction of a move.
//!
//! The metadata leader only knows the sizes of its own replicas. In a keyspace without a partition
//! rule, keys are spread evenly, so the largest local shard serves as an estimate for the others.
//! With a partition rule, that estimate is used only if the leader holds enough of the shards. Any
//! shard without an estimate is assumed to be large.
//!
//! Moves that may be waiting on an unresponsive or full member have a separate budget, so that they
//! do not block other moves.

use super::PlannerView;
use alloc::collections::BTreeSet;
use base::limits::MOVES_MAX;
use base::{GroupId, NodeId};
use metadata::keyspace::Shard;
use metadata::member::Presence;

/// The maximum size of a small shard in bytes, including its history.
const SMALL_BYTES_MAX: u64 = 256 << 10;

/// The number of small shard moves that count as one of the [`MOVES_MAX`] moves.
const SMALL_PER_MOVE: usize = 64;

/// The number of local shards needed to estimate the size of a keyspace's other shards. If this
/// many are all small, few of the others are likely to be large.
const SAMPLE_MIN: usize = 16;

/// The remaining budget for starting shard moves.
pub(super) struct MoveBudget {
    small: BTreeSet<GroupId>,
    /// The moves that have already been charged. Changing the target of one of them is free.
    counted: BTreeSet<GroupId>,
    /// The remaining budget, in units of small shards.
    left: usize,
    /// The remaining budget for [obstructed](is_obstructed) shards.
    left_obstructed: usize,
}

impl MoveBudget {
    /// Returns the budget that remains after charging the moves already in progress.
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

    /// Charges a shard's move to the budget. Returns false if it does not fit.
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

/// Returns the nodes that a shard is assigned to but that may not have a complete replica yet.
fn arriving(shard: &Shard) -> impl Iterator<Item = NodeId> {
    shard.nodes.iter().copied().filter(|node| !shard.is_complete_on(*node))
}

/// Returns true if a shard is moving and can make progress: it has a majority to copy from, and its
/// targets are alive.
fn may_copy(view: &PlannerView<'_>, shard: &Shard) -> bool {
    let is_alive = |node| view.has_presence(node, Presence::Up) || view.is_reachable(node);
    shard.moving && arriving(shard).all(is_alive) && shard.has_majority(is_alive)
}

/// Returns true if moving the shard may have to wait on a member that is unavailable but has not
/// been declared dead.
fn is_obstructed(view: &PlannerView<'_>, shard: &Shard) -> bool {
    shard
        .holders
        .iter()
        .any(|it| view.has_presence(it.node, Presence::Up) && !view.is_reachable(it.node))
        || !arriving(shard).all(|node| view.can_take(shard, node))
}

fn small_shards(view: &PlannerView<'_>) -> BTreeSet<GroupId> {
    let bytes = |shard: &Shard| {
        // A replica that is still catching up does not reflect the size of its shard.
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
