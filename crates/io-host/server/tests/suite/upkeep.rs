//! Tests leases, compaction, alarms, progress notifications and health with etcd clients.

use crate::world::{World, put, range};
use proto::client::HealthClient;
use proto::client::KeyspacesClient;
use proto::client::LeaseClient;
use proto::client::MaintenanceClient;
use proto::client::WatchClient;
use proto::etcdserverpb as wire;
use proto::health::HealthCheckRequest;
use proto::trimaranpb::CreateKeyspaceRequest;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use wire::watch_request::RequestUnion;

fn ready(name: &str) -> World {
    let world = World::new(name, 1);
    world.ready();
    world
}

fn grant(id: i64, ttl: i64) -> wire::LeaseGrantRequest {
    wire::LeaseGrantRequest { ttl, id }
}

fn look(id: i64) -> wire::LeaseTimeToLiveRequest {
    wire::LeaseTimeToLiveRequest { id, keys: true }
}

#[test]
fn lease_is_granted_listed_and_revoked_with_its_keys() {
    let world = ready("lease");
    let mut kv = world.kv(0);
    let mut leases = LeaseClient::new(world.channel(0));
    world.run(async {
        let lease = leases.lease_grant(grant(0, 3600)).await.unwrap().into_inner();
        assert!(lease.id > 0 && lease.ttl == 3600 && lease.error.is_empty());
        kv.put(wire::PutRequest { lease: lease.id, ..put("k", "v") }).await.unwrap();
        let seen = leases.lease_time_to_live(look(lease.id)).await.unwrap().into_inner();
        assert_eq!((seen.id, seen.granted_ttl, seen.keys.len()), (lease.id, 3600, 1));
        assert!((0..=3600).contains(&seen.ttl));
        let all = leases.lease_leases(wire::LeaseLeasesRequest {}).await.unwrap().into_inner();
        assert_eq!(all.leases, [wire::LeaseStatus { id: lease.id }]);
        let revoke = wire::LeaseRevokeRequest { id: lease.id };
        leases.lease_revoke(revoke).await.unwrap();
        assert_eq!(kv.range(range("k")).await.unwrap().into_inner().count, 0);
        let gone = leases.lease_time_to_live(look(lease.id)).await.unwrap().into_inner();
        assert_eq!((gone.id, gone.ttl, gone.granted_ttl), (lease.id, -1, 0));
        let rejected = leases.lease_revoke(revoke).await.unwrap_err();
        assert_eq!(rejected.code(), Code::NotFound);
        assert_eq!(rejected.message(), "etcdserver: requested lease not found");
    });
}

#[test]
fn lease_grant_rejects_duplicate_ids_and_huge_ttls_and_raises_short_ttls() {
    let world = ready("grants");
    let mut leases = LeaseClient::new(world.channel(0));
    world.run(async {
        let raised = leases.lease_grant(grant(7, -5)).await.unwrap().into_inner();
        assert!(raised.id == 7 && raised.ttl >= 1);
        let taken = leases.lease_grant(grant(7, 60)).await.unwrap_err();
        assert_eq!(taken.code(), Code::FailedPrecondition);
        assert_eq!(taken.message(), "etcdserver: lease already exists");
        let long = leases.lease_grant(grant(8, 9_000_000_001)).await.unwrap_err();
        assert_eq!(
            (long.code(), long.message()),
            (Code::OutOfRange, "etcdserver: too large lease TTL")
        );
    });
}

async fn renewed(leases: &mut LeaseClient<Channel>, ids: &[i64]) -> Vec<(i64, i64)> {
    let requests: Vec<_> = ids.iter().map(|&id| wire::LeaseKeepAliveRequest { id }).collect();
    let responses = leases.lease_keep_alive(tokio_stream::iter(requests)).await.unwrap();
    let mut responses = responses.into_inner();
    let mut told = Vec::new();
    while let Some(response) = responses.message().await.unwrap() {
        told.push((response.id, response.ttl));
    }
    told
}

#[test]
fn renewals_get_responses_in_order_and_the_stream_ends_with_its_client() {
    let world = ready("renewals");
    let mut leases = LeaseClient::new(world.channel(0));
    world.run(async {
        for id in 1..=3 {
            leases.lease_grant(grant(id, 100 * id)).await.unwrap();
        }
        let told = renewed(&mut leases, &[3, 1, 99, 2, 3]).await;
        assert_eq!(told, [(3, 300), (1, 100), (99, 0), (2, 200), (3, 300)]);
        assert_eq!(renewed(&mut leases, &[]).await, []);
    });
}

#[test]
fn compacted_revisions_cannot_be_read_or_compacted_again() {
    let world = ready("compact");
    world.put(0, "k", "1");
    let newest = world.put(0, "k", "2");
    let mut kv = world.kv(0);
    let compact = |revision| wire::CompactionRequest { revision, physical: true };
    world.run(async {
        let done = kv.compact(compact(newest)).await.unwrap().into_inner();
        assert_eq!(done.header.unwrap().revision, newest);
        let old = wire::RangeRequest { revision: newest - 1, ..range("k") };
        assert_eq!(kv.range(old).await.unwrap_err().code(), Code::OutOfRange);
        let again = kv.compact(compact(newest)).await.unwrap_err();
        let text = "etcdserver: mvcc: required revision has been compacted";
        assert_eq!((again.code(), again.message()), (Code::OutOfRange, text));
        let future = kv.compact(compact(newest + 1)).await.unwrap_err();
        let text = "etcdserver: mvcc: required revision is a future revision";
        assert_eq!((future.code(), future.message()), (Code::OutOfRange, text));
    });
}

#[test]
fn nospace_alarm_rejects_puts_until_it_is_disarmed() {
    let world = ready("alarm");
    let mut kv = world.kv(0);
    let mut upkeep = MaintenanceClient::new(world.channel(0));
    let query = |action| wire::AlarmRequest { action, member_id: 5, alarm: 1 };
    let full = wire::AlarmMember { member_id: 5, alarm: 1 };
    world.run(async {
        let raised = upkeep.alarm(query(1)).await.unwrap().into_inner();
        assert_eq!(raised.alarms, [full]);
        let rejected = kv.put(put("k", "v")).await.unwrap_err();
        assert_eq!(rejected.code(), Code::ResourceExhausted);
        assert_eq!(rejected.message(), "etcdserver: mvcc: database space exceeded");
        assert_eq!(upkeep.alarm(query(0)).await.unwrap().into_inner().alarms, [full]);
        assert_eq!(upkeep.alarm(query(2)).await.unwrap().into_inner().alarms, [full]);
        assert_eq!(upkeep.alarm(query(0)).await.unwrap().into_inner().alarms, []);
        kv.put(put("k", "v")).await.unwrap();
    });
}

#[test]
fn alarms_appear_in_status_and_health_checks() {
    let world = ready("alarming");
    let mut upkeep = MaintenanceClient::new(world.channel(0));
    let mut change = |action, alarm| {
        let request = wire::AlarmRequest { action, member_id: 5, alarm };
        world.run(async {
            upkeep.alarm(request).await.unwrap();
            upkeep.status(wire::StatusRequest {}).await.unwrap().into_inner()
        })
    };
    let unwell = |why: &str| {
        let body = format!(r#"{{"health":"false","reason":"{why}"}}"#);
        ("HTTP/1.1 503 Service Unavailable".to_owned(), body)
    };
    let well = || ("HTTP/1.1 200 OK".to_owned(), r#"{"health":"true","reason":""}"#.to_owned());

    let full = change(1, 1);
    assert_eq!(full.errors, ["memberID:5 alarm:NOSPACE"]);
    assert_eq!(full.db_size_quota, 2 << 30);
    assert_eq!(world.get_page("/health"), unwell("ALARM NOSPACE"));
    assert_eq!(world.get_page("/health?serializable=true"), unwell("ALARM NOSPACE"));
    assert_eq!(world.get_page("/health?exclude=NOSPACE"), well());
    assert_eq!(world.get_page("/readyz").1, "ok\n");
    assert_eq!(world.get_page("/livez").1, "ok\n");

    let both = change(1, 2);
    assert_eq!(both.errors, ["memberID:5 alarm:NOSPACE", "memberID:5 alarm:CORRUPT"]);
    assert_eq!(world.get_page("/health?exclude=NOSPACE"), unwell("ALARM CORRUPT"));
    assert_eq!(world.get_page("/health?exclude=NOSPACE&exclude=CORRUPT"), well());
    let (line, why) = world.get_page("/readyz");
    assert_eq!(line, "HTTP/1.1 503 Service Unavailable");
    assert!(why.contains("[-]data_corruption failed: alarm activated: CORRUPT\n"), "{why}");
    assert!(why.contains("[+]linearizable_read ok\n"), "{why}");
    assert_eq!(world.get_page("/readyz?exclude=data_corruption").1, "ok\n");
    assert_eq!(world.get_page("/livez").1, "ok\n");

    change(2, 1);
    assert!(change(2, 2).errors.is_empty());
    assert_eq!(world.get_page("/health"), well());
}

#[test]
fn hash_kv_is_stable_for_a_revision_and_reports_that_revision() {
    let world = ready("hash");
    let first = world.put(0, "k", "1");
    let mut upkeep = MaintenanceClient::new(world.channel(0));
    let at = |revision| wire::HashKvRequest { revision };
    world.run(async {
        let before = upkeep.hash_kv(at(0)).await.unwrap().into_inner();
        assert_eq!((before.hash_revision, before.compact_revision), (first, -1));
        world.kv(0).put(put("k", "2")).await.unwrap();
        let after = upkeep.hash_kv(at(first)).await.unwrap().into_inner();
        assert_eq!((after.hash, after.hash_revision), (before.hash, first));
        assert_eq!(after.header.unwrap().revision, first + 1);
        let newest = upkeep.hash_kv(at(0)).await.unwrap().into_inner();
        assert_ne!(newest.hash, before.hash);
        assert_eq!(upkeep.hash_kv(at(99)).await.unwrap_err().code(), Code::OutOfRange);
        assert_ne!(upkeep.hash(wire::HashRequest {}).await.unwrap().into_inner().hash, 0);
        let done = upkeep.defragment(wire::DefragmentRequest {}).await.unwrap().into_inner();
        assert_eq!(done.header, None);
    });
}

async fn next(responses: &mut tonic::Streaming<wire::WatchResponse>) -> wire::WatchResponse {
    responses.message().await.unwrap().unwrap()
}

#[test]
fn watch_progress_is_sent_on_request_and_periodically() {
    let world = ready("progress");
    let revision = world.put(0, "other", "v");
    let mut watches = WatchClient::new(world.channel(0));
    world.run(async {
        let (requests, sent) = mpsc::channel(4);
        let query = |union| wire::WatchRequest { request_union: Some(union) };
        let create = |progress_notify| {
            let key = "k".into();
            let create = wire::WatchCreateRequest { key, progress_notify, ..Default::default() };
            query(RequestUnion::CreateRequest(create))
        };
        requests.send(create(false)).await.unwrap();
        let mut responses = watches.watch(ReceiverStream::new(sent)).await.unwrap().into_inner();
        assert!(next(&mut responses).await.created);
        let progress = query(RequestUnion::ProgressRequest(wire::WatchProgressRequest {}));
        requests.send(progress).await.unwrap();
        let told = next(&mut responses).await;
        assert_eq!((told.watch_id, told.header.unwrap().revision), (-1, revision));
        assert!(told.events.is_empty() && !told.canceled);
        requests.send(create(true)).await.unwrap();
        assert!(next(&mut responses).await.created);
        for _ in 0..2 {
            let told = next(&mut responses).await;
            assert_eq!((told.watch_id, told.header.unwrap().revision), (1, revision));
            assert!(told.events.is_empty() && !told.canceled);
        }
    });
}

/// Wraps a message in a request that requires a leader.
fn with_leader<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    request
}

/// Regression test: streams and lease calls checked the leader of `default`, regardless of their
/// keyspace.
#[test]
fn require_leader_refers_to_the_keyspace_of_the_call() {
    let mut world = World::new("leaderless-default", 3);
    world.ready();
    let mut keyspaces = KeyspacesClient::new(world.channel(0));
    let new = CreateKeyspaceRequest {
        name: "orders".into(),
        shards: 1,
        replicas: 1,
        ..Default::default()
    };
    let created = world.run(keyspaces.create(new)).unwrap().into_inner();
    let is_holder = |node: &usize| {
        let mut maintenance = MaintenanceClient::new(world.channel(*node));
        let status = world.run(maintenance.status(wire::StatusRequest {})).unwrap().into_inner();
        created.keyspaces[0].shards[0].nodes == [status.header.unwrap().member_id]
    };
    let holder = (0..3).find(is_holder).unwrap();
    let mut leases = LeaseClient::new(world.channel(holder));
    let in_orders = |id| {
        let mut request = with_leader(grant(id, 60));
        request
            .metadata_mut()
            .insert(proto::metadata::KEYSPACE, MetadataValue::from_static("orders"));
        request
    };
    world.run(leases.lease_grant(in_orders(1))).unwrap();
    (0..3).filter(|node| *node != holder).for_each(|node| world.nodes[node].kill());
    let mut kv = world.kv(holder);
    world.run(async {
        while !kv
            .range(with_leader(range("k")))
            .await
            .is_err_and(|why| why.message() == "etcdserver: no leader")
        {}
        leases.lease_grant(in_orders(2)).await.unwrap();
    });
}

#[test]
#[ignore = "long"]
fn without_a_leader_require_leader_calls_fail_and_other_watches_stay_open() {
    let mut world = World::new("leaderless", 3);
    world.ready();
    let mut kv = world.kv(0);
    let mut watches = WatchClient::new(world.channel(0));
    let mut leases = LeaseClient::new(world.channel(0));
    let create = || {
        let create = wire::WatchCreateRequest { key: "k".into(), ..Default::default() };
        wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    let (mut wanting, mut long_timeout, requests) = world.run(async {
        kv.put(with_leader(put("k", "v"))).await.unwrap();
        let only = tokio_stream::iter([create()]);
        let mut wanting = watches.watch(with_leader(only)).await.unwrap().into_inner();
        assert!(next(&mut wanting).await.created);
        let (requests, sent) = mpsc::channel(4);
        requests.send(create()).await.unwrap();
        let mut long_timeout = watches.watch(ReceiverStream::new(sent)).await.unwrap().into_inner();
        assert!(next(&mut long_timeout).await.created);
        (wanting, long_timeout, requests)
    });
    world.nodes[1].kill();
    world.nodes[2].kill();
    world.run(async {
        let ended = loop {
            if let Err(ended) = wanting.message().await {
                break ended;
            }
        };
        assert_eq!((ended.code(), ended.message()), (Code::Unavailable, "etcdserver: no leader"));
        for rejected in [
            kv.put(with_leader(put("k", "w"))).await.unwrap_err(),
            kv.range(with_leader(range("k"))).await.unwrap_err(),
            leases.lease_grant(with_leader(grant(0, 60))).await.unwrap_err(),
        ] {
            let said = (rejected.code(), rejected.message());
            assert_eq!(said, (Code::Unavailable, "etcdserver: no leader"));
        }
        // A new watch waits for a leader as long as an existing one would, and misses no events in
        // the meantime. Clients treat "no leader" as the end of the watch.
        let ended = loop {
            let only = tokio_stream::iter([create()]);
            let mut waiting = watches.watch(with_leader(only)).await.unwrap().into_inner();
            if waiting.message().await.is_ok_and(|told| told.unwrap().created) {
                break waiting.message().await.unwrap_err();
            }
        };
        assert_eq!((ended.code(), ended.message()), (Code::Unavailable, "etcdserver: no leader"));
        requests.send(create()).await.unwrap();
        assert!(next(&mut long_timeout).await.created, "it is still open");
    });
}

#[test]
fn grpc_health_service_reports_serving_until_shutdown() {
    let mut world = ready("health");
    let mut health = HealthClient::new(world.channel(0));
    let query = |service: &str| HealthCheckRequest { service: service.into() };
    let mut watched = world.run(async {
        assert_eq!(health.check(query("")).await.unwrap().into_inner().status, 1);
        assert_eq!(health.check(query("x")).await.unwrap_err().code(), Code::NotFound);
        let mut unknown = health.watch(query("x")).await.unwrap().into_inner();
        assert_eq!(unknown.message().await.unwrap().unwrap().status, 3);
        let mut watched = health.watch(query("")).await.unwrap().into_inner();
        assert_eq!(watched.message().await.unwrap().unwrap().status, 1);
        watched
    });
    world.nodes[0].stop();
    world.run(async {
        assert_eq!(watched.message().await.unwrap().unwrap().status, 2);
        assert_eq!(watched.message().await.unwrap(), None);
    });
}

/// Returns the sum of the `/metrics` lines with this prefix, or `None` if there are none.
fn number(numbers: &str, start: &str) -> Option<f64> {
    let lines = numbers.lines().filter(|line| line.starts_with(start));
    let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    values.reduce(|sum, value| sum + value)
}

#[test]
#[ignore = "long"]
fn every_queue_has_a_metric() {
    let mut world = World::new("queues", 3);
    world.ready();
    for node in 0..3 {
        world.put(node, "k", "v");
    }
    let mut watches = WatchClient::new(world.channel(0));
    let create = wire::WatchCreateRequest { key: "k".into(), ..Default::default() };
    let create = RequestUnion::CreateRequest(create);
    let create = wire::WatchRequest { request_union: Some(create) };
    let _watch = world.run(async {
        let only = tokio_stream::iter([create]);
        let mut responses = watches.watch(only).await.unwrap().into_inner();
        assert!(next(&mut responses).await.created);
        responses
    });
    let (_, numbers) = world.get_page("/metrics");
    for (name, least, most) in [
        ("trimaran_inbox_requests ", 0.0, 0.0),
        ("trimaran_inbox_request_bytes ", 0.0, 0.0),
        ("trimaran_inbox_frame_bytes{class=\"urgent\"} ", 0.0, 1e6),
        ("trimaran_inbox_frame_bytes{class=\"bulk\"} ", 0.0, 1e6),
        ("trimaran_inbox_frame_bytes_max ", 1e6, 1e9),
        ("trimaran_requests_in_flight ", 0.0, 0.0),
        ("trimaran_requests_in_flight_max ", 65_536.0, 65_536.0),
        ("trimaran_request_bytes_in_flight ", 0.0, 0.0),
        ("trimaran_responses_queued ", 0.0, 0.0),
        ("trimaran_writes_parked ", 0.0, 0.0),
        ("trimaran_writes_forwarded ", 0.0, 0.0),
        ("etcd_server_proposals_pending ", 0.0, 0.0),
        ("trimaran_log_pending_bytes ", 0.0, 1e6),
        ("trimaran_messages_waiting ", 0.0, 1e3),
        ("etcd_debugging_mvcc_watcher_total ", 1.0, 1.0),
        ("etcd_debugging_mvcc_watch_stream_total ", 1.0, 1.0),
        ("etcd_debugging_mvcc_slow_watcher_total ", 0.0, 0.0),
        ("trimaran_watch_stalls ", 0.0, 0.0),
        ("trimaran_peer_queue_bytes{To=", 0.0, 1e6),
        ("trimaran_peer_queue_bytes_max ", 1e6, 1e9),
        ("etcd_network_peer_sent_bytes_total{To=", 1.0, 1e9),
        ("etcd_network_peer_received_bytes_total{From=", 1.0, 1e9),
        ("etcd_network_peer_sent_failures_total{To=", 0.0, 1e9),
        ("trimaran_peer_frames_lost_total{To=", 0.0, 1e9),
        ("trimaran_disk_wait_seconds ", 0.0, 1e3),
        ("trimaran_disk_free_bytes ", 1.0, 1e18),
        ("trimaran_disk_bytes ", 1.0, 1e18),
        ("trimaran_audit_lines_lost_total ", 0.0, 0.0),
    ] {
        let value = number(&numbers, name);
        assert!(value.is_some_and(|it| (least..=most).contains(&it)), "{name}{value:?} {numbers}");
    }
    world.nodes[1].kill();
    world.nodes[2].kill();
    world.run(async {
        let rejected = world.kv(0).put(put("k", "v")).await.unwrap_err();
        assert_eq!(rejected.code(), Code::Unavailable);
    });
    let (_, numbers) = world.get_page("/metrics");
    let rejected = number(&numbers, "trimaran_requests_refused_total{reason=");
    assert!(rejected.is_some_and(|it| it >= 1.0), "{numbers}");
    let lost = number(&numbers, "trimaran_peer_frames_lost_total{To=");
    assert!(lost.is_some_and(|it| it >= 1.0), "{numbers}");
}
