//! The job that computes shard placement. It runs in the background because it is slow with many
//! nodes and shards.

use super::outcome::{Outcome, Unplanned};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, NodeId, RequestId};
use metadata::keyspace::KeyspaceError;
use metadata::rebuild::{Shortfall, SpaceCheck};
use placement::place::{Node, Placed};
use placement::plan::{PlanError, plan};
use placement::sizing::{CopySize, DataSize, Headroom};

/// The input of a placement job.
#[derive(Clone, Debug)]
pub(crate) struct Planning {
    /// The members, and whether each one may hold shards.
    pub(crate) nodes: Vec<Node>,
    pub(crate) wanted: PlanScope,
}

/// The shards to place.
#[derive(Clone, Debug)]
pub(crate) enum PlanScope {
    /// The shards of a new keyspace.
    New {
        /// The request that is waiting for the result.
        id: RequestId,
        new: Unplanned,
        /// The existing shards.
        there: Vec<Placed>,
        replicas: usize,
        capacity: MemberSpace,
    },
    /// The existing shards, grouped by replication factor.
    Existing(Vec<(usize, Vec<(GroupId, Placed)>)>),
}

/// The space that members have available for new shards, and the parameters for estimating how much
/// those shards need.
#[derive(Clone, Debug)]
pub(crate) struct MemberSpace {
    /// The headroom of each member. Members that do not report their headroom are not checked.
    pub(crate) headrooms: BTreeMap<NodeId, Headroom>,
    pub(crate) cost: FillCost,
}

/// The settings that determine how much space is needed to fill new shards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FillCost {
    /// The number of copies that a member stores of each large value.
    pub(crate) copies: u64,
    /// The log growth that triggers a checkpoint, in bytes.
    pub(crate) checkpoint_bytes: u64,
    pub(crate) segment_bytes: u64,
}

impl FillCost {
    /// Returns the space that a member needs to hold `count` out of `shards` shards, assuming that
    /// it gets the largest ones.
    pub(crate) fn of_member(self, check: SpaceCheck, shards: usize, count: u64) -> CopySize {
        let SpaceCheck { size, largest, .. } = check;
        let mean = size.divided(shards);
        let shard =
            DataSize { small: mean.small.max(largest.small), large: mean.large.max(largest.large) };
        let data = DataSize {
            small: shard.small.saturating_mul(count).min(size.small),
            large: shard.large.saturating_mul(count).min(size.large),
        };
        let bytes = data.small.saturating_add(data.large);
        if bytes == 0 {
            return CopySize::default();
        }
        // The log reaches back to each shard's older checkpoint, and grows in whole segments.
        let log = bytes.min(self.checkpoint_bytes.saturating_mul(2 * count + 1));
        // One shard at a time writes a third checkpoint while keeping its other two.
        let third = shard.small.saturating_add(shard.large.min(self.checkpoint_bytes));
        let files = data.file_bytes(self.copies);
        let disk =
            files.saturating_add(log).saturating_add(third).saturating_add(self.segment_bytes);
        CopySize { disk, memory: data.small }
    }
}

impl MemberSpace {
    /// Returns the members that may not have enough space for their share of these shards.
    fn shortfalls(&self, placed: &[Placed], check: SpaceCheck) -> Vec<Shortfall> {
        let mut shortfalls = Vec::new();
        for (&node, headroom) in &self.headrooms {
            let count = placed.iter().filter(|it| it.replicas.contains(&node)).count() as u64;
            let needed = self.cost.of_member(check, placed.len(), count);
            shortfalls.extend(needed.shortfall(node, headroom.spare));
        }
        shortfalls
    }
}

impl Planning {
    pub(super) fn finish(self) -> Outcome {
        let nodes = self.nodes;
        match self.wanted {
            PlanScope::New { id, new, there, replicas, capacity } => {
                let placed = place_within(nodes, &there, replicas, &new, &capacity);
                Outcome::Planned { id, new, placed }
            }
            PlanScope::Existing(all) => {
                let changes = all.into_iter().flat_map(|(replicas, shards)| {
                    // If there is no valid plan, leave the shards where they are.
                    changes(&nodes, &shards, replicas).unwrap_or_default()
                });
                Outcome::Balanced(changes.collect())
            }
        }
    }
}

/// Places the new shards. Members without enough space are excluded, as long as enough other
/// members remain.
fn place_within(
    mut nodes: Vec<Node>,
    there: &[Placed],
    replicas: usize,
    new: &Unplanned,
    capacity: &MemberSpace,
) -> Result<Vec<Placed>, KeyspaceError> {
    let mut first_shortfall = None;
    loop {
        let placed =
            place(&nodes, there, replicas, new.keyspace.shards).map_err(KeyspaceError::Plan)?;
        let shortfalls = capacity.shortfalls(&placed, new.check);
        let Some(worst) = shortfalls.into_iter().min_by_key(|it| it.spare) else {
            return Ok(placed);
        };
        // Report the first shortfall, because later ones are computed for only a subset of the
        // cluster.
        let reported = *first_shortfall.get_or_insert(worst);
        for node in &mut nodes {
            node.stays &= node.id != worst.node;
        }
        if nodes.iter().filter(|it| it.stays).count() < replicas {
            return Err(KeyspaceError::NoSpace(reported));
        }
    }
}

fn place(
    nodes: &[Node],
    there: &[Placed],
    replicas: usize,
    count: usize,
) -> Result<Vec<Placed>, PlanError> {
    let old = there.len();
    let new = core::iter::repeat_n(Placed::default(), count);
    let all: Vec<Placed> = there.iter().cloned().chain(new).collect();
    let mut planned = plan(nodes, &all, replicas)?.shards;
    // Existing shards do not move.
    Ok(planned.split_off(old.min(planned.len())))
}

/// Returns the shards that should be moved, or should transfer leadership to another replica.
fn changes(
    nodes: &[Node],
    shards: &[(GroupId, Placed)],
    replicas: usize,
) -> Result<Vec<(GroupId, Placed)>, PlanError> {
    let placed: Vec<Placed> = shards.iter().map(|(_, placed)| placed.clone()).collect();
    let planned = plan(nodes, &placed, replicas)?;
    let moved = |at: usize| {
        planned.copies.iter().any(|copy| copy.shard == at) || planned.handovers.contains(&at)
    };
    let all = shards.iter().zip(&planned.shards).enumerate();
    let all =
        all.filter(|(at, ((_, old), new))| moved(*at) || old.replicas.len() != new.replicas.len());
    Ok(all.map(|(_, ((group, _), new))| (*group, new.clone())).collect())
}
