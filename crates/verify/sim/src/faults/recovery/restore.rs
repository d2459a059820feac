//! Restores a backup into one member, lets the others join, and checks that each keyspace gets its
//! replicas back.

use super::client::{Client, Outcome};
use super::{cluster, shard};
use crate::faults::impatient::stores::Store;
use crate::hardware::host::peer_url;
use crate::record::Violation;
use crate::workload::generate;
use crate::world::{Capture, World};
use base::{ClusterId, GroupId, KeyspaceId};
use node::event::{Body, MemberChange, Response, StateQuery};
use node::request::snapshot::Snapshot;
use recovery::backup::Head;

pub(super) fn restore_and_grow(client: &mut Client, world: &mut World) -> Outcome {
    client.write_some(world)?;
    let snapshots = back_up(client, world)?;
    let mut params = world.params.clone();
    params.recovery.iter_mut().for_each(|it| it.initial_members = Some(1));
    params.count_equally();
    let restored = &mut World::new(&params, client.prng.fork(), Capture::default());
    client.log(world, "restore a backup into one member");
    let imported = restored.hosts.at_mut(0).import(client.prng.next(), |importer, disk| {
        for (keyspace, mut snapshot) in snapshots {
            importer.open(Head::of(ClusterId::default(), keyspace, &snapshot))?;
            std::iter::from_fn(|| snapshot.next_chunk())
                .try_for_each(|it| importer.add(disk, &it))?;
            importer.close(disk)?;
        }
        Ok(())
    });
    imported.map_err(|why| Violation::new("recovery/fails", why.to_string()))?;
    cluster::start_restored(restored)?;
    for node in 1..restored.size() {
        let add = MemberChange::Add { peer_urls: vec![peer_url(node)], learner: false };
        let request = generate::of_cluster(Body::ChangeMembers(add));
        let response =
            client.repeat(restored, &request, |it| matches!(it, Response::Joined { .. }))?;
        if let Response::Joined { node: id, members } = response {
            restored.join(node, id, &members);
        }
        client.wait(restored, 5)?;
    }
    let replicas = client.params.replicas;
    shard::wait_until(
        client,
        restored,
        "the restored shards did not get their replicas",
        |world| {
            let mut shards = world.hosts.keyspaces().flat_map(|it| &it.shards);
            shards.all(|it| it.nodes.len() == replicas && !it.moving)
        },
    )?;
    let everything = client.last_writes();
    client.check(restored, Store::Sharded, &everything)
}

fn back_up(client: &mut Client, world: &mut World) -> Outcome<Vec<(KeyspaceId, Snapshot)>> {
    let shards = world.hosts.keyspaces().flat_map(|it| &it.shards).map(|it| it.group);
    let groups = Vec::from_iter([GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(shards));
    let mut snapshots = Vec::new();
    for keyspace in groups.into_iter().map(|it| KeyspaceId(it.0)) {
        let request =
            generate::request(keyspace, Body::Read(StateQuery::Snapshot { partial: false }));
        let response = client.repeat(world, &request, |it| matches!(it, Response::Snapshot(_)))?;
        if let Response::Snapshot(snapshot) = response {
            snapshots.push((keyspace, snapshot));
        }
    }
    Ok(snapshots)
}
