//! Tests that every later build can open the data directories of every release. Those that are too
//! old for a rolling upgrade are migrated, which [`crate::migration`] tests further.
//!
//! Directories from before the first release are rejected and left unchanged. See
//! [`crate::harness::fixtures`] for how the fixtures are generated.
//!
//! Each release has the directories of three nodes, spanning several terms. They contain etcd data
//! under Raft, ZooKeeper data under Zab and Consul data under Multi-Paxos. The older keys are in
//! checkpoints, and the newest are in the log.

use crate::harness::fixtures::{self, folder, releases};
use crate::harness::{Cluster, about, as_administrator, options, plain, put, revision};
use crate::keyspaces::rescued;
use base::{GroupId, KeyspaceId, Time};
use bytes::Bytes;
use journal::disk::{Disk, DiskDone, DiskOp};
use journal::memory::MemoryDisk;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use model::contract::Response as _;
use node::event::{
    Body, Forbidden, MemberChange, Request, Response, ServiceResponse, StateQuery, Supported,
    Version,
};
use node::lane::boot::{BootOptions, ProtocolKind, boot};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use zookeeper::{Acl, Attachment, Mode, Outcome, permission};

pub(crate) const NODES: [&str; 3] = ["a", "b", "c"];
/// The releases whose directories need a migration, with their cluster versions.
pub(crate) const TOO_OLD: [(&str, Version); 2] = [("0.1", Version::V1), ("0.2", Version::V2)];
/// The keys written through each API. Each key's value is its name.
const KEYS: [&str; 8] = ["/0", "/1", "/2", "/3", "/4", "/5", "/6", "/7"];

fn load(folder: &Path) -> MemoryDisk {
    let mut disk = MemoryDisk::new();
    for file in std::fs::read_dir(folder).unwrap() {
        let file = file.unwrap();
        let content = std::fs::read(file.path()).unwrap();
        disk.put(file.file_name().to_str().unwrap(), &content);
    }
    disk
}

fn save(folder: &Path, disk: &mut MemoryDisk) {
    std::fs::create_dir_all(folder).unwrap();
    let DiskDone::Listed(files) = disk.perform(DiskOp::LIST) else { panic!("no list") };
    for (name, _) in files {
        let content = disk.content(&name).unwrap();
        std::fs::write(folder.join(name), content).unwrap();
    }
}

fn submit(cluster: &mut Cluster, at: usize, request: Request) -> ServiceResponse {
    match cluster.execute(at, request) {
        Response::Service(response) if response.is_ok() => response,
        other => panic!("{other:?}"),
    }
}

fn query_zookeeper(cluster: &mut Cluster, at: usize, body: Body) -> zookeeper::Reply {
    match submit(cluster, at, about(KeyspaceId::named("zookeeper"), body)) {
        ServiceResponse::ZooKeeper(mut response) => response.replies.remove(0),
        other => panic!("{other:?}"),
    }
}

fn write_to_all_apis(cluster: &mut Cluster, at: usize, key: &'static str) {
    submit(cluster, at, put(key, key));
    let pair = consul::Target::Pair { key: key.into(), value: key.into(), flags: 0, session: None };
    let ops = vec![consul::Op::new(consul::Verb::Set, pair)];
    let set = consul::Command::from(consul::Action::Txn { ops, wants_rows: false });
    submit(cluster, at, about(KeyspaceId::named("consul"), Body::Write(set.into())));

    let secret = "secret".into();
    let timeout_ms = 30_000;
    let connect = zookeeper::Command::Connect { id: 0, secret, timeout_ms, seen: 0, source: 0 };
    let reply = query_zookeeper(cluster, at, Body::Write(connect.into()));
    let [Outcome::Connected { id, .. }] = reply.outcomes[..] else { panic!("{reply:?}") };
    let create = zookeeper::Op::Create {
        path: key.into(),
        data: Some(key.into()),
        acls: [Acl::world(permission::ALL)].into(),
        mode: Mode::Persistent,
        is_sequential: false,
    };
    let session = Attachment { id, owner: reply.zxid };
    let transactions = vec![vec![create]];
    let write =
        zookeeper::Command::Write { session, credentials: [].into(), time_ms: 0, transactions };
    query_zookeeper(cluster, at, Body::Write(write.into()));
}

/// Asserts that a node serves everything that the fixtures hold.
pub(crate) fn assert_whole(cluster: &mut Cluster, at: usize) {
    KEYS.into_iter().for_each(|key| assert_in_all_apis(cluster, at, key));
}

fn assert_in_all_apis(cluster: &mut Cluster, at: usize, key: &'static str) {
    assert_eq!(cluster.get(at, key), Some(key.into()));
    let get = Body::Read(consul::Query::from(consul::Read::Pair(key.into())).into());
    let ServiceResponse::Consul(found) =
        submit(cluster, at, about(KeyspaceId::named("consul"), get))
    else {
        panic!("not Consul's response")
    };
    assert!(
        matches!(&found.rows[0].value, consul::Value::Pair(it) if it.value == key),
        "{found:?}"
    );
    let reads = vec![zookeeper::Read::Data { path: key.into(), watch: false }];
    let get = zookeeper::Query::Read { session: None, credentials: [].into(), reads };
    let found = query_zookeeper(cluster, at, Body::Read(get.into())).outcomes;
    assert!(matches!(&found[0], Outcome::Data { data: Some(it), .. } if it == key), "{found:?}");
}

/// Runs a cluster through several leader changes, and saves its directories and network traffic.
fn make(folder: &Path) {
    let mut cluster = Cluster::started(|name, seed| BootOptions {
        protocol: Some(ProtocolKind::Raft),
        checkpoint_bytes: 128,
        ..options(name, seed)
    });
    cluster.traffic = Some(Vec::new());
    for (name, service, protocol) in [
        ("zookeeper", ServiceKind::ZooKeeper, ProtocolKind::Zab),
        ("consul", ServiceKind::Consul, ProtocolKind::Paxos),
    ] {
        let name = name.into();
        let partition = Partition::default();
        let protocol = Some(protocol);
        let new = NewKeyspace { name, service, shards: 1, replicas: Some(3), partition, protocol };
        let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
        assert!(matches!(made, Response::Keyspaces(_)), "{made:?}");
    }
    let pause = |cluster: &mut Cluster| {
        let end = cluster.now + Duration::from_secs(2);
        cluster.run(|it| it.now >= end);
    };
    pause(&mut cluster);
    let (last, others) = KEYS.split_last().unwrap();
    for (number, key) in others.iter().enumerate() {
        cluster.kill(number % 3);
        pause(&mut cluster);
        write_to_all_apis(&mut cluster, (number + 1) % 3, key);
        cluster.start(number % 3);
        pause(&mut cluster);
    }
    let traffic = cluster.traffic.take().unwrap();
    // With the default options, no further checkpoint is due.
    let mut cluster = open(cluster.disks);
    pause(&mut cluster);
    write_to_all_apis(&mut cluster, 0, last);
    pause(&mut cluster);
    for (disk, name) in cluster.disks.iter_mut().zip(NODES) {
        let _ = std::fs::remove_dir_all(folder.join(name));
        save(&folder.join(name), disk);
    }
    fixtures::write(folder, "traffic", &one_of_each_kind(&traffic));
}

/// Returns the longest message of each kind and group, each in its own frame. Group and era numbers
/// must be below 128.
fn one_of_each_kind(frames: &[Bytes]) -> Vec<Vec<u8>> {
    let mut longest: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    for frame in frames {
        let (version, mut rest) = frame.split_at(2);
        while let [kind, a, b, c, d, group, ..] = *rest {
            let message;
            (message, rest) = rest.split_at(5 + u32::from_le_bytes([a, b, c, d]) as usize);
            // A consensus message starts with its protocol, a version and its own kind.
            let inner = if kind == 1 { &message[15..18] } else { &[][..] };
            let kept = longest.entry([&[kind, group][..], inner].concat()).or_default();
            if kept.len() < message.len() {
                *kept = [version, message].concat();
            }
        }
    }
    longest.into_values().collect()
}

/// Returns options for opening the stored directories, which record their own protocol.
pub(crate) fn stored_options(name: &str, seed: u64) -> BootOptions {
    BootOptions { protocol: None, ..options(name, seed) }
}

pub(crate) fn open(disks: Vec<MemoryDisk>) -> Cluster {
    Cluster::with(disks, stored_options)
}

pub(crate) fn load_all(release: &str) -> Vec<MemoryDisk> {
    NODES.map(|name| load(&folder(release).join(name))).into()
}

pub(crate) fn wait(cluster: &mut Cluster) {
    let end = cluster.now + Duration::from_secs(3);
    cluster.run(|it| it.now >= end);
}

/// Runs the directories of release 0.1 at their own version, so that a test can add to them.
pub(crate) fn at_version_1() -> Cluster {
    let mut cluster = Cluster::with(load_all("0.1"), |name, seed| BootOptions {
        supported: Supported { oldest: Version::V1, newest: Version::V1 },
        // A node that joins has no directory from which to learn the protocol.
        protocol: Some(ProtocolKind::Raft),
        ..stored_options(name, seed)
    });
    wait(&mut cluster);
    cluster
}

pub(crate) fn consenting(name: &str, seed: u64) -> BootOptions {
    BootOptions { may_migrate: true, ..stored_options(name, seed) }
}

/// Migrates the directories, and restarts the nodes without the consent. Their metadata checkpoints
/// are still at the old version.
pub(crate) fn migrated(disks: Vec<MemoryDisk>) -> Cluster {
    let mut cluster = Cluster::with(disks, consenting);
    wait(&mut cluster);
    let mut cluster = open(cluster.disks);
    wait(&mut cluster);
    cluster
}

fn bootstrap_acls(cluster: &mut Cluster) {
    let token = Box::new(consul::Token { accessor: consul::Uuid(7), ..Default::default() });
    let action = consul::Action::Bootstrap { token, default_policy: consul::DefaultPolicy::Deny };
    let write = Body::Write(consul::Command::from(action).into());
    submit(cluster, 0, about(KeyspaceId::named("consul"), write));
}

fn assert_closed(cluster: &mut Cluster, is_closed: bool) {
    for at in 0..cluster.nodes.len() {
        let backup = Body::Read(StateQuery::Snapshot { partial: true });
        let response = cluster.execute(at, about(KeyspaceId::METADATA, backup));
        match response {
            Response::Error(why) => {
                assert!(is_closed && why == Forbidden::Closed.into(), "{why:?}")
            }
            _ => assert!(!is_closed, "node {at} has served a backup"),
        }
    }
}

#[test]
fn a_node_that_joins_a_cluster_at_version_1_stops() {
    let mut cluster = at_version_1();
    let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: true };
    let add = as_administrator(Body::ChangeMembers(add));
    let Response::Joined { node, members } = cluster.execute(0, add) else { panic!() };
    cluster.releases.insert(3, Supported::BUILD);
    cluster.join(node, members);
    cluster.run(|it| !it.unsupported.is_empty());
    assert_eq!(cluster.unsupported[0].1.cluster, Version::V1);
}

#[test]
fn acls_from_version_1_close_a_migrated_and_a_recovered_cluster() {
    for has_acls in [false, true] {
        let mut old = at_version_1();
        if has_acls {
            bootstrap_acls(&mut old);
        }
        let (mut recovered, _) = rescued(&mut old, &[0, 1]);
        assert_closed(&mut recovered, has_acls);
        assert_eq!(recovered.status(0).version.cluster, Version::OLDEST);
        let mut upgraded = migrated(old.disks);
        assert_closed(&mut upgraded, has_acls);
    }
}

#[test]
fn golden_directories_open_and_contain_all_acknowledged_writes() {
    if let Some(folder) = fixtures::folder_to_write() {
        make(&folder);
    }
    for release in releases() {
        let is_old = TOO_OLD.iter().any(|it| it.0 == release);
        let mut cluster =
            if is_old { migrated(load_all(release)) } else { open(load_all(release)) };
        for node in cluster.nodes.iter().flatten() {
            for group in (0..4).map(GroupId) {
                let report = &node.report;
                assert!(report.contains(&format!("{group} from a checkpoint")), "{report}");
                assert!(!report.contains("damaged"), "{report}");
            }
        }
        (0..3).for_each(|at| assert_whole(&mut cluster, at));
        assert_eq!(revision(&cluster.put(1, "after", "4")).0, KEYS.len() as u64 + 2);
        let version = cluster.status(0).version.cluster;
        assert_eq!(version, if release == "0.3" { Version::V3 } else { Version::V4 }, "{release}");
        assert!(cluster.status(0).identity.is_some());
    }
}

#[test]
fn a_directory_with_an_older_format_is_rejected_and_left_unchanged() {
    let mut disk = load(&folder("2").join("a"));
    let error = boot(&mut disk, &options("a", 1), Time::ZERO).err().unwrap().to_string();
    assert!(error.contains("incompatible version of Trimaran (format 2)"), "{error}");
    let DiskDone::Listed(files) = disk.perform(DiskOp::LIST) else { panic!("no list") };
    assert_eq!(files.len(), std::fs::read_dir(folder("2").join("a")).unwrap().count());
    for (name, _) in files {
        assert!(
            disk.content(&name).unwrap()
                == std::fs::read(folder("2").join("a").join(&name)).unwrap()
        );
    }
}
