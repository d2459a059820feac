//! Assigns replicas by computing a minimum-cost flow from shards, through failure domains, to
//! nodes.

use super::capacity::{MOVE_COST, node_vertices, smallest_excess};
use super::domains;
use crate::flow::FlowNetwork;
use crate::place::{Excess, Node, Placed};
use crate::ring::Ring;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::NodeId;
use base::checksum::hash64;

/// The number of hash rings. With three replicas per shard, each node then shares shards with about
/// six other nodes.
const RINGS: u64 = 3;

/// Picks the nodes for each shard, listing existing replicas first. Returns the excess that was
/// needed, and the nodes.
pub(super) fn spread(
    nodes: &[Node],
    shards: &[Placed],
    replicas: usize,
) -> (Excess, Vec<Vec<NodeId>>) {
    let rings: Vec<Ring> = (0..RINGS).map(|salt| ring(nodes, salt)).collect();
    let order: Vec<Vec<&Node>> =
        (0..shards.len()).map(|it| neighbours(nodes, &rings, it)).collect();
    let per_domain_max = domains::per_domain_max(nodes, replicas);
    let fits = |excess| Attempt { nodes, shards, replicas, per_domain_max, excess }.run(&order);
    // The search always succeeds, because at a high enough excess every node has capacity for every
    // shard.
    smallest_excess(fits).unwrap_or((Excess(u32::MAX), Vec::new()))
}

/// Builds a ring with one point per node, regardless of weight. Only the order of the nodes is
/// used.
fn ring(nodes: &[Node], salt: u64) -> Ring {
    let mut ring = Ring::salted(1, salt);
    nodes.iter().for_each(|node| ring.add_node(node.id, 1));
    ring
}

/// Returns all nodes in the order in which `shard` prefers them.
fn neighbours<'a>(nodes: &'a [Node], rings: &[Ring], shard: usize) -> Vec<&'a Node> {
    let at = hash64(&(shard as u64).to_le_bytes());
    let ring = usize::try_from(at % RINGS).unwrap_or(0);
    let walk = rings.get(ring).into_iter().flat_map(|ring| ring.walk(at));
    let node =
        |id| nodes.binary_search_by_key(&id, |node| node.id).ok().and_then(|at| nodes.get(at));
    walk.filter_map(node).collect()
}

struct Attempt<'a> {
    nodes: &'a [Node],
    shards: &'a [Placed],
    replicas: usize,
    /// The maximum number of a shard's replicas in any one domain.
    per_domain_max: usize,
    excess: Excess,
}

impl Attempt<'_> {
    fn run(&self, order: &[Vec<&Node>]) -> Option<Vec<Vec<NodeId>>> {
        let mut net = FlowNetwork::default();
        let source = net.add_vertex();
        let sink = net.add_vertex();
        let shards = self.shards.len();
        let all = shards * self.replicas;
        let vertices = node_vertices(&mut net, sink, self.nodes, all, shards, self.excess);
        let mut edges = Vec::new();
        for (shard, order) in self.shards.iter().zip(order) {
            let from = net.add_vertex();
            net.add_edge(source, from, count(self.replicas), 0);
            let mut domains: BTreeMap<u32, usize> = BTreeMap::new();
            let mut candidates = Vec::with_capacity(order.len());
            for node in order {
                let domain = *domains.entry(node.domain).or_insert_with(|| {
                    let domain = net.add_vertex();
                    net.add_edge(from, domain, count(self.per_domain_max), 0);
                    domain
                });
                let cost = if shard.replicas.contains(&node.id) { 0 } else { MOVE_COST };
                let to = vertices.get(&node.id).copied().unwrap_or(sink);
                candidates.push((net.add_edge(domain, to, 1, cost), node.id));
            }
            edges.push(candidates);
        }
        if net.min_cost_max_flow(source, sink).amount < count(all) {
            return None;
        }
        let held = |(shard, edges): (&Placed, Vec<(usize, NodeId)>)| {
            let has = |(edge, node)| (net.flow_on(edge) > 0).then_some(node);
            let held: Vec<NodeId> = edges.into_iter().filter_map(has).collect();
            let stay = shard.replicas.iter().copied().filter(|node| held.contains(node));
            let added = held.iter().copied().filter(|node| !shard.replicas.contains(node));
            stay.chain(added).collect()
        };
        Some(self.shards.iter().zip(edges).map(held).collect())
    }
}

fn count(many: usize) -> u32 {
    u32::try_from(many).unwrap_or(u32::MAX)
}
