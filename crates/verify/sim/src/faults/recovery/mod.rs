//! The `recovery` theme: damages the logs on a majority, runs the production recovery code on the
//! simulated disks, and checks the result.
//!
//! A recovery may lose the data that the damage destroyed, but nothing else. The script therefore
//! decodes the damaged disks itself to find the last committed entry that is still readable. The
//! recovered cluster must reflect every write and deletion up to that entry.
//!
//! `client` writes and checks keys, `damage` corrupts logs and computes what is readable, and
//! `cluster` and `shard` perform the two kinds of recovery. `intact` and `restore` cover the
//! disasters after which nothing may be lost.

mod client;
mod cluster;
mod damage;
mod intact;
mod restore;
mod shard;

use crate::faults::impatient::stores::Store;
use crate::hardware::net::Cut;
use crate::params::{Disaster, RecoveryParams};
use crate::workload::generate;
use crate::world::World;
use base::GroupId;
use base::prng::Prng;
use client::{Client, Outcome};
use metadata::keyspace::{KeyspaceChange, KeyspaceError, ServiceKind};
use node::event::{Body, Response};

/// Runs the script in a world whose nodes have not started yet. A violation includes the steps that
/// led to it.
pub(crate) fn run(world: &mut World, params: RecoveryParams, prng: Prng) {
    let mut client = Client::new(params, prng);
    if let Err(mut violation) = script(&mut client, world) {
        violation.what += &client.transcript;
        world.violations.insert(0, violation);
    }
}

fn script(client: &mut Client, world: &mut World) -> Outcome {
    for node in 0..world.size() {
        world.start(node, None);
    }
    create(client, world, Store::Sharded, ServiceKind::Etcd, client.params.shards)?;
    if client.params.disaster == Disaster::DamagedShard {
        client.write_some(world)?;
        return shard::damage_and_recover(client, world);
    }
    create(client, world, Store::Consul, ServiceKind::Consul, 1)?;
    match client.params.disaster {
        Disaster::DamagedMetadata => return intact::damage_metadata(client, world),
        Disaster::MissedResharding => return intact::miss_resharding(client, world),
        Disaster::LostCluster => return restore::restore_and_grow(client, world),
        Disaster::DamagedMajority | Disaster::DamagedShard => {}
    }
    client.write_some(world)?;
    if world.size() >= 3 && client.prng.chance(2, 3) {
        leave_a_replica_behind(client, world)?;
    }
    client.write_some(world)?;
    cluster::damage_and_recover(client, world)
}

fn create(
    client: &mut Client,
    world: &mut World,
    store: Store,
    service: ServiceKind,
    shards: usize,
) -> Outcome {
    let change = KeyspaceChange::Create(client.keyspace(store, service, shards));
    let request = generate::of_cluster(Body::ChangeKeyspaces(change));
    client.repeat(world, &request, |it| {
        matches!(it, Response::Keyspaces(_) | Response::KeyspaceUnchanged(KeyspaceError::Exists))
    })?;
    Ok(())
}

/// Isolates the leader of `default`, lets it append entries that are never committed, and stops it.
/// Its log may then be the longest and the only undamaged one, but recovery must still prefer the
/// logs from the next leader's term.
fn leave_a_replica_behind(client: &mut Client, world: &mut World) -> Outcome {
    let leads = |node: &usize| {
        world.hosts.at(*node).lane.as_ref().is_some_and(|it| it.leads(GroupId::DEFAULT))
    };
    let Some(leader) = (0..world.size()).find(leads) else { return Ok(()) };
    let cut = world.faults().cut(Cut::Isolate(leader));
    for _ in 0..client.prng.below(2 * client.params.writes) {
        client.put_without_waiting(world, leader);
    }
    client.wait(world, 1)?;
    client.stop(world, leader);
    world.faults().heal_one(cut);
    Ok(())
}
