//! Sends one attempt of a Consul HTTP API request to one member, and classifies its failure.

use super::exchange::{Reply, failure};
use super::head::{Head, NUMBER};
use super::member::{Member, Traffic};
use crate::budget::Charge;
use crate::grpc::message::{Frame, broken};
use bytes::Bytes;
use client::driver::Failure;
use client_core::Link;
use futures_util::stream::{Stream, StreamExt, poll_fn};
use h2::RecvStream;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, Method, StatusCode};
use proto::cause::Cause;
use std::error::Error;
use std::sync::Arc;
use tonic::{Code, Status};

/// The header that reports the effect of a failed request: either [`UNAVAILABLE`] or
/// [`UNKNOWN_OUTCOME`].
pub(crate) const REASON: HeaderName = HeaderName::from_static("x-consul-reason");
/// The request had no effect, and can be retried on another member.
pub(crate) const UNAVAILABLE: &str = "unavailable";
/// The request may have taken effect.
pub(crate) const UNKNOWN_OUTCOME: &str = "unknown-outcome";

/// A request without its headers.
#[derive(Clone, Debug)]
pub(crate) struct HttpRequest {
    pub(crate) method: Method,
    pub(crate) path: PathAndQuery,
    pub(crate) body: Bytes,
}

/// An error response from a member. It is stored as the source of a [`Status`], and returned to the
/// client unless a retry succeeds.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{status}")]
pub(crate) struct Rejection {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Rejection {
    /// Returns the member's response that caused `status`, if any.
    pub(crate) fn of(status: &Status) -> Option<&Self> {
        status.source()?.downcast_ref()
    }
}

impl Member {
    /// Sends a request and buffers the entire response, like [`Member::unary`].
    pub(crate) async fn request(
        &self,
        traffic: Traffic,
        head: &Head,
        HttpRequest { method, path, body }: HttpRequest,
    ) -> Result<Reply, Failure> {
        let (_connection, response, mut stream) =
            self.begin(traffic, method, path, &head.headers, body.is_empty()).await?;
        if !body.is_empty() {
            // If sending fails, the response reports the error.
            let _ = stream.send_data(body, true);
        }
        let (parts, body) = response.await.map_err(failure)?.into_parts();
        // The member has processed the request, so any error from here on is an unknown outcome.
        let lost = |why| Failure::Unknown(broken(&why));
        let pieces = pieces(body).map(|piece| piece.map_err(lost));
        let frame = collect(pieces, head.account.nothing()).await?;
        let reply = Reply { status: parts.status, headers: parts.headers, frame };
        self.classify(reply, head.headers.contains_key(NUMBER))
    }

    fn classify(&self, reply: Reply, is_idempotent: bool) -> Result<Reply, Failure> {
        if reply.status.is_success() {
            return Ok(reply);
        }
        // A client would mistake this 404 for a missing key.
        if Cause::is_no_page(reply.status.as_u16(), &reply.frame.bytes) {
            let text = format!(
                "trimaran agent: {} does not serve the Consul API; start that server with \
                 --listen-consul-urls",
                self.url()
            );
            return Err(Failure::Declined(Status::unimplemented(text)));
        }
        let reason = reply.headers.get(REASON);
        if reason.is_some_and(|it| it == UNAVAILABLE) {
            Err(Failure::Declined(rejection(reply)))
        } else if reason.is_some_and(|it| it == UNKNOWN_OUTCOME) {
            Err(Failure::Unknown(rejection(reply)))
        } else if is_idempotent && !reply.headers.contains_key(NUMBER) {
            // Without the echoed number, this is not the recorded result of the write, and an
            // earlier attempt may still have been applied.
            Err(Failure::Final(rejection(reply)))
        } else {
            Ok(reply)
        }
    }
}

/// Converts an error response to a status, with the code and cause that the retry logic and the
/// writers expect.
fn rejection(Reply { status, headers, frame }: Reply) -> Status {
    let text = String::from_utf8_lossy(frame.bytes.trim_ascii());
    let is_denied = status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS;
    let code = if is_denied { Code::PermissionDenied } else { Code::Unavailable };
    // A sequence gap is reported in the `REASON` header, because 0.1 agents expect it there.
    let gap = headers.get(REASON).filter(|it| *it == Cause::SequenceGap.name());
    let named = headers.get(proto::metadata::CAUSE).or(gap).map(|it| it.as_bytes());
    let mut wrapped = Cause::read(named, code as i32, &text).status(code, text);
    wrapped.set_source(Arc::new(Rejection { status, headers, body: frame.bytes }));
    wrapped
}

/// Streams the chunks of an HTTP/2 body, releasing flow control capacity as they are consumed.
fn pieces(mut body: RecvStream) -> impl Stream<Item = Result<Bytes, h2::Error>> + Unpin {
    poll_fn(move |context| {
        body.poll_data(context).map_ok(|piece| {
            let _ = body.flow_control().release_capacity(piece.len());
            piece
        })
    })
}

/// Reads an entire body, charging its memory as it arrives.
pub(crate) async fn collect<E: From<Status>>(
    mut pieces: impl Stream<Item = Result<Bytes, E>> + Unpin,
    mut charge: Charge,
) -> Result<Frame, E> {
    let mut bytes = Vec::new();
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        charge.try_grow(piece.len())?;
        bytes.extend_from_slice(&piece);
    }
    bytes.shrink_to_fit();
    Ok(Frame { bytes: bytes.into(), charge })
}
