//! Computes the shard placement before and after nodes join or leave.

use super::args::RingArgs;
use super::node::Spec;
use crate::failure::Failure;
use placement::map::ShardMap;
use placement::place::{Node, NodeId, Placed};
use placement::plan::{Plan, plan};
use std::collections::BTreeMap;

/// The placement of a keyspace before and after nodes join or leave.
pub(super) struct RingChange {
    /// All old and new nodes, in command-line order.
    pub(super) nodes: Vec<RingMember>,
    /// The number of nodes before the change.
    pub(super) old: usize,
    pub(super) before: Plan,
    pub(super) map: ShardMap,
    /// The placement after the change, or `None` if no nodes join or leave.
    pub(super) after: Option<Plan>,
}

/// A node in the placement, and whether it is joining.
pub(super) struct RingMember {
    pub(super) spec: Spec,
    pub(super) node: Node,
    pub(super) is_joining: bool,
}

/// The number of replicas and leaders on a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct NodeLoad {
    pub(super) replicas: usize,
    pub(super) leads: usize,
}

impl RingChange {
    pub(super) fn of(args: &RingArgs) -> Result<Self, Failure> {
        let reject = |why: String| Failure::arguments(why);
        let specs =
            args.nodes.iter().map(|it| (it, false)).chain(args.join.iter().map(|it| (it, true)));
        let mut nodes: Vec<RingMember> = Vec::new();
        let mut zones: BTreeMap<&str, u32> = BTreeMap::new();
        for (spec, is_joining) in specs {
            if nodes.iter().any(|known| known.spec.name == spec.name) {
                return Err(reject(format!("{:?} is listed twice", spec.name)));
            }
            let next = u32::try_from(zones.len()).unwrap_or(u32::MAX);
            let domain = *zones.entry(&spec.zone).or_insert(next);
            let id = NodeId(nodes.len() as u64 + 1);
            let node = Node { id, weight: spec.weight, domain, stays: true };
            nodes.push(RingMember { spec: spec.clone(), node, is_joining });
        }
        let known =
            |name: &&String| !nodes.iter().any(|it| it.spec.name == **name && !it.is_joining);
        if let Some(name) = args.leave.iter().find(known) {
            return Err(reject(format!("--leave {name}: no such node")));
        }
        let old: Vec<Node> = nodes.iter().filter(|it| !it.is_joining).map(|it| it.node).collect();
        let new = vec![Placed::default(); args.shards];
        // Validate the shard count first, because planning time grows with it.
        ShardMap::new(new.clone()).map_err(|why| reject(why.to_string()))?;
        let before = plan(&old, &new, args.replicas).map_err(|why| reject(why.to_string()))?;
        let map = ShardMap::new(before.shards.clone()).map_err(|why| reject(why.to_string()))?;
        for node in &mut nodes {
            node.node.stays = !args.leave.contains(&node.spec.name);
        }
        let after = (!args.join.is_empty() || !args.leave.is_empty()).then(|| {
            let all: Vec<Node> = nodes.iter().map(|it| it.node).collect();
            plan(&all, &before.shards, args.replicas)
        });
        let after = after.transpose().map_err(|why| reject(why.to_string()))?;
        Ok(Self { old: old.len(), nodes, before, map, after })
    }

    /// Returns the final placement.
    pub(super) fn now(&self) -> &Plan {
        self.after.as_ref().unwrap_or(&self.before)
    }

    /// Returns the nodes that remain after the change.
    pub(super) fn present(&self) -> impl Iterator<Item = &RingMember> {
        self.nodes.iter().filter(|it| it.node.stays)
    }

    pub(super) fn name(&self, id: NodeId) -> &str {
        let named = self.nodes.iter().find(|it| it.node.id == id);
        named.map_or("?", |it| it.spec.name.as_str())
    }
}

/// Counts a node's replicas and leaders in a plan.
pub(super) fn load(plan: &Plan, node: &Node) -> NodeLoad {
    let held = plan.shards.iter().filter(|shard| shard.replicas.contains(&node.id));
    let led = plan.shards.iter().filter(|shard| shard.leader == Some(node.id));
    NodeLoad { replicas: held.count(), leads: led.count() }
}
