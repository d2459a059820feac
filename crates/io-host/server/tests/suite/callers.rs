//! Tests unusual behaviour of etcd client libraries that etcd accepts.

use crate::world::http2::{connect, frame, outcome, request, send};
use crate::world::{World, put};
use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use h2::client::SendRequest;
use prost::Message;
use proto::client::WatchClient;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::watch_request::RequestUnion;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::codec::CompressionEncoding;

const PUT: &str = "/etcdserverpb.KV/Put";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Encodes an HPACK string literal without Huffman coding.
fn text(text: &str) -> Vec<u8> {
    assert!(text.len() < 0x7f);
    [&[text.len() as u8], text.as_bytes()].concat()
}

/// Returns the raw frames of a put with this `:authority` header.
fn raw_put(stream: u8, authority: &[u8], key: &str) -> Vec<u8> {
    let head = |length: usize, kind: u8, flags: u8| {
        [&[0, 0, u8::try_from(length).unwrap(), kind, flags], &[0, 0, 0, stream][..]].concat()
    };
    let path = text(PUT);
    let kind = text("application/grpc");
    let headers = [b"\x83\x86\x04", &path[..], authority, b"\x0f\x10", &kind].concat();
    let message = frame(&put(key, "v"));
    [head(headers.len(), 1, 4), headers, head(message.len(), 0, 1), message.to_vec()].concat()
}

/// Reads frames until the stream receives headers or a reset, and returns that frame's type.
async fn first_frame(socket: &mut TcpStream, stream: u8) -> u8 {
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).await.unwrap();
        let mut body = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
        socket.read_exact(&mut body).await.unwrap();
        if head[8] == stream && matches!(head[3], 1 | 3) {
            return head[3];
        }
    }
}

#[test]
fn any_http2_authority_is_accepted() {
    let world = World::new("authority", 1);
    world.ready();
    let names = [
        "",
        "127.0.0.1:2379",
        "http://127.0.0.1:2379",
        "127.0.0.1:2379/",
        "#initially=[127.0.0.1:2379;127.0.0.1:22379]",
        "127.0.0.1:2379,127.0.0.1:22379",
        "127.0.0.1:2379%2C127.0.0.1:22379",
    ];
    // Cover the HPACK encodings: an indexed or a literal name, with or without adding it to the
    // table.
    let ways: [&[u8]; 3] = [b"\x41", b"\x40\x0a:authority", b"\x01"];
    let named = |(way, name): (&&[u8], &&str)| [way, &text(name)[..]].concat();
    let all = ways.iter().flat_map(|way| names.iter().map(move |name| (way, name)));
    let mut all: Vec<Vec<u8>> = all.map(named).collect();
    all.push(b"\xbe".to_vec()); // The newest entry in the dynamic table.
    all.push(b"\x81".to_vec()); // The first entry in the static table, with an empty value.
    world.run(async {
        let address = world.nodes[0].config.listen_client[0].address.tcp().unwrap();
        let mut socket = TcpStream::connect(address).await.unwrap();
        let start = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
        socket.write_all(start).await.unwrap();
        for (n, authority) in all.iter().enumerate() {
            let stream = u8::try_from(2 * n + 1).unwrap();
            let bytes = raw_put(stream, authority, &format!("k{n}"));
            socket.write_all(&bytes).await.unwrap();
            assert_eq!(first_frame(&mut socket, stream).await, 1, "reset: {authority:?}");
        }
    });
    for n in 0..all.len() {
        assert_eq!(world.get(0, &format!("k{n}")).as_deref(), Some("v"));
    }
}

pub(crate) fn create(key: &str) -> wire::WatchRequest {
    let create = wire::WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
    wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

/// Returns the next message of a stream.
pub(crate) async fn next<M: Message + Default>(stream: &mut RecvStream, read: &mut BytesMut) -> M {
    loop {
        if let [_, a, b, c, d, ref rest @ ..] = read[..]
            && let length = u32::from_be_bytes([a, b, c, d]) as usize
            && rest.len() >= length
        {
            let message = read.split_to(5 + length);
            return M::decode(&message[5..]).unwrap();
        }
        let piece = stream.data().await.expect("the stream goes on").unwrap();
        stream.flow_control().release_capacity(piece.len()).unwrap();
        read.extend_from_slice(&piece);
    }
}

/// Creates a watch, and pipelines a put right after it on the same connection.
async fn watch_and_put(client: &mut SendRequest<Bytes>, key: &str) {
    let head = request(WATCH).body(()).unwrap();
    let (watching, mut requests) = client.send_request(head, false).unwrap();
    requests.send_data(frame(&create(key)), false).unwrap();
    let writing = send(client, request(PUT).body(()).unwrap(), frame(&put(key, "v"))).await;
    let mut told = watching.await.unwrap().into_body();
    let mut read = BytesMut::new();
    let created: wire::WatchResponse = next(&mut told, &mut read).await;
    let written = wire::PutResponse::decode(&outcome(writing).await.body[5..]).unwrap();
    let created = created.header.unwrap();
    let written = written.header.unwrap();
    assert!(created.revision < written.revision, "{key}: the watch missed the put behind it");
    let told: wire::WatchResponse = next(&mut told, &mut read).await;
    assert_eq!(told.events[0].kv.as_ref().unwrap().mod_revision, written.revision);
}

#[test]
fn watch_receives_a_put_pipelined_right_after_its_creation() {
    let world = World::new("behind", 1);
    world.ready();
    world.run(async {
        for round in 0..40 {
            let mut client = connect(&world).await;
            for n in 0..10 {
                watch_and_put(&mut client, &format!("{round}/{n}")).await;
            }
        }
    });
}

#[test]
fn calls_may_be_compressed() {
    let world = World::new("gzip", 1);
    world.ready();
    let mut kv = world.kv(0).send_compressed(CompressionEncoding::Gzip);
    let watches = WatchClient::new(world.channel(0));
    let mut watches = watches.send_compressed(CompressionEncoding::Gzip);
    let large = "v".repeat(3 << 20);
    world.run(async {
        let mut told = watches.watch(tokio_stream::iter([create("k")])).await.unwrap().into_inner();
        assert!(told.message().await.unwrap().unwrap().created);
        kv.put(put("k", &"v".repeat(1 << 20))).await.unwrap();
        assert_eq!(told.message().await.unwrap().unwrap().events.len(), 1);
        // The limit applies to the decompressed size.
        let rejected = kv.put(put("k", &large)).await.unwrap_err();
        assert_eq!(rejected.code(), Code::ResourceExhausted, "{rejected:?}");
        let range = wire::RangeRequest { key: "k".into(), ..Default::default() };
        let seen = kv.range(range.clone()).await.unwrap().into_inner();
        assert_eq!(seen.kvs.first().map(|kv| kv.value.len()), Some(1 << 20));
        let delete = wire::DeleteRangeRequest { key: "k".into(), ..Default::default() };
        let request = Some(wire::request_op::Request::RequestDeleteRange(delete));
        let txn =
            wire::TxnRequest { success: vec![wire::RequestOp { request }], ..Default::default() };
        assert!(kv.txn(txn).await.unwrap().into_inner().succeeded);
        assert_eq!(kv.range(range).await.unwrap().into_inner().count, 0);
    });
}

#[test]
fn call_with_require_leader_waits_for_an_election() {
    let mut world = World::new("waits", 3);
    world.ready();
    world.nodes.iter_mut().for_each(crate::world::Node::kill);
    // A node waits for three election timeouts. Make that longer than the other nodes need to
    // restart.
    world.nodes[0].config.election = Duration::from_secs(20);
    world.nodes[0].start();
    let mut client = world.run(connect(&world));
    let (writing, created) = world.run(async {
        let head = request(PUT).header("hasleader", "true").body(()).unwrap();
        let writing = send(&mut client, head, frame(&put("k", "v"))).await;
        // This call is sent after the put, so its response proves that the put has started.
        let head = request(WATCH).body(()).unwrap();
        // Without a start revision, the watch would wait for the election too.
        let watching = send(&mut client, head, frame(&crate::one::create("k", 1))).await;
        let mut told = watching.await.unwrap().into_body();
        let created: wire::WatchResponse = next(&mut told, &mut BytesMut::new()).await;
        (writing, created)
    });
    assert!(created.created);
    world.nodes[1].start();
    world.nodes[2].start();
    let written = world.run(outcome(writing));
    assert_eq!(written.code, 0, "{written:?}");
}
