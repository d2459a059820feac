//! Assigns leaders by computing a minimum-cost flow from each shard to the nodes that hold its
//! replicas.

use super::capacity::{MOVE_COST, node_vertices, smallest_excess};
use crate::flow::FlowNetwork;
use crate::place::{Excess, Node, Placed};
use alloc::vec::Vec;
use base::NodeId;

/// The extra cost of picking a new replica as the leader, since it has to receive the data first.
const NEW_REPLICA_COST: i32 = 2;

/// Picks a leader for each shard from its planned replicas. Returns the excess that was needed, and
/// the leaders.
pub(super) fn lead(
    nodes: &[Node],
    shards: &[Placed],
    held: &[Vec<NodeId>],
) -> (Excess, Vec<NodeId>) {
    smallest_excess(|excess| attempt(nodes, shards, held, excess))
        .unwrap_or((Excess(u32::MAX), Vec::new()))
}

fn attempt(
    nodes: &[Node],
    shards: &[Placed],
    held: &[Vec<NodeId>],
    excess: Excess,
) -> Option<Vec<NodeId>> {
    let mut net = FlowNetwork::default();
    let source = net.add_vertex();
    let sink = net.add_vertex();
    let vertices = node_vertices(&mut net, sink, nodes, shards.len(), shards.len(), excess);
    let mut edges = Vec::new();
    for (number, (shard, held)) in shards.iter().zip(held).enumerate() {
        let from = net.add_vertex();
        net.add_edge(source, from, 1, 0);
        // Rotate the candidates, so that ties do not always go to the first replica.
        let turn = number % held.len().max(1);
        let order = held.iter().skip(turn).chain(held.iter().take(turn));
        let edge = |node: &NodeId| {
            let to = vertices.get(node).copied().unwrap_or(sink);
            (net.add_edge(from, to, 1, cost(shard, *node)), *node)
        };
        edges.push(order.map(edge).collect::<Vec<_>>());
    }
    if (net.min_cost_max_flow(source, sink).amount as usize) < shards.len() {
        return None;
    }
    let leads = |edges: Vec<(usize, NodeId)>| {
        edges.into_iter().find(|(edge, _)| net.flow_on(*edge) > 0).map(|(_, node)| node)
    };
    edges.into_iter().map(leads).collect()
}

/// Returns the cost of making `node` the leader. The current leader is cheapest, followed by an
/// existing replica and then a new one.
fn cost(shard: &Placed, node: NodeId) -> i32 {
    if shard.leader == Some(node) {
        0
    } else {
        MOVE_COST + if shard.replicas.contains(&node) { 0 } else { NEW_REPLICA_COST }
    }
}
