//! Builds the response to a Consul API client from a member's reply or from an error.

use crate::budget::Account;
use crate::grpc::message::Frame;
use crate::grpc::output::Unsent;
use crate::upstream::exchange::Reply;
use crate::upstream::http::{REASON, Rejection, UNAVAILABLE, UNKNOWN_OUTCOME};
use bytes::Buf;
use futures_util::stream;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use ingress::gateway::ResponseBody;
use proto::cause::Cause;
use std::sync::Arc;
use tonic::{Code, Status};

/// Bodies are sent in chunks of this size, so that the progress of a slow client is visible.
const PIECE_BYTES: usize = 64 << 10;

/// Converts a reply to a response. The body is charged to the client until the client has read it.
pub(super) fn of(Reply { status, mut headers, frame }: Reply) -> Response<ResponseBody> {
    headers.entry(CONTENT_LENGTH).or_insert_with(|| frame.bytes.len().into());
    let mut unsent = Unsent::new(frame);
    let pieces = std::iter::from_fn(move || {
        let length = unsent.remaining().min(PIECE_BYTES);
        (length > 0).then(|| Ok(hyper::body::Frame::data(unsent.copy_to_bytes(length))))
    });
    let mut response = Response::new(StreamBody::new(stream::iter(pieces)).boxed_unsync());
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

/// Builds an error reply. An error response from a member is passed through unchanged. Set
/// `is_write` if the request was a write that the agent did not reject on arrival.
pub(super) fn error(error: &Status, is_write: bool, account: &Arc<Account>) -> Reply {
    let frame = |bytes| Frame { bytes, charge: account.nothing() };
    if let Some(Rejection { status, headers, body }) = Rejection::of(error).cloned() {
        return Reply { status, headers, frame: frame(body) };
    }
    let mut text = error.message();
    let mut reason = None;
    let status = match error.code() {
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::REQUEST_TIMEOUT,
        Code::OutOfRange => StatusCode::PAYLOAD_TOO_LARGE,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        _ if is_write && Cause::of(error) != Cause::Unreachable => {
            text = "trimaran agent: the response was lost; the write may or may not have been \
                 applied";
            reason = Some(UNKNOWN_OUTCOME);
            StatusCode::INTERNAL_SERVER_ERROR
        }
        _ => {
            reason = Some(UNAVAILABLE);
            StatusCode::INTERNAL_SERVER_ERROR
        }
    };
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.extend(reason.map(|it| (REASON, HeaderValue::from_static(it))));
    Reply {
        status,
        headers,
        frame: frame(text.replacen("trimaran proxy", "trimaran agent", 1).into()),
    }
}
