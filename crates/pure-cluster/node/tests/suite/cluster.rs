//! Tests whole lanes in lockstep. Every message is delivered, every disk operation completes
//! immediately, and time jumps from one deadline to the next.
//!
//! These tests are deterministic scenarios for behaviour that the simulator tests randomly.

use crate::harness::{Cluster, KEYSPACE, get, options, plain, put, revision};
use base::{GroupId, RequestId, Revision, Time, WatchKey};
use bytes::Bytes;
use etcd::{KeyRange, WatchFilter};
use journal::memory::MemoryDisk;
use metadata::bootstrap::MemberSpec;
use model::{Unavailable, UnknownOutcome};
use node::event::{
    Body, Caller, Consistency, Event, Events, Filter, RequestError, Response, ServiceResponse,
    StateQuery, WatchEvent, WatchOpen,
};
use node::lane::boot::{BootOptions, boot};

#[test]
fn every_node_accepts_writes_and_reads_the_writes_of_other_nodes() {
    let mut cluster = Cluster::new();
    for (at, key) in [(0, "x"), (1, "y"), (2, "z")] {
        let response = cluster.put(at, key, key);
        assert_eq!(revision(&response), Revision(at as u64 + 2));
    }
    for at in 0..3 {
        for key in ["x", "y", "z"] {
            assert_eq!(cluster.get(at, key).as_deref(), Some(key.as_bytes()));
        }
    }
}

#[test]
fn a_dead_leader_is_replaced_and_catches_up_when_it_returns() {
    let mut cluster = Cluster::new();
    cluster.put(0, "k", "before");
    let old = cluster.leader();
    let other = (old + 1) % 3;
    cluster.kill(old);
    assert_eq!(cluster.get(other, "k").as_deref(), Some(&b"before"[..]));
    revision(&cluster.put(other, "k", "after"));
    cluster.start(old);
    assert_eq!(cluster.get(old, "k").as_deref(), Some(&b"after"[..]));
    let hash = |cluster: &Cluster, at: usize| {
        cluster.nodes[at].as_ref().and_then(|it| it.lane.state_hash(GroupId::DEFAULT))
    };
    cluster.run(|cluster| hash(cluster, old) == hash(cluster, other));
}

/// A message from a leader may be processed after its connections are seen to close. If that made
/// the leader look alive, the receiver would neither campaign nor grant votes for a whole election
/// timeout.
#[test]
fn a_late_message_from_a_dead_leader_does_not_delay_the_election() {
    let mut cluster = Cluster::new();
    cluster.put(0, "k", "v");
    let old = cluster.leader();
    let peer = cluster.nodes[old].as_ref().unwrap().me;
    cluster.submit(old, put("k", "sent, and nobody knows"));
    cluster.kill_and_deliver(old);
    let killed = cluster.now;
    let on_its_way = cluster.outgoing.len();
    assert!(on_its_way > 0, "its last letters");
    cluster.run(|cluster| cluster.outgoing.is_empty());
    let others = [(old + 1) % 3, (old + 2) % 3];
    let knows = |cluster: &mut Cluster, at: usize| match cluster.execute(at, plain(Body::Status)) {
        Response::Status(status) => status.leader == Some(peer),
        other => panic!("{other:?}"),
    };
    assert!(others.iter().any(|at| knows(&mut cluster, *at)), "it was heard again");
    // Report that the connections that carried those messages have closed too.
    others.iter().for_each(|at| cluster.step(*at, Event::Link { peer, up: false }));
    let leads = |cluster: &Cluster, at: usize| {
        cluster.nodes[at].as_ref().is_some_and(|it| it.lane.leads(GroupId::DEFAULT))
    };
    cluster.run(|cluster| others.iter().any(|at| leads(cluster, *at)));
    let took = cluster.now.since(killed);
    assert!(took < options("a", 1).timing.election / 2, "{took:?}");
}

#[test]
fn without_a_quorum_writes_and_linearizable_reads_fail_but_stale_reads_work() {
    let mut cluster = Cluster::new();
    cluster.put(0, "k", "v");
    let leader = cluster.leader();
    cluster.kill((leader + 1) % 3);
    cluster.kill((leader + 2) % 3);
    let response = cluster.put(leader, "k", "lost");
    let told = [
        RequestError::Unknown(UnknownOutcome::TimedOut),
        RequestError::Unavailable(Unavailable::NoLeader),
        RequestError::Unknown(UnknownOutcome::LeaderChanged),
    ];
    assert!(told.iter().any(|why| response == Response::Error(*why)), "{response:?}");
    let read = cluster.execute(leader, get("k", Consistency::LINEARIZABLE));
    assert_eq!(read, Response::Error(RequestError::Unknown(UnknownOutcome::TimedOut)));
    let Response::Service(ServiceResponse::Etcd(stale)) =
        cluster.execute(leader, get("k", Consistency::EVENTUAL))
    else {
        panic!("a serializable read asks nobody")
    };
    assert_eq!(stale.revision, Revision(2));
}

#[test]
fn a_watch_delivers_history_then_new_events_within_its_credit() {
    let mut cluster = Cluster::new();
    for value in ["1", "2", "3"] {
        cluster.put(0, "k", value);
    }
    let key = WatchKey(1);
    let open = WatchOpen {
        caller: Caller::Anonymous,
        keyspace: KEYSPACE,
        shard: None,
        filter: Filter::Etcd(WatchFilter {
            range: KeyRange::One(Bytes::from_static(b"k")),
            no_put: false,
            no_delete: false,
            want_previous: false,
        }),
        from: Some(Revision(3)),
        credit: 1,
    };
    cluster.step(0, Event::Watch { key, open });
    cluster.put(0, "k", "4");
    let told = |cluster: &Cluster| -> Vec<u64> {
        let revisions = cluster.watched.iter().filter_map(|(_, event)| match event {
            WatchEvent::Changes { changes: Events::Etcd(batches), .. } => {
                Some(batches.iter().map(|it| it.revision.0))
            }
            _ => None,
        });
        revisions.flatten().collect()
    };
    assert!(matches!(cluster.watched[0].1, WatchEvent::Opened { revision: Revision(4) }));
    assert_eq!(told(&cluster), [3, 4], "one batch of credit, then nothing");
    cluster.step(0, Event::Credit { keys: vec![key], batches: 9 });
    assert_eq!(told(&cluster), [3, 4, 5]);
    cluster.step(0, Event::Unwatch { key });
    cluster.put(0, "k", "5");
    assert_eq!(told(&cluster), [3, 4, 5]);
}

#[test]
fn every_member_publishes_its_client_urls_in_the_metadata() {
    let mut cluster = Cluster::new();
    let urls = |response: &Response| match response {
        Response::Members(members) => members.iter().flat_map(|it| it.client_urls.clone()).count(),
        _ => 0,
    };
    let members = || plain(Body::Read(StateQuery::Members)).with(Consistency::LINEARIZABLE);
    assert!((0..10_000).any(|_| urls(&cluster.execute(1, members())) == 3));
}

#[test]
fn a_lane_stops_acknowledging_writes_after_a_disk_failure() {
    let mut cluster = Cluster::new();
    cluster.put(0, "k", "v");
    cluster.disks_work = false;
    let requests: Vec<RequestId> = (0..3).map(|at| cluster.submit(at, put("k", "w"))).collect();
    cluster.run(|cluster| requests.iter().all(|id| cluster.responses.contains_key(id)));
    for id in requests {
        assert!(matches!(cluster.responses[&id], Response::Error(_)));
    }
    let late = cluster.execute(0, get("k", Consistency::EVENTUAL));
    assert_eq!(late, Response::Error(RequestError::Unknown(UnknownOutcome::Stopped)));
}

/// Regression test: the node refused to start and suggested a different data directory. Adding a
/// member to the list, as is common after growing a cluster, took the voter down at its next
/// restart.
#[test]
fn a_node_with_data_ignores_changed_bootstrap_options() {
    let mut disk = MemoryDisk::new();
    let first = boot(&mut disk, &options("a", 1), Time::ZERO).unwrap();
    let moved = vec![MemberSpec { name: "z".into(), peer_urls: vec!["http://localhost:1".into()] }];
    for other in [
        BootOptions { token: "other".into(), ..options("a", 2) },
        BootOptions { members: moved, ..options("a", 3) },
        BootOptions { members: Vec::new(), ..options("renamed", 4) },
    ] {
        let again = boot(&mut disk, &other, Time::ZERO).unwrap();
        assert_eq!((again.me, again.cluster), (first.me, first.cluster));
        assert_eq!(again.peers, first.peers);
    }
}

#[test]
fn a_node_that_has_applied_nothing_lists_its_bootstrap_members() {
    let mut cluster = Cluster::new();
    let Response::Members(members) =
        cluster.execute(0, plain(Body::Read(StateQuery::Members)).with(Consistency::EVENTUAL))
    else {
        panic!("no members")
    };
    assert_eq!(members.iter().map(|it| it.name.len()).collect::<Vec<_>>(), [1, 1, 1]);
}
