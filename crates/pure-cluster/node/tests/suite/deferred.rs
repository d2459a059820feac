//! Tests that a steady writer causes few messages, and that followers' clients do not pay for it.

use crate::harness::links::Links;
use crate::harness::{Cluster, get, options, put};
use base::{GroupId, WatchKey};
use node::event::{Caller, Consistency, Event, KeyRange, Request, Response, WatchOpen};
use node::peer::summary::{What, frame_summary};
use std::time::Duration;

/// The one-way delay of every link.
const DELAY: Duration = Duration::from_micros(200);
const DEFERRAL_MAX: Duration = Duration::from_millis(2);

/// Returns a cluster with delayed links, and its leader.
fn cluster(size: usize) -> (Cluster, usize) {
    let mut cluster = Cluster::bootstrapped(size, options);
    cluster.run(Cluster::led);
    let leader = cluster.leader();
    cluster.links = Some(Links::new(DELAY, 1 << 40));
    (cluster, leader)
}

/// Sends a request and returns its latency.
fn send(cluster: &mut Cluster, at: usize, request: Request) -> Duration {
    let began = cluster.now;
    let response = cluster.execute(at, request);
    assert!(matches!(response, Response::Service(_)), "{response:?}");
    cluster.now.since(began)
}

/// Repeats a request for half a second, and then returns the number of protocol messages that each
/// further request causes.
fn messages_per_request(cluster: &mut Cluster, at: usize, request: impl Fn() -> Request) -> usize {
    const REQUESTS: usize = 100;
    let end = cluster.now + Duration::from_millis(500);
    while cluster.now < end {
        send(cluster, at, request());
    }
    cluster.traffic = Some(Vec::new());
    for _ in 0..REQUESTS {
        send(cluster, at, request());
    }
    let frames = cluster.traffic.take().unwrap();
    let messages = frames.iter().flat_map(frame_summary);
    let count = messages.filter(|it| matches!(it.what, What::ProtocolMessage(_))).count();
    (count + REQUESTS / 2) / REQUESTS
}

fn write() -> Request {
    put("key", "value")
}

fn read() -> Request {
    get("key", Consistency::LINEARIZABLE)
}

/// Returns how long it takes until `follower` has applied everything that `leader` has.
fn lag(cluster: &mut Cluster, leader: usize, follower: usize) -> Duration {
    let applied =
        |it: &Cluster, at: usize| it.nodes[at].as_ref().unwrap().lane.applied(GroupId::DEFAULT);
    let began = cluster.now;
    cluster.run(|it| applied(it, follower) == applied(it, leader));
    cluster.now.since(began)
}

fn open_watch(cluster: &mut Cluster, at: usize) {
    let range = KeyRange::One("other".into());
    let filter = etcd::WatchFilter { range, no_put: false, no_delete: false, want_previous: false };
    let open = WatchOpen {
        caller: Caller::Anonymous,
        keyspace: base::KeyspaceId::DEFAULT,
        shard: None,
        filter: filter.into(),
        from: None,
        credit: 1,
    };
    cluster.step(at, Event::Watch { key: WatchKey(1), open });
}

#[test]
fn a_steady_writer_causes_no_commit_notices_until_it_stops() {
    let (mut cluster, leader) = cluster(3);
    assert_eq!(messages_per_request(&mut cluster, leader, write), 4);
    let lag = lag(&mut cluster, leader, (leader + 1) % 3);
    assert!(DELAY * 2 < lag && lag < DEFERRAL_MAX + DELAY * 2, "{lag:?}");
}

#[test]
fn a_follower_with_a_watch_or_a_reader_never_lags() {
    for has_watch in [true, false] {
        let (mut cluster, leader) = cluster(3);
        let follower = (leader + 1) % 3;
        assert_eq!(messages_per_request(&mut cluster, leader, write), 4);
        if has_watch {
            open_watch(&mut cluster, follower);
        }
        for round in 0..1000 {
            if !has_watch && round % 100 == 0 {
                send(&mut cluster, follower, get("key", Consistency::EVENTUAL));
            }
            send(&mut cluster, leader, write());
            assert!(lag(&mut cluster, leader, follower) < DELAY * 3 / 2, "round {round}");
        }
    }
}

#[test]
fn the_first_request_at_a_passive_follower_does_not_wait_for_the_timer() {
    for (request, trips) in [(read as fn() -> Request, 1), (write, 2)] {
        let (mut cluster, leader) = cluster(3);
        assert_eq!(messages_per_request(&mut cluster, leader, write), 4);
        let took = send(&mut cluster, (leader + 1) % 3, request());
        assert!(took < DELAY * (2 * trips + 1), "{took:?}");
    }
}

#[test]
fn followers_are_not_passive_if_another_member_can_route_reads_to_them() {
    let (mut cluster, leader) = cluster(3);
    assert_eq!(messages_per_request(&mut cluster, leader, write), 4);
    let created = crate::scaling::create(&mut cluster, leader, 1, 2);
    assert!(matches!(created, Response::Keyspaces(_)), "{created:?}");
    assert!(messages_per_request(&mut cluster, leader, write) > 4);
}

#[test]
fn an_idle_connection_keeps_a_follower_up_to_date() {
    let (mut cluster, leader) = cluster(3);
    let follower = (leader + 1) % 3;
    for round in 0..1000 {
        if round % 100 == 0 {
            cluster.step(follower, Event::ClientsConnected);
        }
        send(&mut cluster, leader, write());
        assert!(lag(&mut cluster, leader, follower) < DELAY * 3 / 2, "round {round}");
    }
}
