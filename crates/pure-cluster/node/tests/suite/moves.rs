//! Tests the points in a shard move at which stale metadata or a lost message could lose a replica.
//! Random schedules rarely hit them.

use crate::harness::{Cluster, plain, put};
use base::{GroupId, KeyspaceId, NodeId};
use consensus::members::Members;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, Event, Request, Response, ServiceResponse};
use node::lane::Lane;
use node::peer::summary::{MessageSummary, What, frame_summary};
use std::time::Duration;

const ORDERS: &str = "orders";

fn lane(cluster: &Cluster, at: usize) -> &Lane {
    &cluster.nodes[at].as_ref().unwrap().lane
}

fn id(cluster: &Cluster, at: usize) -> NodeId {
    cluster.nodes[at].as_ref().unwrap().me
}

/// Creates a keyspace with one shard, and returns its group.
fn create(cluster: &mut Cluster, by: usize, replicas: usize) -> GroupId {
    let new = NewKeyspace {
        name: ORDERS.into(),
        service: ServiceKind::Etcd,
        shards: 1,
        replicas: Some(replicas),
        partition: Partition::default(),
        protocol: None,
    };
    let made = cluster.execute(by, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    let Response::Keyspaces(keyspaces) = made else { panic!("{made:?}") };
    keyspaces[0].shards[0].group
}

fn write(cluster: &mut Cluster, at: usize) {
    let response =
        cluster.execute(at, Request { keyspace: KeyspaceId::named(ORDERS), ..put("k", "v") });
    let done = matches!(&response, Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok());
    assert!(done, "{response:?}");
}

fn change(cluster: &mut Cluster, by: usize, change: KeyspaceChange) {
    let response = cluster.execute(by, plain(Body::ChangeKeyspaces(change)));
    assert!(matches!(response, Response::Keyspaces(_)), "{response:?}");
}

/// Runs for several election timeouts, calling `check` after every event.
fn pass(cluster: &mut Cluster, mut check: impl FnMut(&Cluster)) {
    let end = cluster.now + Duration::from_secs(3);
    cluster.run(|cluster| {
        check(cluster);
        cluster.now >= end
    });
}

/// Returns a three-node cluster with a single-shard keyspace, the shard's group, and the node
/// indexes: the leader first, then the followers, then the rest.
fn sharded(replicas: usize) -> (Cluster, GroupId, [usize; 3]) {
    let mut cluster = Cluster::new();
    let group = create(&mut cluster, 0, replicas);
    write(&mut cluster, 0);
    let mut nodes = [0, 1, 2];
    nodes.sort_by_key(|at| {
        let lane = lane(&cluster, *at);
        (!lane.leads(group), lane.applied(group).is_none())
    });
    (cluster, group, nodes)
}

/// Runs until `done`. For each (node, group) in `lost`, drops that group's consensus messages to
/// that node.
fn run_losing(
    cluster: &mut Cluster,
    lost: &[(usize, GroupId)],
    mut done: impl FnMut(&Cluster) -> bool,
) {
    let loses_next = |cluster: &Cluster| {
        let Some((to, Event::Frame { frame, .. })) = cluster.outgoing.front() else { return false };
        let is_lost = |it: &MessageSummary| {
            matches!(it.what, What::ProtocolMessage(_)) && lost.contains(&(*to, it.group))
        };
        frame_summary(frame).iter().any(is_lost)
    };
    let end = cluster.now + Duration::from_secs(60);
    while !done(cluster) {
        assert!(cluster.now < end, "no progress:{}", cluster.summary());
        cluster.run(|cluster| loses_next(cluster) || done(cluster));
        if loses_next(cluster) {
            cluster.outgoing.pop_front();
        }
    }
}

#[test]
fn stale_metadata_does_not_bring_back_a_replica_that_was_moved_away() {
    let (mut cluster, group, [from, to, _]) = sharded(1);
    let nodes = vec![id(&cluster, to)];
    change(&mut cluster, from, KeyspaceChange::Place { group, nodes });
    cluster.run(|cluster| lane(cluster, to).leads(group));
    // The node learns that the move is complete, but cannot persist that in its log.
    cluster.stalled.insert(from);
    cluster.run(|cluster| lane(cluster, from).applied(group).is_none());
    let complete = lane(&cluster, from).applied(GroupId::METADATA);
    cluster.kill(from);
    cluster.stalled.clear();
    cluster.cut = Some(from);
    cluster.start(from);
    pass(&mut cluster, |cluster| assert_eq!(lane(cluster, from).applied(group), None));
    assert!(lane(&cluster, from).applied(GroupId::METADATA) < complete, "its metadata is stale");
}

#[test]
fn a_leader_with_stale_metadata_does_not_undo_a_move() {
    let (mut cluster, group, [leader, stale, new]) = sharded(2);
    let metadata_leader = |cluster: &Cluster, at| lane(cluster, at).leads(GroupId::METADATA);
    if metadata_leader(&cluster, stale) {
        cluster.cut = Some(stale);
        cluster.run(|cluster| metadata_leader(cluster, leader) || metadata_leader(cluster, new));
        cluster.cut = None;
    }
    let nodes = vec![id(&cluster, stale), id(&cluster, new)];
    let old = id(&cluster, leader);
    let is_moved = |cluster: &Cluster| {
        let members = lane(cluster, stale).members(group).unwrap();
        !members.is_joint() && !members.votes(old) && !members.learns(old)
    };
    let has_leader =
        |cluster: &Cluster| lane(cluster, stale).leads(group) || lane(cluster, new).leads(group);
    let lost = [(stale, GroupId::METADATA)];
    cluster.submit(leader, plain(Body::ChangeKeyspaces(KeyspaceChange::Place { group, nodes })));
    run_losing(&mut cluster, &lost, |cluster| is_moved(cluster) && has_leader(cluster));
    // After a restart, the node reconciles every group with its metadata again.
    cluster.kill(stale);
    cluster.start(stale);
    let end = cluster.now + Duration::from_millis(200);
    run_losing(&mut cluster, &lost, |cluster| cluster.now >= end);
    run_losing(&mut cluster, &lost, has_leader);
    cluster.step(new, Event::Leave);
    run_losing(&mut cluster, &lost, |cluster| lane(cluster, stale).leads(group));
    // Its metadata still assigns the shard to the old node.
    let end = cluster.now + Duration::from_secs(3);
    run_losing(&mut cluster, &lost, |cluster| {
        assert!(is_moved(cluster), "{}", cluster.summary());
        cluster.now >= end
    });
}

#[test]
fn a_departing_leader_keeps_its_replica_until_a_successor_leads() {
    let (mut cluster, group, [from, to, _]) = sharded(1);
    let successor = id(&cluster, to);
    change(&mut cluster, from, KeyspaceChange::Place { group, nodes: vec![successor] });
    let is_final = |members: &Members| !members.is_joint() && members.voters() == [successor];
    cluster.run(|cluster| {
        let status = lane(cluster, from).protocol_status(group).unwrap();
        lane(cluster, from).members(group).is_some_and(is_final) && status.commit == status.last
    });
    assert!(lane(&cluster, from).leads(group));
    // The successor does not learn that the final configuration is committed.
    let end = cluster.now + Duration::from_secs(3);
    run_losing(&mut cluster, &[(to, group)], |cluster| {
        let holds = lane(cluster, from).applied(group).is_some();
        assert!(holds || lane(cluster, to).leads(group), "{}", cluster.summary());
        cluster.now >= end
    });
    cluster.run(|cluster| lane(cluster, from).applied(group).is_none());
    write(&mut cluster, from);
}

#[test]
fn a_shard_keeps_its_voters_while_its_new_node_has_not_registered() {
    let mut cluster = Cluster::new();
    let leads = |cluster: &Cluster| (0..3).find(|at| lane(cluster, *at).leads(GroupId::METADATA));
    cluster.run(|cluster| leads(cluster).is_some());
    let by = leads(&cluster).unwrap();
    let stays = id(&cluster, by);
    let absent = id(&cluster, (by + 1) % 3);
    cluster.kill_unheard((by + 1) % 3);
    change(&mut cluster, by, KeyspaceChange::Drain { node: absent, on: true });
    let group = create(&mut cluster, by, 2);
    change(&mut cluster, by, KeyspaceChange::Drain { node: absent, on: false });
    change(&mut cluster, by, KeyspaceChange::Place { group, nodes: vec![stays, absent] });
    let members = |cluster: &Cluster| lane(cluster, by).members(group).cloned();
    cluster.run(|cluster| members(cluster).is_some_and(|it| it.learns(absent)));
    pass(&mut cluster, |cluster| assert_eq!(members(cluster).unwrap().voters().len(), 2));
}
