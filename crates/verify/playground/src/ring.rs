//! Places keys with the production hash ring, and with `hash mod N` for comparison.

use base::NodeId;
use base::checksum::hash64;
use placement::ring::Ring;
use serde::Deserialize;
use serde_json::{Value, json};

const KEYS: usize = 1_000;
const NODES_MAX: u64 = 8;
const POINTS_MAX: u32 = 256;

#[derive(Deserialize)]
pub(crate) struct Request {
    /// The zero-based numbers of the nodes on the ring.
    nodes: Vec<u64>,
    /// The number of points per node.
    points: u32,
}

/// Returns the position of a hash on the ring, from 0 to 1.
fn position(hash: u64) -> f64 {
    hash as f64 / u64::MAX as f64
}

impl Request {
    pub(crate) fn run(mut self) -> Result<Value, String> {
        self.nodes.sort_unstable();
        self.nodes.dedup();
        if self.nodes.last().is_none_or(|last| *last >= NODES_MAX) {
            return Err(format!("the ring needs 1 to {NODES_MAX} nodes"));
        }
        if !(1..=POINTS_MAX).contains(&self.points) {
            return Err(format!("a node needs 1 to {POINTS_MAX} points"));
        }
        let mut ring = Ring::new(self.points);
        for node in &self.nodes {
            ring.add_node(NodeId(node + 1), 1);
        }
        let key = |number| {
            let name = format!("key{number}");
            let hash = hash64(name.as_bytes());
            json!({
                "position": position(hash),
                "ring": ring.locate(name.as_bytes()).map(|owner| owner.0 - 1),
                "modulo": self.nodes.get((hash % self.nodes.len() as u64) as usize),
            })
        };
        let point = |(hash, owner): &(u64, NodeId)| json!({ "position": position(*hash), "node": owner.0 - 1 });
        Ok(json!({
            "points": Vec::from_iter(ring.points().iter().map(point)),
            "keys": Vec::from_iter((0..KEYS).map(key)),
        }))
    }
}
