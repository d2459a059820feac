//! Predicts the moves that the cluster's planner would make. Used by `shard plan` and `shard move`.

use crate::cluster_status::ClusterStatus;
use placement::place::{Node, NodeId, Placed, domains};
use placement::plan::plan;
use proto::etcdserverpb::Member;
use proto::trimaranpb::Shard;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// A shard and its display name.
type Named<'a> = (String, &'a Shard);

/// Returns the members that can store shards, in the planner's representation.
fn nodes(cluster_status: &ClusterStatus, drained: &[u64]) -> Vec<Node> {
    let node = |(member, domain): (&Member, u32)| Node {
        id: NodeId(member.id),
        weight: member.weight.max(1),
        domain,
        stays: !drained.contains(&member.id) && !member.is_dead,
    };
    let able = || cluster_status.members.iter().filter(|it| !it.is_learner && !it.name.is_empty());
    able().zip(domains(able().map(|it| it.zone.as_str()))).map(node).collect()
}

/// Groups shards by replica count. The planner handles each such set separately.
fn by_replicas(cluster_status: &ClusterStatus) -> BTreeMap<usize, Vec<Named<'_>>> {
    let mut by_replicas: BTreeMap<usize, Vec<Named>> = BTreeMap::new();
    for keyspace in &cluster_status.keyspaces {
        let replicas = keyspace.shards.iter().map(|shard| shard.nodes.len()).max();
        let shards = keyspace.shards.iter().enumerate();
        let named = shards.map(|(at, shard)| (format!("{} {at}", keyspace.name), shard));
        by_replicas.entry(replicas.unwrap_or_default()).or_default().extend(named);
    }
    by_replicas
}

/// Returns true if the planner would move the shard `group` again after it was moved to the members
/// `to`.
pub fn would_undo(cluster_status: &ClusterStatus, group: u64, to: &[u64]) -> bool {
    let nodes = nodes(cluster_status, &cluster_status.drained);
    let shards = by_replicas(cluster_status).remove(&to.len()).unwrap_or_default();
    let Some(moved) = shards.iter().position(|(_, shard)| shard.group == group) else {
        return false;
    };
    let wanted: Vec<NodeId> = to.iter().copied().map(NodeId).collect();
    let after = |(_, shard): &Named| match shard.group == group {
        true => Placed { replicas: wanted.clone(), leader: None },
        false => placed(shard),
    };
    let after: Vec<Placed> = shards.iter().map(after).collect();
    // Ignore moves to ineligible members. The cluster rejects those with a more specific error.
    let is_able = |id: &NodeId| nodes.iter().any(|node| node.id == *id && node.stays);
    let is_valid =
        wanted.iter().filter(|id| is_able(id)).collect::<BTreeSet<_>>().len() == to.len();
    let planned =
        plan(&nodes, &after, to.len()).ok().and_then(|it| it.shards.into_iter().nth(moved));
    is_valid && planned.is_some_and(|it| !wanted.iter().all(|id| it.replicas.contains(id)))
}

/// Describes the moves that the planner would make if the `drained` members had to give up all
/// their shards.
pub fn describe_plan(cluster_status: &ClusterStatus, drained: &[u64]) -> Result<String, String> {
    let nodes = nodes(cluster_status, drained);
    let is_up =
        |node: NodeId| cluster_status.members.iter().any(|it| it.id == node.0 && !it.is_dead);
    let mut text = String::new();
    let mut copies = 0;
    let mut handovers = 0;
    for (replicas, shards) in by_replicas(cluster_status) {
        let there: Vec<Placed> = shards.iter().map(|(_, shard)| placed(shard)).collect();
        let planned = plan(&nodes, &there, replicas).map_err(|why| why.to_string())?;
        copies += planned.copies.len();
        handovers += planned.handovers.len();
        for ((name, shard), new) in shards.iter().zip(&planned.shards) {
            let to: Vec<u64> = new.replicas.iter().map(|id| id.0).collect();
            let old = cluster_status.names(&shard.nodes);
            let new = cluster_status.names(&to);
            if old != new {
                let can_move =
                    cluster_status.configuration(shard.group, &shard.nodes).has_quorum(is_up);
                let remark = if can_move { "" } else { " (after it regains a quorum)" };
                let _ = writeln!(text, "{name}: {old} -> {new}{remark}");
            }
        }
    }
    let _ = match (copies, handovers) {
        (0, 0) => writeln!(text, "the shards are balanced; nothing to move"),
        _ => {
            writeln!(text, "replicas to copy: {copies}; leadership transfers: {handovers}")
        }
    };
    Ok(text)
}

fn placed(shard: &Shard) -> Placed {
    let replicas = shard.nodes.iter().copied().map(NodeId).collect();
    Placed { replicas, leader: Some(NodeId(shard.leader)) }
}

#[cfg(test)]
mod tests {
    use super::{describe_plan, would_undo};
    use crate::cluster_status::ClusterStatus;
    use proto::etcdserverpb::Member;
    use proto::trimaranpb::{Keyspace, Shard};

    fn cluster_status(held: &[&[u64]]) -> ClusterStatus {
        let member = |id: u64| Member { id, name: format!("n{id}"), ..Member::default() };
        let shard = |(group, nodes): (u64, &&[u64])| Shard {
            group,
            nodes: nodes.to_vec(),
            leader: nodes[0],
            moving: false,
        };
        let shards = (2..).zip(held).map(shard).collect();
        let keyspace = Keyspace { name: "orders".into(), shards, ..Keyspace::default() };
        ClusterStatus::new(vec![keyspace], (1..=4).map(member).collect(), Vec::new())
    }

    #[test]
    fn a_plan_lists_each_move() {
        let even = cluster_status(&[&[1, 2], &[2, 3], &[3, 4], &[4, 1]]);
        assert_eq!(
            describe_plan(&even, &[]).ok().as_deref(),
            Some("the shards are balanced; nothing to move\n")
        );
        let without = describe_plan(&even, &[4]).ok().unwrap_or_default();
        assert!(without.contains("orders 2: n3 n4 -> n"), "{without}");
        assert!(without.ends_with("transfers: 0\n") && without.contains("copy: 2"), "{without}");
        assert!(describe_plan(&even, &[2, 3, 4]).is_err(), "one node cannot hold two replicas");
    }

    #[test]
    fn a_plan_notes_that_a_shard_without_a_quorum_cannot_move() {
        let mut status = cluster_status(&[&[1, 2]]);
        status.members[1].is_dead = true;
        let plan = describe_plan(&status, &[]).ok().unwrap_or_default();
        assert!(plan.contains("after it regains a quorum"), "{plan}");
    }

    #[test]
    fn a_move_that_the_planner_would_undo_is_known_beforehand() {
        let crowded = cluster_status(&[&[1], &[2]]);
        assert!(!would_undo(&crowded, 3, &[4]));
        assert!(would_undo(&crowded, 3, &[1]) || would_undo(&crowded, 2, &[2]));
    }
}
