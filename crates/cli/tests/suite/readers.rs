//! Tests that a client's resource usage on the server is bounded, whatever it requests and however
//! slowly it reads.

use crate::harness::http::page;
use crate::harness::{command, process_status, wait_until};
use crate::logs::{server_of, serves};
use bytes::Bytes;
use client::wire::request_op::Request as Op;
use client::wire::{PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest};
use h2::client::{ResponseFuture, SendRequest};
use http::{HeaderMap, Method, Request};
use prost::Message;
use std::process::Stdio;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

const RANGE: &str = "/etcdserverpb.KV/Range";
const TXN: &str = "/etcdserverpb.KV/Txn";

/// Opens an HTTP/2 connection. Its flow control window admits 64 KiB of responses in total until
/// the client reads them.
pub(crate) async fn connect(address: &str) -> SendRequest<Bytes> {
    let socket = TcpStream::connect(address).await.expect("connect");
    let (client, connection) = h2::client::handshake(socket).await.expect("HTTP/2 handshake");
    tokio::spawn(connection);
    client.ready().await.expect("client is ready")
}

pub(crate) fn call(
    client: &mut SendRequest<Bytes>,
    path: &str,
    headers: &[(&str, &str)],
    message: &impl Message,
) -> ResponseFuture {
    let mut head = Request::builder()
        .method(Method::POST)
        .uri(format!("http://trimaran{path}"))
        .header("content-type", "application/grpc");
    for (name, value) in headers {
        head = head.header(*name, *value);
    }
    let message = message.encode_to_vec();
    let length = u32::try_from(message.len()).expect("fits in u32").to_be_bytes();
    let body = [&[0], &length[..], &message].concat();
    let head = head.body(()).expect("build request");
    let (response, mut stream) = client.send_request(head, false).expect("send request");
    // The stream may already be closed if the request was rejected based on its headers. The
    // response shows the outcome.
    let _ = stream.send_data(body.into(), true);
    response
}

/// Reads a response and returns its gRPC status code and message body.
pub(crate) async fn respond(response: ResponseFuture) -> (String, Vec<u8>) {
    let (head, mut body) = response.await.expect("receive response").into_parts();
    let mut message = Vec::new();
    while let Some(piece) = body.data().await {
        let piece = piece.expect("read body");
        body.flow_control().release_capacity(piece.len()).expect("release capacity");
        message.extend(piece);
    }
    let code = |headers: &HeaderMap| Some(headers.get("grpc-status")?.to_str().ok()?.to_owned());
    let trailers = body.trailers().await.expect("read trailers").unwrap_or_default();
    let code = code(&trailers).or_else(|| code(&head.headers)).expect("a code");
    (code, message.split_off(5.min(message.len())))
}

fn range(from: &str) -> RangeRequest {
    let key = Bytes::copy_from_slice(from.as_bytes());
    RangeRequest { key, range_end: Bytes::from_static(b"\0"), ..Default::default() }
}

/// Returns the memory usage of a process in MiB.
fn memory(pid: i32) -> u64 {
    process_status(pid, "VmRSS").expect("read process status") >> 10
}

/// Writes `count` values of 128 KiB.
async fn fill(client: &mut SendRequest<Bytes>, count: usize) {
    for number in 0..count {
        let put = |at| PutRequest {
            key: format!("key/{number:04}/{at:04}").into(),
            value: Bytes::from(vec![b'v'; 1 << 10]),
            ..Default::default()
        };
        let success = (0..128).map(|at| RequestOp { request: Some(Op::RequestPut(put(at))) });
        let txn = TxnRequest { success: success.collect(), ..Default::default() };
        assert_eq!(respond(call(client, TXN, &[], &txn)).await.0, "0");
    }
}

#[test]
#[ignore = "long"]
fn unread_responses_use_bounded_memory_and_do_not_block_other_clients() {
    const PARTS: usize = 160;
    const PAIRS: i64 = 128 * 160;
    let mut program = command();
    program.stderr(Stdio::null());
    let (server, address, _) = server_of(program, "readers");
    wait_until("the server accepts requests", || serves(&address));
    Runtime::new().expect("a runtime").block_on(async {
        let mut client = connect(&address).await;
        fill(&mut client, PARTS).await;
        let whole = range("key/");
        let op = RequestOp { request: Some(Op::RequestRange(whole.clone())) };
        let txn = TxnRequest { success: vec![op], ..Default::default() };
        // The last request declares a compression encoding.
        let gzip = [("grpc-encoding", "gzip")];
        for (path, headers) in [(RANGE, &[][..]), (TXN, &[]), (RANGE, &gzip)] {
            let before = memory(server.pid());
            let mut lazy = connect(&address).await;
            let unread: Vec<_> = (0..100)
                .map(|_| match path {
                    RANGE => call(&mut lazy, path, headers, &whole),
                    _ => call(&mut lazy, path, headers, &txn),
                })
                .collect();
            for _ in 0..3 {
                let (code, message) = respond(call(&mut client, RANGE, &[], &whole)).await;
                let found = RangeResponse::decode(&message[..]).expect("a range");
                assert_eq!((code.as_str(), found.count, found.more), ("0", PAIRS, false));
                assert_eq!(found.kvs.len() as i64, PAIRS);
                assert!(found.kvs.is_sorted_by(|one, next| one.key < next.key));
            }
            let grown = memory(server.pid()).saturating_sub(before);
            assert!(
                grown < 400,
                "{path} {headers:?}: 100 unread responses of 20 MiB use {grown} MiB"
            );
            drop(unread);
        }
    });
}

#[test]
fn unknown_grpc_methods_create_no_metric_series() {
    let mut program = command();
    program.stderr(Stdio::null());
    let (_server, address, _) = server_of(program, "invented");
    wait_until("the server accepts requests", || serves(&address));
    Runtime::new().expect("a runtime").block_on(async {
        let mut client = connect(&address).await;
        for number in 0..100 {
            let path = format!("/invented.Service{number}/Method{number}");
            for headers in [&[][..], &[("grpc-timeout", "soon")], &[("hasleader", "true")]] {
                let rejected = respond(call(&mut client, &path, headers, &range("a"))).await;
                assert_ne!(rejected.0, "0");
            }
        }
    });
    let metrics = page(&address, "/metrics");
    assert!(metrics.contains("grpc_method=\"unknown\""), "{metrics}");
    let invented: Vec<_> = metrics.lines().filter(|line| line.contains("nvented")).collect();
    assert!(invented.is_empty(), "{} series, such as {:?}", invented.len(), invented.first());
}
