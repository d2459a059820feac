//! Tests a node that is removed from a shard and later added back. Its new replica has none of the
//! entries that the old one acknowledged, so replicas that still list it as a voter must not count
//! it.

use crate::harness::{Cluster, plain, put};
use base::{GroupId, KeyspaceId};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, MemberChange, Request, Response, ServiceResponse};
use std::time::Duration;

const ORDERS: &str = "orders";

/// Returns a cluster of four nodes.
fn four() -> Cluster {
    let mut cluster = Cluster::new();
    let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: false };
    let Response::Joined { node, members } = cluster.execute(0, plain(Body::ChangeMembers(add)))
    else {
        panic!("it is let in")
    };
    let fourth = cluster.join(node, members);
    cluster.run(|cluster| {
        let lane = &cluster.nodes[fourth].as_ref().unwrap().lane;
        lane.members(GroupId::METADATA).is_some_and(|it| it.votes(node) && !it.is_joint())
    });
    cluster
}

/// Returns a four-node cluster with a shard that has three replicas and contains a write.
fn sharded() -> (Cluster, GroupId) {
    let mut cluster = four();
    let new = NewKeyspace {
        name: ORDERS.into(),
        service: ServiceKind::Etcd,
        shards: 1,
        replicas: Some(3),
        partition: Partition::default(),
        protocol: None,
    };
    let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    let Response::Keyspaces(keyspaces) = made else { panic!("{made:?}") };
    let group = keyspaces[0].shards[0].group;
    write(&mut cluster, 0, "first");
    (cluster, group)
}

/// Drains a node, or undrains it if `on` is false.
fn drain(cluster: &mut Cluster, by: usize, at: usize, on: bool) {
    let node = cluster.nodes[at].as_ref().unwrap().me;
    let done =
        cluster.execute(by, plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on })));
    assert!(matches!(done, Response::Keyspaces(_)), "{done:?}");
}

fn write(cluster: &mut Cluster, at: usize, key: &'static str) {
    let keyspace = KeyspaceId::named(ORDERS);
    let response = cluster.execute(at, Request { keyspace, ..put(key, "v") });
    assert!(
        matches!(&response, Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok()),
        "{response:?}"
    );
}

#[test]
fn a_re_added_empty_replica_does_not_help_elect_a_stale_leader() {
    let (mut cluster, group) = sharded();
    let holds =
        |cluster: &Cluster, at: usize| cluster.nodes[at].as_ref().unwrap().lane.applied(group);
    let leads = |cluster: &Cluster, at: usize| {
        cluster.nodes[at].as_ref().is_some_and(|it| it.lane.leads(group))
    };
    let leader = (0..4).find(|at| leads(&cluster, *at)).unwrap();
    let spare = (0..4).find(|at| holds(&cluster, *at).is_none()).unwrap();
    let others: Vec<usize> = (0..4).filter(|at| ![leader, spare].contains(at)).collect();
    let late = others[0];
    let remote_lease = others[1];

    // While one replica is partitioned, remove another, write without both of them, and add the
    // removed one back.
    cluster.cut = Some(late);
    drain(&mut cluster, leader, remote_lease, true);
    cluster.run(|cluster| holds(cluster, remote_lease).is_none());
    write(&mut cluster, leader, "second");
    drain(&mut cluster, leader, remote_lease, false);
    drain(&mut cluster, leader, spare, true);
    cluster.run(|cluster| holds(cluster, remote_lease).is_some());

    // Isolate these two before the returning replica has any data. The partitioned replica has not
    // seen any of the membership changes.
    cluster.kill(leader);
    cluster.kill(spare);
    cluster.cut = None;
    let end = cluster.now + Duration::from_secs(10);
    cluster.run(|cluster| {
        assert!(!leads(cluster, late), "without what was acknowledged:{}", cluster.summary());
        cluster.now >= end
    });
    cluster.start(leader);
    cluster.start(spare);
    write(&mut cluster, late, "third");
}

#[test]
fn a_node_forwards_writes_while_its_new_replica_is_catching_up() {
    let (mut cluster, group) = sharded();
    let holds =
        |cluster: &Cluster, at: usize| cluster.nodes[at].as_ref().unwrap().lane.applied(group);
    let spare = (0..4).find(|at| holds(&cluster, *at).is_none()).unwrap();
    let others: Vec<usize> = (0..4).filter(|at| *at != spare).collect();
    drain(&mut cluster, spare, others[0], true);
    cluster.run(|cluster| holds(cluster, spare).is_some());
    // The new replica is still catching up, and the write must not wait for it.
    write(&mut cluster, spare, "second");
    let members = |cluster: &Cluster| {
        let node = cluster.nodes[spare].as_ref().unwrap();
        node.lane.members(group).is_some_and(|members| members.votes(node.me))
    };
    assert!(!members(&cluster), "it waited:{}", cluster.summary());
    cluster.run(members);
    write(&mut cluster, spare, "third");
}
