//! Tests the repair of damaged logs. The node does not vote until its log has been repaired from
//! its peers, which happens automatically.

use crate::harness::{Cluster, get, options, plain, put};
use crate::removal::remove;
use crate::scaling::{grow, id, is_settled, lane, metadata, wait};
use base::GroupId;
use journal::checkpoint::{Slot, manifest_name};
use journal::disk::{Disk, DiskOp};
use journal::memory::MemoryDisk;
use journal::segment::HEAD_BYTES;
use model::{Unavailable, UnknownOutcome};
use node::event::{Body, Consistency, Request, RequestError, Response, StateQuery};
use node::lane::boot::{BootOptions, Peer, boot};
use std::time::Duration;

fn in_step(cluster: &Cluster) -> bool {
    let mut groups = [GroupId::METADATA, GroupId::DEFAULT].into_iter();
    cluster.led()
        && groups.all(|group| {
            let mut states =
                cluster.nodes.iter().map(|it| it.as_ref().and_then(|it| it.lane.state_hash(group)));
            let first = states.next().unwrap();
            first.is_some() && states.all(|it| it == first)
        })
}

fn whole(cluster: &Cluster) -> bool {
    in_step(cluster) && cluster.nodes.iter().flatten().all(|it| !it.lane.is_under_repair())
}

fn filled() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run(in_step);
    for (key, value) in [("a", "1"), ("b", "2"), ("c", "3"), ("a", "4")] {
        cluster.put(0, key, value);
    }
    cluster.run(in_step);
    cluster
}

/// Flips one bit in a record body in the middle of the log.
fn corrupt_record(disk: &mut MemoryDisk) {
    let (file, _) = disk.list().unwrap().into_iter().find(|(it, _)| it.ends_with(".seg")).unwrap();
    let content = disk.content(&file).unwrap();
    let at = content.windows(5).position(|it| it == b"http:").unwrap();
    assert!(disk.rot(&file, at as u64, 4));
}

fn traces(disk: &mut MemoryDisk) -> Vec<String> {
    let names = disk.list().unwrap().into_iter().map(|(name, _)| name);
    names.filter(|it| it.starts_with("lost-") || it == "node.healing").collect()
}

#[test]
fn a_damaged_log_is_repaired_from_peers_and_its_node_votes_again() {
    let mut cluster = filled();
    let hurt = cluster.leader();
    let others = [(hurt + 1) % 3, (hurt + 2) % 3];
    cluster.kill(hurt);
    corrupt_record(&mut cluster.disks[hurt]);
    cluster.start(hurt);
    let report = cluster.nodes[hurt].as_ref().unwrap().report.clone();
    assert!(
        report.contains("is damaged at byte") && report.contains("will be repaired"),
        "{report}"
    );
    assert!(traces(&mut cluster.disks[hurt]).len() > 1, "a mark, and what was set aside");
    cluster.put(others[0], "d", "5");
    cluster.run(whole);
    assert_eq!(traces(&mut cluster.disks[hurt]), [""; 0]);
    cluster.kill(others[0]);
    cluster.put(hurt, "e", "6");
    for (key, value) in [("a", "4"), ("b", "2"), ("d", "5"), ("e", "6")] {
        assert_eq!(cluster.get(hurt, key).as_deref(), Some(value.as_bytes()));
    }
    cluster.kill(hurt);
    cluster.start(hurt);
    let report = &cluster.nodes[hurt].as_ref().unwrap().report;
    assert!(!report.contains("repaired"), "{report}");
}

/// A new log needs disk space. Without it the node refuses to start, and no data is lost regardless
/// of which step fails.
#[test]
fn a_node_with_a_damaged_log_starts_only_with_space_for_a_new_log() {
    let mut cluster = filled();
    let hurt = (cluster.leader() + 1) % 3;
    cluster.kill(hurt);
    let disk = &mut cluster.disks[hurt];
    corrupt_record(disk);
    let options = options(["a", "b", "c"][hurt], 9);
    // First leave no space for the repair marker, and then twice leave space for only the marker.
    for capacity in [0, 4096, 4096] {
        disk.limit(Some(disk.used() + capacity));
        let rejected = boot(disk, &options, cluster.now).map(|it| it.report).unwrap_err();
        assert!(
            rejected.is_disk_full() && rejected.to_string().contains("free some disk space"),
            "{rejected}"
        );
        assert_eq!(traces(disk).len() > 1, capacity > 0);
    }
    disk.limit(None);
    cluster.start(hurt);
    cluster.run(whole);
    assert_eq!(traces(&mut cluster.disks[hurt]), [""; 0]);
}

/// The node must not count toward a quorum until it has heard from every other node, even across
/// restarts.
#[test]
fn a_node_under_repair_counts_for_no_quorum_even_after_a_restart() {
    let mut cluster = filled();
    let hurt = (cluster.leader() + 1) % 3;
    let away = (hurt + 1) % 3;
    cluster.kill(hurt);
    corrupt_record(&mut cluster.disks[hurt]);
    cluster.kill(away);
    for _ in 0..2 {
        cluster.start(hurt);
        let end = cluster.now + Duration::from_secs(20);
        cluster.run(|cluster| cluster.now > end);
        assert!(cluster.nodes[hurt].as_ref().unwrap().lane.is_under_repair());
        for at in [0, 1, 2].into_iter().filter(|at| *at != away) {
            let Response::Status(status) = cluster.execute(at, plain(Body::Status)) else {
                panic!("no status")
            };
            assert_eq!(status.leader, None, "two of three, and one has forgotten");
            assert_eq!(status.repairing.is_some(), at == hurt);
        }
        cluster.kill(hurt);
    }
    cluster.start(away);
    cluster.start(hurt);
    cluster.run(whole);
}

/// If a majority is damaged, no leader is elected and the damaged logs are preserved.
#[test]
fn damage_on_a_majority_prevents_elections_and_keeps_the_damaged_log() {
    let mut cluster = filled();
    for at in [0, 1] {
        cluster.kill(at);
        corrupt_record(&mut cluster.disks[at]);
    }
    for at in [0, 1] {
        cluster.start(at);
    }
    let end = cluster.now + Duration::from_secs(30);
    cluster.run(|cluster| cluster.now > end);
    for at in 0..3 {
        let Response::Status(status) = cluster.execute(at, plain(Body::Status)) else {
            panic!("no status")
        };
        assert_eq!((status.leader, status.repairing.is_some()), (None, at != 2));
    }
    assert!(traces(&mut cluster.disks[0]).iter().any(|it| it.ends_with(".seg")));
}

/// The node's state is empty, and a client could not distinguish that from deleted data.
#[test]
fn a_leaderless_node_under_repair_serves_no_local_reads_or_partial_backups() {
    let mut cluster = filled();
    let intact = cluster.leader();
    let hurt = (intact + 1) % 3;
    let away = (intact + 2) % 3;
    cluster.kill(hurt);
    corrupt_record(&mut cluster.disks[hurt]);
    cluster.kill(away);
    let end = cluster.now + Duration::from_secs(20);
    cluster.run(|cluster| cluster.now > end);
    cluster.start(hurt);
    assert_serves_nothing(&mut cluster, hurt);
    assert!(matches!(cluster.execute(intact, backup()), Response::Snapshot(it) if it.is_partial));
    cluster.start(away);
    cluster.run(whole);
    assert!(matches!(cluster.execute(hurt, read()), Response::Service(_)));
}

/// The node can only learn from its peers that the cluster already exists.
#[test]
fn a_node_on_an_empty_disk_serves_nothing_without_its_peers() {
    let mut cluster = filled();
    (0..3).for_each(|at| cluster.kill(at));
    cluster.disks[0] = MemoryDisk::new();
    cluster.start(0);
    assert_serves_nothing(&mut cluster, 0);
}

fn read() -> Request {
    get("a", Consistency::EVENTUAL)
}

fn backup() -> Request {
    plain(Body::Read(StateQuery::Snapshot { partial: true }))
}

/// Asserts that a node serves nothing, both during the initial wait after startup and long after
/// it.
fn assert_serves_nothing(cluster: &mut Cluster, at: usize) {
    for request in [backup(), read(), backup(), read()] {
        let response = cluster.execute(at, request);
        let rejected = matches!(
            response,
            Response::Error(
                RequestError::Unavailable(Unavailable::NoLeader)
                    | RequestError::Unknown(UnknownOutcome::TimedOut)
            )
        );
        assert!(rejected, "{response:?}");
    }
}

/// Damages the header and first record of each segment, so that replay reads nothing.
pub(crate) fn damage_log(disk: &mut MemoryDisk) {
    for file in segments(disk) {
        assert!(disk.rot(&file, 0, 4) && disk.rot(&file, HEAD_BYTES as u64 + 20, 4));
    }
}

fn lose_log(disk: &mut MemoryDisk) {
    for file in segments(disk) {
        disk.sync(DiskOp::remove(file)).unwrap();
    }
}

fn segments(disk: &mut MemoryDisk) -> Vec<String> {
    let names = disk.list().unwrap().into_iter().map(|(name, _)| name);
    names.filter(|it| it.starts_with("wal-") && it.ends_with(".seg")).collect()
}

/// Returns the peers in a node's startup record.
fn peers_of(cluster: &Cluster, at: usize) -> Vec<Peer> {
    metadata(cluster)
        .members()
        .all()
        .filter(|it| it.id != id(cluster, at))
        .map(Peer::from)
        .collect()
}

fn grown_from_one(has_checkpoint: bool) -> Cluster {
    let mut cluster = Cluster::bootstrapped(1, options);
    cluster.run(Cluster::led);
    cluster.put(0, "a", "alone");
    let manifest = manifest_name(GroupId::METADATA, Slot::A);
    while has_checkpoint && cluster.disks[0].content(&manifest).is_none() {
        cluster.execute(0, put("filler", &"x".repeat(2000)));
        wait(&mut cluster, Duration::from_millis(50));
    }
    grow(&mut cluster, 3, false);
    cluster.run(is_settled);
    cluster.put(0, "a", "grown");
    cluster
}

/// Regression test: release 0.1 only looked for peers among the initial members, and refused to
/// start.
#[test]
#[ignore = "long"]
fn the_initial_member_of_a_grown_cluster_is_repaired_and_never_acts_alone() {
    for (has_checkpoint, has_record) in [(false, false), (false, true), (true, false), (true, true)]
    {
        let mut cluster = grown_from_one(has_checkpoint);
        let peers = peers_of(&cluster, 0);
        let known_peers = has_record.then(|| peers.clone());
        cluster.kill(0);
        if has_record {
            lose_log(&mut cluster.disks[0]);
        } else {
            damage_log(&mut cluster.disks[0]);
        }
        cluster.sever(0, 1);
        cluster.sever(0, 2);
        for seed in [7, 8] {
            cluster
                .boot(0, &BootOptions { known_peers: known_peers.clone(), ..options("a", seed) });
            let dialled = &cluster.nodes[0].as_ref().unwrap().peers;
            assert!(dialled.iter().map(|it| &it.urls).eq(peers.iter().map(|it| &it.urls)));
            assert_serves_nothing(&mut cluster, 0);
            assert!(lane(&cluster, 0).is_under_repair() && cluster.status(0).leader.is_none());
            assert_eq!(cluster.peers[0].len(), 2, "its old metadata does not end the links");
            cluster.kill(0);
        }
        cluster.heal();
        cluster.boot(0, &BootOptions { known_peers, ..options("a", 9) });
        cluster.run(whole);
        cluster.kill(1);
        assert_eq!(cluster.get(0, "a").as_deref(), Some(&b"grown"[..]));
    }
}

#[test]
fn a_node_is_repaired_after_all_other_initial_members_were_replaced() {
    let mut cluster = filled();
    grow(&mut cluster, 5, false);
    remove_second_and_third(&mut cluster);
    let peers = peers_of(&cluster, 0);
    cluster.kill(0);
    damage_log(&mut cluster.disks[0]);
    cluster.start(0);
    assert_eq!(cluster.peers[0], peers.iter().map(|it| it.id).collect());
    cluster.run(|it| !lane(it, 0).is_under_repair());
    cluster.kill(3);
    assert_eq!(cluster.get(0, "a").as_deref(), Some(&b"4"[..]));
}

/// Regression test: release 0.1 quarantined the only copy and waited for the removed members.
#[test]
fn the_last_member_of_a_shrunk_cluster_refuses_to_start_and_keeps_its_log() {
    let mut cluster = filled();
    remove_second_and_third(&mut cluster);
    assert_rejects_damaged_log(cluster);
}

#[test]
fn learners_cannot_repair_the_only_voter() {
    let mut cluster = Cluster::bootstrapped(1, options);
    cluster.run(Cluster::led);
    grow(&mut cluster, 2, true);
    assert_rejects_damaged_log(cluster);
}

fn remove_second_and_third(cluster: &mut Cluster) {
    for at in [1, 2] {
        let node = id(cluster, at);
        remove(cluster, 0, node);
        cluster.run(|it| it.removed.contains(&at));
    }
}

fn assert_rejects_damaged_log(mut cluster: Cluster) {
    let peers = peers_of(&cluster, 0);
    cluster.kill(0);
    let disk = &mut cluster.disks[0];
    damage_log(disk);
    for known_peers in [None, Some(peers)] {
        let booted = boot(disk, &BootOptions { known_peers, ..options("a", 9) }, cluster.now);
        let rejection = booted.map(|it| it.report).unwrap_err().to_string();
        assert!(rejection.contains("is damaged") && rejection.contains("--join"), "{rejection}");
        assert_eq!(traces(disk), [""; 0]);
    }
}

/// The repair starts from a version 1 checkpoint, without the entry that raised the version.
#[test]
fn a_node_of_a_migrated_cluster_repairs_its_log() {
    let mut cluster = crate::golden::migrated(crate::golden::load_all("0.1"));
    crate::scaling::wait(&mut cluster, core::time::Duration::from_secs(3));
    cluster.kill(2);
    damage_log(&mut cluster.disks[2]);
    cluster.start(2);
    assert!(cluster.nodes[2].as_ref().unwrap().lane.is_under_repair());
    cluster.run(|it| it.nodes[2].as_ref().is_none_or(|it| !it.lane.is_under_repair()));
    crate::scaling::wait(&mut cluster, core::time::Duration::from_secs(3));
    assert_eq!(cluster.unsupported, []);
    assert_eq!(cluster.status(2).version.cluster, model::Version::NEWEST);
}
