//! A minimal HTTP/2 client for unary gRPC calls (`bench/README.md`). This module
//! may use `stats`.
//!
//! To keep CPU usage low, header blocks are encoded only once, all calls started in the same poll
//! share one write, and calls do not allocate. `session` implements the protocol without I/O, and
//! this file connects it to a socket.

pub(crate) mod calls;
mod frame;
mod input;
mod outbox;
pub(crate) mod request;
mod response;
mod session;
mod settings;
#[cfg(test)]
mod tests;

use crate::load::error::CallError;
use crate::load::stats::recorder::Kind;
use bytes::Bytes;
use calls::CallInfo;
use input::Input;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use request::{AUTHORITY_MAX, Method};
use session::Session;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of reads before the task yields.
const READS: usize = 16;

/// An HTTP/2 connection. It only makes progress while it is being polled.
#[derive(Debug)]
pub(crate) struct Connection {
    socket: TcpStream,
    input: Input,
    session: Session,
}

impl Connection {
    /// Connects and waits for the server's settings.
    pub(crate) async fn dial(endpoint: &str, keyspace: Option<&str>) -> Result<Self, CallError> {
        if endpoint.len() > AUTHORITY_MAX {
            return Err(CallError::Connect);
        }
        let connect = async {
            let socket = TcpStream::connect(endpoint).await.map_err(|_| CallError::Connect)?;
            socket.set_nodelay(true).map_err(|_| CallError::Connect)?;
            let session = Session::new(endpoint, keyspace);
            let mut connection = Self { socket, input: Input::new(), session };
            std::future::poll_fn(|cx| connection.poll_settings(cx)).await?;
            Ok(connection)
        };
        tokio::time::timeout(DIAL_TIMEOUT, connect).await.unwrap_or(Err(CallError::Connect))
    }

    fn poll_settings(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        self.send(cx)?;
        self.receive(cx, |_, _, _| {})?;
        if !self.session.has_settings {
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    /// Opens `count` watches on keys that are never written, and waits until the server has confirmed
    /// them. They stay open as long as the connection, which must not have any calls in flight.
    pub(crate) async fn with_idle_watches(mut self, count: usize) -> Result<Self, CallError> {
        if count == 0 {
            return Ok(self);
        }
        let port = self.socket.local_addr().map_err(|_| CallError::Connect)?.port();
        let mut body = Vec::new();
        for number in 0..count {
            let key = format!("idle/{port}/{number}").into();
            let create =
                RequestUnion::CreateRequest(WatchCreateRequest { key, ..Default::default() });
            let request = WatchRequest { request_union: Some(create) }.encode_to_vec();
            body.push(0);
            body.extend((request.len() as u32).to_be_bytes());
            body.extend(request);
        }
        self.begin(
            Method::Watch,
            body.into(),
            CallInfo { kind: Kind::Get, key: 0, due: Instant::now() },
        );
        let confirm = std::future::poll_fn(|cx| {
            self.receive(cx, |_, _, _| {})?;
            self.send(cx)?;
            let response = self.session.partial_response().ok_or(CallError::BadResponse)?;
            if created_watches(response)? < count {
                return Poll::Pending;
            }
            // This forgets the call without resetting its stream.
            self.session.abandon(drop);
            Poll::Ready(Ok(()))
        });
        tokio::time::timeout(DIAL_TIMEOUT, confirm).await.unwrap_or(Err(CallError::Connect))?;
        Ok(self)
    }

    /// Returns the number of calls in flight.
    pub(crate) fn calls(&self) -> usize {
        self.session.calls()
    }

    /// Returns true if another call can be started.
    pub(crate) fn ready(&self) -> bool {
        self.session.ready()
    }

    /// Returns true if the connection has no calls in flight and cannot start any more.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.session.is_exhausted()
    }

    /// Starts a call. The connection must be ready, and the request is not sent until the
    /// connection is polled.
    pub(crate) fn begin(&mut self, method: Method, body: Bytes, info: CallInfo) {
        self.session.begin(method, body, info);
    }

    /// Abandons all calls in flight, invoking `ends` for each one.
    pub(crate) fn abandon(&mut self, ends: impl FnMut(CallInfo)) {
        self.session.abandon(ends);
    }

    /// Reads from the socket and invokes `ends` for each completed call, passing the time of the
    /// read.
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context<'_>,
        mut ends: impl FnMut(Instant, CallInfo, Result<&[u8], CallError>),
    ) -> Result<(), CallError> {
        for _ in 0..READS {
            let mut space = ReadBuf::new(self.input.spare());
            match Pin::new(&mut self.socket).poll_read(cx, &mut space) {
                Poll::Pending => return Ok(()),
                Poll::Ready(read) => read.map_err(|_| CallError::Connection)?,
            }
            let count = space.filled().len();
            if count == 0 {
                return Err(CallError::Connection);
            }
            self.input.advance(count);
            let now = Instant::now();
            let mut ends =
                |info: CallInfo, result: Result<&[u8], CallError>| ends(now, info, result);
            while let Some((head, payload)) = self.input.next()? {
                self.session.take(head, payload, &mut ends)?;
            }
        }
        cx.waker().wake_by_ref();
        Ok(())
    }

    /// Writes the pending frames.
    pub(crate) fn send(&mut self, cx: &mut Context<'_>) -> Result<(), CallError> {
        loop {
            self.session.resume();
            let outbox = &mut self.session.outbox;
            if outbox.pending().is_empty() {
                return Ok(());
            }
            match Pin::new(&mut self.socket).poll_write(cx, outbox.pending()) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok(count)) if count > 0 => outbox.wrote(count),
                Poll::Ready(_) => return Err(CallError::Connection),
            }
        }
    }
}

/// Counts the complete messages of a watch stream. Fails unless each one confirms a new watch.
fn created_watches(mut stream: &[u8]) -> Result<usize, CallError> {
    let mut count = 0;
    while let Some(([_, length @ ..], rest)) = stream.split_first_chunk::<5>()
        && let Some((message, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
    {
        if !WatchResponse::decode(message).is_ok_and(|it| it.created && !it.canceled) {
            return Err(CallError::BadResponse);
        }
        count += 1;
        stream = rest;
    }
    Ok(count)
}

/// Makes a single call on a new connection.
pub(crate) async fn call_once(
    endpoint: &str,
    method: Method,
    body: Bytes,
    info: CallInfo,
) -> Result<Vec<u8>, CallError> {
    let mut connection = Connection::dial(endpoint, None).await?;
    if !connection.ready() {
        return Err(CallError::Connection);
    }
    connection.begin(method, body, info);
    std::future::poll_fn(|cx| {
        let mut response = None;
        let received =
            connection.receive(cx, |_, _, result| response = Some(result.map(<[u8]>::to_vec)));
        if let Some(response) = response {
            return Poll::Ready(response);
        }
        received?;
        connection.send(cx)?;
        Poll::Pending
    })
    .await
}
