//! Tests a single node with etcd clients.

use crate::world::{World, put, range};
use proto::client::ClusterClient;
use proto::client::KvClient;
use proto::client::MaintenanceClient;
use proto::client::WatchClient;
use proto::etcdserverpb as wire;
use server::{Server, ServerError};
use std::io::ErrorKind;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use wire::compare::{CompareResult, CompareTarget, TargetUnion};
use wire::request_op::Request;
use wire::watch_request::RequestUnion;

pub(crate) fn create(key: &str, start_revision: i64) -> wire::WatchRequest {
    let key = key.to_owned().into();
    let create = wire::WatchCreateRequest { key, start_revision, ..Default::default() };
    wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

#[test]
fn range_returns_a_put_key_until_it_is_deleted() {
    let world = World::new("put", 1);
    world.ready();
    let mut kv = world.kv(0);
    world.run(async {
        let done = kv.put(put("k", "v")).await.unwrap().into_inner();
        let header = done.header.unwrap();
        assert_eq!(header.revision, 2);
        assert!(header.cluster_id != 0 && header.member_id != 0 && header.raft_term != 0);
        let found = kv.range(range("k")).await.unwrap().into_inner();
        assert_eq!((found.count, &found.kvs[0].value[..]), (1, &b"v"[..]));
        let delete = wire::DeleteRangeRequest { key: "k".into(), ..Default::default() };
        assert_eq!(kv.delete_range(delete).await.unwrap().into_inner().deleted, 1);
        assert_eq!(kv.range(range("k")).await.unwrap().into_inner().count, 0);
    });
}

#[test]
fn a_transaction_takes_one_branch() {
    let world = World::new("txn", 1);
    world.ready();
    let absent = wire::Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Version as i32,
        key: "lock".into(),
        target_union: Some(TargetUnion::Version(0)),
        ..Default::default()
    };
    let op = |request| wire::RequestOp { request: Some(request) };
    let txn = wire::TxnRequest {
        compare: vec![absent],
        success: vec![op(Request::RequestPut(put("lock", "me")))],
        failure: vec![op(Request::RequestRange(range("lock")))],
    };
    let mut kv = world.kv(0);
    world.run(async {
        let first = kv.txn(txn.clone()).await.unwrap().into_inner();
        assert!(first.succeeded);
        let second = kv.txn(txn).await.unwrap().into_inner();
        assert!(!second.succeeded);
        assert_eq!(second.responses.len(), 1);
    });
}

#[test]
fn watch_delivers_history_and_then_live_events() {
    let world = World::new("watch", 1);
    world.ready();
    let first = world.put(0, "k", "old");
    let mut watches = WatchClient::new(world.channel(0));
    world.run(async {
        let (requests, sent) = mpsc::channel(4);
        requests.send(create("k", first)).await.unwrap();
        let mut told = watches.watch(ReceiverStream::new(sent)).await.unwrap().into_inner();
        assert!(told.message().await.unwrap().unwrap().created);
        let mut values = Vec::new();
        let mut kv = world.kv(0);
        // Write more than a watch's credit, so that the credit must be replenished.
        for n in 0..20 {
            kv.put(put("k", &n.to_string())).await.unwrap();
        }
        while values.len() < 21 {
            let response = told.message().await.unwrap().unwrap();
            let events = response.events.into_iter().filter_map(|event| event.kv);
            values.extend(events.map(|kv| String::from_utf8(kv.value.to_vec()).unwrap()));
        }
        let expected = ["old".to_owned()].into_iter().chain((0..20).map(|n| n.to_string()));
        assert_eq!(values, expected.collect::<Vec<_>>());
        let cancel = RequestUnion::CancelRequest(wire::WatchCancelRequest { watch_id: 0 });
        requests.send(wire::WatchRequest { request_union: Some(cancel) }).await.unwrap();
        assert!(told.message().await.unwrap().unwrap().canceled);
    });
}

#[test]
fn server_stops_with_an_open_watch_and_ends_it_as_unavailable() {
    let mut world = World::new("watch-end", 1);
    world.ready();
    let mut watches = WatchClient::new(world.channel(0));
    let (requests, sent) = mpsc::channel(4);
    let mut told = world.run(async {
        requests.send(create("k", 0)).await.unwrap();
        let mut told = watches.watch(ReceiverStream::new(sent)).await.unwrap().into_inner();
        assert!(told.message().await.unwrap().unwrap().created);
        told
    });
    world.nodes[0].stop();
    let end = world.run(async { told.message().await });
    assert_eq!(end.unwrap_err().code(), Code::Unavailable);
}

#[test]
fn writes_survive_clean_and_unclean_restarts() {
    let mut world = World::new("restart", 1);
    for round in 0..4 {
        world.ready();
        let key = format!("k{round}");
        let revision = world.put(0, &key, "v");
        assert_eq!(revision, 2 + round);
        if round % 2 == 0 {
            world.nodes[0].stop()
        } else {
            world.nodes[0].kill()
        }
        world.nodes[0].start();
    }
    for round in 0..4 {
        assert_eq!(world.get(0, &format!("k{round}")).as_deref(), Some("v"));
    }
}

#[test]
fn status_and_member_list_describe_the_single_node() {
    let world = World::new("status", 1);
    world.ready();
    world.put(0, "k", "v");
    let mut cluster = ClusterClient::new(world.channel(0));
    let mut maintenance = MaintenanceClient::new(world.channel(0));
    world.run(async {
        let status = maintenance.status(wire::StatusRequest::default()).await.unwrap();
        let status = status.into_inner();
        let header = status.header.unwrap();
        assert_eq!((status.leader, header.revision), (header.member_id, 2));
        let urls = &world.nodes[0].config.advertise_client_urls;
        loop {
            let list = wire::MemberListRequest { linearizable: true };
            let members = cluster.member_list(list).await.unwrap().into_inner().members;
            // The node publishes its client URLs to the metadata group shortly after startup.
            if members.len() == 1 && members[0].client_urls == *urls {
                assert_eq!((members[0].id, &members[0].name[..]), (header.member_id, "n1"));
                break;
            }
        }
    });
}

#[test]
fn invalid_requests_get_etcd_error_codes_and_messages() {
    let world = World::new("refused", 1);
    world.ready();
    let mut kv = world.kv(0);
    world.run(async {
        let empty = kv.put(put("", "v")).await.unwrap_err();
        assert_eq!(empty.message(), "etcdserver: key is not provided");
        assert_eq!(empty.code(), Code::InvalidArgument);
        let large = kv.put(put("k", &"v".repeat(1_600_000))).await.unwrap_err();
        assert_eq!(large.message(), "etcdserver: request is too large");
        let larger = kv.put(put("k", &"v".repeat(3_000_000))).await.unwrap_err();
        assert!(matches!(larger.code(), Code::OutOfRange | Code::ResourceExhausted), "{larger}");
        let fits = kv.put(put("k", &"v".repeat(1_500_000))).await;
        assert_eq!(fits.unwrap().into_inner().header.unwrap().revision, 2);
        assert_eq!(unknown(&world, "/etcdserverpb.Lease/Grant").await.code(), Code::Unimplemented);
    });
}

#[test]
fn the_parts_of_a_range_stream_add_up_to_the_range() {
    let world = World::new("range-stream", 1);
    (0..40).for_each(|n| _ = world.put(0, &format!("k{n}"), &"v".repeat(100_000)));
    world.run(async {
        let mut kv = world.kv(0).max_decoding_message_size(8 << 20);
        let request = wire::RangeRequest { range_end: "l".into(), limit: 35, ..range("k") };
        let mut parts = kv.range_stream(request.clone()).await.unwrap().into_inner();
        let mut sum = wire::RangeResponse::default();
        let mut count = 0;
        while let Some(part) = parts.message().await.unwrap() {
            prost::Message::merge(
                &mut sum,
                &prost::Message::encode_to_vec(&part.range_response.unwrap())[..],
            )
            .unwrap();
            count += 1;
        }
        assert!(count > 1 && sum == kv.range(request).await.unwrap().into_inner());
    });
}

/// Calls a method that the node does not implement, and returns the error.
async fn unknown(world: &World, path: &'static str) -> Status {
    let mut grpc = tonic::client::Grpc::new(world.channel(0));
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<wire::StatusRequest, wire::StatusResponse>::default();
    let request = tonic::Request::new(wire::StatusRequest::default());
    let path = tonic::codegen::http::uri::PathAndQuery::from_static(path);
    grpc.unary(request, path, codec).await.unwrap_err()
}

#[test]
fn many_concurrent_callers_are_all_served() {
    let world = World::new("many", 1);
    world.ready();
    let channels: Vec<_> = (0..4).map(|_| world.channel(0)).collect();
    world.run(async {
        let callers: Vec<_> = (0..64)
            .map(|n: usize| {
                let mut kv = KvClient::new(channels[n % 4].clone());
                tokio::spawn(async move {
                    for round in 0..20 {
                        kv.put(put(&format!("{n}"), &format!("{round}"))).await.unwrap();
                    }
                })
            })
            .collect();
        for caller in callers {
            caller.await.unwrap();
        }
        let all = wire::RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            count_only: true,
            ..Default::default()
        };
        let found = world.kv(0).range(all).await.unwrap().into_inner();
        assert_eq!((found.count, found.header.unwrap().revision), (64, 1 + 64 * 20));
    });
}

#[test]
fn disk_error_fails_the_write_and_stops_the_server() {
    let mut world = World::new("failing", 1);
    world.ready();
    while let Err(why) = std::fs::remove_dir_all(&world.nodes[0].config.data_dir) {
        assert_eq!(why.kind(), ErrorKind::DirectoryNotEmpty, "one was made in this moment");
    }
    let large = "v".repeat(1_000_000);
    let rejected = world.run(async {
        let mut kv = world.kv(0);
        loop {
            if let Err(rejected) = kv.put(put("k", &large)).await {
                return rejected;
            }
        }
    });
    assert_eq!(rejected.code(), Code::Unavailable);
    let server = world.nodes[0].server.take().unwrap();
    let why = world.run(server.ended());
    // The error depends on whether the log file was open when it was deleted.
    let is_missing = |it: &str| it.starts_with("No such file") || it.contains("was deleted");
    assert!(matches!(&why, ServerError::Disk(error) if is_missing(&error.why)), "{why}");
    server.stop();
}

#[test]
fn second_server_on_the_same_data_directory_is_rejected() {
    let world = World::new("lock", 1);
    let mut config = world.nodes[0].config.clone();
    config.listen_client.clear();
    config.listen_peer.clear();
    assert!(matches!(
        Server::start(&config),
        Err(ServerError::Directory(data_dir::DirectoryError::InUse(_)))
    ));
}

#[test]
fn startup_error_names_the_address_in_use() {
    let world = World::new("taken", 1);
    let mut config = world.nodes[0].config.clone();
    config.data_dir.set_extension("other");
    let address = config.listen_client[0].address.to_string();
    let rejected = Server::start(&config).unwrap_err().to_string();
    assert!(rejected.contains(&address), "{rejected}");
}

#[test]
fn run_returns_ok_on_shutdown_and_keeps_the_data() {
    let mut world = World::new("run", 1);
    world.ready();
    world.nodes[0].stop();
    let config = world.nodes[0].config.clone();
    let (stop, mut stopped) = tokio::sync::mpsc::unbounded_channel::<()>();
    let handle = world.runtime.handle().clone();
    let run = move || {
        handle.block_on(server::run(
            config,
            None,
            |_, _| Ok(Vec::new()),
            async |_| _ = stopped.recv().await,
        ))
    };
    let running = world.runtime.spawn_blocking(run);
    world.put(0, "k", "v");
    stop.send(()).unwrap();
    world.run(running).unwrap().unwrap();
    world.nodes[0].start();
    assert_eq!(world.get(0, "k").as_deref(), Some("v"));
}
