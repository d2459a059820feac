//! Tests quiescence. Idle groups use no resources, and waking them adds no latency.

use crate::harness::{Cluster, options, revision};
use base::{GroupId, Time};
use node::event::Event;
use node::peer::summary::{What, frame_summary};
use std::time::Duration;

/// Returns a cluster whose groups are all quiescent, the keyspace's leader, and the time at which
/// they quiesced.
fn resting() -> (Cluster, usize, Time) {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "v"));
    let leader = cluster.leader();
    let all = |cluster: &Cluster| cluster.nodes.iter().flatten().all(|it| it.lane.quiescent() == 2);
    cluster.run(all);
    let long = cluster.now + Duration::from_secs(20);
    cluster.run(|cluster| cluster.now >= long);
    assert!(all(&cluster) && leads(&cluster, leader), "they go on resting");
    let now = cluster.now;
    (cluster, leader, now)
}

fn leads(cluster: &Cluster, at: usize) -> bool {
    cluster.nodes[at].as_ref().is_some_and(|it| it.lane.leads(GroupId::DEFAULT))
}

/// Returns the time from `since` until a node other than `old` is the leader.
fn change(cluster: &mut Cluster, old: usize, since: Time) -> Duration {
    let others = [(old + 1) % 3, (old + 2) % 3];
    cluster.run(|cluster| others.iter().any(|at| leads(cluster, *at)));
    cluster.now.since(since)
}

#[test]
fn quiescent_groups_send_only_node_heartbeats() {
    let (mut cluster, ..) = resting();
    let mut frames = 0;
    let end = cluster.now + Duration::from_secs(5);
    cluster.run(|cluster| {
        for (_, event) in &cluster.outgoing {
            let Event::Frame { frame, .. } = event else { continue };
            let seen = frame_summary(frame);
            assert!(seen.iter().all(|it| it.what == What::Heartbeat && it.bytes < 40), "{seen:?}");
            frames += 1;
        }
        cluster.now >= end
    });
    assert!(frames > 0);
}

#[test]
fn a_request_at_any_node_wakes_a_quiescent_group_without_delay() {
    let (mut cluster, leader, _) = resting();
    let before = cluster.now;
    for at in [leader, (leader + 1) % 3, (leader + 2) % 3] {
        assert_eq!(cluster.get(at, "k").as_deref(), Some(&b"v"[..]));
        revision(&cluster.put(at, "k", "v"));
    }
    assert_eq!(cluster.now.since(before), Duration::ZERO, "nobody waits for a beat");
    assert!(leads(&cluster, leader));
}

#[test]
fn a_crashed_quiescent_leader_is_replaced_within_half_an_election_timeout() {
    let (mut cluster, leader, _) = resting();
    cluster.kill(leader);
    let died = cluster.now;
    let took = change(&mut cluster, leader, died);
    assert!(took < options("a", 1).timing.election / 2, "{took:?}");
    assert_eq!(cluster.get((leader + 1) % 3, "k").as_deref(), Some(&b"v"[..]));
}

#[test]
fn an_unresponsive_quiescent_leader_is_replaced_after_three_heartbeat_intervals() {
    let (mut cluster, leader, _) = resting();
    cluster.cut = Some(leader);
    let cut = cluster.now;
    let took = change(&mut cluster, leader, cut);
    let timing = options("a", 1).timing;
    assert!(took >= timing.heartbeat * 2, "{took:?}: that is no silence yet");
    assert!(took < timing.heartbeat * 4, "{took:?}");
}

#[test]
fn a_group_does_not_quiesce_while_a_follower_is_missing_entries() {
    let (mut cluster, leader, _) = resting();
    let late = (leader + 1) % 3;
    cluster.cut = Some(late);
    revision(&cluster.put(leader, "k", "w"));
    let end = cluster.now + Duration::from_secs(20);
    cluster.run(|cluster| {
        // The metadata group is quiescent, because nothing was written to it.
        assert!(cluster.nodes[leader].as_ref().unwrap().lane.quiescent() < 2, "at {}", cluster.now);
        cluster.now >= end
    });
    cluster.cut = None;
    cluster.run(|cluster| cluster.nodes.iter().flatten().all(|it| it.lane.quiescent() == 2));
    let applied = |at: usize| cluster.nodes[at].as_ref().unwrap().lane.applied(GroupId::DEFAULT);
    assert_eq!(applied(late), applied(leader));
}
