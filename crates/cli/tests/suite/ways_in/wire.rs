//! Sends attempts in each listener's protocol, and distinguishes permission errors from other
//! errors.

use super::attempts::{Api, Attempt};
use crate::harness::zookeeper::{NO_AUTH, string};
use bytes::Bytes;
use h2::client::ResponseFuture;
use http::HeaderMap;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use node::peer::hello::Hello;
use prost::Message;
use std::sync::Arc;
use tls::{Security, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(super) type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

/// Error texts that indicate a permission error. Watches and some etcd errors have no other
/// indication.
const REJECTIONS: [&str; 4] =
    ["permission denied", "user name is empty", "cluster is closed", "is not executed"];

/// The credentials that a caller presents.
#[derive(Clone, Debug)]
pub(super) struct Credentials {
    pub(super) name: &'static str,
    pub(super) tls: Arc<Security>,
    pub(super) headers: HeaderMap,
    /// Whether the caller uses HTTP/1.1 for everything except gRPC.
    pub(super) prefers_http1: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Served,
    /// The caller does not have the required permission.
    Rejected,
    /// Any other error.
    Failed,
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) outcome: Outcome,
    /// The status, followed by the error text if there is one.
    head: String,
    pub(super) body: Vec<u8>,
}

impl Reply {
    pub(super) const fn failed(why: String) -> Self {
        Self { outcome: Outcome::Failed, head: why, body: Vec::new() }
    }

    fn new(outcome: Outcome, head: String, body: Vec<u8>) -> Self {
        let mut reply = Self { outcome, head, body };
        // A long response is data, which may happen to contain the text of a permission error.
        if reply.body.len() < 600 && is_rejection(&reply.text()) {
            reply.outcome = Outcome::Rejected;
        } else if reply.text().contains("etcdserver: requested keyspace not found") {
            // A watch reports its error inside a response message.
            reply.outcome = Outcome::Failed;
        }
        reply
    }

    fn of_http(head: &http::response::Parts, body: Vec<u8>) -> Self {
        let header = |name| head.headers.get(name).map_or("", |it| it.to_str().unwrap());
        let outcome = match (head.status.as_u16(), header("grpc-status")) {
            (401 | 403, _) | (_, "7" | "16") => Outcome::Rejected,
            (200, "" | "0") if !body.starts_with(br#"{"error""#) => Outcome::Served,
            _ => Outcome::Failed,
        };
        let message = header("grpc-message").replace("%20", " ");
        Self::new(outcome, format!("{} {message}", head.status), body)
    }

    pub(super) fn text(&self) -> String {
        format!("{} {}", self.head, String::from_utf8_lossy(&self.body))
    }
}

pub(super) fn is_rejection(text: &str) -> bool {
    let text = text.to_lowercase();
    REJECTIONS.iter().any(|it| text.contains(it))
}

/// An HTTP/2 call whose headers have been sent.
pub(super) struct BegunCall {
    pub(super) request: h2::SendStream<Bytes>,
    pub(super) response: ResponseFuture,
}

/// One caller on one listener. It connects on demand.
pub(super) struct Visitor {
    url: String,
    credentials: Credentials,
    http1: Option<http1::SendRequest<Full<Bytes>>>,
    http2: Option<h2::client::SendRequest<Bytes>>,
    session: Option<Stream>,
}

impl Visitor {
    pub(super) fn new(url: &str, credentials: &Credentials) -> Self {
        let credentials = credentials.clone();
        Self { url: url.into(), credentials, http1: None, http2: None, session: None }
    }

    pub(super) async fn send(&mut self, attempt: &Attempt) -> Reply {
        let result = match attempt.api {
            Api::ZooKeeper => self.send_operation(attempt).await,
            Api::Words | Api::Dns => self.send_alone(attempt).await,
            Api::Peer => self.send_to_peer(attempt).await,
            // Over HTTP/2, the listener would treat this POST as a gRPC call.
            _ if attempt.mentions(&["/problems"]) => self.send_http1(attempt).await,
            api if api != Api::Grpc && self.credentials.prefers_http1 => {
                self.send_http1(attempt).await
            }
            _ => self.send_http2(attempt).await,
        };
        result.unwrap_or_else(|why| {
            self.http2 = None;
            Reply::failed(why.to_string())
        })
    }

    async fn dial(&self) -> Fallible<Stream> {
        let stream = tls::dial(Some(&self.credentials.tls), &self.url).await?;
        // Unix sockets do not support this option.
        _ = stream.socket().set_nodelay(true);
        Ok(stream)
    }

    fn head(&self, attempt: &Attempt, authority: &str) -> http::request::Builder {
        let (method, target) = attempt.line.split_once(' ').unwrap();
        let mut head = http::Request::builder().method(method).uri(format!("{authority}{target}"));
        head.headers_mut().unwrap().extend(self.credentials.headers.clone());
        if !attempt.keyspace.is_empty() {
            head = head.header(proto::metadata::KEYSPACE, attempt.keyspace);
        }
        match attempt.api {
            Api::Grpc => head.header("content-type", "application/grpc").header("te", "trailers"),
            Api::Dashboard => head.header(dashboard::site::CALL_HEADER, "1"),
            _ => head,
        }
    }

    async fn send_http1(&mut self, attempt: &Attempt) -> Fallible<Reply> {
        let mut kept = self.http1.take();
        if kept.is_none() || kept.as_mut().unwrap().ready().await.is_err() {
            let (sender, connection) = http1::handshake(TokioIo::new(self.dial().await?)).await?;
            tokio::spawn(connection);
            kept = Some(sender);
        }
        let head = self.head(attempt, "").header("host", "localhost");
        let request = head.body(Full::new(attempt.body.clone()))?;
        let (head, mut body) = kept.as_mut().unwrap().send_request(request).await?.into_parts();
        if attempt.is_endless() {
            let first = body.frame().await.ok_or("no body")??.into_data().unwrap_or_default();
            return Ok(Reply::of_http(&head, first.into()));
        }
        let body = body.collect().await?.to_bytes();
        self.http1 = kept;
        Ok(Reply::of_http(&head, body.into()))
    }

    pub(super) async fn begin(&mut self, attempt: &Attempt) -> Fallible<BegunCall> {
        if self.http2.is_none() {
            let (sender, connection) = h2::client::handshake(self.dial().await?).await?;
            tokio::spawn(connection);
            self.http2 = Some(sender);
        }
        let head = self.head(attempt, "http://localhost").body(())?;
        let mut sender = self.http2.clone().unwrap().ready().await?;
        let (response, request) = sender.send_request(head, false)?;
        Ok(BegunCall { request, response })
    }

    pub(super) async fn send_http2(&mut self, attempt: &Attempt) -> Fallible<Reply> {
        self.begin(attempt).await?.finish(attempt, 0).await
    }

    /// Sends a ZooKeeper operation. The result includes any watch events that arrived before the
    /// response.
    async fn send_operation(&mut self, attempt: &Attempt) -> Fallible<Reply> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => {
                let mut stream = self.dial().await?;
                let connect = [&[0; 12][..], &600_000_i32.to_be_bytes(), &[0; 12]].concat();
                write(&mut stream, &string(connect)).await?;
                // ZooKeeper rejects a session by closing the connection.
                if let Err(why) = read_frame(&mut stream).await {
                    return Ok(Reply::new(Outcome::Rejected, why.to_string(), Vec::new()));
                }
                stream
            }
        };
        write(&mut session, &attempt.body).await?;
        let mut events = Vec::new();
        let mut frame = read_frame(&mut session).await?;
        while frame.starts_with(&[0xff; 4]) {
            events.append(&mut frame);
            frame = read_frame(&mut session).await?;
        }
        // A `multi` reports its error in the header of its first result.
        let at = if attempt.line.starts_with("MULTI") && frame.len() > 16 { 21 } else { 12 };
        let error = i32::from_be_bytes(frame[at..at + 4].try_into()?);
        let outcome = match error {
            0 => Outcome::Served,
            NO_AUTH | -124 => Outcome::Rejected,
            _ => Outcome::Failed,
        };
        if matches!(error, 0 | NO_AUTH) && attempt.line != "CLOSE_SESSION" {
            self.session = Some(session);
        }
        Ok(Reply::new(outcome, format!("error {error}"), [&events, &frame[16..]].concat()))
    }

    async fn send_alone(&self, attempt: &Attempt) -> Fallible<Reply> {
        let mut stream = self.dial().await?;
        write(&mut stream, &attempt.body).await?;
        let length = if attempt.api == Api::Dns { stream.read_u16().await? } else { u16::MAX };
        let mut body = Vec::new();
        stream.take(length.into()).read_to_end(&mut body).await?;
        Ok(Reply::new(Outcome::Served, String::new(), body))
    }

    /// Sends an attempt to a peer port, which rejects it by closing the connection or by omitting
    /// the members from its response.
    async fn send_to_peer(&self, attempt: &Attempt) -> Fallible<Reply> {
        let mut stream = self.dial().await?;
        let greeting = async {
            write(&mut stream, &attempt.body).await?;
            stream.read_exact(&mut [0; Hello::BYTES]).await
        };
        if let Err(why) = greeting.await {
            return Ok(Reply::new(Outcome::Rejected, why.to_string(), Vec::new()));
        }
        let mut body = Vec::new();
        if attempt.line == "question" {
            body.resize(stream.read_u32_le().await? as usize, 0);
            stream.read_exact(&mut body).await?;
            let response = startup::QueryResponse::decode(&body[..])?;
            if response.members.is_empty() && response.introduction.is_none() {
                return Ok(Reply::new(Outcome::Rejected, String::new(), body));
            }
        }
        Ok(Reply::new(Outcome::Served, String::new(), body))
    }
}

impl BegunCall {
    /// Sends the body starting at `offset`, and reads the response. For a stream, reads only the
    /// first message.
    pub(super) async fn finish(mut self, attempt: &Attempt, offset: usize) -> Fallible<Reply> {
        // The stream may already be closed if the call was rejected.
        _ = self.request.send_data(attempt.body.slice(offset..), true);
        let (mut head, mut stream) = self.response.await?.into_parts();
        let mut body = Vec::new();
        while let Some(data) = stream.data().await {
            let Ok(data) = data else { break };
            stream.flow_control().release_capacity(data.len())?;
            body.extend_from_slice(&data);
            if attempt.is_endless() && !body.is_empty() {
                return Ok(Reply::of_http(&head, body));
            }
        }
        head.headers.extend(stream.trailers().await.ok().flatten().unwrap_or_default());
        Ok(Reply::of_http(&head, body))
    }
}

async fn write(stream: &mut Stream, bytes: &[u8]) -> std::io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

async fn read_frame(stream: &mut Stream) -> Fallible<Vec<u8>> {
    let mut frame = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}
