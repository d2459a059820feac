//! A client that writes gRPC calls directly to an HTTP/2 stream.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

use super::World;
use bytes::{Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use http::{HeaderMap, Method, Request, StatusCode};
use prost::Message;
use std::net::SocketAddr;
use tokio::net::TcpStream;

/// The result of a call: the HTTP status, the gRPC code and error text, and the response message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Outcome {
    pub(crate) http: StatusCode,
    pub(crate) code: i32,
    pub(crate) text: String,
    pub(crate) body: Bytes,
}

pub(crate) async fn connect(world: &World) -> SendRequest<Bytes> {
    connect_to(world.nodes[0].config.listen_client[0].address.tcp().unwrap()).await
}

pub(crate) async fn connect_to(address: SocketAddr) -> SendRequest<Bytes> {
    let socket = TcpStream::connect(address).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let mut builder = h2::client::Builder::new();
    // The h2 library counts small unread frames against this window.
    builder.initial_connection_window_size(8 << 20);
    let (client, connection) = builder.handshake(socket).await.unwrap();
    tokio::spawn(connection);
    client.ready().await.unwrap()
}

pub(crate) fn frame(message: &impl Message) -> Bytes {
    raw_frame(0, &message.encode_to_vec())
}

pub(crate) fn raw_frame(flag: u8, message: &[u8]) -> Bytes {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    [&[flag], &length[..], message].concat().into()
}

pub(crate) fn request(path: &str) -> http::request::Builder {
    Request::builder()
        .method(Method::POST)
        .uri(format!("http://trimaran{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
}

/// Sends a body as fast as flow control allows. The server may respond before it has been sent in
/// full.
pub(crate) async fn send(
    client: &mut SendRequest<Bytes>,
    head: Request<()>,
    mut body: Bytes,
) -> ResponseFuture {
    let (response, mut stream) = client.send_request(head, body.is_empty()).unwrap();
    while !body.is_empty() {
        stream.reserve_capacity(body.len());
        let capacity = std::future::poll_fn(|context| stream.poll_capacity(context)).await;
        let Some(Ok(capacity)) = capacity else { break };
        let piece = body.split_to(capacity.min(body.len()));
        if stream.send_data(piece, body.is_empty()).is_err() {
            break;
        }
    }
    response
}

pub(crate) async fn outcome(response: ResponseFuture) -> Outcome {
    let (parts, mut stream) = response.await.unwrap().into_parts();
    let mut body = BytesMut::new();
    while let Some(piece) = stream.data().await {
        let piece = piece.unwrap();
        stream.flow_control().release_capacity(piece.len()).unwrap();
        body.extend_from_slice(&piece);
    }
    let trailers = stream.trailers().await.unwrap().unwrap_or(parts.headers);
    let code = header(&trailers, "grpc-status");
    let text = header(&trailers, "grpc-message");
    Outcome { http: parts.status, code: code.parse().unwrap(), text, body: body.freeze() }
}

pub(crate) fn header(headers: &HeaderMap, name: &str) -> String {
    headers.get(name).map(|value| value.to_str().unwrap().to_owned()).unwrap_or_default()
}

pub(crate) async fn call(client: &mut SendRequest<Bytes>, path: &str, body: Bytes) -> Outcome {
    let response = send(client, request(path).body(()).unwrap(), body).await;
    outcome(response).await
}
