//! Computes each node's minimum, fair and maximum load, and represents them as edges in the flow
//! network.

use crate::flow::FlowNetwork;
use crate::place::{Excess, Node};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::NodeId;

/// The cost of each replica or leader above a node's fair share. It is too small to cause a move,
/// but it directs moves that are needed anyway toward less loaded nodes.
const OVER_SHARE_COST: i32 = 1;

/// The reward (negative cost) for each replica or leader up to a node's minimum load. It outweighs
/// the cost of the moves needed to reach that load.
const MINIMUM_LOAD_REWARD: i32 = 100 * MOVE_COST;

/// The cost of moving a replica or a leadership. It is greater than all `OVER_SHARE_COST` charges
/// combined.
pub(super) const MOVE_COST: i32 = 100_000;

/// Adds a vertex for each node, and returns the vertices by node ID. Each vertex has three edges to
/// the sink, with increasing costs, whose capacities add up to the node's maximum load.
pub(super) fn node_vertices(
    net: &mut FlowNetwork,
    sink: usize,
    nodes: &[Node],
    all: usize,
    shards: usize,
    excess: Excess,
) -> BTreeMap<NodeId, usize> {
    let minimum_load = minimum_load(nodes, all, shards).into_iter();
    let shares = capacities(nodes, all, shards, Excess(1_000));
    let capacities = minimum_load.zip(shares).zip(capacities(nodes, all, shards, excess));
    let node_vertices =
        nodes.iter().zip(capacities).map(|(node, ((minimum_load, share), capacity))| {
            let vertex = net.add_vertex();
            net.add_edge(vertex, sink, minimum_load, -MINIMUM_LOAD_REWARD);
            net.add_edge(vertex, sink, share - minimum_load, 0);
            net.add_edge(vertex, sink, capacity - share, OVER_SHARE_COST);
            (node.id, vertex)
        });
    node_vertices.collect()
}

/// Returns the minimum load that each node should get if possible, which is 0.95 times its fair
/// share.
fn minimum_load(nodes: &[Node], all: usize, shards: usize) -> Vec<u32> {
    let whole: u64 = nodes.iter().map(|node| u64::from(node.weight)).sum();
    let minimum_load = |node: &Node| {
        let share = 950 * all as u64 * u64::from(node.weight);
        u32::try_from((share / (1_000 * whole.max(1))).min(shards as u64)).unwrap_or(u32::MAX)
    };
    nodes.iter().map(minimum_load).collect()
}

/// Returns the maximum load of each node, out of `all` replicas or leaders. No node can hold more
/// than one per shard.
fn capacities(nodes: &[Node], all: usize, shards: usize, excess: Excess) -> Vec<u32> {
    let whole: u64 = nodes.iter().map(|node| u64::from(node.weight)).sum();
    let capacity = |node: &Node| {
        let share = u64::from(excess.0) * all as u64 * u64::from(node.weight);
        let capacity = share.div_ceil(1_000 * whole.max(1)).min(shards as u64);
        u32::try_from(capacity).unwrap_or(u32::MAX)
    };
    nodes.iter().map(capacity).collect()
}

/// Finds the smallest excess, no lower than [`Excess::USUAL`], for which `fits` finds a solution.
/// Returns that excess and the solution.
pub(super) fn smallest_excess<T>(fits: impl Fn(Excess) -> Option<T>) -> Option<(Excess, T)> {
    let mut found = fits(Excess::USUAL).map(|it| (Excess::USUAL, it));
    let mut low = Excess::USUAL.0;
    let mut high = Excess::USUAL.0;
    while found.is_none() {
        low = high;
        high = high.checked_mul(2)?;
        found = fits(Excess(high)).map(|it| (Excess(high), it));
    }
    while high - low > 1 {
        let middle = Excess(low + (high - low) / 2);
        match fits(middle) {
            Some(it) => (high, found) = (middle.0, Some((middle, it))),
            None => low = middle.0,
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, weight: u32) -> Node {
        Node { id: NodeId(id), weight, domain: 0, stays: true }
    }

    #[test]
    fn capacity_is_proportional_to_weight_and_rounded_up() {
        let nodes = [node(1, 1), node(2, 1), node(3, 2)];
        assert_eq!(capacities(&nodes, 40, 40, Excess::USUAL), [11, 11, 21]);
        assert_eq!(
            capacities(&nodes, 40, 15, Excess::USUAL),
            [11, 11, 15],
            "a node can hold only one replica per shard"
        );
        assert_eq!(capacities(&nodes, 1, 1, Excess::USUAL), [1, 1, 1]);
        assert_eq!(minimum_load(&nodes, 40, 40), [9, 9, 19]);
        assert_eq!(minimum_load(&nodes, 3, 3), [0, 0, 1]);
    }

    #[test]
    fn the_least_excess_is_found_to_a_thousandth() {
        let fits =
            |smallest_excess| move |excess: Excess| (excess.0 >= smallest_excess).then_some(());
        assert_eq!(smallest_excess(fits(1)), Some((Excess::USUAL, ())));
        assert_eq!(smallest_excess(fits(1_051)), Some((Excess(1_051), ())));
        assert_eq!(smallest_excess(fits(77_777)), Some((Excess(77_777), ())));
        assert_eq!(smallest_excess(|_| None::<()>), None);
        assert_eq!(Excess(1_050).to_string(), "1.050");
    }
}
