//! Tests restoring a cluster from the backup of another cluster.

use crate::harness::{Cluster, KEYSPACE, about, plain, revision};
use base::checksum::{Digest, Sha256};
use base::{GroupId, Revision, WatchKey};
use bytes::Bytes;
use etcd::{Command, KeyRange, LeaseGrant, LeaseQuery, OpResult, Put, Query, WatchFilter};
use journal::disk::{Disk, DiskOp};
use journal::memory::MemoryDisk;
use model::Unavailable;
use node::event::{
    Body, Caller, Consistency, Event, Events, Filter, Request, RequestError, Response,
    ServiceResponse, StateQuery, WatchEvent, WatchOpen,
};
use node::lane::boot::{BootError, BootOptions, boot};
use recovery::backup::{BackupError, Found, Reading, Writing};
use recovery::bump::RevisionBump;
use recovery::import::{ImportError, ImportOptions, Imported, Importer};

fn options(name: &str, seed: u64) -> BootOptions {
    BootOptions { token: "restored".into(), ..crate::harness::options(name, seed) }
}

fn found_options(name: &str, token: &str) -> ImportOptions {
    let BootOptions { members, segment_bytes, .. } = options(name, 1);
    let incarnation = 70 + u64::from(name.as_bytes()[0]);
    ImportOptions {
        name: name.into(),
        token: token.into(),
        members,
        protocol: crate::harness::protocol(),
        segment_bytes,
        incarnation,
        keyspace: None,
        users: true,
        bump: RevisionBump::By(0),
        master_keys: None,
    }
}

fn write(command: Command) -> Request {
    about(KEYSPACE, Body::Write(command.into()))
}

/// Returns a backup taken from the node at `at`.
fn backup(cluster: &mut Cluster, at: usize) -> Vec<u8> {
    let requested =
        cluster.execute(at, about(KEYSPACE, Body::Read(StateQuery::Snapshot { partial: false })));
    let Response::Snapshot(snapshot) = requested else { panic!("no snapshot: {requested:?}") };
    let made_in = cluster.nodes[at].as_ref().unwrap().cluster;
    let mut writing = Writing::new(made_in, KEYSPACE, snapshot);
    let mut file = Vec::new();
    let mut sum = Sha256::new();
    while let Some(part) = cluster.next_part(at, &mut writing) {
        sum.update(&part);
        file.extend_from_slice(&part);
    }
    file.extend_from_slice(&sum.finalize());
    file
}

fn restore(
    file: &[u8],
    disk: &mut dyn Disk,
    options: &ImportOptions,
) -> Result<Imported, ImportError> {
    let mut reading = Reading::new();
    let mut rest = Bytes::copy_from_slice(file);
    let mut bootstrapping = Importer::begin(disk, options)?;
    loop {
        match reading.take(&rest.split_to(reading.wants())).unwrap() {
            Some(Found::Head(head)) => bootstrapping.open(head)?,
            Some(Found::Chunk(chunk)) => bootstrapping.add(disk, &chunk)?,
            Some(Found::End(_)) => break,
            None => {}
        }
    }
    bootstrapping.close(disk)?;
    bootstrapping.finish(disk)
}

fn restored(file: &[u8]) -> Vec<MemoryDisk> {
    let one = |name| {
        let mut disk = MemoryDisk::new();
        restore(file, &mut disk, &found_options(name, "restored")).unwrap();
        disk
    };
    ["a", "b", "c"].map(one).into()
}

/// Returns a cluster with some history, a lease and an attached key, along with its backup.
fn old_cluster() -> (Cluster, Vec<u8>) {
    let mut cluster = Cluster::new();
    for value in ["1", "2", "3"] {
        cluster.put(0, "k", value);
    }
    let grant = LeaseGrant { id: 77, ttl_s: 30 };
    cluster.execute(0, write(Command::LeaseGrant(grant)));
    let put = Put {
        key: Bytes::from_static(b"hangs"),
        value: Some(Bytes::from_static(b"x")),
        lease: Some(77),
        want_previous: false,
    };
    let newest = revision(&cluster.execute(0, write(Command::Put(put))));
    assert_eq!(newest, Revision(5));
    // Use up part of the lease's TTL.
    let end = cluster.now + std::time::Duration::from_secs(20);
    cluster.run(|cluster| cluster.now >= end);
    let file = backup(&mut cluster, 0);
    (cluster, file)
}

/// Regression test: a node that restarted without its peers served an empty backup that appeared
/// complete.
#[test]
fn a_node_without_a_quorum_backs_up_its_committed_state_marked_as_partial() {
    let (mut cluster, _) = old_cluster();
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start(2);
    let read = cluster.execute(2, crate::harness::get("k", Consistency::EVENTUAL));
    assert_eq!(revision(&read), Revision(5));
    let mut save = |partial| {
        let before = cluster.now;
        let response =
            cluster.execute(2, about(KEYSPACE, Body::Read(StateQuery::Snapshot { partial })));
        (response, cluster.now - before)
    };
    assert_eq!(save(false).0, Response::Error(RequestError::Unavailable(Unavailable::NoLeader)));
    let (Response::Snapshot(snapshot), _) = save(true) else { panic!("no snapshot") };
    assert_eq!((snapshot.revision(), snapshot.is_partial), (Revision(5), true));
    let (_, took) = save(true);
    assert!(took.is_zero(), "nobody is waited for twice: {took:?}");
}

#[test]
fn a_restarted_follower_serves_a_complete_and_current_backup() {
    let (mut cluster, _) = old_cluster();
    let follower = (cluster.leader() + 1) % 3;
    cluster.kill(follower);
    let newest = revision(&cluster.put((follower + 1) % 3, "k", "4"));
    cluster.start(follower);
    let saved = cluster
        .execute(follower, about(KEYSPACE, Body::Read(StateQuery::Snapshot { partial: true })));
    let Response::Snapshot(snapshot) = saved else { panic!("no snapshot: {saved:?}") };
    assert_eq!((snapshot.revision(), snapshot.is_partial), (newest, false));
}

fn watch(cluster: &mut Cluster, at: usize, from: u64) -> Vec<u64> {
    let key = WatchKey(1);
    let open = WatchOpen {
        caller: Caller::Anonymous,
        keyspace: KEYSPACE,
        shard: None,
        filter: Filter::Etcd(WatchFilter {
            range: KeyRange::One(Bytes::from_static(b"k")),
            no_put: false,
            no_delete: false,
            want_previous: false,
        }),
        from: Some(Revision(from)),
        credit: 9,
    };
    cluster.step(at, Event::Watch { key, open });
    let told = |cluster: &Cluster| -> Vec<u64> {
        let batches = cluster.watched.iter().filter_map(|(_, event)| match event {
            WatchEvent::Changes { changes: Events::Etcd(batches), .. } => Some(batches.iter()),
            _ => None,
        });
        batches.flatten().map(|changes| changes.revision.0).collect()
    };
    cluster.run(|cluster| told(cluster).len() >= 3);
    told(cluster)
}

#[test]
fn a_cluster_restored_from_a_backup_keeps_keys_leases_and_history() {
    let (old, file) = old_cluster();
    let mut new = Cluster::with(restored(&file), options);
    let report = &new.nodes[0].as_ref().unwrap().report;
    assert!(report.contains("from a checkpoint at"), "{report}");
    assert_ne!(
        new.nodes[0].as_ref().unwrap().cluster,
        old.nodes[0].as_ref().unwrap().cluster,
        "it is another cluster"
    );
    // The data is unchanged, and revisions continue from the backup.
    assert_eq!(new.get(1, "k").as_deref(), Some(&b"3"[..]));
    let LeaseLeft { ttl_s, remaining_ms, keys } = lease(&mut new, 2);
    assert_eq!((ttl_s, keys), (30, vec![Bytes::from_static(b"hangs")]));
    assert!(remaining_ms > 28_000, "it begins anew: {remaining_ms} ms are left");
    assert_eq!(revision(&new.put(2, "k", "4")), Revision(6));
    assert_eq!(watch(&mut new, 1, 3), [3, 4, 6]);
    // The data survives a restart.
    for at in 0..3 {
        new.kill(at);
    }
    for at in 0..3 {
        new.start(at);
    }
    assert_eq!(new.get(0, "k").as_deref(), Some(&b"4"[..]));
    new.run(|new| {
        let state = |at: usize| new.nodes[at].as_ref().unwrap().lane.state_hash(GroupId::DEFAULT);
        state(0) == state(1) && state(1) == state(2)
    });
}

struct LeaseLeft {
    ttl_s: u64,
    remaining_ms: u64,
    keys: Vec<Bytes>,
}

fn lease(cluster: &mut Cluster, at: usize) -> LeaseLeft {
    let request = LeaseQuery { id: 77, renew: false };
    match cluster.execute(at, about(KEYSPACE, Body::Read(Query::Lease(request).into()))) {
        Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::Lease { status, keys }),
            ..
        })) => LeaseLeft { ttl_s: status.ttl_s, remaining_ms: status.remaining_ms, keys },
        other => panic!("no lease: {other:?}"),
    }
}

#[test]
fn a_restored_lease_expires_only_after_its_full_ttl() {
    let (_, file) = old_cluster();
    let mut new = Cluster::with(restored(&file), options);
    let begun = new.now;
    assert!(new.get(0, "hangs").is_some());
    while new.get(0, "hangs").is_some() {
        let next = new.now + std::time::Duration::from_millis(500);
        new.run(|cluster| cluster.now >= next);
    }
    assert!(new.now.since(begun) >= std::time::Duration::from_secs(30));
}

#[test]
fn a_single_node_boots_from_the_backup_of_a_three_node_cluster() {
    let (_, file) = old_cluster();
    let mut alone = found_options("a", "alone");
    alone.members.truncate(1);
    let mut disk = MemoryDisk::new();
    restore(&file, &mut disk, &alone).unwrap();
    let BootOptions { members, .. } = options("a", 1);
    let options =
        BootOptions { token: "alone".into(), members: members[..1].into(), ..options("a", 1) };
    let booted = boot(&mut disk, &options, base::Time::ZERO).unwrap();
    assert!(booted.peers.is_empty());
}

#[test]
fn a_restore_rejects_the_same_cluster_an_unlisted_member_and_a_used_disk() {
    let (mut old, file) = old_cluster();
    let made_in = old.nodes[0].as_ref().unwrap().cluster;
    let mut disk = MemoryDisk::new();
    let same = restore(&file, &mut disk, &found_options("a", "test"));
    assert_eq!(same, Err(ImportError::SameCluster(made_in)));
    let stranger = restore(&file, &mut disk, &found_options("z", "restored"));
    assert!(matches!(stranger, Err(ImportError::Bootstrap(_))), "{stranger:?}");
    assert_eq!(disk.list().unwrap(), [], "nothing was written");
    let used = restore(&file, &mut old.disks[0], &found_options("a", "restored"));
    assert_eq!(used, Err(ImportError::NotEmpty));
}

#[test]
fn a_restore_with_missing_chunks_fails() {
    let (mut cluster, _) = old_cluster();
    let requested =
        cluster.execute(0, about(KEYSPACE, Body::Read(StateQuery::Snapshot { partial: false })));
    let Response::Snapshot(mut snapshot) = requested else { panic!("no snapshot: {requested:?}") };
    let file = backup(&mut cluster, 0);
    let mut reading = Reading::new();
    let head = reading.take(&Bytes::copy_from_slice(&file[..reading.wants()]));
    let Ok(Some(Found::Head(head))) = head else { panic!("{head:?}") };
    let mut disk = MemoryDisk::new();
    let mut bootstrapping = Importer::begin(&mut disk, &found_options("a", "restored")).unwrap();
    bootstrapping.open(head).unwrap();
    bootstrapping.add(&mut disk, &snapshot.next_chunk().unwrap()).unwrap();
    let ended = bootstrapping.close(&mut disk);
    assert!(matches!(ended, Err(ImportError::State(_))), "{ended:?}");
    assert_eq!(reading.take(&Bytes::new()), Err(BackupError::Short));
}

/// A restored log starts after a checkpoint. A member that has lost the checkpoint must not vote or
/// lead until it has been repaired from its peers. If it has no peers, it must refuse to start.
#[test]
fn a_restored_member_that_lost_its_checkpoints_never_starts_empty() {
    let (_, file) = old_cluster();
    let lost = || DiskOp::remove("state-1-a.manifest");
    let mut disks = restored(&file);
    disks.iter_mut().for_each(|disk| disk.sync(lost()).unwrap());
    let mut halted = Cluster::with(disks, options);
    let end = halted.now + std::time::Duration::from_secs(20);
    halted.run(|cluster| cluster.now > end);
    let nobody = |at| match halted.execute(at, plain(Body::Status)) {
        Response::Status(status) => status.leader.is_none() && status.repairing.is_some(),
        other => panic!("no status: {other:?}"),
    };
    assert!((0..3).all(nobody), "nobody has it, and somebody leads");

    let mut new = Cluster::with(restored(&file), options);
    assert_eq!(new.get(0, "k").as_deref(), Some(b"3".as_slice()));
    new.kill(0);
    new.disks[0].sync(lost()).unwrap();
    let booted = boot(&mut new.disks[0].clone(), &options("a", 99), new.now).unwrap();
    assert!(!booted.lane.is_under_repair(), "it has written a second checkpoint");
    new.disks[0].sync(DiskOp::remove("state-1-b.manifest")).unwrap();
    new.start(0);
    assert!(new.nodes[0].as_ref().unwrap().lane.is_under_repair());
    new.run(|cluster| !cluster.nodes[0].as_ref().unwrap().lane.is_under_repair());
    assert_eq!(new.get(0, "k").as_deref(), Some(b"3".as_slice()));

    let alone = |name: &str| {
        let mut options = options(name, 1);
        options.members.retain(|it| it.name == name);
        options
    };
    let mut disk = MemoryDisk::new();
    let bootstrapped =
        ImportOptions { members: alone("a").members, ..found_options("a", "restored") };
    restore(&file, &mut disk, &bootstrapped).unwrap();
    disk.sync(lost()).unwrap();
    let booted = boot(&mut disk, &alone("a"), base::Time::ZERO);
    assert!(matches!(booted, Err(BootError::Log { .. })), "{:?}", booted.map(|it| it.report));
}
