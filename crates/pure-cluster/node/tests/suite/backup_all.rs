//! Tests restoring a cluster with all keyspaces of another cluster.

use crate::harness::pair;
use crate::harness::{Cluster, about, options, plain, protocol};
use base::{GroupId, Index, KeyspaceId, Revision};
use bytes::Bytes;
use etcd::{Command, KeyRange, LeaseGrant, LeaseQuery, OpResult, Put, Query, RangeQuery};
use journal::memory::MemoryDisk;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, Caller, Consistency, Request, Response, ServiceResponse, StateQuery};
use node::lane::boot::BootOptions;
use recovery::backup::{Found, Reading, Writing, shards};
use recovery::bump::RevisionBump;
use recovery::import::{ImportError, ImportOptions, Importer};

const KEYS: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];

fn write(cluster: &mut Cluster, command: Command) -> OpResult {
    let response =
        cluster.execute(0, about(KeyspaceId::named("orders"), Body::Write(command.into())));
    let Response::Service(ServiceResponse::Etcd(reply)) = response else { panic!("{response:?}") };
    reply.result.unwrap()
}

/// Returns a cluster with an empty keyspace of four shards.
fn unwritten() -> Cluster {
    let mut cluster = Cluster::new();
    let new = NewKeyspace {
        name: "orders".into(),
        service: ServiceKind::Etcd,
        shards: 4,
        replicas: Some(2),
        partition: Partition::default(),
        protocol: None,
    };
    let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    assert!(matches!(made, Response::Keyspaces(_)), "{made:?}");
    cluster
}

/// Returns a cluster with a four-shard keyspace in which each key was written twice, and the ID of
/// a lease that one key is attached to.
pub(crate) fn sharded() -> (Cluster, i64) {
    let mut cluster = unwritten();
    for value in ["old", "new"] {
        for key in KEYS {
            write(&mut cluster, Command::Put(pair(key, value)));
        }
    }
    let grant = LeaseGrant { id: 0, ttl_s: 30 };
    let granted = write(&mut cluster, Command::LeaseGrant(grant));
    let OpResult::LeaseGrant { id: lease, .. } = granted else { panic!("{granted:?}") };
    let key = Bytes::from_static(b"hangs");
    let value = Some(Bytes::from_static(b"x"));
    let put = Put { key, value, lease: Some(lease), want_previous: false };
    write(&mut cluster, Command::Put(put));
    cluster.put(0, "k", "default's");
    (cluster, lease)
}

/// Returns backups of the metadata group, `default` and all shards, each taken from a node that
/// holds it.
pub(crate) fn backups(cluster: &mut Cluster) -> Vec<Vec<Found>> {
    let directory = backup(cluster, GroupId::METADATA);
    let Found::Chunk(chunk) = &directory[1] else { panic!("{directory:?}") };
    let groups: Vec<GroupId> = shards(chunk).unwrap().0.iter().map(|shard| shard.group).collect();
    assert_eq!(groups.len(), 4);
    let mut all = vec![directory, backup(cluster, GroupId::DEFAULT)];
    all.extend(groups.into_iter().map(|group| backup(cluster, group)));
    all
}

/// Returns the backup of a group, without the trailing checksum.
pub(crate) fn backup(cluster: &mut Cluster, group: GroupId) -> Vec<Found> {
    let has = |at: &usize| cluster.nodes[*at].as_ref().is_some_and(|it| it.lane.holds(group));
    let at = (0..cluster.nodes.len()).find(has).unwrap();
    let keyspace = KeyspaceId(group.0);
    let save = Body::Read(StateQuery::Snapshot { partial: false });
    let saved = cluster.execute(at, Request::new(Caller::Administrator, keyspace, save));
    let Response::Snapshot(snapshot) = saved else { panic!("no snapshot: {saved:?}") };
    let made_in = cluster.nodes[at].as_ref().unwrap().cluster;
    let mut writing = Writing::new(made_in, keyspace, snapshot);
    let mut reading = Reading::new();
    let mut file = Vec::new();
    while let Some(part) = cluster.next_part(at, &mut writing) {
        file.extend_from_slice(&part);
    }
    let mut rest = Bytes::from(file);
    let mut found = Vec::new();
    while rest.len() >= reading.wants() && !rest.is_empty() {
        found.extend(reading.take(&rest.split_to(reading.wants())).unwrap());
    }
    found
}

fn restore(
    backups: &[Vec<Found>],
    name: &str,
    only: Option<&str>,
    options: fn(&str, u64) -> BootOptions,
) -> Result<MemoryDisk, ImportError> {
    let BootOptions { members, segment_bytes, master_keys, .. } = options(name, 1);
    let options = ImportOptions {
        name: name.into(),
        token: "restored".into(),
        members,
        protocol: protocol(),
        segment_bytes,
        incarnation: 70 + u64::from(name.as_bytes()[0]),
        keyspace: only.map(str::to_owned),
        users: true,
        bump: RevisionBump::By(0),
        master_keys,
    };
    let mut disk = MemoryDisk::new();
    let mut bootstrapping = Importer::begin(&mut disk, &options)?;
    for backup in backups {
        for found in backup {
            match found {
                Found::Head(head) => bootstrapping.open(*head)?,
                Found::Chunk(chunk) => bootstrapping.add(&mut disk, chunk)?,
                Found::End(_) => {}
            }
        }
        bootstrapping.close(&mut disk)?;
    }
    bootstrapping.finish(&mut disk)?;
    Ok(disk)
}

pub(crate) fn restored(
    backups: &[Vec<Found>],
    only: Option<&str>,
    options: fn(&str, u64) -> BootOptions,
) -> Cluster {
    let disks = ["a", "b", "c"].map(|name| restore(backups, name, only, options).unwrap());
    Cluster::with(disks.into(), options)
}

/// Reads a key through a node, at a given revision or the latest one.
fn get(
    cluster: &mut Cluster,
    at: usize,
    key: &str,
    revision: Option<Revision>,
) -> Vec<(Bytes, u64)> {
    let range = KeyRange::One(Bytes::copy_from_slice(key.as_bytes()));
    let query = Query::Range(RangeQuery { revision, ..RangeQuery::of(range) });
    let keyspace = KeyspaceId::named("orders");
    let level = Consistency::LINEARIZABLE;
    let response = cluster.execute(at, about(keyspace, Body::Read(query.into())).with(level));
    let Response::Service(ServiceResponse::Etcd(reply)) = response else { panic!("{response:?}") };
    let Ok(OpResult::Range(range)) = reply.result else { panic!("{reply:?}") };
    range.kvs.into_iter().map(|kv| (kv.value, kv.modified.0)).collect()
}

#[test]
fn a_restore_keeps_the_shards_history_and_leases_of_every_keyspace() {
    let (mut old, lease) = sharded();
    let backups = backups(&mut old);
    let mut new = restored(&backups, None, options);
    for key in KEYS {
        let [(value, modified)] = &get(&mut old, 0, key, None)[..] else { panic!("{key}") };
        assert_eq!(value, "new");
        for at in 0..3 {
            assert_eq!(get(&mut new, at, key, None), [(value.clone(), *modified)], "{key}");
        }
        let before = Some(Revision(modified - 1));
        assert_eq!(get(&mut new, 0, key, before), get(&mut old, 0, key, before), "{key}");
    }
    let request = LeaseQuery { id: lease, renew: false };
    let lease = new.execute(
        1,
        about(KeyspaceId::named("orders"), Body::Read(etcd::Query::Lease(request).into())),
    );
    let Response::Service(ServiceResponse::Etcd(etcd::Response {
        result: Ok(OpResult::Lease { status, keys }),
        ..
    })) = lease
    else {
        panic!("{lease:?}")
    };
    assert_eq!((status.ttl_s, &keys[..]), (30, &[Bytes::from_static(b"hangs")][..]));
    assert_eq!(new.get(2, "k").as_deref(), Some(b"default's".as_slice()));
    // The restored cluster accepts new writes.
    write(&mut new, Command::Put(pair("a", "newest")));
    assert_eq!(get(&mut new, 2, "a", None)[0].0, "newest");
}

#[test]
fn one_keyspace_can_be_restored_alone_but_not_with_a_shard_missing() {
    let (mut old, _) = sharded();
    let mut backups = backups(&mut old);
    let mut new = restored(&backups, Some("orders"), options);
    assert_eq!(get(&mut new, 1, "a", None)[0].0, "new");
    assert_eq!(new.get(1, "k"), None, "default begins empty");
    let none = restore(&backups, "a", Some("invoices"), options).map(drop);
    assert_eq!(none, Err(ImportError::Nothing("invoices".into())));
    backups.pop();
    let half = restore(&backups, "a", None, options).map(drop);
    assert!(matches!(half, Err(ImportError::Missing(_))), "{half:?}");
}

/// If one shard rejected the request, the backup of all other shards would fail too.
#[test]
fn a_node_without_a_majority_saves_a_shard_that_has_applied_nothing() {
    let mut cluster = unwritten();
    let untouched = |cluster: &Cluster| {
        let lane = &cluster.nodes[0].as_ref().unwrap().lane;
        lane.local_shards().find(|group| lane.applied(*group) == Some(Index::ZERO))
    };
    cluster.run(|cluster| untouched(cluster).is_some());
    (1..3).for_each(|at| cluster.kill(at));
    let keyspace = KeyspaceId(untouched(&cluster).unwrap().0);
    let partial = Body::Read(StateQuery::Snapshot { partial: true });
    let saved = cluster.execute(0, about(keyspace, partial));
    let Response::Snapshot(snapshot) = saved else { panic!("no snapshot: {saved:?}") };
    assert_eq!(snapshot.place.index, Index::ZERO);
}
