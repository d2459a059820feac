//! Tests membership changes while the cluster is serving. A new node receives the data and then a
//! vote, and a removed node learns of its removal.

use crate::harness::{Cluster, get, options, plain, revision};
use base::{GroupId, NodeId};
use etcd::OpResult;
use model::Unavailable;
use node::event::{
    Body, Consistency, Event, Member, MemberChange, MemberError, RequestError, Response,
    ServiceResponse, StateQuery,
};
use node::lane::boot::BootOptions;
use std::time::Duration;

fn add(cluster: &mut Cluster, at: usize, learner: bool) -> (NodeId, Vec<Member>) {
    let name = ["d", "e", "f"][cluster.nodes.len() - 3];
    let peer_urls = vec![format!("http://{name}:2380")];
    match cluster.execute(at, plain(Body::ChangeMembers(MemberChange::Add { peer_urls, learner })))
    {
        Response::Joined { node, members } => (node, members),
        other => panic!("not let in: {other:?}"),
    }
}

/// Adds and starts a node. Returns its index.
fn join(cluster: &mut Cluster, at: usize) -> usize {
    let (me, members) = add(cluster, at, false);
    cluster.join(me, members)
}

fn change(cluster: &mut Cluster, at: usize, change: MemberChange) -> Response {
    cluster.execute(at, plain(Body::ChangeMembers(change)))
}

fn id(cluster: &Cluster, at: usize) -> NodeId {
    cluster.nodes[at].as_ref().unwrap().me
}

/// Waits until all of these nodes agree that they are exactly the voters of both groups.
fn until_voters(cluster: &mut Cluster, all: &[usize]) {
    let mut ids: Vec<NodeId> = all.iter().map(|at| id(cluster, *at)).collect();
    ids.sort_unstable();
    cluster.run(|cluster| {
        let agrees = |at: &usize, group| {
            let members = cluster.nodes[*at].as_ref().unwrap().lane.members(group).unwrap();
            !members.is_joint() && members.voters() == ids
        };
        all.iter().all(|at| agrees(at, GroupId::METADATA) && agrees(at, GroupId::DEFAULT))
    });
}

#[test]
fn a_joining_node_receives_the_data_and_becomes_a_voter() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "1"));
    let d = join(&mut cluster, 0);
    until_voters(&mut cluster, &[0, 1, 2, d]);
    cluster.run(|it| it.notes.contains(&(d, node::event::Note::Ready)));
    assert_eq!(cluster.get(d, "k").as_deref(), Some(&b"1"[..]));
    // With four voters and one of them down, the new node is needed for a majority.
    let first = cluster.leader();
    let second = (0..3).find(|at| *at != first).unwrap();
    cluster.kill(second);
    revision(&cluster.put(d, "k", "2"));
    let Response::Members(members) =
        cluster.execute(d, plain(Body::Read(StateQuery::Members)).with(Consistency::LINEARIZABLE))
    else {
        panic!("no members")
    };
    let me = id(&cluster, d);
    let shown = members.iter().find(|member| member.id == me).unwrap();
    assert_eq!((shown.name.as_str(), shown.role), ("d", metadata::member::Role::Voter));
    assert_eq!(shown.client_urls, ["http://d:2379"]);
}

/// A node without data must return the same results as the others, and its later results must never
/// be older.
#[test]
fn a_joining_node_forwards_requests_and_serves_no_stale_reads() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "1"));
    let d = join(&mut cluster, 0);
    let me = id(&cluster, d);
    let votes = |cluster: &Cluster| {
        let lane = &cluster.nodes[d].as_ref().unwrap().lane;
        lane.members(GroupId::DEFAULT).is_some_and(|members| members.votes(me))
    };
    revision(&cluster.put(d, "k", "2"));
    assert!(!votes(&cluster), "it waited:{}", cluster.summary());
    for _ in 0..20 {
        let Response::Service(ServiceResponse::Etcd(reply)) =
            cluster.execute(d, get("k", Consistency::EVENTUAL))
        else {
            panic!("no reply")
        };
        let Ok(OpResult::Range(found)) = reply.result else { panic!("no range") };
        assert_eq!(found.kvs[0].value, "2");
        let until = cluster.now + Duration::from_millis(20);
        cluster.run(|cluster| cluster.now >= until);
    }
    assert!(votes(&cluster), "it was looked at before and after");
}

#[test]
fn a_joining_node_receives_state_that_is_only_in_a_checkpoint() {
    let mut cluster = Cluster::started(|name, seed| BootOptions {
        checkpoint_bytes: 500,
        held_bytes: 500,
        ..options(name, seed)
    });
    for _ in 0..200 {
        revision(&cluster.put(0, "k", "a value of some length, so that there is a checkpoint"));
    }
    let d = join(&mut cluster, 1);
    until_voters(&mut cluster, &[0, 1, 2, d]);
    assert!(cluster.get(d, "k").is_some());
    let state = |at: usize| cluster.nodes[at].as_ref().unwrap().lane.state_hash(GroupId::DEFAULT);
    assert_eq!(state(0), state(d));
}

#[test]
fn data_survives_the_replacement_of_every_member() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "1"));
    for old in 0..3 {
        let new = join(&mut cluster, old);
        let gone = id(&cluster, old);
        let through = if old == 0 { 1 } else { new };
        let all: Vec<usize> = (old..=new).collect();
        until_voters(&mut cluster, &all);
        let left = change(&mut cluster, through, MemberChange::Remove(gone));
        assert!(matches!(left, Response::Members(_)), "{left:?}");
        cluster.run(|cluster| cluster.removed.contains(&old));
        until_voters(&mut cluster, &all[1..]);
    }
    assert_eq!(cluster.get(4, "k").as_deref(), Some(&b"1"[..]));
    assert_eq!(revision(&cluster.put(5, "k", "2")).0, 3);
    // Restart all nodes from their disks.
    let mut names = Vec::new();
    for at in 3..6 {
        cluster.kill(at);
        names.push(at);
    }
    names.iter().for_each(|at| cluster.start(*at));
    assert_eq!(cluster.get(3, "k").as_deref(), Some(&b"2"[..]));
}

#[test]
fn a_dead_node_is_replaced() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "1"));
    // Pick a node that leads no group, because a write to a crashed leader has an unknown outcome.
    let leads = |at: &usize| {
        let lane = &cluster.nodes[*at].as_ref().unwrap().lane;
        lane.leads(GroupId::METADATA) || lane.leads(GroupId::DEFAULT)
    };
    let dead = (0..3).find(|at| !leads(at)).unwrap();
    let [one, two] = [(dead + 1) % 3, (dead + 2) % 3];
    let gone = id(&cluster, dead);
    cluster.kill(dead);
    let left = change(&mut cluster, one, MemberChange::Remove(gone));
    assert!(matches!(left, Response::Members(_)), "{left:?}");
    until_voters(&mut cluster, &[one, two]);
    let d = join(&mut cluster, one);
    until_voters(&mut cluster, &[one, two, d]);
    cluster.kill(one);
    revision(&cluster.put(two, "k", "2"));
    // The dead node restarts and learns that it has been replaced.
    cluster.start(dead);
    cluster.run(|cluster| cluster.removed == [dead]);
    assert_eq!(cluster.get(d, "k").as_deref(), Some(&b"2"[..]));
}

#[test]
fn a_node_rejoins_after_its_original_peers_were_replaced_while_it_was_down() {
    let mut cluster = Cluster::new();
    let b = id(&cluster, 1);
    let c = id(&cluster, 2);
    revision(&cluster.put(0, "k", "1"));
    let d = join(&mut cluster, 0);
    until_voters(&mut cluster, &[0, 1, 2, d]);
    cluster.kill(0);
    let e = join(&mut cluster, 1);
    cluster.run(|cluster| {
        let lane = &cluster.nodes[e].as_ref().unwrap().lane;
        lane.members(GroupId::DEFAULT).unwrap().votes(cluster.nodes[e].as_ref().unwrap().me)
    });
    for gone in [b, c] {
        let left = change(&mut cluster, d, MemberChange::Remove(gone));
        assert!(matches!(left, Response::Members(_)), "{left:?}");
        if gone == b {
            cluster.run(|cluster| cluster.removed == [1]);
            // One of three nodes is down, so each removed member must be replaced before the next
            // removal.
        }
    }
    cluster.start(0);
    until_voters(&mut cluster, &[0, d, e]);
    assert_eq!(cluster.get(0, "k").as_deref(), Some(&b"1"[..]));
}

#[test]
fn a_learner_has_no_vote_until_it_is_promoted() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "1"));
    let (me, members) = add(&mut cluster, 0, true);
    let early = change(&mut cluster, 0, MemberChange::Promote(me));
    assert_eq!(early, Response::Error(RequestError::Unavailable(Unavailable::LearnerBehind)));
    let d = cluster.join(me, members);
    assert_eq!(cluster.get(d, "k").as_deref(), Some(&b"1"[..]), "it serves");
    let learns = |cluster: &Cluster| {
        let lane = &cluster.nodes[0].as_ref().unwrap().lane;
        lane.members(GroupId::DEFAULT).unwrap().learns(me)
    };
    cluster.run(learns);
    let end = cluster.now + std::time::Duration::from_secs(3);
    cluster.run(|cluster| cluster.now > end);
    assert!(learns(&cluster), "nobody has promoted it");
    let promoted = change(&mut cluster, 1, MemberChange::Promote(me));
    assert!(matches!(promoted, Response::Members(_)), "{promoted:?}");
    until_voters(&mut cluster, &[0, 1, 2, d]);
    let again = change(&mut cluster, 1, MemberChange::Promote(me));
    assert_eq!(again, Response::Unchanged(MemberError::NotLearner));
}

#[test]
fn removing_an_unknown_member_or_one_needed_for_quorum_is_rejected() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "1"));
    let b = id(&cluster, 1);
    let c = id(&cluster, 2);
    let leader = cluster.leader();
    // One of three nodes is unresponsive, and both of the remaining two would be needed for a
    // quorum.
    let unresponsive = (0..3).find(|at| *at != leader).unwrap();
    let other = (0..3).find(|at| *at != leader && *at != unresponsive).unwrap();
    let other = id(&cluster, other);
    cluster.kill(unresponsive);
    let end = cluster.now + std::time::Duration::from_secs(2);
    cluster.run(|cluster| cluster.now > end);
    let rejected = change(&mut cluster, leader, MemberChange::Remove(other));
    assert_eq!(rejected, Response::Error(RequestError::Unavailable(Unavailable::AtRisk)));
    revision(&cluster.put(leader, "k", "2"));
    let unknown = change(&mut cluster, leader, MemberChange::Remove(NodeId(5)));
    assert_eq!(unknown, Response::Unchanged(MemberError::Unknown));
    assert_ne!(b, c);
    cluster.start(unresponsive);
    cluster.step(unresponsive, Event::Timeout);
    assert!(cluster.get(unresponsive, "k").is_some());
}

/// Regression test: the removal was accepted, and the joint configuration then needed the hung
/// voter.
#[test]
fn a_live_voter_is_not_removed_right_after_another_voter_hangs() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    crate::scaling::wait(&mut cluster, Duration::from_secs(1));
    let leader = cluster.leader();
    cluster.kill_unheard((leader + 1) % 3);
    crate::scaling::wait(&mut cluster, Duration::from_millis(10));
    let live = id(&cluster, (leader + 2) % 3);
    let response = change(&mut cluster, leader, MemberChange::Remove(live));
    assert_eq!(response, Response::Error(Unavailable::AtRisk.into()));
    revision(&cluster.put(leader, "k", "1"));
}
