//! Tests forwarded writes that the receiving node did not propose. Such a write must either be
//! applied or fail with a reason, and must never be applied twice.

use crate::harness;
use model::Unavailable;

use base::check::Mark;
use base::{GroupId, NodeId, Revision};
use harness::{Cluster, delete, plain, put, revision};
use node::event::{Body, MemberChange, RequestError, Response};

fn id(cluster: &Cluster, at: usize) -> NodeId {
    cluster.nodes[at].as_ref().unwrap().me
}

fn leads(cluster: &Cluster, at: usize) -> bool {
    cluster.nodes[at].as_ref().is_some_and(|it| it.lane.leads(GroupId::DEFAULT))
}

#[test]
fn a_write_during_a_leadership_transfer_is_applied_once_by_the_new_leader() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    let mut cluster = Cluster::new();
    let before = revision(&cluster.put(0, "k", "before"));
    let old = cluster.leader();
    let next = (old + 1) % 3;
    let other = (old + 2) % 3;
    let seen = Mark::WriteRetried.count();
    let to = id(&cluster, next);
    let moved = cluster.submit(old, plain(Body::MoveLeader(to)));
    let requests: Vec<_> = [next, other].map(|at| cluster.submit(at, put("k", "after"))).into();
    cluster.run(|cluster| {
        cluster.responses.contains_key(&moved)
            && requests.iter().all(|id| cluster.responses.contains_key(id))
    });
    assert_eq!(cluster.responses[&moved], Response::Done);
    let mut revisions: Vec<Revision> =
        requests.iter().map(|id| revision(&cluster.responses[id])).collect();
    revisions.sort();
    assert_eq!(revisions, [Revision(before.0 + 1), Revision(before.0 + 2)], "each was done once");
    assert!(Mark::WriteRetried.count() > seen, "the old leader was asked in vain");
    assert!(leads(&cluster, next));
}

/// The leader has free space, but cannot replicate anything to a majority of disks.
#[test]
fn every_node_rejects_puts_with_no_space_when_a_majority_of_disks_is_full() {
    let mut cluster = Cluster::new();
    revision(&cluster.put(0, "k", "before"));
    let old = cluster.leader();
    let full = [(old + 1) % 3, (old + 2) % 3];
    for at in full {
        let used = cluster.disks[at].used();
        cluster.disks[at].limit(Some(used));
    }
    let rejected = Response::Error(RequestError::Unavailable(Unavailable::NoSpace));
    let long = "a value that makes the log of all nodes longer";
    let taken = (0..5000).take_while(|_| cluster.put(old, "k", long) != rejected).count();
    assert!(taken > 0 && taken < 5000, "{taken}");
    for at in 0..3 {
        assert_eq!(cluster.put(at, "k", "more"), rejected, "at {at}");
        let Response::Status(status) = cluster.execute(at, plain(Body::Status)) else {
            panic!("no status")
        };
        assert_eq!(status.full_disks.len(), 2, "at {at}");
    }
    revision(&cluster.execute(full[0], delete("k")));
}

/// A node without a vote forwards its clients' requests to other nodes.
#[test]
fn a_duplicated_remote_request_is_applied_once() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    let mut cluster = Cluster::new();
    let before = revision(&cluster.put(0, "k", "before"));
    let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: true };
    let Response::Joined { node, members } = cluster.execute(0, plain(Body::ChangeMembers(add)))
    else {
        panic!("it is let in")
    };
    let learner = cluster.join(node, members);
    cluster.repeats = Some(learner);
    let seen = Mark::RemoteRequestTwice.count();
    let done = revision(&cluster.put(learner, "k", "after"));
    assert_eq!(done, Revision(before.0 + 1));
    assert_eq!(revision(&cluster.put(0, "k", "more")), Revision(done.0 + 1), "it was done twice");
    assert!(Mark::RemoteRequestTwice.count() > seen, "the letter did not come twice");
}
