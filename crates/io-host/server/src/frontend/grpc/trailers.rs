//! Builds the headers and trailers of gRPC responses.

use api::etcd::error::{Code, Status};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use std::fmt::Write;

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// An error may quote the request, so its text is cut off here.
const TEXT_BYTES_MAX: usize = 1 << 10;

/// The response headers.
pub(crate) fn head() -> Response<()> {
    let mut head = Response::new(());
    head.headers_mut().insert(CONTENT_TYPE, GRPC);
    head
}

/// The trailers of a successful call.
pub(crate) fn ok() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}

/// A trailers-only error response.
pub(crate) fn refusal(status: &Status) -> Response<()> {
    let mut head = head();
    head.headers_mut().extend(failed(status));
    head
}

/// The trailers of a failed call.
pub(crate) fn failed(status: &Status) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(3);
    headers.insert(GRPC_STATUS, HeaderValue::from(status.code as u16));
    headers.insert(proto::metadata::CAUSE, HeaderValue::from_static(status.cause.name()));
    // Percent-encoded text is always a valid header value.
    if let Ok(text) = HeaderValue::from_str(&encoded(&status.text)) {
        headers.insert(GRPC_MESSAGE, text);
    }
    headers
}

/// An error response to a request that is not gRPC.
pub(crate) fn not_grpc(http: StatusCode, status: &Status) -> Response<()> {
    let mut head = refusal(status);
    *head.status_mut() = http;
    head
}

/// Percent-encodes a status message.
fn encoded(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len().min(TEXT_BYTES_MAX));
    for byte in text.bytes() {
        // A UTF-8 continuation byte stays with its character.
        if encoded.len() >= TEXT_BYTES_MAX && byte & 0xc0 != 0x80 {
            break;
        }
        match byte {
            b' '..=b'~' if byte != b'%' => encoded.push(char::from(byte)),
            // Writing to a string never fails.
            _ => drop(write!(encoded, "%{byte:02X}")),
        }
    }
    encoded
}

/// The gRPC status code in these headers.
pub(crate) fn code(headers: &HeaderMap) -> i32 {
    let code = headers.get(GRPC_STATUS).and_then(|code| code.to_str().ok());
    code.and_then(|code| code.parse().ok()).unwrap_or(Code::Unknown as i32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::cause::Cause;

    #[test]
    fn every_cause_leaves_by_both_grpc_paths_and_a_success_has_none() {
        for &cause in Cause::ALL {
            let status = Status { cause, ..Status::NO_LEADER };
            let through_tonic = crate::auth::status::refusal(status.clone()).into_http::<()>();
            for headers in [&failed(&status), through_tonic.headers()] {
                let arrived = tonic::Status::from_header_map(headers).unwrap();
                assert_eq!(Cause::of(&arrived), cause);
                assert_eq!(arrived.message(), status.text);
            }
        }
        assert!(!ok().contains_key(proto::metadata::CAUSE));
    }

    #[test]
    fn grpc_message_is_percent_encoded() {
        assert_eq!(encoded("etcdserver: too large"), "etcdserver: too large");
        assert_eq!(encoded("100%\n\u{e9}"), "100%25%0A%C3%A9");
    }

    #[test]
    fn grpc_error_is_http_200_with_status_headers() {
        let refusal = refusal(&Status::EMPTY_KEY);
        assert_eq!(refusal.status(), StatusCode::OK);
        assert_eq!(refusal.headers()["grpc-status"], "3");
        assert_eq!(refusal.headers()["grpc-message"], "etcdserver: key is not provided");
    }
}
