//! Tests that clients who try to exhaust a memory budget cannot block other clients.

use crate::callers::{create, next};
use crate::rights::{prepare, token};
use crate::world::http2::{Outcome, call, connect, frame, outcome, raw_frame, request, send};
use crate::world::{World, put, range};
use bytes::{Bytes, BytesMut};
use futures_util::future::select_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use http::Request;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::watch_request::RequestUnion;
use std::io::Read;
use tokio::net::TcpStream;

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const LOGIN: &str = "/etcdserverpb.Auth/Authenticate";

const GZIP: (&str, &str) = ("grpc-encoding", "gzip");
const MIB: usize = 1 << 20;

fn head(path: &str, headers: &[(&str, &str)]) -> Request<()> {
    let with =
        |head: http::request::Builder, (name, value): &(&str, &str)| head.header(*name, *value);
    headers.iter().fold(request(path), with).body(()).unwrap()
}

/// Returns a node with the keys `a0` to `a3`, each with a 1 MiB value.
fn filled(name: &str) -> World {
    let world = World::new(name, 1);
    world.ready();
    for n in 0..4 {
        world.put(0, &format!("a{n}"), &"v".repeat(MIB));
    }
    world
}

/// Returns a transaction that reads all of those keys.
fn read_all() -> Bytes {
    let all = wire::RangeRequest { range_end: "b".into(), ..range("a") };
    let success = vec![wire::RequestOp { request: Some(Operation::RequestRange(all)) }];
    frame(&wire::TxnRequest { success, ..Default::default() })
}

/// Connects a client with a stream flow control window of `bytes`. With a window of 0, it only
/// receives headers.
async fn connect_with_window(world: &World, bytes: u32) -> SendRequest<Bytes> {
    let socket = TcpStream::connect(world.nodes[0].config.listen_client[0].address.tcp().unwrap())
        .await
        .unwrap();
    let handshake = h2::client::Builder::new()
        .initial_window_size(bytes)
        .initial_connection_window_size(8 << 20)
        .handshake(socket);
    let (client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    client.ready().await.unwrap()
}

/// Starts a call and leaves its request stream open.
fn begin(
    client: &mut SendRequest<Bytes>,
    head: Request<()>,
    body: Bytes,
) -> (ResponseFuture, SendStream<Bytes>) {
    let (response, mut stream) = client.send_request(head, false).unwrap();
    if !body.is_empty() {
        stream.send_data(body, false).unwrap();
    }
    (response, stream)
}

/// Waits until the server has received all earlier calls on this connection.
async fn barrier(client: &mut SendRequest<Bytes>) {
    assert_eq!(call(client, "/no.Service/Method", Bytes::new()).await.code, 12);
}

fn assert_served(done: &Outcome, bytes: usize) {
    assert_eq!((done.code, done.text.as_str()), (0, ""));
    assert!(done.body.len() >= bytes);
}

/// Returns how much of a budget is used by authenticated users.
fn used(world: &World, budget: &str) -> usize {
    let name = format!("trimaran_client_budget_used{{budget=\"{budget}\",callers=\"users\"}} ");
    let metrics = world.get_page("/metrics").1;
    metrics.lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
}

/// Regression test: 128 compressed range requests without a body reserved all response memory.
#[test]
fn calls_without_a_body_block_no_response() {
    let world = filled("no-body");
    world.run(async {
        let mut open = Vec::new();
        for _ in 0..32 {
            let mut client = connect(&world).await;
            open.extend((0..4).map(|_| begin(&mut client, head(RANGE, &[GZIP]), Bytes::new())));
            barrier(&mut client).await;
        }
        assert_served(&call(&mut connect(&world).await, RANGE, frame(&range("a0"))).await, MIB);
    });
}

/// Responses that are waiting for memory must not exhaust the budget for calls.
#[test]
#[ignore = "long"]
fn thousands_of_unread_responses_do_not_block_other_connections() {
    let world = filled("many-unread");
    world.run(async {
        let mut lazy = connect_with_window(&world, 0).await;
        let mut unread = Vec::new();
        let success =
            vec![wire::RequestOp { request: Some(Operation::RequestRange(range("a0"))) }; 30];
        let read = frame(&wire::TxnRequest { success, ..Default::default() });
        // On a busy machine, the server may close the slow connection before all calls have
        // started.
        while unread.len() < 10_000
            && let Ok((response, mut request)) = lazy.send_request(head(TXN, &[]), false)
        {
            let _ = request.send_data(read.clone(), true);
            unread.push(response);
            tokio::task::yield_now().await;
        }
        // No data arrives with a zero window, so this waits until the server aborts a call.
        let ended = async |response: ResponseFuture| response.await.ok()?.into_body().data().await;
        let mut unread: FuturesUnordered<_> = unread.into_iter().map(ended).collect();
        assert!(!matches!(unread.next().await.unwrap(), Some(Ok(_))));
        let large = frame(&put("k", &"v".repeat(MIB)));
        assert_served(&call(&mut connect(&world).await, PUT, large).await, 1);
    });
}

/// Sends 640 MiB worth of transactions and reads none of the responses.
async fn leave_unread(world: &World, headers: &[(&str, &str)]) -> Vec<ResponseFuture> {
    let mut unread = Vec::new();
    for _ in 0..20 {
        let mut client = connect_with_window(world, 0).await;
        for _ in 0..8 {
            unread.push(send(&mut client, head(TXN, headers), read_all()).await);
        }
        barrier(&mut client).await;
    }
    unread
}

/// Regression test: 32 unread responses occupied all slots for large responses.
#[test]
fn unread_responses_of_one_user_do_not_block_another_at_the_same_address() {
    let world = filled("unread-user");
    let _unread = world.run(async {
        let mut client = connect(&world).await;
        prepare(&mut client).await;
        let few = token(&mut client, "few").await;
        let root = token(&mut client, "root").await;
        let unread = leave_unread(&world, &[("token", &few)]).await;
        let read = send(&mut client, head(TXN, &[("token", &root)]), read_all()).await;
        assert_served(&outcome(read).await, 4 * MIB);
        unread
    });
    assert!(used(&world, "responses") <= 512 * MIB / 3 * 2);
}

#[test]
fn unread_responses_do_not_block_other_connections_without_auth() {
    let world = filled("unread-anonymous");
    world.run(async {
        let _unread = leave_unread(&world, &[]).await;
        assert_served(&call(&mut connect(&world).await, TXN, read_all()).await, 4 * MIB);
    });
}

/// Regression test: a few kB of gzip from any caller were inflated to 2 MiB, and kept until the
/// request ended.
#[test]
fn an_unauthenticated_caller_is_rejected_before_a_large_message_is_buffered() {
    let world = World::new("anonymous", 1);
    world.ready();
    let zeros = vec![0; MIB];
    let mut bomb = Vec::new();
    let mut gzip = flate2::bufread::GzEncoder::new(&*zeros, flate2::Compression::best());
    assert!(gzip.read_to_end(&mut bomb).unwrap() < 2000);
    world.run(async {
        let mut client = connect(&world).await;
        prepare(&mut client).await;
        for path in [PUT, LOGIN, WATCH] {
            let response = send(&mut client, head(path, &[GZIP]), raw_frame(1, &bomb)).await;
            assert_eq!(outcome(response).await.text, "etcdserver: user name is empty", "{path}");
            let announced = Bytes::from_static(b"\0\0\x10\0\0");
            let (response, _open) = begin(&mut client, head(path, &[]), announced);
            assert_eq!(outcome(response).await.text, "etcdserver: user name is empty", "{path}");
        }
        let mut anonymous = connect(&world).await;
        let calls = (0..1000).map(|_| begin(&mut anonymous, head(LOGIN, &[]), Bytes::new()));
        let (responses, _open): (Vec<_>, Vec<_>) = calls.unzip();
        let rejected = select_all(responses.into_iter().map(|it| Box::pin(outcome(it)))).await;
        assert_eq!(rejected.0.text, "etcdserver: too many requests");
        token(&mut client, "root").await;
    });
}

/// Regression test: every stream of a connection could buffer 2 MiB of a message that never ended.
#[test]
fn a_connection_with_many_unfinished_messages_is_throttled() {
    let world = World::new("unfinished", 1);
    world.ready();
    let message = frame(&put("k", &"v".repeat(MIB)));
    let (mut client, _open) = world.run(async {
        let mut client = connect(&world).await;
        let calls = (0..100).map(|_| begin(&mut client, head(PUT, &[]), message.slice(..MIB)));
        let open = Vec::from_iter(calls);
        (client, open)
    });
    let give_up = std::time::Instant::now() + crate::world::LONG;
    while world.get_page("/metrics").1.contains("trimaran_client_connections_throttled_total 0") {
        assert!(std::time::Instant::now() < give_up, "it is never throttled");
    }
    world.run(async {
        assert_served(&call(&mut client, PUT, frame(&put("small", "v"))).await, 1);
        assert_served(&call(&mut connect(&world).await, PUT, message.clone()).await, 1);
    });
    assert!(used(&world, "calls") < 64 * MIB);
}

/// Regression test: small responses were queued in the HTTP/2 library without being charged to a
/// budget.
#[test]
#[ignore = "long"]
fn small_responses_are_charged_until_they_are_written() {
    let world = World::new("small-unread", 1);
    world.ready();
    let unread = world.run(async {
        let mut client = connect_with_window(&world, 0).await;
        let mut unread = Vec::new();
        for _ in 0..100 {
            unread
                .push(send(&mut client, head(RANGE, &[]), frame(&range("k"))).await.await.unwrap());
        }
        unread
    });
    assert!(used(&world, "calls") >= 90 * 4096);
    drop(unread);
    let give_up = std::time::Instant::now() + crate::world::LONG;
    while used(&world, "calls") > 0 {
        assert!(std::time::Instant::now() < give_up, "they are never released");
    }
}

/// Regression test: a single stream could use up all watches of a node, each with a 2 MiB key.
#[test]
fn watches_are_rejected_beyond_the_per_connection_limit() {
    let world = World::new("watch-share", 1);
    world.ready();
    let large = frame(&create(&"k".repeat(MIB)));
    world.run(async {
        let (response, mut requests) =
            begin(&mut connect(&world).await, head(WATCH, &[]), Bytes::new());
        let mut responses = response.await.unwrap().into_body();
        let mut read = BytesMut::new();
        let mut query = async |request: Bytes| {
            requests.send_data(request, false).unwrap();
            next::<wire::WatchResponse>(&mut responses, &mut read).await
        };
        let mut open = 0;
        while query(large.clone()).await.cancel_reason != "etcdserver: too many requests" {
            open += 1;
            assert!(open <= 512 / 3);
        }
        let other = send(&mut connect(&world).await, head(WATCH, &[]), large.clone()).await;
        let mut other = other.await.unwrap().into_body();
        assert!(!next::<wire::WatchResponse>(&mut other, &mut BytesMut::new()).await.canceled);
        let cancel = RequestUnion::CancelRequest(wire::WatchCancelRequest { watch_id: 0 });
        assert!(query(frame(&wire::WatchRequest { request_union: Some(cancel) })).await.canceled);
        assert!(!query(large.clone()).await.canceled, "a cancelled watch makes room");
    });
}

/// Regression test: each watch could hold two batches that were not charged to any budget, which
/// added up to gigabytes for one unread stream.
#[test]
#[ignore = "long"]
fn a_stream_whose_queued_events_exceed_its_limit_ends_and_can_be_resumed() {
    let world = World::with_memory("watch-overflow", 128 << 20);
    world.ready();
    let operation =
        |n| wire::RequestOp { request: Some(Operation::RequestPut(put(&format!("a{n}"), "v"))) };
    let txn = wire::TxnRequest { success: (0..100).map(operation).collect(), ..Default::default() };
    let from_the_start = |n| {
        let key = "a1".into();
        let range_end = format!("b{n}").into();
        let create =
            wire::WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() };
        frame(&wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })
    };
    world.run(async {
        let mut client = connect_with_window(&world, 1000).await;
        for _ in 0..100 {
            assert_served(&call(&mut client, TXN, frame(&txn)).await, 0);
        }
        let watches = (0..64).flat_map(from_the_start).collect();
        let (slow, _requests) = begin(&mut client, head(WATCH, &[]), watches);
        let ended = outcome(slow).await;
        assert_eq!(ended.code, 14, "{}", ended.text);
    });
}

/// Regression test: every watch stream of a connection could hold a batch of events forever.
#[test]
fn watch_streams_that_are_not_read_are_reset_when_their_memory_is_needed() {
    let world = filled("watch-unread");
    let create =
        wire::WatchCreateRequest { key: "a0".into(), start_revision: 1, ..Default::default() };
    let create =
        frame(&wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    world.run(async {
        // The window is large enough for the first response, but only for a few events.
        let mut client = connect_with_window(&world, 1000).await;
        let streams = (0..200).map(|_| begin(&mut client, head(WATCH, &[]), create.clone()));
        let (_responses, mut requests): (Vec<_>, Vec<_>) = streams.unzip();
        let resets =
            requests.iter_mut().map(|it| std::future::poll_fn(|context| it.poll_reset(context)));
        assert_eq!(select_all(resets).await.0.unwrap(), Reason::INTERNAL_ERROR);
    });
}

/// Such a response is only charged an eighth of the budget, so it is encoded incrementally as it is
/// sent.
#[test]
fn response_larger_than_its_budget_charge_arrives_complete() {
    let world = filled("huge-response");
    let all = wire::RangeRequest { range_end: "b".into(), ..range("a") };
    let success = vec![wire::RequestOp { request: Some(Operation::RequestRange(all)) }; 16];
    let read = frame(&wire::TxnRequest { success, ..Default::default() });
    let done = world.run(async { call(&mut connect(&world).await, TXN, read).await });
    assert_served(&done, 64 * MIB);
    let response: wire::TxnResponse = prost::Message::decode(&done.body[5..]).unwrap();
    assert_eq!(response.responses.len(), 16);
}

/// Regression test: decoding a transaction of 2 kB of gzip took 137 MB of memory.
#[test]
fn long_lists_are_rejected_before_they_are_decoded() {
    let world = World::new("long-lists", 1);
    world.ready();
    let nested = |tag: u8, inner: Vec<u8>| {
        let mut outer = vec![tag << 3 | 2];
        prost::encode_length_delimiter(inner.len(), &mut outer).unwrap();
        [outer, inner].concat()
    };
    let many = |tag: u8| nested(tag, Vec::new()).repeat(70_000);
    // The decoder would reject this comparison, so any other error proves that it did not run.
    let malformed = nested(1, vec![0xff]);
    let operations = "too many operations in txn request";
    let entries = "more than 1024 entries";
    let cases = [
        (TXN, [many(1), malformed.clone()].concat(), operations),
        (TXN, [nested(3, nested(4, many(2))), malformed].concat(), operations),
        (WATCH, nested(1, nested(5, vec![0; 2000])), entries),
        ("/etcdserverpb.Cluster/MemberAdd", many(1), entries),
        ("/etcdserverpb.Cluster/MemberUpdate", many(2), entries),
        ("/trimaranpb.Keyspaces/Place", [2 << 3, 1].repeat(2000), entries),
    ];
    world.run(async {
        let mut client = connect(&world).await;
        for (path, message, why) in cases {
            let rejected = call(&mut client, path, raw_frame(0, &message)).await;
            assert!(rejected.code == 3 && rejected.text.contains(why), "{path}: {rejected:?}");
        }
    });
}

/// Regression test: a response was only charged its encoded size, which is a fraction of the memory
/// that small pairs use.
#[test]
fn queued_response_is_charged_for_each_key_value_pair() {
    let world = filled("small-pairs");
    let txn = |operations: Vec<Operation>| {
        let success = operations.into_iter().map(|it| wire::RequestOp { request: Some(it) });
        frame(&wire::TxnRequest { success: success.collect(), ..Default::default() })
    };
    let read = |from: &str, to: &'static str| {
        Operation::RequestRange(wire::RangeRequest { range_end: to.into(), ..range(from) })
    };
    let _unread = world.run(async {
        let puts = (0..100).map(|n| Operation::RequestPut(put(&format!("s{n}"), "")));
        assert_served(&call(&mut connect(&world).await, TXN, txn(puts.collect())).await, 0);
        // The first response uses the connection's whole share, so the second one is queued.
        let mut lazy = connect_with_window(&world, 0).await;
        let first = send(&mut lazy, head(TXN, &[]), txn(vec![read("a", "b"); 4])).await.await;
        (first, send(&mut lazy, head(TXN, &[]), txn(vec![read("s", "t"); 100])).await, lazy)
    });
    let give_up = std::time::Instant::now() + crate::world::LONG / 2;
    while used(&world, "calls") < 100 * 100 * size_of::<proto::mvccpb::KeyValue>() {
        assert!(std::time::Instant::now() < give_up, "the pairs are never charged");
    }
}
