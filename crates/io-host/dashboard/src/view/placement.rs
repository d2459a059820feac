//! Builds the node, keyspace and shard placement sections of the cluster view.

use super::Survey;
use crate::report::MemberReport;
use crate::series::recent_sync_p99_ms;
use diagnosis::cluster_status::{DEFAULT, Liveness};
use diagnosis::doctor::facts::ClusterFacts;
use diagnosis::encryption::Stage;
use diagnosis::health::{ClusterHealth, KeyspaceHealth, NodeHealth};
use diagnosis::summary::MemberSummary;
use proto::trimaranpb::{Keyspace, Load, Shard};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A shard in the cluster view. A view may contain thousands of these.
#[derive(Serialize)]
struct ShardView {
    nodes: Vec<usize>,
    voters: Vec<usize>,
    leader: Option<usize>,
    is_moving: bool,
    term: Option<u64>,
    keys: Option<u64>,
    bytes: Option<u64>,
    reads: u64,
    writes: u64,
}

/// Returns each member's index in the node list, by member ID.
fn positions(survey: &Survey) -> BTreeMap<u64, usize> {
    survey.members.iter().map(|member| member.id).zip(0..).collect()
}

pub(super) fn nodes(survey: &Survey, facts: &ClusterFacts) -> Value {
    let positions = positions(survey);
    let node = |node: &NodeHealth| {
        let MemberSummary { address, role, health, mode, shards, leads, behind } =
            facts.health.summarize(node);
        let member = &node.member;
        let report = survey.report(member.id);
        let metrics = facts.metrics.get(&member.id);
        let disk = metrics.and_then(|it| it.disk);
        json!({
            "name": node.name(),
            "id": format!("{:x}", member.id),
            "address": address,
            "zone": Some(&member.zone).filter(|it| !it.is_empty()),
            "weight": member.weight.max(1),
            "role": role.word(),
            "health": health.word(),
            "mode": mode.word(),
            "is_up": report.is_some() || node.liveness == Liveness::Heard,
            "is_voter": !member.is_learner && !member.is_standby,
            "shards": shards,
            "leads": leads,
            "behind": behind,
            "version": metrics.and_then(|it| it.version.as_ref()),
            "uptime_s": metrics.and_then(|it| it.age).map(f64::floor),
            "memory_bytes": metrics.and_then(|it| it.memory),
            "data_bytes": report.map(|it| it.keyspaces.held.iter().map(|held| held.bytes).sum::<u64>()),
            "disk_free_bytes": disk.map(|(free, _)| free),
            "disk_bytes": disk.map(|(_, all)| all),
            "encryption": Stage::of(report.and_then(|it| it.keyspaces.encryption.as_ref())).name(),
            "sync_p99_ms": report.and_then(|it| recent_sync_p99_ms(&it.samples)),
            "links": report.map_or_else(Vec::new, |it| links(member.id, it, &positions)),
        })
    };
    facts.health.nodes.iter().map(node).collect()
}

/// Returns the status of a member's links to the members that it shares a group with.
fn links(from: u64, report: &MemberReport, positions: &BTreeMap<u64, usize>) -> Vec<Value> {
    let mut peers: BTreeMap<(usize, u64), bool> = BTreeMap::new();
    for held in report.keyspaces.held.iter().filter(|held| held.voters.contains(&from)) {
        for (position, to) in held.voters.iter().filter_map(|to| Some((*positions.get(to)?, *to))) {
            *peers.entry((position, to)).or_default() |= held.reached.contains(&to);
        }
    }
    let link = |((position, to), is_up): ((usize, u64), bool)| {
        let round_trip_ms =
            report.round_trips_us.get(&to).filter(|_| is_up).map(|it| *it as f64 / 1000.0);
        (to != from)
            .then(|| json!({ "to": position, "is_up": is_up, "round_trip_ms": round_trip_ms }))
    };
    peers.into_iter().filter_map(link).collect()
}

pub(super) fn keyspaces(survey: &Survey, health: &ClusterHealth) -> Value {
    let positions = positions(survey);
    let placed = |ids: &[u64]| ids.iter().filter_map(|id| positions.get(id).copied()).collect();
    let cluster = health.cluster_status.as_ref();
    let shard = |shard: &Shard| {
        let held = cluster.and_then(|it| it.of(shard.group));
        let Load { reads, writes, .. } = cluster.map(|it| it.load(shard.group)).unwrap_or_default();
        // A replica may still report a leader that has since failed.
        let leader = held.filter(|it| it.reached.contains(&it.leader)).map(|it| it.leader);
        ShardView {
            nodes: placed(&shard.nodes),
            voters: placed(held.map_or(&[], |it| &it.voters)),
            leader: leader.and_then(|id| positions.get(&id).copied()),
            is_moving: shard.moving,
            term: held.map(|it| it.term),
            keys: held.map(|it| it.keys),
            bytes: held.map(|it| it.bytes),
            reads,
            writes,
        }
    };
    let holders: Vec<u64> =
        survey.members.iter().filter(|it| !it.is_standby).map(|it| it.id).collect();
    let default = Keyspace {
        replicas: holders.len() as u32,
        shards: vec![Shard { group: DEFAULT, nodes: holders, ..Shard::default() }],
        ..Keyspace::default()
    };
    let keyspace =
        |KeyspaceHealth { name, protocol, led, moving, spare, bytes, .. }: &KeyspaceHealth| {
            let planned = survey.keyspaces.iter().find(|it| it.name == *name).unwrap_or(&default);
            let shards: Vec<ShardView> = planned.shards.iter().map(shard).collect();
            json!({
                "name": name,
                "model": survey.models.get(name).map_or("etcd", String::as_str),
                "protocol": protocol,
                "replicas": planned.replicas,
                "led": led,
                "moving": moving,
                "spare": spare,
                "keys": shards.iter().map(|it| it.keys).sum::<Option<u64>>(),
                "bytes": bytes,
                "shards": shards,
            })
        };
    health.keyspaces.iter().map(keyspace).collect()
}
