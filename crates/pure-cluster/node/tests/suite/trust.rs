//! Tests that a peer is only trusted while it is a member.
//!
//! In 0.2.0, a removed member that kept sending messages could still read and write as root, and so
//! could any ID that it had announced.

use crate::harness::{Cluster, get, plain};
use crate::scaling::wait;
use base::{GroupId, NodeId};
use model::Consistency;
use node::event::{Body, Event, MemberChange, Note};
use node::peer::forge;
use std::time::Duration;

const ALIAS: NodeId = NodeId(0xa11a5);
const MARKER: u64 = 0x5eed_bad0_5eed_bad0;

/// Repeatedly announces [`ALIAS`] and requests a key from the first node. Returns true if that node
/// responds.
fn is_served(cluster: &mut Cluster, from: NodeId, ticks: u64) -> bool {
    cluster.traffic = Some(Vec::new());
    for _ in 0..ticks {
        let read = get("secret", Consistency::EVENTUAL);
        let request = forge::request(&read, MARKER, cluster.now.0).unwrap();
        for frame in [forge::announcement(ALIAS, "http://alias:2380".into()), request] {
            cluster.step(0, Event::Frame { from, frame });
        }
        wait(cluster, Duration::from_millis(50));
    }
    let traffic = cluster.traffic.take().unwrap();
    traffic.iter().any(|frame| frame.windows(8).any(|it| it == MARKER.to_le_bytes()))
}

/// Kills a member and then removes it, so that the forged frames are the only ones with its ID.
fn remove_last(cluster: &mut Cluster) -> NodeId {
    let last = cluster.nodes.len() - 1;
    let id = cluster.nodes[last].as_ref().unwrap().me;
    assert!(is_served(cluster, id, 4), "a member may forward requests");
    cluster.kill(last);
    cluster.put(0, "secret", "value");
    cluster.execute(0, plain(Body::ChangeMembers(MemberChange::Remove(id))));
    wait(cluster, Duration::from_secs(2));
    id
}

#[test]
fn a_removed_member_that_keeps_sending_is_ignored_and_reported_once() {
    let mut cluster = Cluster::new();
    cluster.put(0, "secret", "value");
    let removed = remove_last(&mut cluster);
    assert!(!is_served(&mut cluster, removed, 600));
    let is_report = |it: &&(usize, Note)| matches!(it.1, Note::RemovedMemberActive { node, .. } if node == removed);
    assert_eq!(cluster.notes.iter().filter(is_report).count(), 1);
}

/// Makes `from` forward a copy of a put to the leader. Returns true if the leader appends it.
fn can_write(cluster: &mut Cluster, from: NodeId) -> bool {
    cluster.put(0, "secret", "value");
    let leader = cluster.leader();
    let status = |it: &Cluster| {
        it.nodes[leader].as_ref().unwrap().lane.protocol_status(GroupId::DEFAULT).unwrap()
    };
    let before = status(cluster);
    let put = cluster.nodes[leader].as_ref().unwrap().lane.entry(GroupId::DEFAULT, before.last);
    let frame = forge::proposal(before.ballot, put.unwrap().body.clone(), cluster.now.0);
    cluster.step(leader, Event::Frame { from, frame });
    wait(cluster, Duration::from_millis(50));
    status(cluster).last > before.last
}

#[test]
fn a_removed_member_that_keeps_its_link_cannot_write() {
    let mut cluster = Cluster::new();
    cluster.put(0, "secret", "value");
    let leader = cluster.leader();
    let follower = cluster.nodes[(leader + 1) % 3].as_ref().unwrap().me;
    assert!(can_write(&mut cluster, follower), "a member may forward writes");
    let removed = remove_last(&mut cluster);
    // The first frames make the node a peer again, so that it can be notified of its removal.
    for _ in 0..10 {
        assert!(!can_write(&mut cluster, removed));
        assert!(!can_write(&mut cluster, ALIAS));
    }
}

#[test]
fn an_id_announced_by_a_member_is_not_served_before_or_after_its_removal() {
    let mut cluster = Cluster::new();
    cluster.put(0, "secret", "value");
    assert!(!is_served(&mut cluster, ALIAS, 20));
    remove_last(&mut cluster);
    assert!(!is_served(&mut cluster, ALIAS, 20));
    assert!(!cluster.peers[0].contains(&ALIAS));
}

#[test]
fn a_leaderless_node_connects_to_an_announced_peer_but_does_not_serve_it() {
    let mut cluster = Cluster::new();
    cluster.put(0, "secret", "value");
    cluster.kill(1);
    cluster.kill(2);
    assert!(!is_served(&mut cluster, ALIAS, 100));
    assert!(cluster.peers[0].contains(&ALIAS));

    cluster.start(1);
    cluster.put(0, "secret", "value");
    wait(&mut cluster, Duration::from_secs(1));
    assert!(!cluster.peers[0].contains(&ALIAS));
}
