//! Tests consistency levels: what each one serves on a lagging node, how long it waits, and what it
//! costs.

use crate::harness::{Cluster, get, put};
use base::consistency::{Consistency, Level, Positions};
use base::{GroupId, Index};
use core::time::Duration;
use model::{BadRequest, RequestError, Unavailable};
use node::event::{Request, Response};
use std::sync::Arc;

const NOT_MET: RequestError = RequestError::Unavailable(Unavailable::ConsistencyNotMet);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Sends a read with a one-second timeout. Returns the level at which it was served, and its
/// latency in whole milliseconds.
fn read(
    cluster: &mut Cluster,
    at: usize,
    levels: &str,
    seen: &Positions,
) -> (Result<Level, RequestError>, u128) {
    let levels: Consistency = levels.parse().unwrap();
    let began = cluster.now;
    let session = Some(Arc::new(seen.clone()));
    let deadline = began + ms(1_000);
    let id = cluster.submit(at, Request { session, deadline, ..get("k", levels) });
    cluster.run(|cluster| cluster.responses.contains_key(&id));
    let level = match cluster.responses[&id] {
        Response::Error(why) => Err(why),
        _ => Ok(levels.best(cluster.served[&id].freshness).unwrap()),
    };
    (level, cluster.now.since(began).as_millis())
}

/// Performs a write, and returns the log positions that the writer's session has seen.
fn write(cluster: &mut Cluster, at: usize) -> Positions {
    let id = cluster.submit(at, put("k", "v"));
    let mut seen = Positions::default();
    cluster.run(|cluster| cluster.responses.contains_key(&id));
    cluster.served[&id].advance(&mut seen);
    seen
}

fn wait(cluster: &mut Cluster, span: Duration) {
    let end = cluster.now + span;
    cluster.run(|cluster| cluster.now >= end);
}

/// Returns a cluster with a follower that has just been partitioned, and sessions that wrote before
/// and after the partition.
fn with_follower_behind() -> (Cluster, usize, [Positions; 2]) {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    let leader = cluster.leader();
    let old = write(&mut cluster, leader);
    let behind = (leader + 1) % 3;
    cluster.get(behind, "k");
    cluster.cut = Some(behind);
    let new = write(&mut cluster, leader);
    (cluster, behind, [old, new])
}

#[test]
fn a_lagging_node_serves_only_the_consistency_levels_it_can_prove() {
    let (mut cluster, behind, [old, new]) = with_follower_behind();
    let mut read = |levels, seen| read(&mut cluster, behind, levels, seen);
    assert_eq!(read("eventual", &new), (Ok(Level::Eventual), 0));
    assert_eq!(read("session", &old), (Ok(Level::Session), 0));
    assert_eq!(read("bounded=1s", &new), (Ok(Level::Bounded { ms: 1_000 }), 0));
    assert_eq!(read("linearizable<20ms", &old), (Err(NOT_MET), 20));
    assert_eq!(read("session", &new), (Err(NOT_MET), 900), "it ends before its deadline");
    assert_eq!(read("bounded=1s<5ms", &new), (Err(NOT_MET), 5), "920 ms may be 1022 real ones");
    assert_eq!(read("session<5ms", &Positions::OVERFLOWED), (Err(NOT_MET), 5));
}

#[test]
fn a_session_read_waits_until_the_node_has_caught_up() {
    let (mut cluster, behind, [_, new]) = with_follower_behind();
    let session = Some(Arc::new(new.clone()));
    let id = cluster.submit(behind, Request { session, ..get("k", Consistency::SESSION) });
    wait(&mut cluster, ms(200));
    assert!(!cluster.responses.contains_key(&id));
    cluster.cut = None;
    cluster.run(|cluster| cluster.responses.contains_key(&id));
    assert!(Some(cluster.served[&id].index) >= new.floor(GroupId::DEFAULT));
}

#[test]
fn a_level_list_falls_back_skips_unreachable_levels_and_recovers() {
    const LIST: &str = "linearizable<20ms,session<5ms,eventual";
    let (mut cluster, behind, [old, new]) = with_follower_behind();
    assert_eq!(read(&mut cluster, behind, LIST, &new), (Ok(Level::Eventual), 25));
    assert_eq!(read(&mut cluster, behind, LIST, &old), (Ok(Level::Session), 0));
    wait(&mut cluster, ms(2_000));
    assert_eq!(read(&mut cluster, behind, LIST, &new), (Ok(Level::Eventual), 0));
    cluster.cut = None;
    wait(&mut cluster, ms(2_000));
    assert_eq!(read(&mut cluster, behind, LIST, &new), (Ok(Level::Linearizable), 0));
}

#[test]
fn a_level_list_falls_back_to_session_reads_without_a_quorum() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    let leader = cluster.leader();
    let seen = write(&mut cluster, leader);
    (1..3).for_each(|step| cluster.kill((leader + step) % 3));
    for _ in 0..20 {
        let (level, _) = read(&mut cluster, leader, "linearizable<20ms,session", &seen);
        assert_eq!(level, Ok(Level::Session));
        wait(&mut cluster, ms(200));
    }
}

#[test]
fn a_session_token_ahead_of_the_log_is_rejected() {
    let mut cluster = Cluster::new();
    let mut seen = write(&mut cluster, 0);
    seen.advance(GroupId::DEFAULT, Index(1_000));
    for at in 0..3 {
        let rejected = read(&mut cluster, at, "session<1s,eventual", &seen);
        assert_eq!(rejected, (Err(BadRequest::SessionFromFuture.into()), 0));
    }
}

#[test]
fn only_bounded_staleness_reads_trigger_freshness_refreshes() {
    let mut cluster = Cluster::new();
    let seen = write(&mut cluster, 0);
    let follower = (cluster.leader() + 1) % 3;
    cluster.get(follower, "k");
    let mut age_after_steady = |levels: &str| {
        for _ in 0..30 {
            read(&mut cluster, follower, levels, &seen).0.unwrap();
            wait(&mut cluster, ms(100));
        }
        let id = cluster.submit(follower, get("k", Consistency::EVENTUAL));
        cluster.served[&id].freshness.age_ms.unwrap()
    };
    assert!(age_after_steady("session") > 3_000);
    assert!(age_after_steady("bounded=1s") < 500);
    assert!(age_after_steady("eventual") > 3_000);
}
