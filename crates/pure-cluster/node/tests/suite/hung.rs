//! Tests that a follower with a hung disk keeps serving its clients from memory.

use crate::harness::{Cluster, KEYSPACE, get, revision};
use base::limits::INFLIGHT_MESSAGES_MAX;
use base::{Revision, WatchKey};
use etcd::{KeyRange, OpResult, WatchFilter};
use node::event::{
    Caller, Consistency, Event, Events, Filter, Response, ServiceResponse, WatchEvent, WatchOpen,
};

/// Returns the key's revision as read from a node.
fn seen(cluster: &mut Cluster, at: usize, level: Consistency) -> Revision {
    let response = cluster.execute(at, get("a", level));
    let Response::Service(ServiceResponse::Etcd(reply)) = response else {
        panic!("{at} says {response:?}")
    };
    let Ok(OpResult::Range(range)) = reply.result else { panic!("no range from {at}") };
    range.kvs[0].modified
}

/// Returns the latest revision that the node's watch has received.
fn told(cluster: &Cluster) -> Revision {
    let newest = |(_, event): &(WatchKey, WatchEvent)| match event {
        WatchEvent::Changes { changes: Events::Etcd(batches), .. } => {
            batches.last().map(|it| it.revision)
        }
        _ => None,
    };
    cluster.watched.iter().rev().find_map(newest).unwrap_or_default()
}

/// Asserts that the hung node's clients see every write, through reads at both levels and through
/// watches.
fn serves(cluster: &mut Cluster, hung: usize, leader: usize) {
    // Write more than the in-flight limit for a follower that does not acknowledge.
    for _ in 0..3 * INFLIGHT_MESSAGES_MAX {
        let newest = revision(&cluster.put(leader, "a", "new"));
        assert_eq!(seen(cluster, hung, Consistency::LINEARIZABLE), newest);
        assert_eq!(seen(cluster, hung, Consistency::EVENTUAL), newest);
        cluster.run(|cluster| told(cluster) == newest);
    }
    assert_eq!(
        revision(&cluster.put(hung, "a", "its own")),
        seen(cluster, hung, Consistency::LINEARIZABLE)
    );
}

#[test]
fn a_follower_whose_disk_hangs_serves_reads_and_watches() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    cluster.put(0, "a", "first");
    let leader = cluster.leader();
    let hung = (leader + 1) % 3;
    assert!(seen(&mut cluster, hung, Consistency::LINEARIZABLE) > Revision::ZERO);
    let open = WatchOpen {
        caller: Caller::Anonymous,
        keyspace: KEYSPACE,
        shard: None,
        filter: Filter::Etcd(WatchFilter {
            range: KeyRange::One("a".into()),
            no_put: false,
            no_delete: false,
            want_previous: false,
        }),
        from: None,
        credit: 10_000,
    };
    cluster.step(hung, Event::Watch { key: WatchKey(1), open });
    cluster.stalled.insert(hung);
    serves(&mut cluster, hung, leader);

    cluster.unstall();
    serves(&mut cluster, hung, leader);
}
