//! Tests that deleted keyspaces leave no lasting overhead, no matter how many there were.

use crate::harness::pair;
use crate::harness::{Cluster, plain};
use base::KeyspaceId;
use etcd::{Command, Put};
use journal::disk::Disk;
use metadata::keyspace::{KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, Response};

const NAME: &str = "passing";

/// Creates a keyspace with `shards` shards, waits until all nodes have it, and deletes it.
fn make_and_delete(cluster: &mut Cluster, shards: usize) {
    let name = NAME.into();
    let partition = Partition { delimiter: b'/', depth: 1, skips_leading_delimiter: false };
    let new = NewKeyspace {
        name,
        service: ServiceKind::Etcd,
        shards,
        replicas: None,
        partition,
        protocol: None,
    };
    for change in [KeyspaceChange::Create(new), KeyspaceChange::Remove(KeyspaceId::named(NAME))] {
        let gone = matches!(change, KeyspaceChange::Remove(_));
        let response = cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
        assert!(matches!(response, Response::Keyspaces(_)), "{response:?}");
        let wanted = if gone { 0 } else { shards };
        cluster.run(|cluster| {
            let all = |disk: &journal::memory::MemoryDisk| disk.clone().list().unwrap();
            let of_shard = |name: &str| {
                name.ends_with(".manifest")
                    && !["state-0-", "state-1-"].iter().any(|it| name.starts_with(it))
            };
            let count = |disk| all(disk).iter().filter(|(name, _)| of_shard(name)).count();
            cluster.disks.iter().all(|disk| count(disk) == wanted)
        });
    }
}

/// Writes enough data for the log to drop its oldest segments.
fn turn_the_log_over(cluster: &mut Cluster) {
    for _ in 0..40 {
        let put = Put { value: Some(vec![7; 5000].into()), ..pair("key", "") };
        let response = cluster.execute(0, plain(Body::Write(Command::Put(put).into())));
        crate::harness::revision(&response);
    }
}

/// Regression test: each deleted shard left its vote in the floor file, until the file was too
/// large to write. All nodes then crashed, and did so again on every start.
#[test]
fn the_log_floor_does_not_grow_with_deleted_shards() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    for _ in 0..4 {
        make_and_delete(&mut cluster, 25);
        // The votes are dropped at the next tick.
        crate::scaling::wait(&mut cluster, std::time::Duration::from_millis(100));
        turn_the_log_over(&mut cluster);
    }
    let floor =
        |cluster: &Cluster, at: usize| cluster.disks[at].content("wal-0.floor").map(<[u8]>::len);
    for at in 0..3 {
        let bytes = floor(&cluster, at).expect("the log has dropped files");
        assert!(bytes < 1000, "{at} remembers deleted shards: {bytes} bytes");
    }
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.start(at));
    make_and_delete(&mut cluster, 25);
}

/// A node that has not learned of a deletion still serves the old keyspace. If a new keyspace with
/// the same name existed by then, that node's writes would be lost.
#[test]
fn a_deleted_keyspace_name_is_reserved_while_a_node_may_still_serve_it() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    let away = (cluster.leader() + 1) % 3;
    let other = (cluster.leader() + 2) % 3;
    let create = || {
        let name = NAME.into();
        let partition = Partition { delimiter: b'/', depth: 1, skips_leading_delimiter: false };
        let new = NewKeyspace {
            name,
            service: ServiceKind::Etcd,
            shards: 6,
            replicas: Some(1),
            partition,
            protocol: None,
        };
        plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new)))
    };
    assert!(matches!(cluster.execute(other, create()), Response::Keyspaces(_)));
    cluster.run(|cluster| {
        let held = cluster.disks.iter().map(|disk| disk.groups_with_checkpoints().len());
        held.sum::<usize>() >= 6
    });
    cluster.cut = Some(away);
    let remove = KeyspaceChange::Remove(KeyspaceId::named(NAME));
    let response = cluster.execute(other, plain(Body::ChangeKeyspaces(remove)));
    assert!(matches!(response, Response::Keyspaces(_)), "{response:?}");
    let holder = cluster.nodes[away].as_ref().unwrap().me;
    let rejected = Response::KeyspaceUnchanged(KeyspaceError::Deleted(holder));
    assert_eq!(cluster.execute(other, create()), rejected);
    cluster.cut = None;
    assert!(matches!(cluster.execute(other, create()), Response::Keyspaces(_)));
}
