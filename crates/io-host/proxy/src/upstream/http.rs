//! Makes one attempt of a request of Consul's HTTP API at one member, and classifies its failure.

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

/// Says what became of a request that failed: one of the next two.
pub(crate) const REASON: HeaderName = HeaderName::from_static("x-consul-reason");
/// It had no effect, and may be sent elsewhere.
pub(crate) const UNAVAILABLE: &str = "unavailable";
/// It may have had its effect.
pub(crate) const UNKNOWN_OUTCOME: &str = "unknown-outcome";

/// A request without its headers.
#[derive(Clone, Debug)]
pub(crate) struct HttpRequest {
    pub(crate) method: Method,
    pub(crate) path: PathAndQuery,
    pub(crate) body: Bytes,
}

/// A member's error response. It is the source of a [`Status`], and goes to the client if no retry does better.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{status}")]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Refusal {
    /// The response behind an error, if it came from a member.
    pub(crate) fn of(status: &Status) -> Option<&Self> {
        status.source()?.downcast_ref()
    }
}

impl Member {
    /// Sends a request and reads its whole response, as [`Member::unary`] does.
    pub(crate) async fn request(
        &self,
        traffic: Traffic,
        head: &Head,
        HttpRequest { method, path, body }: HttpRequest,
    ) -> Result<Reply, Failure> {
        let (_connection, response, mut stream) =
            self.begin(traffic, method, path, &head.headers, body.is_empty()).await?;
        if !body.is_empty() {
            // If this fails, the response says why.
            let _ = stream.send_data(body, true);
        }
        let (parts, body) = response.await.map_err(failure)?.into_parts();
        // The stream was processed, whatever an error says from here on.
        let lost = |why| Failure::Unknown(broken(&why));
        let pieces = pieces(body).map(|piece| piece.map_err(lost));
        let frame = collect(pieces, head.account.nothing()).await?;
        let reply = Reply { status: parts.status, headers: parts.headers, frame };
        self.classify(reply, head.headers.contains_key(NUMBER))
    }

    fn classify(&self, reply: Reply, is_numbered: bool) -> Result<Reply, Failure> {
        if reply.status.is_success() {
            return Ok(reply);
        }
        // A client would take this 404 for a missing key.
        if Cause::is_no_page(reply.status.as_u16(), &reply.frame.bytes) {
            let text = format!(
                "trimaran agent: {} does not serve Consul's API; it needs --listen-consul-urls",
                self.url()
            );
            return Err(Failure::Declined(Status::unimplemented(text)));
        }
        let reason = reply.headers.get(REASON);
        if reason.is_some_and(|it| it == UNAVAILABLE) {
            Err(Failure::Declined(refusal(reply)))
        } else if reason.is_some_and(|it| it == UNKNOWN_OUTCOME) {
            Err(Failure::Unknown(refusal(reply)))
        } else if is_numbered && !reply.headers.contains_key(NUMBER) {
            // It is not the result of the write, so it says nothing about an earlier attempt.
            Err(Failure::Final(refusal(reply)))
        } else {
            Ok(reply)
        }
    }
}

/// Wraps an error response in the code and the cause by which retries and writers decide.
fn refusal(Reply { status, headers, frame }: Reply) -> Status {
    let text = String::from_utf8_lossy(frame.bytes.trim_ascii());
    let is_denied = status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS;
    let code = if is_denied { Code::PermissionDenied } else { Code::Unavailable };
    // This cause is in the other header, where agents of release 0.1 expect it.
    let gap = headers.get(REASON).filter(|it| *it == Cause::SequenceGap.name());
    let named = headers.get(proto::metadata::CAUSE).or(gap).map(|it| it.as_bytes());
    let mut wrapped = Cause::read(named, code as i32, &text).status(code, text);
    wrapped.set_source(Arc::new(Refusal { status, headers, body: frame.bytes }));
    wrapped
}

/// The pieces of an HTTP/2 body. The other side may send more as they are taken.
pub(crate) fn pieces(mut body: RecvStream) -> impl Stream<Item = Result<Bytes, h2::Error>> + Unpin {
    poll_fn(move |context| {
        body.poll_data(context).map_ok(|piece| {
            let _ = body.flow_control().release_capacity(piece.len());
            piece
        })
    })
}

/// Reads a whole body, and charges it as it arrives.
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
