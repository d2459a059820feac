//! Assigns leaders with a minimum-cost flow from the shards to the nodes that hold them.

use super::room::{MOVE, least, seats};
use crate::flow::Network;
use crate::place::{Excess, Node, Placed};
use alloc::vec::Vec;
use base::NodeId;

/// The extra cost of a leader that must first receive the log.
const NEW: i32 = 2;

/// Picks each shard's leader among its planned replicas. Also returns the excess that this needs.
pub(super) fn lead(
    nodes: &[Node],
    shards: &[Placed],
    held: &[Vec<NodeId>],
) -> (Excess, Vec<NodeId>) {
    least(|excess| attempt(nodes, shards, held, excess)).unwrap_or((Excess(u32::MAX), Vec::new()))
}

fn attempt(
    nodes: &[Node],
    shards: &[Placed],
    held: &[Vec<NodeId>],
    excess: Excess,
) -> Option<Vec<NodeId>> {
    let mut net = Network::default();
    let (source, sink) = (net.place(), net.place());
    let places = seats(&mut net, sink, nodes, (shards.len(), shards.len()), excess);
    let mut ways = Vec::new();
    for (number, (shard, held)) in shards.iter().zip(held).enumerate() {
        let from = net.place();
        net.way(source, from, 1, 0);
        // Rotate the candidates, so that ties do not always go to the first replica.
        let turn = number % held.len().max(1);
        let order = held.iter().skip(turn).chain(held.iter().take(turn));
        let way = |node: &NodeId| {
            let to = places.get(node).copied().unwrap_or(sink);
            (net.way(from, to, 1, cost(shard, *node)), *node)
        };
        ways.push(order.map(way).collect::<Vec<_>>());
    }
    if (net.fill(source, sink).amount as usize) < shards.len() {
        return None;
    }
    let leads = |ways: Vec<(usize, NodeId)>| {
        ways.into_iter().find(|(way, _)| net.over(*way) > 0).map(|(_, node)| node)
    };
    ways.into_iter().map(leads).collect()
}

/// Prefers the current leader, then an existing replica, then a new one.
fn cost(shard: &Placed, node: NodeId) -> i32 {
    if shard.leader == Some(node) {
        0
    } else {
        MOVE + if shard.replicas.contains(&node) { 0 } else { NEW }
    }
}
