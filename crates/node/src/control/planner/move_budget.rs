//! Limits the shards that move at one time, by the data that they may have to copy.
//!
//! The metadata leader knows the sizes of its own replicas only. Keys without a partition are spread evenly, so the
//! largest of those stands for the other shards of such a keyspace. With a partition it does so only if the leader holds
//! many. Any other shard counts as large.

use super::PlannerView;
use alloc::collections::BTreeSet;
use base::GroupId;
use base::limits::MOVES_MAX;
use metadata::keyspace::Shard;

/// A shard with at most this many bytes of data and history is small.
const SMALL_BYTES_MAX: u64 = 256 << 10;

/// This many small shards count as one of the [`MOVES_MAX`] moves.
const SMALL_PER_MOVE: usize = 64;

/// If this many shards of a keyspace are all small, few of its others are large.
const SAMPLE_MIN: usize = 16;

/// How many more shards may begin to move.
pub(super) struct MoveBudget {
    small: BTreeSet<GroupId>,
    /// In small shards.
    left: usize,
}

impl MoveBudget {
    /// What the shards that are moving leave of the budget.
    pub(super) fn new(view: &PlannerView<'_>, is_moving: impl Fn(&Shard) -> bool) -> Self {
        let mut budget = Self { small: small_shards(view), left: MOVES_MAX * SMALL_PER_MOVE };
        for shard in view.metadata.keyspaces().shards().filter(|shard| is_moving(shard)) {
            budget.left = budget.left.saturating_sub(budget.cost(shard.group));
        }
        budget
    }

    pub(super) const fn is_spent(&self) -> bool {
        self.left == 0
    }

    /// Counts the move of a shard if it fits, and returns whether it does.
    pub(super) fn take(&mut self, group: GroupId) -> bool {
        let left = self.left.checked_sub(self.cost(group));
        self.left = left.unwrap_or(self.left);
        left.is_some()
    }

    fn cost(&self, group: GroupId) -> usize {
        if self.small.contains(&group) { 1 } else { SMALL_PER_MOVE }
    }
}

fn small_shards(view: &PlannerView<'_>) -> BTreeSet<GroupId> {
    let bytes = |shard: &Shard| {
        // A replica that is still being filled says nothing about its shard.
        let replica = view.host.groups.get(shard.group).filter(|it| it.is_caught_up())?;
        Some(replica.machine().summary().bytes)
    };
    let mut small = BTreeSet::new();
    for keyspace in view.metadata.keyspaces().all() {
        let is_even = keyspace.partition.depth == 0
            || keyspace.shards.iter().filter_map(bytes).count() >= SAMPLE_MIN;
        let estimate = keyspace.shards.iter().filter_map(bytes).max().filter(|_| is_even);
        let is_small = |it: &&Shard| bytes(it).or(estimate).is_some_and(|it| it <= SMALL_BYTES_MAX);
        small.extend(keyspace.shards.iter().filter(is_small).map(|shard| shard.group));
    }
    small
}
