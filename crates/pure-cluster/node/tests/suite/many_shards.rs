//! Tests that large numbers of shards are created, read and moved in batches. All times are
//! simulated, so they are exact.

use crate::harness::{Cluster, get, options, plain, put, result, revision};
use base::limits::MOVES_MAX;
use base::{GroupId, KeyspaceId};
use etcd::{KeyRange, OpResult, Query, RangeQuery, RangeResult};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind, Shard};
use model::UnknownOutcome;
use node::event::{Body, Consistency, MemberChange, Request, Response, StateQuery};
use node::lane::Lane;
use std::time::Duration;

const NAME: &str = "many";

fn election_timeout() -> Duration {
    options("a", 1).timing.election
}

fn lane(cluster: &Cluster, at: usize) -> &Lane {
    &cluster.nodes[at].as_ref().unwrap().lane
}

fn position(cluster: &Cluster, node: base::NodeId) -> usize {
    cluster.nodes.iter().position(|it| it.as_ref().is_some_and(|it| it.me == node)).unwrap()
}

fn sharded(request: Request) -> Request {
    Request { keyspace: KeyspaceId::named(NAME), ..request }
}

fn four_nodes() -> Cluster {
    let mut cluster = Cluster::new();
    let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: false };
    let added = cluster.execute(0, plain(Body::ChangeMembers(add)));
    let Response::Joined { node, members } = added else { panic!("{added:?}") };
    let at = cluster.join(node, members);
    cluster.run(|cluster| {
        let members = lane(cluster, at).members(GroupId::METADATA);
        members.is_some_and(|it| it.votes(node) && !it.is_joint())
    });
    cluster
}

fn create(cluster: &mut Cluster, shards: usize) -> Vec<Shard> {
    let name = NAME.into();
    let service = ServiceKind::Etcd;
    let partition = Partition::default();
    let new = NewKeyspace { name, service, shards, replicas: None, partition, protocol: None };
    let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    let Response::Keyspaces(mut all) = made else { panic!("{made:?}") };
    all.remove(0).shards
}

fn shards(cluster: &mut Cluster) -> Vec<Shard> {
    let list = plain(Body::Read(StateQuery::Keyspaces)).with(Consistency::EVENTUAL);
    let Response::Keyspaces(mut all) = cluster.execute(0, list) else { panic!("no list") };
    all.remove(0).shards
}

fn is_led_as_planned(cluster: &Cluster, shards: &[Shard]) -> bool {
    shards.iter().all(|it| lane(cluster, position(cluster, it.leader)).leads(it.group))
}

fn is_quiescent(cluster: &Cluster) -> bool {
    let mut lanes = cluster.nodes.iter().flatten().map(|it| &it.lane);
    lanes.all(|it| {
        it.quiescent() == it.local_shards().filter(|it| *it > GroupId::DEFAULT).count() + 2
    })
}

fn range(response: Response) -> RangeResult {
    let OpResult::Range(found) = result(response) else { panic!("no range") };
    found
}

#[test]
fn new_shards_get_their_planned_leaders_within_an_election_timeout_and_survive_a_restart() {
    let mut cluster = four_nodes();
    let shards = create(&mut cluster, 200);
    let start = cluster.now;
    cluster.run(|cluster| is_led_as_planned(cluster, &shards));
    assert!(cluster.now.since(start) < election_timeout(), "{:?}", cluster.now.since(start));
    let held: Vec<_> = lane(&cluster, 0).local_shards().collect();
    cluster.kill(0);
    cluster.start(0);
    assert_eq!(lane(&cluster, 0).local_shards().collect::<Vec<_>>(), held);
    assert!(!lane(&cluster, 0).is_under_repair());
}

#[test]
fn replicas_that_hit_a_full_disk_are_created_once_space_is_freed() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "v"));
    let used = cluster.disks[2].used();
    cluster.disks[2].limit(Some(used));
    let shards = create(&mut cluster, 40);
    let held = |cluster: &Cluster| {
        shards.iter().filter(|it| lane(cluster, 2).applied(it.group).is_some()).count()
    };
    let end = cluster.now + election_timeout();
    cluster.run(|cluster| cluster.now >= end);
    assert_eq!(held(&cluster), 0);
    cluster.disks[2].limit(None);
    cluster.run(|cluster| held(cluster) == shards.len());
}

#[test]
fn a_range_over_quiescent_shards_wakes_none() {
    let mut cluster = four_nodes();
    create(&mut cluster, 12);
    for number in 10..50 {
        revision(&cluster.execute(0, sharded(put(&format!("k{number}"), "v"))));
    }
    cluster.run(is_quiescent);
    let query = RangeQuery { limit: 1, ..RangeQuery::of(KeyRange::From("k".into())) };
    let request = sharded(plain(Body::Read(Query::Range(query).into())));
    for (at, level) in
        (0..4).flat_map(|at| [(at, Consistency::LINEARIZABLE), (at, Consistency::EVENTUAL)])
    {
        let id = cluster.submit(at, request.clone().with(level));
        cluster.run(|cluster| cluster.responses.contains_key(&id));
        let found = range(cluster.responses[&id].clone());
        assert_eq!((&*found.kvs[0].key, found.kvs.len(), found.count), (&b"k10"[..], 1, 40));
        assert_eq!(cluster.served[&id].other_shards.len(), 11);
        assert!(is_quiescent(&cluster));
    }
}

#[test]
fn a_quiescent_replica_that_missed_a_write_serves_no_stale_value() {
    let query = Query::Range(RangeQuery::of(KeyRange::From("k".into())));
    let reads = [get("k", Consistency::LINEARIZABLE), plain(Body::Read(query.into()))];
    // Either the peers respond that the group has moved on, or they never receive the replica's
    // query.
    for (read, is_heard) in reads.iter().flat_map(|read| [(read, true), (read, false)]) {
        let mut cluster = Cluster::new();
        create(&mut cluster, 6);
        let id = cluster.submit(0, sharded(put("k", "old")));
        cluster.run(|cluster| cluster.responses.contains_key(&id) && is_quiescent(cluster));
        let group = cluster.served[&id].group;
        let leader = (0..3).find(|at| lane(&cluster, *at).leads(group)).unwrap();
        let stale = (leader + 1) % 3;
        cluster.cut = Some(stale);
        revision(&cluster.execute(leader, sharded(put("k", "new"))));
        assert_eq!(lane(&cluster, stale).quiescent(), 8);
        cluster.cut = cluster.cut.filter(|_| !is_heard);
        let id = cluster.submit(stale, sharded(read.clone()));
        cluster.cut = None;
        cluster.run(|cluster| cluster.responses.contains_key(&id));
        assert_eq!(range(cluster.responses[&id].clone()).kvs[0].value, "new");
    }
}

/// Regression test: the write waited for the full five-second request timeout.
#[test]
fn a_remote_write_to_a_partitioned_leader_fails_soon_after_the_failover() {
    let mut cluster = four_nodes();
    let shard = create(&mut cluster, 1).remove(0);
    let holders: Vec<_> = shard.nodes.iter().map(|it| position(&cluster, *it)).collect();
    let outside = (0..4).find(|at| !holders.contains(at)).unwrap();
    revision(&cluster.execute(outside, sharded(put("k", "v"))));
    cluster.cut = Some(position(&cluster, shard.leader));
    let start = cluster.now;
    let lost = cluster.execute(outside, sharded(put("k", "w")));
    assert_eq!(lost, Response::Error(UnknownOutcome::OutcomeLost.into()));
    revision(&cluster.execute(outside, sharded(put("k", "w"))));
    assert!(cluster.now.since(start) < election_timeout() * 3 / 2);
}

/// Drains the fourth node. Returns the maximum number of concurrent shard moves, and the duration
/// of the drain.
fn drain(cluster: &mut Cluster) -> (usize, Duration) {
    let node = cluster.nodes[3].as_ref().unwrap().me;
    let start = cluster.now;
    cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on: true })));
    let mut most = 0;
    loop {
        let shards = shards(cluster);
        most = most.max(shards.iter().filter(|it| it.moving).count());
        if shards.iter().all(|it| it.since(node).is_none()) {
            return (most, cluster.now.since(start));
        }
        assert!(cluster.now.since(start) < Duration::from_secs(60), "{most} at most");
        let before = cluster.now;
        cluster.run(|cluster| cluster.now > before);
    }
}

#[test]
fn small_shards_move_many_at_a_time() {
    let mut cluster = four_nodes();
    let shards = create(&mut cluster, 80);
    cluster.run(|cluster| is_led_as_planned(cluster, &shards));
    let (most, took) = drain(&mut cluster);
    assert_eq!(most, 60);
    assert!(took < election_timeout() * 3, "{took:?}");
}

#[test]
fn large_shards_move_few_at_a_time() {
    let mut cluster = four_nodes();
    let mut left = create(&mut cluster, 8);
    let value = "v".repeat(300 << 10);
    for number in 0.. {
        let id = cluster.submit(0, sharded(put(&format!("k{number}"), &value)));
        cluster.run(|cluster| cluster.responses.contains_key(&id));
        left.retain(|it| it.group != cluster.served[&id].group);
        if left.is_empty() {
            break;
        }
    }
    cluster.run(is_quiescent);
    assert_eq!(drain(&mut cluster).0, MOVES_MAX);
}
