//! Tests sharded keyspaces. Every node serves all keys, regardless of which nodes hold them.

use crate::harness::Cluster;
use crate::harness::about;
use crate::harness::pair;
use crate::harness::plain;
use base::{KeyspaceId, WatchKey};
use bytes::Bytes;
use consensus::kind::ProtocolKind;
use etcd::{
    Command, DeleteRange, KeyRange, KvError, LeaseGrant, LeaseQuery, OpResult, Put, Query,
    RangeQuery, RangeResult, Txn, TxnOp, WatchFilter,
};
use journal::disk::Disk;
use journal::memory::MemoryDisk;
use metadata::bootstrap::MemberSpec;
use metadata::keyspace::{
    Keyspace, KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind,
};
use model::{BadRequest, SeveralShards};
use node::event::{
    Body, Caller, Consistency, Event, Filter, MemberChange, Request, RequestError, Response,
    ServiceResponse, StateQuery, WatchEvent, WatchOpen,
};
use placement::partition::shard;
use placement::plan::PlanError;
use recovery::bump::RevisionBump;
use recovery::rescue;
use recovery::rescue::{RescueOptions, Survivor};

const ORDERS: &str = "orders";

pub(crate) fn wanted(shards: usize, replicas: Option<usize>) -> NewKeyspace {
    let partition = Partition { delimiter: b'/', depth: 1, skips_leading_delimiter: false };
    NewKeyspace {
        name: ORDERS.into(),
        service: ServiceKind::Etcd,
        shards,
        replicas,
        partition,
        protocol: None,
    }
}

pub(crate) fn create(cluster: &mut Cluster, at: usize, new: NewKeyspace) -> Vec<Keyspace> {
    match cluster.execute(at, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new)))) {
        Response::Keyspaces(all) => all,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn put(key: &str) -> Request {
    let put = Put {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Some("v".into()),
        lease: Some(0),
        want_previous: false,
    };
    write(Command::Put(put))
}

fn write(command: Command) -> Request {
    let keyspace = KeyspaceId::named(ORDERS);
    about(keyspace, Body::Write(command.into()))
}

fn range(range: KeyRange, limit: u64) -> RangeQuery {
    RangeQuery { limit, ..RangeQuery::of(range) }
}

fn read(query: RangeQuery) -> Request {
    let keyspace = KeyspaceId::named(ORDERS);
    about(keyspace, Body::Read(Query::Range(query).into())).with(Consistency::LINEARIZABLE)
}

fn found(response: Response) -> RangeResult {
    match response {
        Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::Range(found)),
            ..
        })) => found,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn is_done(response: &Response) -> bool {
    matches!(
        response,
        Response::Service(ServiceResponse::Etcd(etcd::Response { result: Ok(_), .. }))
    )
}

/// Returns a cluster with four nodes, and twelve shards with three replicas each.
fn sharded() -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::new();
    let peer_urls = vec!["http://d:2380".into()];
    let add = MemberChange::Add { peer_urls, learner: false };
    let Response::Joined { node, members } = cluster.execute(0, plain(Body::ChangeMembers(add)))
    else {
        panic!("it is let in")
    };
    let fourth = cluster.join(node, members);
    cluster.run(|cluster| {
        let lane = &cluster.nodes[fourth].as_ref().unwrap().lane;
        lane.members(base::GroupId::METADATA).is_some_and(|it| it.votes(node) && !it.is_joint())
    });
    let keyspaces = create(&mut cluster, 1, wanted(12, None));
    let shards = &keyspaces[0].shards;
    assert!(
        shards.iter().all(|shard| shard.nodes.len() == 3 && shard.nodes.contains(&shard.leader))
    );
    let holds = |node| shards.iter().filter(|shard| shard.nodes.contains(&node)).count();
    let nodes: Vec<_> = cluster.nodes.iter().flatten().map(|node| node.me).collect();
    assert_eq!(nodes.into_iter().map(holds).collect::<Vec<_>>(), [9; 4]);
    let keys = (0..40).map(|number| format!("customer-{number}/name")).collect();
    (cluster, keys)
}

#[test]
fn every_node_serves_every_key() {
    let (mut cluster, keys) = sharded();
    for (number, key) in keys.iter().enumerate() {
        let response = cluster.execute(number % 4, put(key));
        assert!(is_done(&response), "{key}: {response:?}");
    }
    for at in 0..4 {
        for key in &keys {
            let one = KeyRange::One(Bytes::copy_from_slice(key.as_bytes()));
            assert_eq!(found(cluster.execute(at, read(range(one, 0)))).count, 1, "{key} at {at}");
        }
        let all = found(cluster.execute(at, read(range(KeyRange::From("customer-".into()), 0))));
        let mut sorted = keys.clone();
        sorted.sort();
        let got: Vec<_> = all.kvs.iter().map(|kv| kv.key.clone()).collect();
        assert_eq!(
            (got, all.count, all.more),
            (sorted.iter().map(|it| Bytes::copy_from_slice(it.as_bytes())).collect(), 40, false)
        );
        let some = found(cluster.execute(at, read(range(KeyRange::From("customer-".into()), 7))));
        assert_eq!((some.kvs.len(), some.count, some.more), (7, 40, true));
    }
}

/// Regression test: the watch was rejected, although its client had already seen the keyspace being
/// created.
#[test]
fn a_watch_waits_until_its_node_learns_of_a_new_keyspace() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    let behind = (cluster.leader() + 1) % 3;
    let other = (cluster.leader() + 2) % 3;
    cluster.cut = Some(behind);
    create(&mut cluster, other, wanted(1, None));
    cluster.cut = None;
    let open = |name| WatchOpen {
        caller: Caller::Anonymous,
        keyspace: KeyspaceId::named(name),
        shard: None,
        filter: Filter::Etcd(WatchFilter {
            range: KeyRange::From("a".into()),
            no_put: false,
            no_delete: false,
            want_previous: false,
        }),
        from: None,
        credit: 1,
    };
    let names = [ORDERS, "order", ORDERS];
    for (key, name) in (0..).map(WatchKey).zip(names) {
        cluster.step(behind, Event::Watch { key, open: open(name) });
    }
    assert_eq!(cluster.watched, [], "it does not know yet");
    cluster.step(behind, Event::Unwatch { key: WatchKey(2) });
    cluster.run(|cluster| cluster.watched.len() == 2);
    let until = cluster.now + std::time::Duration::from_secs(1);
    cluster.run(|cluster| cluster.now >= until);
    let nowhere = WatchEvent::Error(RequestError::Bad(BadRequest::NoSuchKeyspace));
    cluster.watched.sort_by_key(|(key, _)| *key);
    let [(WatchKey(0), opened), (WatchKey(1), rejected)] = &cluster.watched[..] else {
        panic!("{:?}", cluster.watched)
    };
    assert!(*rejected == nowhere && *opened != nowhere, "{opened:?}");
}

/// One cluster runs all three protocols. Each keyspace keeps its own across crashes, checkpoints
/// and restarts.
#[test]
fn each_keyspace_keeps_its_own_protocol_across_restarts() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    let mut groups = Vec::new();
    for kind in ProtocolKind::ALL {
        let new =
            NewKeyspace { name: kind.name().into(), protocol: Some(*kind), ..wanted(2, None) };
        let all = create(&mut cluster, 0, new);
        let made = all.iter().find(|it| it.name == kind.name()).unwrap();
        assert_eq!(made.protocol, *kind);
        groups.extend(made.shards.iter().map(|shard| (shard.group, *kind)));
    }
    let write = |cluster: &mut Cluster, at, number: u64| {
        for kind in ProtocolKind::ALL {
            let key = format!("{number}/key");
            let put = Put { value: Some(vec![7; 3000].into()), ..pair(&key, "") };
            let keyspace = KeyspaceId::named(kind.name());
            let response =
                cluster.execute(at, about(keyspace, Body::Write(Command::Put(put).into())));
            assert!(is_done(&response), "{key} of {}: {response:?}", kind.name());
        }
    };
    let speak = |cluster: &Cluster, at: usize| {
        let lane = &cluster.nodes[at].as_ref().unwrap().lane;
        groups.iter().all(|(group, kind)| lane.protocol(*group) == Some(*kind))
    };
    (0..20).for_each(|number| write(&mut cluster, 0, number));
    cluster.kill(0);
    (20..40).for_each(|number| write(&mut cluster, 1, number));
    cluster.start(0);
    cluster.run(|cluster| (0..3).all(|at| speak(cluster, at)));
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.start(at));
    assert!((0..3).all(|at| speak(&cluster, at)), "{}", cluster.summary());
    (40..50).for_each(|number| write(&mut cluster, 2, number));
    for kind in ProtocolKind::ALL {
        let all = read(range(KeyRange::From("0".into()), 0));
        let all = Request { keyspace: KeyspaceId::named(kind.name()), ..all };
        assert_eq!(found(cluster.execute(0, all)).count, 50);
    }
}

fn grant(id: i64, ttl_s: u64) -> Request {
    write(Command::LeaseGrant(LeaseGrant { id, ttl_s }))
}

fn put_on(key: &str, lease: i64) -> Request {
    write(Command::Put(Put { lease: Some(lease), ..pair(key, "v") }))
}

/// Returns a request that renews a lease or, if `renew` is false, lists its keys.
fn lease(id: i64, renew: bool) -> Request {
    about(
        KeyspaceId::named(ORDERS),
        Body::Read(etcd::Query::Lease(LeaseQuery { id, renew }).into()),
    )
}

/// Runs the cluster for `seconds`, renewing the given lease, if any, every half second.
fn pass(cluster: &mut Cluster, seconds: u64, renewed: Option<i64>) {
    for half in 0..2 * seconds {
        if let Some(id) = renewed {
            let response = cluster.execute(half as usize % 4, lease(id, true));
            assert!(
                matches!(&response, Response::Service(ServiceResponse::Etcd(etcd::Response { result: Ok(OpResult::Lease { status, .. }), .. })) if status.ttl_s == 2),
                "{response:?}"
            );
        }
        let until = cluster.now + std::time::Duration::from_millis(500);
        cluster.run(|cluster| cluster.now >= until);
    }
}

/// A lease is stored in one shard, but keys in any shard can be attached to it.
#[test]
fn a_lease_controls_the_lifetime_of_keys_in_all_shards() {
    let (mut cluster, keys) = sharded();
    let taken = cluster.execute(0, grant(7, 2));
    assert_eq!(taken, Response::Error(RequestError::Bad(BadRequest::SessionIdChosen)));
    let granted = |cluster: &mut Cluster, at| match cluster.execute(at, grant(0, 2)) {
        Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::LeaseGrant { id, ttl_s: 2 }),
            ..
        })) => id,
        other => panic!("{other:?}"),
    };
    let mut ids = [granted(&mut cluster, 1), granted(&mut cluster, 2)];
    let [renewed, revoked] = ids;
    let gone = Err(KvError::LeaseNotFound);
    let unknown = cluster.execute(3, put_on(&keys[0], 12345));
    assert!(
        matches!(&unknown, Response::Service(ServiceResponse::Etcd(reply)) if reply.result == gone),
        "{unknown:?}"
    );
    let (half, rest) = keys.split_at(20);
    for (number, key) in keys.iter().enumerate() {
        let id = if number < 20 { renewed } else { revoked };
        let response = cluster.execute(number % 4, put_on(key, id));
        assert!(is_done(&response), "{key}: {response:?}");
    }
    ids.sort_unstable();
    for at in 0..4 {
        let all = about(KeyspaceId::named(ORDERS), Body::Read(etcd::Query::Leases.into()));
        assert_eq!(
            crate::harness::result(cluster.execute(at, all)),
            OpResult::Leases(ids.to_vec())
        );
        let Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::Lease { status, keys }),
            ..
        })) = cluster.execute(at, lease(revoked, false))
        else {
            panic!("a lease")
        };
        let mut sorted: Vec<_> = rest.iter().map(|key| key.clone().into_bytes()).collect();
        sorted.sort();
        assert!(status.ttl_s == 2 && status.remaining_ms <= 2000, "{status:?}");
        assert_eq!(keys, sorted);
    }
    let revoke = write(Command::LeaseRevoke { id: revoked });
    assert!(is_done(&cluster.execute(0, revoke)));
    // Renew a lease for longer than its TTL, across a node crash.
    let whole = |cluster: &mut Cluster| {
        found(cluster.execute(1, read(range(KeyRange::From("c".into()), 0)))).count
    };
    pass(&mut cluster, 4, Some(renewed));
    assert_eq!(whole(&mut cluster), half.len() as u64);
    cluster.kill(3);
    cluster.start(3);
    pass(&mut cluster, 4, Some(renewed));
    assert_eq!(whole(&mut cluster), half.len() as u64);
    pass(&mut cluster, 6, None);
    assert_eq!(whole(&mut cluster), 0);
    let late = cluster.execute(2, put_on(&keys[0], renewed));
    assert!(
        matches!(&late, Response::Service(ServiceResponse::Etcd(reply)) if reply.result == gone),
        "{late:?}"
    );
}

#[test]
fn cross_shard_writes_are_rejected_and_single_shard_writes_succeed() {
    let (mut cluster, keys) = sharded();
    let delete = |range| Command::DeleteRange(DeleteRange { range, want_previous: false });
    let of = |start: &'static str, end: &'static str| KeyRange::Span {
        start: start.into(),
        end: end.into(),
    };
    for at in 0..4 {
        assert!(is_done(&cluster.execute(at, put(&keys[0]))));
        assert!(is_done(&cluster.execute(at, put("customer-0/city"))));
        let response = cluster.execute(at, write(delete(KeyRange::From("customer-".into()))));
        assert_eq!(response, Response::Error(SeveralShards::Range(12).into()));
        // All keys of one customer are in the same shard.
        let response = cluster.execute(at, write(delete(of("customer-0/", "customer-00"))));
        let Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::DeleteRange { deleted, .. }),
            ..
        })) = response
        else {
            panic!("{response:?}")
        };
        assert_eq!(deleted, 2);
        let ops = |keys: [&'static str; 2]| {
            let put = |key: &'static str| {
                TxnOp::Put(Put {
                    key: key.into(),
                    value: Some("v".into()),
                    lease: Some(0),
                    want_previous: false,
                })
            };
            write(Command::Txn(Txn {
                compare: vec![],
                success: keys.map(put).into(),
                failure: vec![],
            }))
        };
        assert!(is_done(&cluster.execute(at, ops(["customer-1/a", "customer-1/b"]))));
        let response = cluster.execute(at, ops(["customer-1/a", "customer-2/a"]));
        let [one, two] = [b"customer-1/", b"customer-2/"].map(|it| shard(it, 12) as u16);
        let shards = SeveralShards::Keys { count: 2, lowest: [one.min(two), one.max(two), 0, 0] };
        assert_eq!(response, Response::Error(shards.into()));
    }
}

#[test]
fn shards_survive_crashes_and_return_to_their_planned_leaders() {
    let (mut cluster, keys) = sharded();
    for key in &keys {
        assert!(is_done(&cluster.execute(0, put(key))));
    }
    for at in 0..4 {
        cluster.kill(at);
        let all = found(cluster.execute((at + 1) % 4, read(range(KeyRange::From("c".into()), 0))));
        assert_eq!(all.count, 40, "without {at}");
        cluster.start(at);
    }
    (0..4).for_each(|at| cluster.kill(at));
    (0..4).for_each(|at| cluster.start(at));
    let all = found(cluster.execute(2, read(range(KeyRange::From("c".into()), 0))));
    assert_eq!(all.count, 40, "after all were gone");
    let Response::Keyspaces(keyspaces) =
        cluster.execute(0, plain(Body::Read(StateQuery::Keyspaces)))
    else {
        panic!("a list")
    };
    cluster.run(|cluster| {
        let nodes = || cluster.nodes.iter().flatten();
        keyspaces[0].shards.iter().all(|shard| {
            nodes().any(|node| node.me == shard.leader && node.lane.leads(shard.group))
        })
    });
}

#[test]
fn deleting_a_keyspace_removes_its_replicas_and_files() {
    let (mut cluster, keys) = sharded();
    assert!(is_done(&cluster.execute(3, put(&keys[0]))));
    let files = |cluster: &mut Cluster| -> usize {
        let list = |disk: &mut MemoryDisk| disk.list().unwrap();
        let of_shards = |name: &str| {
            name.starts_with("state-")
                && !name.starts_with("state-0-")
                && !name.starts_with("state-1-")
        };
        cluster.disks.iter_mut().flat_map(list).filter(|(name, _)| of_shards(name)).count()
    };
    assert!(files(&mut cluster) >= 36);
    let remove = KeyspaceChange::Remove(KeyspaceId::named(ORDERS));
    let response = cluster.execute(0, plain(Body::ChangeKeyspaces(remove.clone())));
    assert_eq!(response, Response::Keyspaces(Vec::new()));
    let none = |cluster: &Cluster| {
        let groups = (2..14).map(base::GroupId);
        cluster
            .nodes
            .iter()
            .flatten()
            .all(|node| groups.clone().all(|it| node.lane.applied(it).is_none()))
    };
    cluster.run(none);
    assert_eq!(
        cluster.execute(1, put(&keys[0])),
        Response::Error(RequestError::Bad(BadRequest::NoSuchKeyspace))
    );
    cluster.run(|cluster| cluster.outgoing.is_empty());
    assert_eq!(files(&mut cluster), 0);
    // A new keyspace with the same name gets a new group.
    assert_eq!(create(&mut cluster, 2, wanted(1, Some(1)))[0].shards[0].group, base::GroupId(14));
    for at in 0..4 {
        let one = KeyRange::One(Bytes::copy_from_slice(keys[0].as_bytes()));
        assert_eq!(found(cluster.execute(at, read(range(one, 0)))).count, 0);
    }
    assert!((0..4).all(|at| is_done(&cluster.execute(at, put(&keys[0])))));
}

#[test]
fn invalid_keyspace_changes_are_rejected_with_the_reason() {
    let mut cluster = Cluster::new();
    cluster.put(0, "k", "v");
    let mut query = |change| cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
    let rejected = |why| Response::KeyspaceUnchanged(why);
    let named = |name: &str| NewKeyspace { name: name.into(), ..wanted(2, None) };
    for name in ["", "With Space", "UPPER", &"x".repeat(65)] {
        assert_eq!(query(KeyspaceChange::Create(named(name))), rejected(KeyspaceError::Name));
    }
    assert_eq!(query(KeyspaceChange::Create(named("default"))), rejected(KeyspaceError::Exists));
    for shards in [0, 4097] {
        let why = KeyspaceError::Shards { wanted: shards, most: 4096 };
        assert_eq!(query(KeyspaceChange::Create(wanted(shards, None))), rejected(why));
    }
    let response = query(KeyspaceChange::Create(wanted(2, Some(4))));
    assert!(
        matches!(response, Response::KeyspaceUnchanged(KeyspaceError::Plan(_))),
        "{response:?}"
    );
    let remove = |name| KeyspaceChange::Remove(KeyspaceId::named(name));
    assert_eq!(query(remove("default")), rejected(KeyspaceError::Default));
    assert_eq!(query(remove("nobody")), rejected(KeyspaceError::Unknown));
    assert!(matches!(query(KeyspaceChange::Create(wanted(2, None))), Response::Keyspaces(_)));
    assert_eq!(query(KeyspaceChange::Create(wanted(2, None))), rejected(KeyspaceError::Exists));
}

/// Regression test: a keyspace created right after startup was either rejected or permanently left
/// with one replica, because the other members had not registered their names yet.
#[test]
fn a_keyspace_waits_for_members_that_are_about_to_start() {
    let mut cluster = Cluster::new();
    let keyspaces = create(&mut cluster, 0, wanted(4, None));
    assert!(keyspaces[0].shards.iter().all(|shard| shard.nodes.len() == 3), "{keyspaces:?}");
}

/// Keyspace creation must not wait forever for a member that was added but never starts.
#[test]
fn a_member_that_never_started_does_not_count_for_keyspace_placement() {
    let mut cluster = Cluster::new();
    let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: false };
    let response = cluster.execute(0, plain(Body::ChangeMembers(add)));
    assert!(matches!(response, Response::Joined { .. }), "{response:?}");
    let make = |replicas| plain(Body::ChangeKeyspaces(KeyspaceChange::Create(wanted(4, replicas))));
    let few = PlanError::TooFewNodes { replicas: 4, nodes: 3 };
    let rejected = Response::KeyspaceUnchanged(KeyspaceError::Plan(few));
    assert_eq!(cluster.execute(0, make(Some(4))), rejected);
    assert!(matches!(cluster.execute(1, make(None)), Response::Keyspaces(_)));
}

/// Returns the number of shards on each node according to the metadata, or `None` while any shard
/// is moving.
fn spread(cluster: &mut Cluster, at: usize) -> Option<Vec<usize>> {
    let Response::Keyspaces(keyspaces) =
        cluster.execute(at, plain(Body::Read(StateQuery::Keyspaces)))
    else {
        return None;
    };
    let shards = &keyspaces[0].shards;
    let there = |shard: &metadata::keyspace::Shard| {
        let nodes = || cluster.nodes.iter().flatten();
        let holds = |node: &&node::lane::boot::Booted| node.lane.applied(shard.group).is_some();
        let held: Vec<_> = nodes().filter(holds).map(|node| node.me).collect();
        let gone = |id: &base::NodeId| nodes().all(|node| node.me != *id);
        !shard.moving
            && shard.nodes.iter().all(|id| held.contains(id) || gone(id))
            && held.iter().all(|id| shard.nodes.contains(id))
    };
    let settled = shards.iter().all(there);
    let holds = |node| shards.iter().filter(|shard| shard.nodes.contains(&node)).count();
    let nodes: Vec<_> = cluster.nodes.iter().flatten().map(|node| node.me).collect();
    settled.then(|| nodes.into_iter().map(holds).collect())
}

/// Runs until the 36 replicas are spread as evenly as the plan allows over `nodes` nodes, and any
/// other running nodes hold none.
fn until_spread(cluster: &mut Cluster, at: usize, nodes: usize) {
    let least = [9, 8, 6][nodes - 3];
    let most = [12, 10, 8][nodes - 3];
    let even = |held: &Vec<usize>| {
        let holding = held.iter().filter(|count| **count > 0);
        holding.clone().count() == nodes && holding.clone().all(|it| (least..=most).contains(it))
    };
    let mut last = None;
    for _ in 0..1000 {
        last = spread(cluster, at);
        if last.as_ref().is_some_and(even) {
            return;
        }
        let until = cluster.now + std::time::Duration::from_millis(100);
        cluster.run(|cluster| cluster.now >= until);
    }
    panic!("{last:?} of {nodes}:{}", cluster.summary());
}

pub(crate) fn all_is_there(cluster: &mut Cluster, at: usize, count: u64) {
    let response = cluster.execute(at, read(range(KeyRange::From("c".into()), 0)));
    assert!(is_done(&response), "{response:?}:{}", cluster.summary());
    assert_eq!(found(response).count, count);
}

#[test]
#[ignore = "long"]
fn shards_rebalance_when_nodes_join_drain_die_or_are_removed() {
    let (mut cluster, keys) = sharded();
    for key in &keys {
        assert!(is_done(&cluster.execute(0, put(key))));
    }
    let add = MemberChange::Add { peer_urls: vec!["http://e:2380".into()], learner: false };
    let Response::Joined { node: fifth, members } =
        cluster.execute(0, plain(Body::ChangeMembers(add)))
    else {
        panic!("it is let in")
    };
    cluster.join(fifth, members);
    until_spread(&mut cluster, 0, 5);
    all_is_there(&mut cluster, 4, 40);
    // A drained node holds no shards but still serves all keys.
    let first = cluster.nodes[0].as_ref().unwrap().me;
    let drain = |on| plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node: first, on }));
    assert!(matches!(cluster.execute(1, drain(true)), Response::Keyspaces(_)));
    until_spread(&mut cluster, 0, 4);
    all_is_there(&mut cluster, 0, 40);
    assert!(matches!(cluster.execute(0, drain(false)), Response::Keyspaces(_)));
    // When the node gets its shards back, it must still honour the promises that it made earlier.
    until_spread(&mut cluster, 1, 5);
    assert!(keys.iter().all(|key| is_done(&cluster.execute(0, put(key)))));
    // A permanently dead node is eventually replaced.
    cluster.kill(3);
    until_spread(&mut cluster, 1, 4);
    all_is_there(&mut cluster, 2, 40);
    cluster.start(3);
    until_spread(&mut cluster, 1, 5);
    all_is_there(&mut cluster, 3, 40);
    let leaves = cluster.nodes[1].as_ref().unwrap().me;
    let response = cluster.execute(0, plain(Body::ChangeMembers(MemberChange::Remove(leaves))));
    assert!(matches!(response, Response::Members(_)), "{response:?}");
    until_spread(&mut cluster, 0, 4);
    all_is_there(&mut cluster, 2, 40);
}

/// Rescues a cluster from the surviving nodes `left`. Returns it with the shards that had no
/// surviving replica.
pub(crate) fn rescued(cluster: &mut Cluster, left: &[usize]) -> (Cluster, Vec<usize>) {
    // Let replication finish first. An acknowledged write is only guaranteed to be on a majority.
    let soon = cluster.now + std::time::Duration::from_secs(1);
    cluster.run(|cluster| cluster.now >= soon);
    let survivors: Vec<Survivor> = { left.iter() }
        .map(|at| {
            rescue::look(Box::new(cluster.disks[*at].clone()), None, 1 << 15)
                .expect("it can be read")
        })
        .collect();
    let chosen = rescue::choose(&survivors).unwrap().shards;
    let lost = chosen.iter().filter(|it| it.keyspace == ORDERS && it.held.is_none());
    let lost: Vec<usize> = lost.map(|it| it.shard).collect();
    let mut disk = MemoryDisk::new();
    let member = MemberSpec { name: "a".into(), peer_urls: vec!["http://a:2380".into()] };
    let options = RescueOptions {
        drops_lost_values: false,
        member,
        bump: RevisionBump::By(1_000_000),
        segment_bytes: 1 << 15,
        seed: 9,
        master_keys: None,
    };
    rescue::make(&mut disk, &survivors, &options).unwrap();
    (Cluster::alone(disk), lost)
}

#[test]
fn a_node_rescued_after_quorum_loss_keeps_the_data_and_accepts_new_members() {
    let (mut cluster, keys) = sharded();
    for key in &keys {
        assert!(is_done(&cluster.execute(0, put(key))));
    }
    cluster.put(0, "k", "v");
    let last = crate::harness::revision(&cluster.put(0, "k", "w"));
    let before: Vec<_> = cluster.disks.iter_mut().map(Disk::list).collect();
    let (mut alone, lost) = rescued(&mut cluster, &[1, 3]);
    assert_eq!(lost, [0; 0], "two of four have every shard that three of them hold");
    assert_eq!(cluster.disks.iter_mut().map(Disk::list).collect::<Vec<_>>(), before);
    assert_eq!(alone.get(0, "k").as_deref(), Some(&b"w"[..]));
    assert!(crate::harness::revision(&alone.put(0, "k", "x")).0 > last.0 + 1_000_000);
    all_is_there(&mut alone, 0, 40);
    for url in ["http://b:2380", "http://c:2380"] {
        let add = MemberChange::Add { peer_urls: vec![url.into()], learner: false };
        let Response::Joined { node, members } = alone.execute(0, plain(Body::ChangeMembers(add)))
        else {
            panic!("it is let in")
        };
        alone.join(node, members);
        alone.run(|cluster| {
            let lane = &cluster.nodes[0].as_ref().unwrap().lane;
            lane.members(base::GroupId::METADATA).is_some_and(|it| it.votes(node))
        });
    }
    until_spread(&mut alone, 0, 3);
    alone.kill(0);
    all_is_there(&mut alone, 1, 40);
    assert_eq!(alone.get(2, "k").as_deref(), Some(&b"x"[..]));
}

#[test]
fn a_rescue_recreates_a_shard_without_surviving_replicas_as_empty() {
    let (mut cluster, keys) = sharded();
    for key in &keys {
        assert!(is_done(&cluster.execute(0, put(key))));
    }
    let (mut alone, lost) = rescued(&mut cluster, &[2]);
    assert_eq!(lost.len(), 3, "it held nine of twelve");
    let all = found(alone.execute(0, read(range(KeyRange::From("c".into()), 0))));
    assert!((1..40).contains(&all.count), "{}", all.count);
    assert!(keys.iter().all(|key| is_done(&alone.execute(0, put(key)))));
    all_is_there(&mut alone, 0, 40);
}
