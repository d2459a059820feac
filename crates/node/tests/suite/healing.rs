//! A log that lost something: its node is non-voting until it is whole, and healed by the
//! others without a person.

use crate::harness::{Cluster, get, plain};
use base::GroupId;
use journal::disk::Disk;
use journal::memory::MemoryDisk;
use model::{Unavailable, UnknownOutcome};
use node::event::{Body, Consistency, Request, RequestError, Response, StateQuery};
use node::lane::boot::boot;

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
    in_step(cluster) && cluster.nodes.iter().flatten().all(|it| !it.lane.is_healing())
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

/// One bit of a body in the middle of the log.
fn spoil(disk: &mut MemoryDisk) {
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
    spoil(&mut cluster.disks[hurt]);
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

/// A new log needs room. Without it the start is refused, wherever it ends, and nothing
/// is lost by that.
#[test]
fn a_node_with_a_damaged_log_starts_only_with_space_for_a_new_log() {
    let mut cluster = filled();
    let hurt = (cluster.leader() + 1) % 3;
    cluster.kill(hurt);
    let disk = &mut cluster.disks[hurt];
    spoil(disk);
    let options = crate::harness::options(["a", "b", "c"][hurt], 9);
    // Not even for the mark, then for nothing but the mark, twice.
    for room in [0, 4096, 4096] {
        disk.limit(Some(disk.used() + room));
        let refused = boot(disk, &options, cluster.now).map(|it| it.report).unwrap_err();
        assert!(
            refused.is_disk_full() && refused.to_string().contains("free some disk space"),
            "{refused}"
        );
        assert_eq!(traces(disk).len() > 1, room > 0);
    }
    disk.limit(None);
    cluster.start(hurt);
    cluster.run(whole);
    assert_eq!(traces(&mut cluster.disks[hurt]), [""; 0]);
}

/// Until every other node has spoken it counts for nothing, however often it starts.
#[test]
fn a_node_under_repair_counts_for_no_quorum_even_after_a_restart() {
    let mut cluster = filled();
    let hurt = (cluster.leader() + 1) % 3;
    let away = (hurt + 1) % 3;
    cluster.kill(hurt);
    spoil(&mut cluster.disks[hurt]);
    cluster.kill(away);
    for _ in 0..2 {
        cluster.start(hurt);
        let end = cluster.now + std::time::Duration::from_secs(20);
        cluster.run(|cluster| cluster.now > end);
        assert!(cluster.nodes[hurt].as_ref().unwrap().lane.is_healing());
        for at in [0, 1, 2].into_iter().filter(|at| *at != away) {
            let Response::Status(status) = cluster.answer(at, plain(Body::Status)) else {
                panic!("no status")
            };
            assert_eq!(status.leader, None, "two of three, and one has forgotten");
            assert_eq!(status.healing.is_some(), at == hurt);
        }
        cluster.kill(hurt);
    }
    cluster.start(away);
    cluster.start(hurt);
    cluster.run(whole);
}

/// A majority lost something: nobody leads, and all that was lost is still there.
#[test]
fn damage_on_a_majority_prevents_elections_and_keeps_the_damaged_log() {
    let mut cluster = filled();
    for at in [0, 1] {
        cluster.kill(at);
        spoil(&mut cluster.disks[at]);
    }
    for at in [0, 1] {
        cluster.start(at);
    }
    let end = cluster.now + std::time::Duration::from_secs(30);
    cluster.run(|cluster| cluster.now > end);
    for at in 0..3 {
        let Response::Status(status) = cluster.answer(at, plain(Body::Status)) else {
            panic!("no status")
        };
        assert_eq!((status.leader, status.healing.is_some()), (None, at != 2));
    }
    assert!(traces(&mut cluster.disks[0]).iter().any(|it| it.ends_with(".seg")));
}

/// Its state is empty, which a client could not tell from data that was deleted.
#[test]
fn a_leaderless_node_under_repair_serves_no_local_reads_or_partial_backups() {
    let mut cluster = filled();
    let intact = cluster.leader();
    let hurt = (intact + 1) % 3;
    let away = (intact + 2) % 3;
    cluster.kill(hurt);
    spoil(&mut cluster.disks[hurt]);
    cluster.kill(away);
    let end = cluster.now + std::time::Duration::from_secs(20);
    cluster.run(|cluster| cluster.now > end);
    cluster.start(hurt);
    assert_serves_nothing(&mut cluster, hurt);
    assert!(matches!(cluster.answer(intact, backup()), Response::Snapshot(it) if it.is_partial()));
    cluster.start(away);
    cluster.run(whole);
    assert!(matches!(cluster.answer(hurt, read()), Response::Service(_)));
}

/// Only its peers could tell it that the cluster is not new.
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

/// Checks both while the wait after the start lasts, and long after it.
fn assert_serves_nothing(cluster: &mut Cluster, at: usize) {
    for request in [backup(), read(), backup(), read()] {
        let response = cluster.answer(at, request);
        let refused = matches!(
            response,
            Response::Error(
                RequestError::Unavailable(Unavailable::NoLeader)
                    | RequestError::Unknown(UnknownOutcome::TimedOut)
            )
        );
        assert!(refused, "{response:?}");
    }
}
