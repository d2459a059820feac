//! Recovers a cluster from one directory that has a complete copy of everything, and checks that
//! nothing is lost.

use super::client::{Client, Outcome, Positions};
use super::{cluster, shard};
use crate::faults::impatient::stores::Store;
use crate::hardware::net::Cut;
use crate::record::{Violation, name};
use crate::world::World;
use base::GroupId;
use metadata::rebuild::{RebuildKind, RebuildPlan};

/// Reshards a keyspace on a single node, and then damages one record of the metadata's log.
pub(super) fn damage_metadata(client: &mut Client, world: &mut World) -> Outcome {
    client.write_some(world)?;
    reshard(client, world)?;
    client.write_some(world)?;
    client.wait(world, 1)?;
    client.stop(world, 0);
    let disk = world.hosts.at_mut(0).disk.memory();
    let mut records = disk.pieces(0);
    records.retain(|it| it.entry.is_some_and(|entry| entry.group == GroupId::METADATA));
    if let Some(record) = client.prng.pick(&records) {
        disk.rot(&record.file, record.begin as u64 + 20, 1);
        client.log(world, &format!("damage the metadata in record {}", record.lsn));
    }
    recover_everything(client, world, 0)
}

/// Reshards a keyspace while a member is down. That member then learns of the switch, is cut off
/// while it fetches the new shards, and ends up as the only survivor.
pub(super) fn miss_resharding(client: &mut Client, world: &mut World) -> Outcome {
    let absent = world.size() - 1;
    client.write_some(world)?;
    client.wait(world, 3)?;
    client.stop(world, absent);
    reshard(client, world)?;
    let switched = world.hosts.at(0).applied(GroupId::METADATA);
    client.start(world, absent);
    let step = world.params.heartbeat / 100;
    let end = world.now() + world.params.election * 20;
    // The world's clock only advances with its events, which may be more than a step apart.
    let mut until = world.now();
    while world.hosts.at(absent).applied(GroupId::METADATA) < switched && until < end {
        until += step;
        client.wait_for(world, until.since(world.now()))?;
    }
    let steps = client.prng.below(500) as u32;
    client.wait_for(world, step * steps)?;
    client.log(world, &format!("cut off {}", name(absent)));
    world.faults().cut(Cut::Isolate(absent));
    client.wait(world, 3)?;
    client.stop(world, absent);
    recover_everything(client, world, absent)
}

fn reshard(client: &mut Client, world: &mut World) -> Outcome {
    client.log(world, "reshard the keyspace");
    let plan = RebuildPlan::new(RebuildKind::Reshape, shard::keyspace(world).group(0));
    client.params.shards += 1;
    shard::rebuild(client, world, plan)
}

fn recover_everything(client: &mut Client, world: &mut World, node: usize) -> Outcome {
    client.log(world, &format!("recover the cluster from {}", name(node)));
    let mut recovered = cluster::recover(client, world, [node])
        .map_err(|why| Violation::new("recovery/fails", why.to_string()))?;
    cluster::start_restored(&mut recovered)?;
    let everything: Positions = client.last_writes();
    for store in [Store::Default, Store::Sharded, Store::Consul] {
        client.check(&mut recovered, store, &everything)?;
    }
    Ok(())
}
