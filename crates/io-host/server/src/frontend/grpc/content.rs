//! Classifies a request as gRPC or plain HTTP based on its headers.

use api::etcd::error::{Code, Status};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderName, Method, StatusCode};

/// The header that specifies how a call's messages are compressed.
pub(crate) const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// Returns true for plain HTTP requests: health checks, metrics, the JSON gateway, the Consul API
/// and the dashboard.
pub(crate) fn is_page(parts: &Parts) -> bool {
    let path = parts.uri.path();
    (parts.method != Method::POST
        || ingress::gateway::has_path(path)
        || path.starts_with(api::consul::PREFIX)
        || dashboard::site::has_path(path))
        && !parts.headers.get(CONTENT_TYPE).is_some_and(|kind| is_grpc(kind.as_bytes()))
}

/// Checks that a request is valid gRPC and that the listener serves gRPC. Otherwise, returns the
/// HTTP and gRPC status to respond with.
pub(crate) fn check(parts: &Parts, serves_grpc: bool) -> Result<(), (StatusCode, Status)> {
    if !serves_grpc {
        let why = "this listener only serves HTTP; send gRPC requests to an address in \
             --listen-client-urls";
        return Err((StatusCode::NOT_FOUND, Status::new(Code::Unimplemented, why)));
    }
    if parts.method != Method::POST {
        let why = format!(
            "Received a HEADERS frame with :method {:?} which should be POST",
            parts.method.as_str()
        );
        return Err((StatusCode::METHOD_NOT_ALLOWED, Status::new(Code::Internal, why)));
    }
    let kind = parts.headers.get(CONTENT_TYPE).map_or(&[][..], |kind| kind.as_bytes());
    if is_grpc(kind) {
        return Ok(());
    }
    let why = format!("invalid gRPC request content-type {:?}", String::from_utf8_lossy(kind));
    let status = Status::new(Code::InvalidArgument, why);
    Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, status))
}

fn is_grpc(kind: &[u8]) -> bool {
    let rest = kind.strip_prefix(b"application/grpc");
    rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_grpc_content_types_are_accepted() {
        for valid in ["application/grpc", "application/grpc+proto", "application/grpc;charset=x"] {
            assert!(is_grpc(valid.as_bytes()), "{valid}");
        }
        for bad in ["", "application/json", "application/grpc-web", "text/application/grpc"] {
            assert!(!is_grpc(bad.as_bytes()), "{bad}");
        }
    }
}
