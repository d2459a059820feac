//! Tests that a node survives a full disk. It rejects writes but keeps serving everything else, and
//! accepts writes again once space is freed.

use crate::harness::{Cluster, KEYSPACE, about, get, put};
use base::Time;
use etcd::{OpResult, Query};
use journal::disk::Disk;
use model::Unavailable;
use node::event::{Body, Consistency, RequestError, Response, ServiceResponse};
use std::time::Duration;

const VALUE: &str =
    "a value of some length, so that the log grows as it would elsewhere, and is full";

fn is_done(response: &Response) -> bool {
    matches!(response, Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok())
}

/// Returns a cluster in which every group has a leader.
fn settled() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    cluster
}

fn fill(cluster: &mut Cluster, at: usize) {
    let used = cluster.disks[at].used();
    cluster.disks[at].limit(Some(used));
}

/// Writes to one node until a put is rejected for lack of space. Returns the number of successful
/// puts.
fn put_until_rejected(cluster: &mut Cluster, at: usize) -> usize {
    let mut done = 0;
    for _ in 0..5000 {
        match cluster.put(at, "fill", VALUE) {
            Response::Error(RequestError::Unavailable(Unavailable::NoSpace)) => return done,
            response => done += usize::from(is_done(&response)),
        }
    }
    panic!("never refused, {done} were done");
}

fn wait(cluster: &mut Cluster, span: Duration) {
    let until: Time = cluster.now + span;
    cluster.run(|cluster| cluster.now >= until);
}

/// Writes to one node until its disk is full.
fn put_until_full(cluster: &mut Cluster, at: usize) {
    for _ in 0..5000 {
        if cluster.has_no_space(at) {
            return;
        }
        assert!(is_done(&cluster.put(at, "fill", VALUE)));
    }
    panic!("never full");
}

/// Regression test: the leader rejected its own clients' writes, although the other nodes could
/// have stored them.
#[test]
#[ignore = "long"]
fn a_leader_with_a_full_disk_transfers_leadership_and_keeps_serving() {
    let mut cluster = settled();
    let full = cluster.leader();
    assert!(is_done(&cluster.put(full, "before", "kept")));
    fill(&mut cluster, full);
    put_until_full(&mut cluster, full);
    cluster.run(|cluster| !cluster.nodes[full].as_ref().unwrap().lane.leads(base::GroupId(1)));
    // Write more than the remaining space in its log.
    for _ in 0..3000 {
        assert!(is_done(&cluster.put(full, "fill", VALUE)));
    }
    assert!(cluster.has_no_space(full));
    assert_eq!(cluster.get(full, "before").unwrap(), "kept");
    assert_eq!(cluster.get(full, "fill").unwrap(), VALUE);
    let alarms = cluster.execute(full, about(KEYSPACE, Body::Read(Query::Alarms.into())));
    assert_eq!(crate::harness::result(alarms), OpResult::Alarms(vec![]));

    cluster.kill(full);
    cluster.start(full);
    wait(&mut cluster, Duration::from_millis(50));
    assert!(cluster.has_no_space(full), "it finds that out at once");
    assert_eq!(cluster.get(full, "before").unwrap(), "kept", "a restart needs no room");
    assert!(is_done(&cluster.put(full, "fill", VALUE)));

    cluster.disks[full].limit(None);
    wait(&mut cluster, Duration::from_secs(10));
    assert!(!cluster.has_no_space(full));
    assert!(is_done(&cluster.put(full, "after", "taken")));
}

/// The other nodes continue without the full one, which recovers automatically no matter how far
/// behind it is.
#[test]
#[ignore = "long"]
fn a_follower_with_a_full_disk_catches_up_once_space_is_freed() {
    let mut cluster = settled();
    let leader = cluster.leader();
    let full = (leader + 1) % 3;
    fill(&mut cluster, full);
    for _ in 0..3000 {
        assert!(is_done(&cluster.put(leader, "k", VALUE)));
    }
    assert!(cluster.has_no_space(full));
    assert!(matches!(
        cluster.execute(full, get("k", Consistency::EVENTUAL)),
        Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok()
    ));
    assert!(is_done(&cluster.put(leader, "k", "last")));
    cluster.disks[full].limit(None);
    wait(&mut cluster, Duration::from_secs(20));
    assert!(!cluster.has_no_space(full));
    let groups = [base::GroupId::METADATA, base::GroupId::DEFAULT];
    cluster.run(|cluster| {
        let lane = |at: usize| &cluster.nodes[at].as_ref().unwrap().lane;
        groups.iter().all(|group| lane(full).state_hash(*group) == lane(leader).state_hash(*group))
    });
}

#[test]
fn a_cluster_with_full_disks_serves_reads_restarts_and_resumes_writes() {
    let mut cluster = settled();
    assert!(is_done(&cluster.put(0, "before", "kept")));
    (0..3).for_each(|at| fill(&mut cluster, at));
    for at in 0..3 {
        put_until_rejected(&mut cluster, at);
    }
    (0..3).for_each(|at| assert_eq!(cluster.get(at, "before").unwrap(), "kept"));
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.start(at));
    (0..3).for_each(|at| assert_eq!(cluster.get(at, "before").unwrap(), "kept"));
    (0..3).for_each(|at| assert_eq!(put_until_rejected(&mut cluster, at), 0));
    (0..3).for_each(|at| cluster.disks[at].limit(None));
    wait(&mut cluster, Duration::from_secs(20));
    (0..3).for_each(|at| assert!(is_done(&cluster.execute(at, put("after", "taken")))));
}

/// A checkpoint that runs out of space leaves no files behind, and the older checkpoints are kept.
#[test]
fn a_checkpoint_that_fills_the_disk_is_removed_and_retried_later() {
    let mut cluster = settled();
    let at = (cluster.leader() + 1) % 3;
    let chunks = |cluster: &mut Cluster| {
        let files = cluster.disks[at].list().unwrap().into_iter().map(|(name, _)| name);
        files
            .filter(|name| name.starts_with("state-1-") && name.ends_with(".chunk"))
            .collect::<Vec<_>>()
    };
    let many: Vec<String> = (0..400).map(|key| format!("key {key}")).collect();
    for key in &many {
        assert!(is_done(&cluster.put(at, Box::leak(key.clone().into_boxed_str()), VALUE)));
    }
    let before = chunks(&mut cluster);
    // Leave space for a segment but not for a checkpoint, so that the log keeps growing until it
    // also runs out.
    let used = cluster.disks[at].used();
    cluster.disks[at].limit(Some(used + (33 << 10)));
    put_until_full(&mut cluster, at);
    wait(&mut cluster, Duration::from_secs(10));
    let after = chunks(&mut cluster);
    assert!(after.iter().all(|name| before.contains(name)), "{before:?} {after:?}");
    cluster.disks[at].limit(None);
    wait(&mut cluster, Duration::from_secs(10));
    assert!(is_done(&cluster.put(at, "after", "taken")));
    assert_ne!(chunks(&mut cluster), before, "it was made");
}
