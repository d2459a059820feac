//! Tests writes that are in flight during a leader change. Uncommitted writes are automatically
//! retried on the next leader, and none is applied twice.

use crate::harness::{Cluster, put, revision};
use base::{GroupId, RequestId, Revision};
use model::UnknownOutcome;
use node::event::{Event, RequestError, Response};

/// Returns a cluster, its current revision, its leader, and the other nodes.
fn led() -> (Cluster, Revision, usize, [usize; 2]) {
    let mut cluster = Cluster::new();
    let before = revision(&cluster.put(0, "k", "before"));
    let leader = cluster.leader();
    cluster.run(|cluster| cluster.outgoing.is_empty());
    (cluster, before, leader, [(leader + 1) % 3, (leader + 2) % 3])
}

fn responded(cluster: &mut Cluster, id: RequestId) -> Response {
    cluster.run(|cluster| cluster.responses.contains_key(&id));
    cluster.responses[&id].clone()
}

fn leads(cluster: &Cluster, at: usize) -> bool {
    cluster.nodes[at].as_ref().is_some_and(|it| it.lane.leads(GroupId::DEFAULT))
}

/// Regression test: all of these writes failed with "leader changed", although their node saw that
/// other entries had replaced them.
#[test]
fn uncommitted_writes_of_a_partitioned_leader_are_applied_once_by_the_next() {
    let (mut cluster, before, old, others) = led();
    cluster.cut = Some(old);
    let requests: Vec<RequestId> = (0..5).map(|_| cluster.submit(old, put("k", "after"))).collect();
    cluster.run(|cluster| others.iter().any(|at| leads(cluster, *at)));
    revision(&cluster.put(others[0], "k", "meanwhile"));
    assert!(requests.iter().all(|id| !cluster.responses.contains_key(id)), "it is not known yet");
    cluster.cut = None;
    let mut done: Vec<u64> =
        requests.iter().map(|id| revision(&responded(&mut cluster, *id)).0).collect();
    done.sort_unstable();
    assert_eq!(done, (before.0 + 2..before.0 + 7).collect::<Vec<_>>());
    assert_eq!(revision(&cluster.put(old, "k", "last")), Revision(before.0 + 7), "done twice");
}

/// Regression test: the write failed with "leader changed". The log must show that the write was
/// lost even if there are no other writes.
#[test]
fn a_write_that_never_reached_a_dead_leader_is_applied_once_by_the_next() {
    let (mut cluster, before, old, [at, _]) = led();
    let id = cluster.submit(at, put("k", "after"));
    cluster.kill(old);
    assert_eq!(revision(&responded(&mut cluster, id)), Revision(before.0 + 1));
    assert_eq!(revision(&cluster.put(at, "k", "last")), Revision(before.0 + 2), "done twice");
}

/// The log does not record which client an entry came from, so the outcome must be reported as
/// unknown.
#[test]
fn a_write_replicated_by_a_dead_leader_has_an_unknown_outcome_and_is_not_retried() {
    let (mut cluster, before, old, [at, other]) = led();
    let id = cluster.submit(at, put("k", "after"));
    let leader = cluster.nodes[old].as_ref().unwrap().me;
    while let Some((to, event)) = cluster.outgoing.pop_front() {
        // The other follower receives the entry, but the forwarding node receives nothing.
        let unheard = matches!(event, Event::Frame { from, .. } if from == leader) && to == at;
        if !unheard {
            cluster.step(to, event);
        }
    }
    cluster.kill(old);
    assert_eq!(
        responded(&mut cluster, id),
        Response::Error(RequestError::Unknown(UnknownOutcome::LeaderChanged))
    );
    assert_eq!(revision(&cluster.put(other, "k", "last")), Revision(before.0 + 2));
}
