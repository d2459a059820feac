//! Reads length-prefixed gRPC messages from an HTTP/2 stream, charging their memory as they arrive.

use crate::bounds::{REQUEST_BYTES_MAX, TRANSFER_TIMEOUT};
use crate::budget::{Account, Charge, Progress};
use bytes::Bytes;
use futures_util::StreamExt;
use h2::RecvStream;
use http::HeaderMap;
use ingress::budget::Owner;
use ingress::frame::{Reassembler, Rules};
use ingress::http2::Inflow;
use proto::cause::Cause;
use std::sync::Arc;
use tokio::time::timeout;
use tonic::Status;

/// A gRPC message, including its length prefix.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) bytes: Bytes,
    pub(crate) charge: Charge,
}

/// A reader for the messages in one direction of a call.
#[derive(Debug)]
pub(crate) struct Messages {
    body: Body,
    rules: Rules,
    /// Bytes that have been received but not parsed yet.
    unread: Bytes,
    reassembler: Reassembler,
    charge: Charge,
    /// True if the body is a single request, which has to take turns on a throttled connection.
    takes_turns: bool,
}

/// The source of a call's messages.
#[derive(Debug)]
pub(crate) enum Body {
    /// The requests of a client.
    Requests(Inflow),
    /// The responses of a member.
    Responses(RecvStream),
}

impl Body {
    /// Returns the next chunk, and lets the sender continue.
    async fn next(&mut self) -> Option<Result<Bytes, h2::Error>> {
        match self {
            Self::Requests(body) => body.next().await,
            Self::Responses(body) => Some(body.data().await?.inspect(|piece| {
                let _ = body.flow_control().release_capacity(piece.len());
            })),
        }
    }
}

/// Returns the error for a stream that was reset or whose connection was closed.
pub(crate) fn broken(why: &h2::Error) -> Status {
    Cause::OutcomeUnknown
        .unavailable(format!("trimaran proxy: the connection to a member failed: {why}"))
}

impl Frame {
    /// Returns the decompressed message without its prefix.
    pub(crate) fn message(&self) -> Result<Bytes, Status> {
        Ok(Rules { bytes_max: REQUEST_BYTES_MAX, gzip: true }.message(self.bytes.clone())?)
    }

    pub(crate) fn decode<M: prost::Message + Default>(&self) -> Result<M, Status> {
        M::decode(self.message()?).map_err(|why| Status::internal(why.to_string()))
    }
}

impl Messages {
    pub(crate) fn new(body: Body, bytes_max: usize, account: &Arc<Account>) -> Self {
        // Always accept gzip here. The member validates the compression against the call's headers.
        let rules = Rules { bytes_max, gzip: true };
        Self {
            body,
            rules,
            unread: Bytes::new(),
            reassembler: Reassembler::default(),
            charge: account.nothing(),
            takes_turns: false,
        }
    }

    /// Charges subsequent messages to a different account.
    pub(crate) fn charge_to(&mut self, account: &Arc<Account>) {
        self.charge = account.nothing();
    }

    /// Returns the next message, or `None` at the end of the stream. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, Status> {
        loop {
            let whole = self.reassembler.take(&mut self.unread, self.rules)?;
            self.charge
                .try_resize(whole.as_ref().map_or(self.reassembler.partial_bytes(), Bytes::len))?;
            if let Some(bytes) = whole {
                let next = self.charge.pool().nothing();
                return Ok(Some(Frame {
                    bytes,
                    charge: std::mem::replace(&mut self.charge, next),
                }));
            }
            if let Body::Requests(body) = &self.body
                && self.takes_turns
                && let Some(bytes) = self.reassembler.announced_bytes(self.rules)
            {
                body.expect(bytes);
            }
            // An empty slice would keep the last chunk alive.
            self.unread = Bytes::new();
            match self.body.next().await {
                Some(Ok(piece)) => self.unread = piece,
                Some(Err(why)) if Inflow::is_overflow(&why) => return Err(Progress::over_budget()),
                Some(Err(why)) => return Err(broken(&why)),
                None if self.reassembler.partial_bytes() == 0 => return Ok(None),
                None => {
                    return Err(Status::internal(
                        "grpc: the stream ended in the middle of a message",
                    ));
                }
            }
        }
    }

    /// Reads a request that must consist of exactly one message.
    pub(crate) async fn only(mut self) -> Result<Frame, Status> {
        self.takes_turns = true;
        match (self.next_in_time().await?, self.next_in_time().await?) {
            (Some(frame), None) => Ok(frame),
            _ => Err(Status::internal("grpc: expected exactly one request message")),
        }
    }

    /// Like [`Self::next`], but fails if the client is too slow.
    async fn next_in_time(&mut self) -> Result<Option<Frame>, Status> {
        loop {
            if let Ok(next) = timeout(TRANSFER_TIMEOUT, self.next()).await {
                return next;
            }
            if !matches!(&self.body, Body::Requests(body) if body.take_delayed()) {
                let why = "trimaran proxy: timed out reading the request";
                return Err(Status::deadline_exceeded(why));
            }
        }
    }

    /// Returns the trailers of a response. Call this after the last message has been read.
    pub(crate) async fn trailers(&mut self) -> Result<Option<HeaderMap>, Status> {
        let Body::Responses(body) = &mut self.body else { return Ok(None) };
        body.trailers().await.map_err(|why| broken(&why))
    }
}
