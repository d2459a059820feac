//! Tests high-latency and lossy links. Delayed messages are not retransmitted, and messages lost
//! with their connection are retransmitted without any client noticing.

use crate::harness;
use model::UnknownOutcome;

use base::{GroupId, Index, Revision};
use etcd::{Command, LeaseGrant, LeaseQuery, OpResult, Query};
use harness::links::Links;
use harness::{Cluster, KEYSPACE, about, get, plain, put, revision};
use node::event::{
    Body, Class, Consistency, Event, MemberChange, RequestError, Response, ServiceResponse,
};
use node::lane::boot::BootOptions;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

/// Returns a cluster whose links have this delay and rate, along with its leader and a follower.
fn far(delay: Duration, rate: u64) -> (Cluster, usize, usize) {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "before"));
    let leader = cluster.leader();
    cluster.run(in_step);
    cluster.links = Some(Links::new(delay, rate));
    (cluster, leader, (leader + 1) % 3)
}

fn applied(cluster: &Cluster, at: usize) -> Index {
    cluster.nodes[at].as_ref().unwrap().lane.applied(GroupId::DEFAULT).unwrap()
}

fn in_step(cluster: &Cluster) -> bool {
    (0..3).all(|at| applied(cluster, at) == applied(cluster, 0))
}

fn pass(cluster: &mut Cluster, span: Duration) {
    let end = cluster.now + span;
    cluster.run(|cluster| cluster.now >= end);
}

fn bulk(cluster: &Cluster, from: usize, to: usize) -> usize {
    cluster.links.as_ref().unwrap().bytes(from, to, Class::Bulk)
}

#[test]
fn a_write_whose_connection_is_replaced_is_applied_once_and_acknowledged() {
    let (mut cluster, leader, at) = far(20 * MS, 12_500_000);
    for (round, (lost, from, to)) in
        [(10 * MS, at, leader), (30 * MS, leader, at), (50 * MS, leader, at)]
            .into_iter()
            .enumerate()
    {
        let before = revision(&cluster.put(leader, "k", "one"));
        let id = cluster.submit(at, put("k", "two"));
        pass(&mut cluster, lost);
        cluster.reconnect(from, to);
        cluster.run(|cluster| cluster.responses.contains_key(&id));
        assert_eq!(revision(&cluster.responses[&id]), Revision(before.0 + 1), "{round}");
        let next = revision(&cluster.put(leader, "k", "three"));
        assert_eq!(next, Revision(before.0 + 2), "{round}: it was done twice");
    }
}

/// A firewall that drops a connection's state notifies neither side.
#[test]
fn open_connections_that_deliver_nothing_are_replaced() {
    let (_, leader, at) = far(MS, 12_500_000);
    let ways = [(leader, at), (at, leader)];
    for dead in [&ways[..1], &ways[1..], &ways] {
        let (mut cluster, leader, at) = far(MS, 12_500_000);
        assert_eq!((leader, at), ways[0]);
        cluster.links.as_mut().unwrap().dead.extend(dead);
        let began = cluster.now;
        revision(&cluster.put(leader, "k", "meanwhile"));
        revision(&cluster.put(at, "k", "after"));
        cluster.run(in_step);
        assert!(cluster.now.since(began) < 1_000 * MS, "two election timeouts: {dead:?}");
    }
}

/// Replacing them would lose the data in flight, and the new connections would be just as slow.
#[test]
fn delayed_connections_are_not_replaced() {
    let (mut cluster, _, at) = far(MS, 12_500_000);
    pass(&mut cluster, 3_000 * MS);
    // Everything sent later queues up behind this request.
    cluster.links.as_mut().unwrap().delay = 300 * MS;
    let id = cluster.submit(at, put("k", "after"));
    pass(&mut cluster, 50 * MS);
    cluster.links.as_mut().unwrap().delay = MS;
    cluster.run(|cluster| cluster.responses.contains_key(&id));
    revision(&cluster.responses[&id]);
    pass(&mut cluster, 3_000 * MS);
    let links = cluster.links.as_ref().unwrap();
    assert!(links.dialled > 0 && links.replaced == 0, "{links:?}");
}

#[test]
fn a_lease_renewal_over_a_slow_link_succeeds_without_a_retry() {
    let (mut cluster, leader, at) = far(200 * MS, 12_500_000);
    let command = Command::LeaseGrant(LeaseGrant { id: 7, ttl_s: 60 });
    let granted = cluster.execute(leader, about(KEYSPACE, Body::Write(command.into())));
    assert!(matches!(
        granted,
        Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::LeaseGrant { .. }),
            ..
        }))
    ));
    let requested = cluster.now;
    let request =
        about(KEYSPACE, Body::Read(Query::Lease(LeaseQuery { id: 7, renew: true }).into()));
    let response = cluster.execute(at, request);
    assert!(
        matches!(response, Response::Service(ServiceResponse::Etcd(etcd::Response { result: Ok(OpResult::Lease { status, .. }), .. })) if status.ttl_s == 60),
        "{response:?}"
    );
    assert!(cluster.now.since(requested) < 900 * MS, "one question, one round of leadership");
}

/// A node without a vote forwards its clients' requests to other nodes.
#[test]
fn a_slow_remote_request_is_not_resent_to_another_node() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "before"));
    let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: true };
    let Response::Joined { node, members } = cluster.execute(0, plain(Body::ChangeMembers(add)))
    else {
        panic!("it is let in")
    };
    let learner = cluster.join(node, members);
    pass(&mut cluster, 400 * MS);
    assert_eq!(cluster.get(learner, "k").as_deref(), Some(b"before".as_slice()));
    cluster.links = Some(Links::new(200 * MS, 12_500_000));
    // The sudden delay briefly makes the peers look unresponsive.
    pass(&mut cluster, 3_000 * MS);
    let before = [0, 1, 2].map(|at| bulk(&cluster, learner, at));
    let response = cluster.execute(learner, get("k", Consistency::LINEARIZABLE));
    revision(&response);
    let requested = (0..3).filter(|at| bulk(&cluster, learner, *at) > before[*at]).count();
    assert_eq!(requested, 1);
}

/// The previous process may have applied the write, and the restarted process has no record of
/// that.
#[test]
fn a_remote_write_is_not_applied_again_after_its_target_restarts() {
    let mut cluster = Cluster::new();
    let before = revision(&cluster.put(0, "k", "before"));
    let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: true };
    let Response::Joined { node, members } = cluster.execute(0, plain(Body::ChangeMembers(add)))
    else {
        panic!("it is let in")
    };
    let learner = cluster.join(node, members);
    pass(&mut cluster, 400 * MS);
    cluster.run(|cluster| applied(cluster, learner) == applied(cluster, 0));
    cluster.links = Some(Links::new(20 * MS, 12_500_000));
    let id = cluster.submit(learner, put("k", "after"));
    let requests = |cluster: &Cluster| (0..3).find(|at| bulk(cluster, learner, *at) > 0);
    cluster.run(|cluster| requests(cluster).is_some());
    let requested = requests(&cluster).unwrap();
    let done = applied(&cluster, 0).next();
    cluster.run(|cluster| applied(cluster, requested) == done);
    cluster.links.as_mut().unwrap().cut(cluster.now, requested, learner);
    cluster.kill_unheard(requested);
    cluster.start(requested);
    cluster.reconnect(learner, requested);
    cluster.run(|cluster| cluster.responses.contains_key(&id));
    let lost = Response::Error(RequestError::Unknown(UnknownOutcome::OutcomeLost));
    assert!(cluster.responses[&id] == lost, "{:?}", cluster.responses[&id]);
    let next = revision(&cluster.put(learner, "k", "more"));
    assert_eq!(next, Revision(before.0 + 2), "it was done twice");
}

#[test]
fn replication_pauses_while_a_connection_is_full_and_then_resumes() {
    let (mut cluster, leader, at) = far(MS, 12_500_000);
    let peer = cluster.nodes[at].as_ref().unwrap().me;
    let capacity = |free| Event::Capacity { peer, class: Class::Bulk, free };
    cluster.step(leader, capacity(false));
    let before = bulk(&cluster, leader, at);
    for _ in 0..10 {
        revision(&cluster.put(leader, "k", "after"));
    }
    pass(&mut cluster, 100 * MS);
    assert_eq!(bulk(&cluster, leader, at), before);
    assert!(!in_step(&cluster));
    cluster.step(leader, capacity(true));
    cluster.run(in_step);
}

fn larger(name: &str, seed: u64) -> BootOptions {
    BootOptions {
        segment_bytes: 1 << 20,
        checkpoint_bytes: 1 << 20,
        ..harness::options(name, seed)
    }
}

/// Transferring one chunk takes longer than the leader's failure timeout.
#[test]
fn a_checkpoint_is_sent_only_once_over_a_low_bandwidth_link() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    const PAIRS: usize = 400;
    let value: &'static str = "x".repeat(10_000).leak();
    let mut cluster = Cluster::started(larger);
    revision(&cluster.put(0, "k", "before"));
    let lost = (cluster.leader() + 1) % 3;
    let other = (lost + 1) % 3;
    cluster.kill(lost);
    for count in 0..PAIRS {
        revision(&cluster.put(other, format!("key {count}").leak(), value));
    }
    pass(&mut cluster, 1_000 * MS);
    cluster.links = Some(Links::new(10 * MS, 500_000));
    let installed = base::check::Mark::CheckpointInstalled.count();
    cluster.start(lost);
    cluster.run(in_step);
    assert!(base::check::Mark::CheckpointInstalled.count() > installed);
    let links = cluster.links.as_ref().unwrap();
    let classes = [Class::Bulk, Class::Checkpoints];
    let all = (0..3).flat_map(|from| classes.map(|class| links.bytes(from, lost, class)));
    let bytes = all.sum::<usize>();
    let wanted = PAIRS * 10_000;
    assert!(bytes < wanted * 23 / 20, "{bytes} bytes for {wanted}");
}
