//! Tests the client against an `h2` server over a real socket.

use super::super::calls::CallInfo;
use super::super::request::Method;
use super::super::{Connection, call_once};
use crate::load::error::CallError;
use crate::load::stats::recorder::Kind;
use bytes::{Bytes, BytesMut};
use h2::server::{Builder, SendResponse};
use http::{HeaderMap, HeaderValue, Request, Response};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Instant;
use tokio::net::TcpListener;

/// Runs an echo server.
async fn serve(listener: TcpListener, builder: Builder) {
    loop {
        let Ok((socket, _)) = listener.accept().await else { return };
        socket.set_nodelay(true).expect("failed to set TCP_NODELAY");
        let builder = builder.clone();
        drop(tokio::spawn(async move {
            let mut connection =
                builder.handshake::<_, Bytes>(socket).await.expect("handshake failed");
            while let Some(call) = connection.accept().await {
                let Ok((request, respond)) = call else { return };
                drop(tokio::spawn(echo(request, respond)));
            }
        }));
    }
}

async fn echo(request: Request<h2::RecvStream>, mut respond: SendResponse<Bytes>) {
    let headers = request.headers();
    assert_eq!(headers["te"], "trailers");
    assert_eq!(headers["content-type"], "application/grpc");
    let path = Bytes::copy_from_slice(request.uri().path().as_bytes());
    let mut stream = request.into_body();
    let mut body = BytesMut::from(path.as_ref());
    while let Some(Ok(piece)) = stream.data().await {
        stream.flow_control().release_capacity(piece.len()).expect("failed to release capacity");
        body.extend_from_slice(&piece);
    }
    let mut response = Response::new(());
    response.headers_mut().insert("content-type", grpc());
    let mut response = respond.send_response(response, false).expect("stream closed");
    response.send_data(body.freeze(), false).expect("stream closed");
    let status = HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from(0))]);
    response.send_trailers(status).expect("stream closed");
}

fn grpc() -> HeaderValue {
    HeaderValue::from_static("application/grpc")
}

async fn listen(builder: Builder) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("failed to bind");
    let address = listener.local_addr().expect("no local address").to_string();
    drop(tokio::spawn(serve(listener, builder)));
    address
}

fn info(key: u64) -> CallInfo {
    CallInfo { kind: Kind::Put, key, due: Instant::now() }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("failed to build runtime").block_on(future)
}

const CALLS: [(Method, &str); 3] = [
    (Method::Put, "/etcdserverpb.KV/Put"),
    (Method::Range, "/etcdserverpb.KV/Range"),
    (Method::Txn, "/etcdserverpb.KV/Txn"),
];

/// Makes `count` calls, up to ten at a time, and checks their responses.
async fn run(address: &str, count: u64, size: usize) {
    let mut connection = Connection::dial(address, None).await.expect("failed to connect");
    let body = |key: u64| Bytes::from(key.to_be_bytes().repeat(size.div_ceil(8)));
    let of = |key: u64| CALLS[usize::try_from(key % 3).unwrap()];
    let mut begun = 0;
    let mut ended = 0;
    poll_fn(|cx| {
        let received = connection.receive(cx, |_, info, response| {
            let wanted = [of(info.key).1.as_bytes(), &body(info.key)].concat();
            assert!(response.expect("call failed") == wanted);
            ended += 1;
        });
        received.expect("receive failed");
        while connection.ready() && connection.calls() < 10 && begun < count {
            connection.begin(of(begun).0, body(begun), info(begun));
            begun += 1;
        }
        connection.send(cx).expect("send failed");
        if ended == count { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    assert_eq!(connection.calls(), 0);
}

#[test]
fn calls_get_their_responses() {
    block_on(async {
        let address = listen(Builder::new()).await;
        run(&address, 2000, 300).await;
        run(&address, 30, 1_000_000).await;
        let response = call_once(&address, Method::Status, Bytes::from_static(b"!"), info(0)).await;
        assert_eq!(response.as_deref(), Ok(&b"/etcdserverpb.Maintenance/Status!"[..]));
    });
}

#[test]
fn small_server_limits_are_respected() {
    block_on(async {
        let mut builder = Builder::new();
        builder.initial_window_size(100).max_concurrent_streams(3).max_frame_size(20_000);
        let address = listen(builder).await;
        run(&address, 300, 300).await;
        run(&address, 5, 30_000).await;
    });
}

#[test]
fn dialling_fails_without_settings() {
    block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("failed to bind");
        let address = listener.local_addr().expect("no local address").to_string();
        let unresponsive = async { drop(listener.accept().await) };
        let (_, dialled) = tokio::join!(unresponsive, Connection::dial(&address, None));
        assert_eq!(dialled.err(), Some(CallError::Connection));
        tokio::time::pause(); // This connection is never accepted, so skip ahead to its timeout.
        assert_eq!(Connection::dial(&address, None).await.err(), Some(CallError::Connect));
    });
}
