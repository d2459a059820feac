//! Damages the logs on a majority of nodes, and builds a new cluster from them as `recover quorum`
//! does.

use super::client::{Client, Outcome, Positions, describe_positions};
use super::damage::{self, IntactEntries};
use crate::faults::impatient::stores::Store;
use crate::hardware::host::{groups, peer_url};
use crate::record::{Violation, name};
use crate::world::{Capture, World};
use base::GroupId;
use journal::disk::{Disk, DiskDone, DiskOp};
use journal::memory::MemoryDisk;
use metadata::bootstrap::MemberSpec;
use recovery::bump::RevisionBump;
use recovery::rescue::{self, RescueError, RescueOptions, Survivor};
use std::collections::BTreeMap;

/// A surviving disk, which recovery must not modify.
struct ReadOnlyDisk(MemoryDisk);

impl Disk for ReadOnlyDisk {
    fn perform(&mut self, op: DiskOp) -> DiskDone {
        let only_reads = matches!(op, DiskOp::Read { .. } | DiskOp::List { .. } | DiskOp::Measure);
        assert!(only_reads, "recovery tried to modify a surviving data directory: {op:?}");
        self.0.perform(op)
    }
}

pub(super) fn damage_and_recover(client: &mut Client, world: &mut World) -> Outcome {
    let shards = world.hosts.keyspaces().flat_map(|it| &it.shards).map(|it| it.group);
    let groups: Vec<GroupId> =
        [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(shards).collect();
    let created = world.hosts.keyspaces().flat_map(|it| &it.shards).map(|it| it.made).max();
    let mut logs = damage_majority(client, world)?;
    if logs.len() > 1 && client.prng.chance(1, 4) {
        let lost = client.prng.below(logs.len() as u64) as usize;
        client.log(world, &format!("destroy the data directory of {}", name(lost)));
        logs.remove(&lost);
    }
    for node in logs.keys() {
        if client.prng.chance(1, 4) {
            let group = client.prng.pick(&groups).copied().unwrap_or(GroupId::DEFAULT);
            damage::damage_checkpoint(client, world, *node, group);
        }
    }
    let readable = damage::readable(world, &logs, &groups);
    client.log(
        world,
        &format!("recover the cluster; last readable entries: {}", describe_positions(&readable)),
    );
    // If the damage destroyed the first metadata entries, there may be no cluster or keyspace to
    // recover.
    let has_keyspaces = readable.get(&GroupId::METADATA).copied() >= created;
    let mut recovered = match recover(client, world, logs.keys().copied()) {
        Ok(recovered) => recovered,
        Err(RescueError::Damaged(_)) if !has_keyspaces => return Ok(()),
        Err(why) => return Err(Violation::new("recovery/fails", why.to_string())),
    };
    start(&mut recovered, &readable)?;
    client.check(&mut recovered, Store::Default, &readable)?;
    if has_keyspaces {
        client.check(&mut recovered, Store::Sharded, &readable)?;
        client.check(&mut recovered, Store::Consul, &readable)?;
    }
    Ok(())
}

/// Stops all nodes and damages a majority of their logs. If the run includes restarts, the nodes
/// then quarantine those logs.
fn damage_majority(
    client: &mut Client,
    world: &mut World,
) -> Outcome<BTreeMap<usize, IntactEntries>> {
    // Without a pause, the nodes do not know that their last entries are committed. Short runs
    // always pause, because at least the first entries must be known to be durable.
    if client.params.writes < 20 || client.prng.chance(2, 3) {
        client.wait(world, 3)?;
    }
    let size = world.size();
    // Put any node that is already down last, so that its outdated log tends to be the intact one.
    let mut nodes = world.up();
    nodes.extend((0..size).filter(|it| !world.up().contains(it)));
    for node in world.up() {
        client.stop(world, node);
    }
    let damaged = client.prng.between(size as u64 / 2 + 1, size as u64) as usize;
    let mut logs = BTreeMap::new();
    for (rank, node) in nodes.into_iter().enumerate() {
        logs.insert(node, damage::inspect(client, world, node, rank < damaged));
    }
    // The only voter of a cluster refuses to start with a damaged log.
    let restarts = if size == 1 { 0 } else { client.params.restarts };
    for _ in 0..restarts {
        for node in 0..size {
            client.start(world, node);
        }
        let elections = client.prng.below(6) as u32;
        client.wait(world, elections)?;
        for node in 0..size {
            client.stop(world, node);
        }
    }
    Ok(logs)
}

/// Returns a world with one stopped node, whose disk holds the recovered cluster.
pub(super) fn recover(
    client: &mut Client,
    world: &mut World,
    nodes: impl IntoIterator<Item = usize>,
) -> Result<World, RescueError> {
    let segment_bytes = world.params.segment_bytes;
    let mut survivors: Vec<Survivor> = Vec::new();
    let mut master_keys = None;
    for node in nodes {
        let host = world.hosts.at_mut(node);
        master_keys.clone_from(&host.options.master_keys);
        let disk = Box::new(ReadOnlyDisk(host.disk.memory().clone()));
        survivors.push(rescue::look(disk, master_keys.as_ref(), segment_bytes)?);
    }
    let mut params = world.params.clone();
    params.nodes = 1;
    params.count_equally();
    let mut recovered = World::new(&params, client.prng.fork(), Capture::default());
    let host = recovered.hosts.at_mut(0);
    host.set_master_keys(master_keys.clone());
    let options = RescueOptions {
        member: MemberSpec { name: host.options.name.clone(), peer_urls: vec![peer_url(0)] },
        bump: RevisionBump::By(1_000_000),
        drops_lost_values: false,
        segment_bytes,
        seed: client.prng.next(),
        master_keys,
    };
    rescue::make(host.disk.memory(), &survivors, &options)?;
    Ok(recovered)
}

/// Starts the first node from a directory that a recovery or a restore has created.
pub(super) fn start_restored(world: &mut World) -> Outcome {
    world.start(0, None);
    let Some(lane) = &world.hosts.at(0).lane else { return Err(world.violations.remove(0)) };
    for group in groups(lane) {
        world.invariants.logs.on_restored(group, lane.applied(group).unwrap_or_default());
    }
    Ok(())
}

/// Starts the recovered node, and checks that each group starts at or after its last readable
/// entry.
fn start(recovered: &mut World, readable: &Positions) -> Outcome {
    start_restored(recovered)?;
    let lane = recovered.hosts.at(0).lane.as_ref();
    for (group, readable) in readable {
        let Some(applied) = lane.and_then(|it| it.applied(*group)) else { continue };
        if applied < *readable {
            let what = format!(
                "{group} was only recovered up to entry {applied}, although it was readable \
                     up to entry {readable}"
            );
            return Err(Violation::new("recovery/lost", what));
        }
    }
    Ok(())
}
