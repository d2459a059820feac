//! Tests leases in whole clusters. A lease never expires early, is tracked by the leader, and can
//! be queried on any node.

use crate::harness::{Cluster, KEYSPACE, about, options, pair, result};
use crate::users::{change, permission, secure, user};
use base::{KeyspaceId, Time};
use bytes::Bytes;
use etcd::{Command, KvError, LeaseGrant, LeaseQuery, LeaseStatus, OpResult, Put, Query};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use metadata::users::UsersChange;
use node::event::{Body, Caller, Forbidden, Request, Response, ServiceResponse};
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

const fn with_keys(id: i64) -> Query {
    Query::Lease(LeaseQuery { id, renew: false })
}

fn by(caller: &Caller, keyspace: KeyspaceId, body: Body) -> Request {
    Request { from: Some([127, 0, 0, 1].into()), ..Request::new(caller.clone(), keyspace, body) }
}

/// Grants a lease, and attaches this many keys that start with `prefix`.
fn lease_with_keys(cluster: &mut Cluster, keyspace: KeyspaceId, prefix: &str, keys: usize) -> i64 {
    let mut write = |command: Command| {
        result(cluster.execute(0, by(&user("root"), keyspace, Body::Write(command.into()))))
    };
    let granted = write(Command::LeaseGrant(LeaseGrant { id: 0, ttl_s: 600 }));
    let OpResult::LeaseGrant { id, .. } = granted else { panic!("{granted:?}") };
    for number in 0..keys {
        write(Command::Put(Put { lease: Some(id), ..pair(&format!("{prefix}{number}"), "v") }));
    }
    id
}

/// Returns a cluster with users, and a keyspace of three shards with one replica each.
fn with_users_and_shards(members: usize) -> (Cluster, KeyspaceId) {
    let mut cluster = Cluster::bootstrapped(members, options);
    cluster.run(Cluster::led);
    let new = NewKeyspace {
        name: "orders".into(),
        service: ServiceKind::Etcd,
        shards: 3,
        replicas: Some(1),
        partition: Partition::default(),
        protocol: None,
    };
    cluster.execute(0, about(KEYSPACE, Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    secure(&mut cluster, &[0]);
    let orders = KeyspaceId::named("orders");
    let grant = UsersChange::GrantPermission { role: "a".into(), permission: permission(orders) };
    change(&mut cluster, 0, grant);
    (cluster, orders)
}

/// Messages and disks take no time in this cluster, so any delay is a wait for a timer.
#[test]
fn no_lease_query_waits_for_a_heartbeat() {
    let mut late = Vec::new();
    for members in [1, 3] {
        let (mut cluster, orders) = with_users_and_shards(members);
        for keyspace in [KEYSPACE, orders] {
            let id = lease_with_keys(&mut cluster, keyspace, "a", 3);
            let renewal = Query::Lease(LeaseQuery { id, renew: true });
            for query in [Query::LeaseTtl(id), with_keys(id), renewal, Query::Leases] {
                for (at, name) in (0..members).flat_map(|at| [(at, "root"), (at, "ann")]) {
                    let began = cluster.now;
                    let request = by(&user(name), keyspace, Body::Read(query.clone().into()));
                    result(cluster.execute(at, request));
                    let took = cluster.now.since(began);
                    if took > Duration::from_micros(1) {
                        late.push(format!("{took:?}: {query:?} by {name} at {at} of {members}"));
                    }
                }
            }
        }
    }
    assert!(late.is_empty(), "{late:#?}");
}

#[test]
fn the_ttl_of_a_lease_is_read_without_visiting_its_keys() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    secure(&mut cluster, &[0]);
    let id = lease_with_keys(&mut cluster, KEYSPACE, "a", 500);
    // A visit to this many keys needs a job, and from now on no job runs.
    cluster.queries = Some([].into());
    let read = |query: Query| by(&user("ann"), KEYSPACE, Body::Read(query.into()));
    for at in 0..3 {
        let found = result(cluster.execute(at, read(Query::LeaseTtl(id))));
        let OpResult::Lease { status, keys } = found else { panic!("{found:?}") };
        assert_eq!((status.ttl_s, keys.len()), (600, 0));
    }
    cluster.submit(0, read(with_keys(id)));
    cluster.await_queries(1);
}

#[test]
fn any_user_may_read_the_ttl_of_a_lease_but_its_keys_need_permission() {
    let (mut cluster, orders) = with_users_and_shards(3);
    for (keyspace, at) in [KEYSPACE, orders].into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        let id = lease_with_keys(&mut cluster, keyspace, "secret", 1);
        let mut read = |caller: Caller, query: Query| {
            cluster.execute(at, by(&caller, keyspace, Body::Read(query.into())))
        };
        let found = result(read(user("ann"), Query::LeaseTtl(id)));
        assert!(matches!(found, OpResult::Lease { status, .. } if status.ttl_s == 600));
        assert_eq!(read(user("ann"), with_keys(id)), Response::Error(Forbidden::Denied.into()));
        let anonymous = read(Caller::Anonymous, Query::LeaseTtl(id));
        assert_eq!(anonymous, Response::Error(Forbidden::Unauthenticated.into()));
    }
}

/// Regression test: in a sharded keyspace, the permission check was rejected for spanning shards.
#[test]
fn a_user_may_list_the_leases_only_if_all_of_their_keys_are_readable() {
    let (mut cluster, orders) = with_users_and_shards(3);
    for keyspace in [KEYSPACE, orders] {
        let list = by(&user("ann"), keyspace, Body::Read(Query::Leases.into()));
        let id = lease_with_keys(&mut cluster, keyspace, "a", 5);
        assert_eq!(result(cluster.execute(1, list.clone())), OpResult::Leases(vec![id]));
        lease_with_keys(&mut cluster, keyspace, "secret", 1);
        assert_eq!(cluster.execute(1, list), Response::Error(Forbidden::Denied.into()));
    }
}
