//! Builds the headers and trailers of gRPC responses, and wraps a service's messages in them.

use api::etcd::error::{Code, Status};
use bytes::Bytes;
use futures_util::stream::{Stream, StreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use http_body::{Body, Frame};
use ingress::gateway::ResponseBody;
use std::convert::Infallible;
use std::fmt::Write;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// Error messages are truncated to this size, because they may quote the request.
const TEXT_BYTES_MAX: usize = 1 << 10;
/// Handler errors have a higher limit, because they may list shards or members before the suggested
/// fix.
const HANDLER_TEXT_BYTES_MAX: usize = 6 << 10;

/// Builds a response from a stream of framed messages. The first error ends the response.
pub(crate) fn response(
    frames: impl Stream<Item = Result<Bytes, Status>> + Send + Unpin + 'static,
) -> Response<ResponseBody> {
    head().map(|()| ResponseBody::new(WithTrailers(frames)))
}

/// A response body that ends with the call's status. It must not be polled after the trailers.
struct WithTrailers<S>(S);

impl<S: Stream<Item = Result<Bytes, Status>> + Unpin> Body for WithTrailers<S> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = match ready!(self.0.poll_next_unpin(context)) {
            Some(Ok(data)) => Frame::data(data),
            Some(Err(why)) => Frame::trailers(failed(&why)),
            None => Frame::trailers(ok()),
        };
        Poll::Ready(Some(Ok(frame)))
    }
}

/// Returns the response headers.
pub(crate) fn head() -> Response<()> {
    let mut head = Response::new(());
    head.headers_mut().insert(CONTENT_TYPE, GRPC);
    head
}

/// Returns the trailers of a successful call.
pub(crate) fn ok() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}

/// Builds a trailers-only error response.
pub(crate) fn rejection(status: &Status) -> Response<()> {
    let mut head = head();
    head.headers_mut().extend(failed(status));
    head
}

/// Builds a trailers-only response for an error returned by a handler.
pub(crate) fn handler_error(status: &Status) -> Response<ResponseBody> {
    let mut head = head();
    head.headers_mut().extend(status_headers(status, HANDLER_TEXT_BYTES_MAX));
    head.map(|()| ResponseBody::default())
}

/// Returns the trailers of a failed call.
pub(crate) fn failed(status: &Status) -> HeaderMap {
    status_headers(status, TEXT_BYTES_MAX)
}

fn status_headers(status: &Status, text_bytes_max: usize) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(3);
    headers.insert(GRPC_STATUS, HeaderValue::from(status.code as u16));
    headers.insert(proto::metadata::CAUSE, HeaderValue::from_static(status.cause.name()));
    // Percent-encoded text is always a valid header value.
    if let Ok(text) = HeaderValue::from_str(&encoded(&status.text, text_bytes_max)) {
        headers.insert(GRPC_MESSAGE, text);
    }
    headers
}

/// Builds the error response for a request that is not gRPC.
pub(crate) fn not_grpc(http: StatusCode, status: &Status) -> Response<()> {
    let mut head = rejection(status);
    *head.status_mut() = http;
    head
}

/// Percent-encodes a status message.
fn encoded(text: &str, bytes_max: usize) -> String {
    let mut encoded = String::with_capacity(text.len().min(bytes_max));
    for byte in text.bytes() {
        // Do not truncate in the middle of a UTF-8 character.
        if encoded.len() >= bytes_max && byte & 0xc0 != 0x80 {
            break;
        }
        match byte {
            b' '..=b'~' if byte != b'%' => encoded.push(char::from(byte)),
            // Writing to a string never fails.
            _ => drop(write!(encoded, "%{byte:02X}")),
        }
    }
    // Truncation may leave a trailing space, which HTTP/2 forbids in a header value (RFC 9113,
    // section 8.2.1).
    if encoded.ends_with(' ') {
        encoded.pop();
        encoded.push_str("%20");
    }
    encoded
}

/// Returns the gRPC status code in these headers.
pub(crate) fn code(headers: &HeaderMap) -> i32 {
    let code = headers.get(GRPC_STATUS).and_then(|code| code.to_str().ok());
    code.and_then(|code| code.parse().ok()).unwrap_or(Code::Unknown as i32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::cause::Cause;

    #[test]
    fn every_cause_reaches_the_client_and_a_success_has_none() {
        for &cause in Cause::ALL {
            let status = Status { cause, ..Status::NO_LEADER };
            for headers in [&failed(&status), handler_error(&status).headers()] {
                let arrived = tonic::Status::from_header_map(headers).unwrap();
                assert_eq!(Cause::of(&arrived), cause);
                assert_eq!(arrived.message(), status.text);
            }
        }
        assert!(!ok().contains_key(proto::metadata::CAUSE));
    }

    #[tokio::test]
    async fn a_response_ends_with_the_status_of_its_messages() {
        use http_body_util::BodyExt;
        for (end, expected) in [(None, Code::Ok), (Some(Err(Status::NO_LEADER)), Code::Unavailable)]
        {
            let frames = [Ok(Bytes::from("message"))].into_iter().chain(end);
            let mut body = response(futures_util::stream::iter(frames)).into_body();
            assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "message");
            let trailers = body.frame().await.unwrap().unwrap().into_trailers().unwrap();
            assert_eq!(code(&trailers), expected as i32);
        }
    }

    #[test]
    fn grpc_message_is_percent_encoded() {
        assert_eq!(encoded("cut off", 4), "cut%20");
        assert_eq!(encoded("etcdserver: too large", TEXT_BYTES_MAX), "etcdserver: too large");
        assert_eq!(encoded("100%\n\u{e9}", TEXT_BYTES_MAX), "100%25%0A%C3%A9");
    }

    #[test]
    fn grpc_error_is_http_200_with_status_headers() {
        let rejection = rejection(&Status::EMPTY_KEY);
        assert_eq!(rejection.status(), StatusCode::OK);
        assert_eq!(rejection.headers()["grpc-status"], "3");
        assert_eq!(rejection.headers()["grpc-message"], "etcdserver: key is not provided");
    }
}
