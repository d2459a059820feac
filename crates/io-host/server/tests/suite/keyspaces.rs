//! Tests keyspaces other than `default` from the perspective of etcd clients.

use crate::world::{World, put, range};
use proto::client::KeyspacesClient;
use proto::client::LeaseClient;
use proto::client::WatchClient;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request::RequestPut;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::metadata::{GROUP, KEYSPACE};
use proto::trimaranpb::CreateKeyspaceRequest;
use tokio_stream::Stream;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request};

/// Returns a node with a keyspace of `shards` shards.
fn world(name: &str, keyspace: &'static str, shards: u32) -> World {
    let world = World::new(name, 1);
    world.ready();
    let new = CreateKeyspaceRequest { name: keyspace.into(), shards, ..Default::default() };
    world.run(async {
        KeyspacesClient::new(world.channel(0)).create(new).await.unwrap();
    });
    world
}

/// Wraps a message in a request for this keyspace.
fn about<T>(keyspace: &'static str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(KEYSPACE, MetadataValue::from_static(keyspace));
    request
}

fn watch(key: &str, start_revision: i64) -> impl Stream<Item = wire::WatchRequest> + use<> {
    let key = key.to_owned().into();
    let create = wire::WatchCreateRequest { key, start_revision, ..Default::default() };
    let create = Some(RequestUnion::CreateRequest(create));
    tokio_stream::iter([wire::WatchRequest { request_union: create }])
}

#[test]
fn revision_of_a_multi_shard_range_is_rejected_in_later_requests() {
    let world = world("several", "many", 4);
    let mut kv = world.kv(0);
    let mut watches = WatchClient::new(world.channel(0));
    let keys: Vec<String> = (0..12).map(|n| format!("k{n}")).collect();
    world.run(async {
        for key in &keys {
            kv.put(about("many", put(key, "v"))).await.unwrap();
        }
        let all = wire::RangeRequest { key: "k".into(), range_end: "l".into(), ..range("k") };
        let listed = kv.range(about("many", all)).await.unwrap().into_inner();
        assert_eq!(listed.count, 12);
        let shown = listed.header.unwrap().revision;
        for key in &keys {
            let told = watches.watch(about("many", watch(key, shown + 1))).await.unwrap();
            let told = told.into_inner().message().await.unwrap().unwrap();
            assert!(told.canceled && told.cancel_reason.contains("several shards"), "{told:?}");
            let then = wire::RangeRequest { revision: shown, ..range(key) };
            let newer = wire::RangeRequest { min_mod_revision: shown + 1, ..range(key) };
            for used in [then, newer] {
                let rejected = kv.range(about("many", used)).await.unwrap_err();
                assert_eq!(rejected.code(), Code::InvalidArgument, "{rejected:?}");
            }
            let compare = wire::Compare {
                key: key.clone().into(),
                target: CompareTarget::Mod as i32,
                target_union: Some(TargetUnion::ModRevision(shown)),
                ..Default::default()
            };
            let txn = wire::TxnRequest { compare: vec![compare], ..Default::default() };
            let rejected = kv.txn(about("many", txn)).await.unwrap_err();
            assert_eq!(rejected.code(), Code::InvalidArgument, "{rejected:?}");
            // The workaround is to use the revision from a single-key read.
            let found = kv.range(about("many", range(key))).await.unwrap().into_inner();
            let next = found.header.unwrap().revision + 1;
            let told = watches.watch(about("many", watch(key, next))).await.unwrap();
            let mut told = told.into_inner();
            kv.put(about("many", put(key, "w"))).await.unwrap();
            while told.message().await.unwrap().unwrap().events.is_empty() {}
        }
    });
}

#[test]
fn default_keyspace_header_revision_ignores_other_keyspaces() {
    let world = world("headers", "busy", 1);
    let mut kv = world.kv(0);
    let mut leases = LeaseClient::new(world.channel(0));
    world.run(async {
        for _ in 0..9 {
            kv.put(about("busy", put("k", "v"))).await.unwrap();
        }
        let written = kv.put(put("k", "v")).await.unwrap().into_inner().header.unwrap().revision;
        let all = leases.lease_leases(wire::LeaseLeasesRequest {}).await.unwrap().into_inner();
        assert_eq!(all.header.unwrap().revision, written);
    });
}

#[test]
fn lease_of_another_keyspace_is_rejected_with_the_name_of_that_keyspace() {
    let world = world("stray", "orders", 4);
    let mut leases = LeaseClient::new(world.channel(0));
    world.run(async {
        let grant = || wire::LeaseGrantRequest { ttl: 60, id: 0 };
        let theirs = leases.lease_grant(about("orders", grant())).await.unwrap().into_inner().id;
        let ours = leases.lease_grant(grant()).await.unwrap().into_inner().id;
        let renew = |id| tokio_stream::iter([wire::LeaseKeepAliveRequest { id }]);
        let mut said = leases.lease_keep_alive(renew(theirs)).await.unwrap().into_inner();
        let stray = [
            said.message().await.unwrap_err(),
            leases.lease_revoke(wire::LeaseRevokeRequest { id: theirs }).await.unwrap_err(),
        ];
        for rejected in stray {
            assert_eq!(rejected.code(), Code::NotFound);
            assert!(rejected.message().contains("belongs to the keyspace orders"), "{rejected:?}");
        }
        let look = wire::LeaseTimeToLiveRequest { id: ours, keys: false };
        let rejected = leases.lease_time_to_live(about("orders", look)).await.unwrap_err();
        assert!(rejected.message().contains("belongs to the keyspace default"), "{rejected:?}");
        // Attaching a key to the lease is also rejected, directly or in a transaction.
        let hang = || wire::PutRequest { lease: theirs, ..put("k", "v") };
        let op = wire::RequestOp { request: Some(RequestPut(hang())) };
        let txn = wire::TxnRequest { success: vec![op], ..Default::default() };
        for mut kv in [world.kv(0), world.kv(0).send_compressed(CompressionEncoding::Gzip)] {
            let stray = [kv.put(hang()).await.unwrap_err(), kv.txn(txn.clone()).await.unwrap_err()];
            for rejected in stray {
                assert_eq!(rejected.code(), Code::NotFound);
                assert!(
                    rejected.message().contains("belongs to the keyspace orders"),
                    "{rejected:?}"
                );
            }
            let nowhere = kv.put(wire::PutRequest { lease: 77, ..put("k", "v") }).await;
            assert_eq!(nowhere.unwrap_err().message(), "etcdserver: requested lease not found");
        }
        // As in etcd, renewing a lease that does not exist is not an error.
        let mut said = leases.lease_keep_alive(renew(77)).await.unwrap().into_inner();
        assert_eq!(said.message().await.unwrap().unwrap().ttl, 0);
    });
}

/// Regression test: the client was only told that its watch was canceled, without a reason.
#[test]
fn watch_on_an_unknown_keyspace_is_canceled_with_the_reason() {
    let world = world("nowhere", "orders", 1);
    let mut watches = WatchClient::new(world.channel(0));
    let told = world.run(async {
        let told = watches.watch(about("order", watch("k", 0))).await.unwrap();
        told.into_inner().message().await.unwrap().unwrap()
    });
    assert!(told.created && told.canceled, "{told:?}");
    assert_eq!(told.cancel_reason, "etcdserver: requested keyspace not found");
}

/// A key written to a shard that it does not hash to could never be read again.
#[test]
fn a_call_that_names_a_shard_creates_no_key_and_reaches_no_other_keyspace() {
    let world = world("named-shard", "orders", 2);
    let mut kv = world.kv(0);
    fn in_shard<T>(keyspace: &'static str, group: &'static str, message: T) -> Request<T> {
        let mut request = about(keyspace, message);
        request.metadata_mut().insert(GROUP, MetadataValue::from_static(group));
        request
    }
    world.run(async {
        let op = wire::RequestOp { request: Some(RequestPut(put("k", "v"))) };
        let txn = wire::TxnRequest { failure: vec![op], ..Default::default() };
        let puts = [
            kv.put(in_shard("orders", "2", put("k", "v"))).await.unwrap_err(),
            kv.txn(in_shard("orders", "2", txn)).await.unwrap_err(),
        ];
        assert!(puts.iter().all(|it| it.message().contains("without trimaran-group")), "{puts:?}");
        kv.range(in_shard("orders", "3", range("k"))).await.unwrap();
        for (keyspace, group) in
            [("orders", "0"), ("orders", "1"), ("orders", "x"), ("default", "2")]
        {
            let rejected = kv.range(in_shard(keyspace, group, range("k"))).await.unwrap_err();
            assert_eq!(rejected.code(), Code::NotFound, "{keyspace} {group}");
            let mut watches = WatchClient::new(world.channel(0));
            if let Ok(told) = watches.watch(in_shard(keyspace, group, watch("k", 0))).await {
                let told = told.into_inner().message().await.unwrap().unwrap();
                assert!(told.cancel_reason.contains("is no shard"), "{keyspace} {group}: {told:?}");
            }
        }
    });
}

/// The surviving member still leads the shards for which it is the only replica, so some shard of
/// the keyspace always has a leader there.
#[test]
fn a_multi_shard_watch_that_requires_a_leader_ends_on_an_isolated_member() {
    let mut world = World::new("isolated", 3);
    world.ready();
    let new =
        CreateKeyspaceRequest { name: "many".into(), shards: 6, replicas: 1, ..Default::default() };
    world.run(KeyspacesClient::new(world.channel(0)).create(new)).unwrap();
    let mut kv = world.kv(0);
    let mut watches = WatchClient::new(world.channel(0));
    let mut request = about("many", watch("k", 0));
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    let mut stream = world.run(async {
        kv.put(about("many", put("k", "v"))).await.unwrap();
        let mut stream = watches.watch(request).await.unwrap().into_inner();
        assert!(stream.message().await.unwrap().unwrap().created);
        stream
    });
    (1..3).for_each(|node| world.nodes[node].kill());
    let why = world.run(stream.message()).unwrap_err();
    assert_eq!(why.message(), "etcdserver: no leader");
}
