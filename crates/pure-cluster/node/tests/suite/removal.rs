//! Tests member removal. Removing a live member never reduces a shard's replica count, and a member
//! only stops when members that it knows confirm its removal.

use crate::harness::Cluster;
use crate::harness::plain;
use base::{GroupId, KeyspaceId, NodeId};
use bytes::Bytes;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, Event, MemberChange, MemberError, Request, Response};
use std::collections::BTreeSet;
use std::time::Duration;

const REPLICAS: usize = 3;

/// Returns a cluster of `nodes` nodes with a sharded keyspace, and the groups of its shards.
fn sharded(nodes: usize) -> (Cluster, Vec<GroupId>) {
    let mut cluster = Cluster::new();
    for at in 3..nodes {
        let peer_urls = vec![format!("http://{at}:2380")];
        let add = plain(Body::ChangeMembers(MemberChange::Add { peer_urls, learner: false }));
        let Response::Joined { node, members } = cluster.execute(0, add) else {
            panic!("it is let in")
        };
        cluster.join(node, members);
        cluster.run(|cluster| {
            let lane = &cluster.nodes[0].as_ref().unwrap().lane;
            lane.members(GroupId::METADATA).is_some_and(|it| it.votes(node) && !it.is_joint())
        });
    }
    let new = NewKeyspace {
        name: "orders".into(),
        service: ServiceKind::Etcd,
        shards: 5,
        replicas: Some(REPLICAS),
        partition: Partition::default(),
        protocol: None,
    };
    let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    let Response::Keyspaces(keyspaces) = made else { panic!("{made:?}") };
    let groups: Vec<GroupId> = keyspaces[0].shards.iter().map(|shard| shard.group).collect();
    cluster.run(|cluster| groups.iter().all(|group| copies(cluster, *group) == Some(REPLICAS)));
    (cluster, groups)
}

/// Returns the number of voters of a shard, according to its leader.
fn copies(cluster: &Cluster, group: GroupId) -> Option<usize> {
    let leader = cluster.nodes.iter().flatten().find(|node| node.lane.leads(group))?;
    let members = leader.lane.members(group)?;
    (!members.is_joint()).then(|| members.voters().len())
}

fn id(cluster: &Cluster, at: usize) -> NodeId {
    cluster.nodes[at].as_ref().unwrap().me
}

fn removal(node: NodeId) -> Request {
    plain(Body::ChangeMembers(MemberChange::Remove(node)))
}

/// Retries a removal until the node is no longer a member, as clients do. Returns the responses
/// seen along the way.
pub(crate) fn remove(cluster: &mut Cluster, by: usize, node: NodeId) -> BTreeSet<String> {
    let mut heard = BTreeSet::new();
    let mut tries = 0;
    loop {
        match cluster.execute(by, removal(node)) {
            Response::Members(members) => {
                assert!(members.iter().all(|member| member.id != node));
                return heard;
            }
            other => heard.insert(format!("{other:?}")),
        };
        let later = cluster.now + Duration::from_millis(100);
        cluster.run(|cluster| cluster.now >= later);
        tries += 1;
        assert!(tries < 100, "{node} stays: {heard:?}{}", cluster.summary());
    }
}

#[test]
fn removing_two_members_in_turn_never_reduces_the_replica_count_of_a_shard() {
    let (mut cluster, groups) = sharded(5);
    for at in [3, 4] {
        let node = id(&cluster, at);
        let done = &mut false;
        while !*done {
            let request = cluster.submit(0, removal(node));
            cluster.run(|cluster| {
                for group in &groups {
                    let fewer = copies(cluster, *group).is_some_and(|count| count < REPLICAS);
                    assert!(!fewer, "{group} has lost a copy:{}", cluster.summary());
                }
                cluster.responses.contains_key(&request)
            });
            *done = matches!(cluster.responses[&request], Response::Members(_));
        }
        cluster.run(|cluster| cluster.removed.contains(&at));
    }
    assert!(groups.iter().all(|group| copies(&cluster, *group) == Some(REPLICAS)));
}

#[test]
fn a_removal_resumes_on_another_node_after_the_metadata_leader_crashes() {
    let (mut cluster, groups) = sharded(4);
    let node = id(&cluster, 3);
    let leads = |cluster: &Cluster, at: usize| {
        cluster.nodes[at].as_ref().is_some_and(|it| it.lane.leads(GroupId::METADATA))
    };
    let leader = (0..4).find(|at| leads(&cluster, *at)).unwrap();
    cluster.submit(leader, removal(node));
    let end = cluster.now + Duration::from_millis(200);
    cluster.run(|cluster| cluster.now >= end);
    // Kill the node that both received the request and leads the metadata group.
    cluster.kill(leader);
    let by = (0..3).find(|at| *at != leader).unwrap();
    if leader != 3 {
        cluster.start(leader);
    }
    remove(&mut cluster, by, node);
    cluster.run(|cluster| groups.iter().all(|group| copies(cluster, *group) == Some(REPLICAS)));
}

#[test]
fn a_removal_is_rejected_if_too_few_nodes_remain_for_the_replicas() {
    let (mut cluster, _) = sharded(3);
    let node = id(&cluster, 2);
    let response = cluster.execute(0, removal(node));
    assert_eq!(response, Response::Unchanged(MemberError::TooFewHolders));
}

#[test]
fn undraining_a_member_cancels_its_pending_removal() {
    let (mut cluster, groups) = sharded(4);
    let node = id(&cluster, 3);
    // The member's shards cannot move while another node is partitioned.
    cluster.cut = Some(1);
    let request = cluster.submit(0, removal(node));
    let undrain = plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on: false }));
    let end = cluster.now + Duration::from_millis(300);
    cluster.run(|cluster| cluster.now >= end);
    assert!(
        !cluster.responses.contains_key(&request),
        "its shards are there: {:?}",
        cluster.responses
    );
    cluster.execute(0, undrain);
    cluster.run(|cluster| cluster.responses.contains_key(&request));
    assert_eq!(cluster.responses[&request], Response::Unchanged(MemberError::DrainCancelled));
    cluster.cut = None;
    cluster.run(|cluster| groups.iter().all(|group| copies(cluster, *group) == Some(REPLICAS)));
}

#[test]
fn a_dead_member_is_removed_without_waiting_for_a_drain() {
    let (mut cluster, _) = sharded(4);
    let dead = id(&cluster, 3);
    let other = id(&cluster, 2);
    cluster.kill(3);
    assert_eq!(remove(&mut cluster, 0, dead), BTreeSet::new(), "the first answer is yes");
    // Too few members would remain after another removal.
    assert_eq!(cluster.execute(0, removal(other)), Response::Unchanged(MemberError::TooFewHolders));
}

/// Returns two nodes, other than the first, that have a shard in common.
fn two_holders(cluster: &Cluster, groups: &[GroupId]) -> (usize, usize) {
    let holds = |at: usize| {
        let lane = &cluster.nodes[at].as_ref().unwrap().lane;
        groups.iter().filter(|group| lane.applied(**group).is_some()).collect::<BTreeSet<_>>()
    };
    let pairs = (1..5).flat_map(|one| (1..one).map(move |other| (one, other)));
    { pairs }.find(|(one, other)| !holds(*one).is_disjoint(&holds(*other))).unwrap()
}

/// Regression test: a briefly busy replica was considered lost, so the removal was rejected.
#[test]
fn the_removal_of_a_dead_member_waits_for_another_replica_that_is_slow() {
    let (mut cluster, groups) = sharded(5);
    let (dead, late) = two_holders(&cluster, &groups);
    let node = id(&cluster, dead);
    let pass = |cluster: &mut Cluster, millis| {
        let end = cluster.now + Duration::from_millis(millis);
        cluster.run(|cluster| cluster.now >= end);
    };
    cluster.kill(dead);
    pass(&mut cluster, 3000);
    cluster.cut = Some(late);
    pass(&mut cluster, 300);
    let request = cluster.submit(0, removal(node));
    pass(&mut cluster, 100);
    assert_eq!(cluster.responses.get(&request), None);
    cluster.cut = None;
    cluster.run(|cluster| cluster.responses.contains_key(&request));
    assert!(
        matches!(cluster.responses[&request], Response::Members(_)),
        "{:?}",
        cluster.responses[&request]
    );
}

#[test]
fn a_dead_member_is_not_removed_while_one_of_its_shards_has_no_quorum() {
    let (mut cluster, groups) = sharded(5);
    let (one, other) = two_holders(&cluster, &groups);
    let node = id(&cluster, one);
    cluster.kill(one);
    cluster.kill(other);
    let response = cluster.execute(0, removal(node));
    assert_eq!(response, Response::Unchanged(MemberError::NoMajority));
    cluster.start(other);
    remove(&mut cluster, 0, node);
    cluster.run(|cluster| groups.iter().all(|group| copies(cluster, *group) == Some(REPLICAS)));
}

/// Returns a frame with the removal notices that the leaders of both groups would send to a removed
/// node.
fn removal_notices(nonce: Option<u64>) -> Bytes {
    let mut frame = vec![1, 0];
    for group in [GroupId::METADATA, GroupId::DEFAULT] {
        let mut body = vec![u8::try_from(group.0).unwrap(), 1];
        body.extend([0; 8]);
        body.extend(nonce.into_iter().flat_map(u64::to_le_bytes));
        frame.push(19);
        frame.extend(u32::try_from(body.len()).unwrap().to_le_bytes());
        frame.extend(body);
    }
    frame.into()
}

#[test]
fn a_forged_removal_notice_does_not_stop_a_member() {
    let mut cluster = Cluster::new();
    cluster.put(0, "key", "value");
    for nonce in [None, Some(0), Some(7)] {
        for from in [id(&cluster, 0), id(&cluster, 1), NodeId(99)] {
            cluster.step(2, Event::Frame { from, frame: removal_notices(nonce) });
        }
        let end = cluster.now + Duration::from_secs(2);
        cluster.run(|cluster| cluster.now >= end);
    }
    assert_eq!(cluster.removed, []);
    cluster.put(2, "key", "value");
    // A node that really was removed is notified, and trusts the members that it knows.
    let node = id(&cluster, 2);
    remove(&mut cluster, 0, node);
    cluster.run(|cluster| cluster.removed == [2]);
}

/// A deleted shard has no replicas left that could confirm that it no longer needs the member.
#[test]
fn a_removed_member_stops_even_if_its_shards_were_deleted_in_the_meantime() {
    let (mut cluster, groups) = sharded(4);
    let here = |cluster: &Cluster, at: usize| {
        let lane = &cluster.nodes[at].as_ref().unwrap().lane;
        groups.iter().any(|group| lane.members(*group).is_some())
    };
    cluster.run(|cluster| here(cluster, 3));
    let node = id(&cluster, 3);
    cluster.cut = Some(3);
    remove(&mut cluster, 0, node);
    let delete = KeyspaceChange::Remove(KeyspaceId::named("orders"));
    let deleted = cluster.execute(0, plain(Body::ChangeKeyspaces(delete)));
    assert!(matches!(deleted, Response::Keyspaces(_)), "{deleted:?}");
    cluster.run(|cluster| (0..3).all(|at| !here(cluster, at)));
    cluster.cut = None;
    cluster.run(|cluster| cluster.removed.contains(&3));
}
