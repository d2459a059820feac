//! Tests leases in whole clusters. A lease never expires early, is tracked by the leader, and can
//! be queried on any node.

use crate::harness::{Cluster, KEYSPACE, about};
use base::Time;
use bytes::Bytes;
use etcd::{Command, KvError, LeaseGrant, LeaseQuery, LeaseStatus, OpResult, Put, Query};
use node::event::{Body, Request, Response, ServiceResponse};
use std::time::Duration;

const TTL: Duration = Duration::from_secs(10);

fn write(command: Command) -> Request {
    about(KEYSPACE, Body::Write(command.into()))
}

fn grant(cluster: &mut Cluster, at: usize, id: i64) -> i64 {
    let lease = LeaseGrant { id, ttl_s: TTL.as_secs() };
    let response = cluster.execute(at, write(Command::LeaseGrant(lease)));
    match response {
        Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::LeaseGrant { id, ttl_s: 10 }),
            ..
        })) => id,
        other => panic!("not granted: {other:?}"),
    }
}

fn hang(cluster: &mut Cluster, at: usize, lease: i64) {
    let put = Put {
        key: Bytes::from_static(b"k"),
        value: Some(Bytes::from_static(b"v")),
        lease: Some(lease),
        want_previous: false,
    };
    crate::harness::revision(&cluster.execute(at, write(Command::Put(put))));
}

fn submit(cluster: &mut Cluster, at: usize, id: i64, renew: bool) -> (LeaseStatus, Vec<Bytes>) {
    let lease = about(KEYSPACE, Body::Read(Query::Lease(LeaseQuery { id, renew }).into()));
    match cluster.execute(at, lease) {
        Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::Lease { status, keys }),
            ..
        })) => (status, keys),
        other => panic!("no answer about the lease: {other:?}"),
    }
}

/// Runs the cluster until `end`, using reads to keep it active.
fn live_until(cluster: &mut Cluster, end: Time) {
    cluster.run(|cluster| cluster.now >= end);
}

/// Returns the time at which a client of the node `at` first sees that the key is deleted.
fn gone(cluster: &mut Cluster, at: usize) -> Time {
    while cluster.get(at, "k").is_some() {
        let next = cluster.now + Duration::from_millis(100);
        live_until(cluster, next);
    }
    cluster.now
}

#[test]
fn an_unrenewed_lease_deletes_its_keys_no_earlier_than_its_ttl() {
    let mut cluster = Cluster::new();
    for at in 0..3 {
        let lease = grant(&mut cluster, at, 0);
        let granted = cluster.now;
        hang(&mut cluster, (at + 1) % 3, lease);
        let (status, keys) = submit(&mut cluster, at, lease, false);
        assert_eq!((status.ttl_s, keys), (10, vec![Bytes::from_static(b"k")]));
        assert!(status.remaining_ms <= 10_000);
        let end = gone(&mut cluster, at);
        assert!(end >= granted + TTL, "{end} after {granted}");
        assert_eq!(submit(&mut cluster, at, lease, false).0.ttl_s, 0);
        assert_eq!(submit(&mut cluster, at, lease, true).0.ttl_s, 0);
    }
}

#[test]
fn a_lease_renewal_at_any_node_restores_the_full_ttl() {
    let mut cluster = Cluster::new();
    let lease = grant(&mut cluster, 0, 77);
    assert_eq!(lease, 77);
    hang(&mut cluster, 0, lease);
    let mut renewed = cluster.now;
    for at in [0, 1, 2, 0, 1, 2] {
        let next = renewed + TTL * 2 / 3;
        live_until(&mut cluster, next);
        renewed = cluster.now;
        assert_eq!(submit(&mut cluster, at, lease, true).0.ttl_s, 10);
    }
    let end = gone(&mut cluster, 2);
    assert!(end >= renewed + TTL, "{end} after {renewed}");
}

#[test]
fn the_first_failover_restores_the_full_ttl_of_a_lease() {
    let mut cluster = Cluster::new();
    let lease = grant(&mut cluster, 0, 5);
    hang(&mut cluster, 0, lease);
    let almost = cluster.now + (TTL - Duration::from_secs(1));
    live_until(&mut cluster, almost);
    let leader = cluster.leader();
    let killed = cluster.now;
    cluster.kill(leader);
    let end = gone(&mut cluster, (leader + 1) % 3);
    assert!(end >= killed + TTL, "{end} after {killed}");
}

/// Kills the leader, and restarts it once a new leader is serving. Returns the duration of the
/// failover.
fn fail_over(cluster: &mut Cluster) -> Duration {
    let leader = cluster.leader();
    let killed = cluster.now;
    cluster.kill(leader);
    cluster.get((leader + 1) % 3, "another");
    let took = cluster.now.since(killed);
    cluster.start(leader);
    took
}

/// Regression test: each new leader reset every lease to its full TTL, so a dead holder's lock
/// never expired if leaders failed more often than that.
#[test]
fn an_unrenewed_lease_expires_despite_repeated_failovers() {
    for every in [1, 4, 9].map(Duration::from_secs) {
        let mut cluster = Cluster::new();
        let lease = grant(&mut cluster, 0, 5);
        hang(&mut cluster, 0, lease);
        assert_eq!(submit(&mut cluster, 1, lease, true).0.ttl_s, 10);
        let renewed = cluster.now;
        let mut failovers = Duration::ZERO;
        while cluster.get(0, "k").is_some() {
            let lost = TTL / 16 + failovers * 2;
            assert!(cluster.now < renewed + TTL * 2 + lost, "{renewed}, {failovers:?}");
            let next = cluster.now + every;
            live_until(&mut cluster, next);
            failovers += fail_over(&mut cluster);
        }
        assert!(cluster.now >= renewed + TTL, "{} after {renewed}", cluster.now);
    }
}

#[test]
#[ignore = "long"]
fn a_renewed_lease_survives_repeated_failovers() {
    let mut cluster = Cluster::new();
    let lease = grant(&mut cluster, 0, 5);
    hang(&mut cluster, 0, lease);
    let mut renewed = cluster.now;
    for round in 0..12 {
        // Renew twice under each leader, because only the first renewal is recorded in the log.
        for at in [round % 3, (round + 1) % 3] {
            let next = renewed + TTL / 3;
            live_until(&mut cluster, next);
            renewed = cluster.now;
            assert_eq!(submit(&mut cluster, at, lease, true).0.ttl_s, 10);
        }
        fail_over(&mut cluster);
    }
    let end = gone(&mut cluster, 2);
    assert!(end >= renewed + TTL, "{end} after {renewed}");
    assert!(end < renewed + TTL * 2 + Duration::from_secs(2), "{end} after {renewed}");
}

#[test]
fn granting_an_existing_lease_id_is_rejected() {
    let mut cluster = Cluster::new();
    grant(&mut cluster, 0, 5);
    let again = LeaseGrant { id: 5, ttl_s: 10 };
    let Response::Service(ServiceResponse::Etcd(reply)) =
        cluster.execute(1, write(Command::LeaseGrant(again)))
    else {
        panic!("no answer")
    };
    assert_eq!(reply.result, Err(KvError::LeaseExists));
    let Response::Service(ServiceResponse::Etcd(etcd::Response {
        result: Ok(OpResult::Leases(leases)),
        ..
    })) = cluster.execute(2, about(KEYSPACE, Body::Read(Query::Leases.into())))
    else {
        panic!("no answer")
    };
    assert_eq!(leases, [5]);
}
