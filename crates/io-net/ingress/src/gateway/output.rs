//! Converts the responses and errors of a gRPC call into JSON, in the same format as the etcd
//! gateway.

use super::allowance::Allowance;
use super::methods::JsonMethod;
use crate::budget::guarded;
use crate::frame::HEAD_BYTES;
use crate::task;
use bytes::{Buf, Bytes};
use h2::RecvStream;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use proto::cause::Cause;
use serde_json::json;
use std::convert::Infallible;
use tonic::{Code, Status};

/// Maximum size of a response in protobuf encoding. Each response is converted in one piece.
const MESSAGE_BYTES_MAX: usize = 128 << 20;

/// The memory needed per byte of a response during conversion, for its encoded, decoded and JSON
/// forms.
const CONVERSION_FACTOR: usize = 4;

/// Responses larger than this are converted on a blocking thread.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// An HTTP response body.
pub type ResponseBody = UnsyncBoxBody<Bytes, Infallible>;

/// Creates a response body from bytes in memory.
pub fn whole(bytes: Bytes) -> ResponseBody {
    Full::new(bytes).boxed_unsync()
}

/// Reads the response messages of one call.
pub(super) struct JsonResponses {
    body: RecvStream,
    unread: Bytes,
    method: &'static JsonMethod,
    allowance: Allowance,
}

impl JsonResponses {
    pub(super) const fn new(
        body: RecvStream,
        method: &'static JsonMethod,
        allowance: Allowance,
    ) -> Self {
        Self { body, unread: Bytes::new(), method, allowance }
    }

    /// Returns the next response as JSON, or `None` once the call has completed successfully.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(head) = self.take(HEAD_BYTES).await? else {
            let trailers = self.body.trailers().await.map_err(broken)?;
            return trailers.as_ref().and_then(failure).map_or(Ok(None), Err);
        };
        let length = head.slice(1..).get_u32() as usize;
        let reserved = (length <= MESSAGE_BYTES_MAX)
            .then(|| self.allowance.try_reserve(length * CONVERSION_FACTOR));
        let converting = reserved.flatten().ok_or_else(|| too_large(length))?;
        let message = self
            .take(length)
            .await?
            .ok_or_else(|| broken("the stream ended in the middle of a message"))?;
        let method = self.method;
        let json = match length > INLINE_BYTES_MAX {
            true => task::blocking(move || to_json(method, message))
                .await
                .ok_or_else(|| broken("the server is shutting down"))?,
            false => to_json(method, message),
        };
        let json =
            json.ok_or_else(|| Status::internal("failed to convert the response to JSON"))?;
        drop(converting);
        let reserved =
            self.allowance.try_reserve(json.capacity()).ok_or_else(|| too_large(length))?;
        Ok(Some(guarded(json.into(), reserved)))
    }

    /// Reads exactly `length` bytes, or returns `None` if the stream ends first.
    async fn take(&mut self, length: usize) -> Result<Option<Bytes>, Status> {
        let mut all = Vec::new();
        loop {
            let piece = self.unread.split_to(self.unread.len().min(length - all.len()));
            if piece.len() == length {
                return Ok(Some(piece));
            }
            all.extend_from_slice(&piece);
            if all.len() == length {
                return Ok(Some(all.into()));
            }
            let Some(piece) = self.body.data().await else { return Ok(None) };
            self.unread = piece.map_err(broken)?;
            let _ = self.body.flow_control().release_capacity(self.unread.len());
        }
    }
}

/// Converts a response to JSON. In a stream, each response is one line.
fn to_json(method: &JsonMethod, message: Bytes) -> Option<Vec<u8>> {
    let (start, end) =
        if method.has_response_stream() { ("{\"result\":", "}\n") } else { ("", "") };
    let mut json = Vec::with_capacity(256 + message.len() * 3 / 2);
    json.extend_from_slice(start.as_bytes());
    (method.encode)(message, &mut json)?;
    json.extend_from_slice(end.as_bytes());
    Some(json)
}

/// Returns the error in a call's headers or trailers, if any.
pub(super) fn failure(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok)
}

/// Returns the error for a call that the host has reset. Like [`too_large`], it uses a code that
/// does not promise that the call had no effect.
pub(super) fn broken(why: impl std::fmt::Display) -> Status {
    Cause::OutcomeUnknown.unavailable(format!(
        "the call was interrupted and may or may not have been executed: {why}"
    ))
}

fn too_large(length: usize) -> Status {
    Cause::OutcomeUnknown.unavailable(format!(
        "the call was executed, but the JSON gateway does not have enough memory for its \
         response of {length} bytes; request fewer keys, or use gRPC"
    ))
}

/// Builds a response with a JSON body.
pub(super) fn response(body: ResponseBody) -> Response<ResponseBody> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

pub(super) fn error(why: &Status, is_stream: bool) -> Response<ResponseBody> {
    let mut response = response(whole(error_json(why, is_stream)));
    *response.status_mut() = http_status(why.code());
    let cause = HeaderValue::from_static(Cause::of(why).name());
    response.headers_mut().insert(proto::metadata::CAUSE, cause);
    response
}

/// Builds an error response with an explicit HTTP status, instead of the one derived from its code.
pub(crate) fn rejection(http: StatusCode, why: &Status) -> Response<ResponseBody> {
    let mut response = error(why, false);
    *response.status_mut() = http;
    response
}

/// Formats an error as JSON. It includes the fields of both etcd 3.5 and later versions, because
/// clients may read either.
pub(super) fn error_json(why: &Status, is_stream: bool) -> Bytes {
    let code = why.code() as i32;
    let message = why.message();
    let http = http_status(why.code());
    let json = match is_stream {
        false => json!({ "error": message, "code": code, "message": message }),
        true => json!({ "error": {
            "code": code,
            "grpc_code": code,
            "http_code": http.as_u16(),
            "http_status": http.canonical_reason(),
            "message": message,
        }}),
    };
    format!("{json}\n").into()
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::REQUEST_TIMEOUT),
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}
