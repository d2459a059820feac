//! Sends the response of a call to its client.

use super::message::Frame;
use crate::bounds::WINDOWS;
use bytes::Buf;
use h2::SendStream;
use h2::server::SendResponse;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use std::future::poll_fn;
use std::sync::atomic::Ordering::Relaxed;
use tonic::Status;

pub(crate) const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// A message queued in the HTTP/2 library. Its memory stays charged until its last byte has been
/// written.
#[derive(Debug)]
pub(crate) struct Unsent(Frame);

/// The response side of one call. Messages for a client that has disconnected are dropped; use
/// [`Output::gone`] to detect this.
#[derive(Debug)]
pub(crate) struct Output {
    respond: SendResponse<Unsent>,
    /// Set once the headers are sent.
    stream: Option<SendStream<Unsent>>,
}

impl Output {
    pub(crate) const fn new(respond: SendResponse<Unsent>) -> Self {
        Self { respond, stream: None }
    }

    /// Sends the response headers, unless they have already been sent.
    pub(crate) fn begin(&mut self, mut headers: HeaderMap) {
        headers.entry(CONTENT_TYPE).or_insert(GRPC);
        let mut response = Response::new(());
        *response.headers_mut() = headers;
        if self.stream.is_none() {
            self.stream = self.respond.send_response(response, false).ok();
        }
    }

    /// Queues a message regardless of flow control.
    pub(crate) fn push(&mut self, frame: Frame) {
        if let Some(stream) = &mut self.stream {
            let _ = stream.send_data(Unsent::new(frame), false);
        }
    }

    /// Queues a message once the client has read the earlier ones.
    pub(crate) async fn send(&mut self, frame: Frame) -> Result<(), Status> {
        let stream = self.stream.as_mut().ok_or_else(cancelled)?;
        stream.reserve_capacity(1);
        while stream.capacity() == 0 {
            // The call reads nothing from its member while it waits, so reserve memory for the
            // responses that arrive in the meantime.
            let _unread = frame.charge.pool().try_charge(WINDOWS.stream as usize)?;
            let capacity = poll_fn(|context| stream.poll_capacity(context)).await;
            capacity.and_then(Result::ok).ok_or_else(cancelled)?;
        }
        self.push(frame);
        Ok(())
    }

    /// Runs `work`, unless the client cancels the call first.
    pub(crate) async fn unless_gone<T>(
        &mut self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased;
            status = self.gone() => Err(status),
            result = work => result,
        }
    }

    /// Completes when the client has cancelled the call or closed its connection.
    pub(crate) async fn gone(&mut self) -> Status {
        let reset = poll_fn(|context| match &mut self.stream {
            Some(stream) => stream.poll_reset(context),
            None => self.respond.poll_reset(context),
        });
        let _ = reset.await;
        cancelled()
    }

    /// Ends the call by sending its status.
    pub(crate) fn end(mut self, result: Result<(), Status>) {
        let _ = match (self.stream, result) {
            (Some(mut stream), Ok(())) => {
                let ok = (GRPC_STATUS, HeaderValue::from_static("0"));
                stream.send_trailers(HeaderMap::from_iter([ok]))
            }
            (Some(mut stream), Err(status)) => {
                let mut trailers = status.into_http::<()>().into_parts().0.headers;
                trailers.remove(CONTENT_TYPE);
                stream.send_trailers(trailers)
            }
            (None, result) => {
                let status = result.err().unwrap_or_else(|| Status::ok(""));
                self.respond.send_response(status.into_http(), true).map(drop)
            }
        };
    }
}

fn cancelled() -> Status {
    Status::cancelled("context canceled")
}

impl Unsent {
    pub(crate) fn new(frame: Frame) -> Self {
        frame.charge.pool().owner.unsent.fetch_add(1, Relaxed);
        Self(frame)
    }
}

impl Buf for Unsent {
    fn remaining(&self) -> usize {
        self.0.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.0.bytes
    }

    fn advance(&mut self, count: usize) {
        self.0.charge.pool().owner.written.fetch_add(count, Relaxed);
        self.0.bytes.advance(count);
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.0.charge.pool().owner.unsent.fetch_sub(1, Relaxed);
    }
}
