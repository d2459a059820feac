//! Damages the logs on a majority of a shard's replicas while the metadata group keeps its quorum,
//! and rebuilds the keyspace as `recover shards` does.

use super::client::{Client, ELECTIONS_MAX, Outcome, Positions, call, describe_positions};
use super::damage;
use crate::faults::impatient::stores::Store;
use crate::record::Violation;
use crate::workload::generate;
use crate::world::World;
use base::{GroupId, NodeId};
use metadata::keyspace::{Keyspace, KeyspaceChange, ServiceKind, Shard};
use metadata::rebuild::{LostShard, RebuildKind, RebuildPlan, RebuildStage, SpaceCheck};
use node::event::{Body, Response};
use std::collections::BTreeMap;

pub(super) fn damage_and_recover(client: &mut Client, world: &mut World) -> Outcome {
    let old = keyspace(world);
    let holders = old.shards.first().map(|it| nodes_of(world, it)).unwrap_or_default();
    let (damaged, intact) = holders.split_at(holders.len() / 2 + 1);
    // Make the intact replica miss the last writes, so that only the damaged logs contain them.
    let lagging = intact.first().copied().filter(|_| client.prng.chance(2, 3));
    if let Some(node) = lagging {
        client.stop(world, node);
    }
    client.write_some(world)?;
    client.wait(world, 3)?;
    for node in world.up() {
        client.stop(world, node);
    }
    let mut logs = BTreeMap::new();
    for node in 0..world.size() {
        logs.insert(node, damage::inspect(client, world, node, damaged.contains(&node)));
    }
    // A replica can use only its own checkpoint, because each node reads only its own disk.
    let mut readable = Positions::new();
    for (node, log) in logs {
        let log = BTreeMap::from([(node, log)]);
        for shard in &old.shards {
            let index = damage::readable_index(world, &log, shard.group);
            let best = readable.entry(shard.group).or_default();
            *best = index.max(*best);
        }
    }
    for restart in 0..=client.params.restarts {
        for node in 0..world.size() {
            if restart > 0 && damaged.contains(&node) {
                client.stop(world, node);
            }
            client.start(world, node);
        }
        client.wait(world, 10)?;
    }
    let plan = plan(world, &old, damaged)?;
    client.log(
        world,
        &format!(
            "recover {} shards; last readable entries: {}",
            plan.lost.len(),
            describe_positions(&readable)
        ),
    );
    rebuild(client, world, plan)?;
    client.check(world, Store::Sharded, &readable)?;
    let is_repaired = |world: &World| damaged.iter().all(|it| world.hosts.at(*it).is_repaired());
    wait_until(client, world, "the damaged nodes were not repaired in time", is_repaired)
}

pub(super) fn keyspace(world: &World) -> Keyspace {
    let found = world.hosts.keyspaces().find(|it| it.name == Store::Sharded.name());
    found.expect("the keyspace was created during setup").clone()
}

fn nodes_of(world: &World, shard: &Shard) -> Vec<usize> {
    (0..world.size()).filter(|it| shard.nodes.contains(&world.hosts.at(*it).id)).collect()
}

/// Builds a recovery plan that lists each shard without a quorum, together with the replica that
/// has the most recent log.
fn plan(world: &mut World, old: &Keyspace, damaged: &[usize]) -> Outcome<RebuildPlan> {
    let mut plan = RebuildPlan::new(RebuildKind::Recover, old.group(0));
    plan.margin = 1_000;
    plan.lock_delay_ms = Some(0);
    plan.non_voting = damaged.iter().map(|it| world.hosts.at(*it).id).collect();
    for shard in &old.shards {
        let holders = nodes_of(world, shard);
        if holders.iter().filter(|it| damaged.contains(it)).count() > holders.len() / 2 {
            let survivor = best_survivor(world, shard.group, &holders)?;
            plan.lost.push(LostShard { group: shard.group, survivor, is_uploaded: false });
        }
    }
    Ok(plan)
}

fn best_survivor(world: &mut World, group: GroupId, holders: &[usize]) -> Outcome<Option<NodeId>> {
    let mut candidates = Vec::new();
    for node in holders {
        let request = generate::of_cluster(Body::Shards { scans_sessions: false });
        if let Some((Response::Shards(all), _)) = call(world, *node, request)?
            && let Some(status) = all.iter().find(|it| it.group == group && it.last.index.0 > 0)
        {
            candidates.push((status.last, world.hosts.at(*node).id));
        }
    }
    Ok(candidates.into_iter().max().map(|(_, id)| id))
}

pub(super) fn rebuild(client: &mut Client, world: &mut World, plan: RebuildPlan) -> Outcome {
    let new = client.keyspace(Store::Sharded, ServiceKind::Etcd, client.params.shards);
    let change = KeyspaceChange::BeginRebuild(new, plan.into(), SpaceCheck::default());
    let request = generate::of_cluster(Body::ChangeKeyspaces(change));
    let response = client.repeat(world, &request, |it| !matches!(it, Response::Error(_)))?;
    if let Response::KeyspaceUnchanged(why) = response {
        client.log(world, &format!("the last attempt was rejected: {why}"));
    }
    wait_until(client, world, "the recovery did not finish in time", |world| {
        let rebuild = world.hosts.metadata().and_then(|it| it.rebuilds().newest());
        rebuild.is_some_and(|it| it.stage == RebuildStage::Done)
    })
}

pub(super) fn wait_until(
    client: &Client,
    world: &mut World,
    otherwise: &str,
    holds: impl Fn(&World) -> bool,
) -> Outcome {
    for _ in 0..ELECTIONS_MAX {
        if holds(world) {
            return Ok(());
        }
        client.wait(world, 1)?;
    }
    Err(Violation::new("recovery/progress", format!("{otherwise}{}", world.hosts.shards())))
}
