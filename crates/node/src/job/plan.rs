//! The job that computes shard placement. It runs in the background because it is slow with many nodes and shards.

use super::outcome::{Outcome, Unplanned};

use alloc::vec::Vec;
use base::{GroupId, RequestId};
use cluster::place::{Node, Placed};
use cluster::plan::{PlanError, plan};

/// The input of a placement job.
#[derive(Clone, Debug)]
pub(crate) struct Planning {
    /// The members, and whether each may hold shards.
    pub(crate) nodes: Vec<Node>,
    pub(crate) wanted: PlanScope,
}

/// The shards to place.
#[derive(Clone, Debug)]
pub(crate) enum PlanScope {
    /// The shards of a new keyspace.
    New {
        /// The request that waits for the result.
        id: RequestId,
        new: Unplanned,
        /// The existing shards.
        there: Vec<Placed>,
        replicas: usize,
    },
    /// The existing shards, grouped by replication factor.
    Existing(Vec<(usize, Vec<(GroupId, Placed)>)>),
}

impl Planning {
    pub(super) fn finish(self) -> Outcome {
        let nodes = self.nodes;
        match self.wanted {
            PlanScope::New { id, new, there, replicas } => {
                let placed = place(&nodes, there, replicas, new.keyspace.shards);
                Outcome::Planned { id, new, placed }
            }
            PlanScope::Existing(all) => {
                let changes = all.into_iter().flat_map(|(replicas, shards)| {
                    // If no plan exists, no shard moves.
                    changes(&nodes, &shards, replicas).unwrap_or_default()
                });
                Outcome::Balanced(changes.collect())
            }
        }
    }
}

fn place(
    nodes: &[Node],
    there: Vec<Placed>,
    replicas: usize,
    count: usize,
) -> Result<Vec<Placed>, PlanError> {
    let old = there.len();
    let new = core::iter::repeat_n(Placed::default(), count);
    let all: Vec<Placed> = there.into_iter().chain(new).collect();
    let mut planned = plan(nodes, &all, replicas)?.shards;
    // Existing shards do not move.
    Ok(planned.split_off(old.min(planned.len())))
}

/// The shards that should move or transfer leadership to another of their replicas.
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
