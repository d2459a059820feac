//! Routes dashboard requests, and protects against attacks from other websites.
//!
//! - **Cross-site requests.** Every API call must include a custom header. Another site can only
//!   send that header after a CORS preflight request, which always fails.
//! - **DNS rebinding.** The listener's guard validates the `Host` header before the request gets
//!   here.
//! - **Framing and markup injection.** Every response forbids framing, and only allows scripts and
//!   connections from the dashboard's own origin.

use crate::files;
use bytes::Bytes;
use http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use serde_json::json;

/// The header that the dashboard sends with every API call.
pub const CALL_HEADER: &str = "trimaran-dashboard";

/// The path prefix of [`Route::View`] requests.
pub const VIEW_PREFIX: &str = "/ui/api/view/";

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The JSON gateway endpoints that the dashboard uses.
const READS: [&str; 7] = [
    "/v3/auth/authenticate",
    "/v3/auth/user/get",
    "/v3/auth/role/get",
    "/v3/kv/range",
    "/v3/watch",
    "/v3/lease/leases",
    "/v3/lease/timetolive",
];
const WRITES: [&str; 2] = ["/v3/kv/txn", "/v3/lease/revoke"];

/// The dashboard's configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Site {
    /// If true, requests that modify data are rejected.
    pub is_read_only: bool,

    /// If true, the dashboard is served by `trimaran dev` and includes the fault injection
    /// controls.
    pub is_dev: bool,
}

/// The result of routing a request.
#[derive(Debug)]
pub enum Route {
    /// A static file or an error response that is ready to send.
    Done(Box<Response<Bytes>>),
    /// A request for the caller's identity.
    Session,
    /// A request for the cluster view.
    Cluster,
    /// A read-only request for data that is not available through the JSON gateway.
    View,
    /// A request to forward to the JSON gateway at this path.
    Gateway(&'static str),
    /// A request to inspect or control the dev cluster.
    Dev,
}

/// Returns true if the path belongs to the dashboard.
pub fn has_path(path: &str) -> bool {
    path == "/ui" || path.starts_with("/ui/")
}

/// Returns true if the request is a browser navigating to the root path. Other clients get a 404
/// for that path, as they do in etcd.
pub fn is_browser_at_root(parts: &Parts) -> bool {
    let accepted = parts.headers.get(ACCEPT).and_then(|it| it.to_str().ok());
    parts.method == Method::GET
        && parts.uri.path() == "/"
        && accepted.is_some_and(|it| it.contains("text/html"))
}

/// Returns a redirect from `/` or `/ui` to the dashboard.
pub fn redirect() -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = StatusCode::FOUND;
    // Use a relative URL so that the redirect also works behind a proxy with a path prefix.
    response.headers_mut().insert(LOCATION, HeaderValue::from_static("ui/"));
    response
}

impl Site {
    /// Routes a request. Its path must belong to the dashboard.
    pub fn route(&self, parts: &Parts) -> Route {
        let reject = |status, message| Route::Done(Box::new(error(status, message)));

        let Some(call) = parts.uri.path().strip_prefix("/ui/api") else {
            return Route::Done(Box::new(self.file(parts)));
        };
        let is_cross_site =
            parts.headers.get("sec-fetch-site").is_some_and(|it| it != "same-origin");
        if is_cross_site || !parts.headers.contains_key(CALL_HEADER) {
            return reject(
                StatusCode::FORBIDDEN,
                "this endpoint only accepts requests from the dashboard",
            );
        }
        match (&parts.method, call) {
            (&Method::GET, "/session") => Route::Session,
            (&Method::GET, "/cluster") => Route::Cluster,
            (&Method::GET, _) if parts.uri.path().starts_with(VIEW_PREFIX) => Route::View,
            (&Method::GET | &Method::POST, "/dev") if self.is_dev => Route::Dev,
            (&Method::POST, _) if self.is_read_only && WRITES.contains(&call) => {
                reject(StatusCode::FORBIDDEN, "the dashboard on this member is read-only")
            }
            (method, _) => match READS.into_iter().chain(WRITES).find(|it| *it == call) {
                Some(path) if method == Method::POST => Route::Gateway(path),
                _ => reject(StatusCode::NOT_FOUND, "unknown dashboard endpoint"),
            },
        }
    }

    fn file(&self, parts: &Parts) -> Response<Bytes> {
        if ![Method::GET, Method::HEAD].contains(&parts.method) {
            return error(StatusCode::METHOD_NOT_ALLOWED, "method not allowed; use GET");
        }
        let Some(path) = parts.uri.path().strip_prefix("/ui/") else { return redirect() };
        files::get(path, &parts.headers, self.is_dev)
            .unwrap_or_else(|| error(StatusCode::NOT_FOUND, "dashboard file not found"))
    }
}

/// Adds the security headers that every response under `/ui` must have.
pub fn protect(headers: &mut HeaderMap) {
    let all = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_FRAME_OPTIONS, "DENY"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ];
    headers.extend(all.map(|(name, value)| (name, HeaderValue::from_static(value))));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
}

/// Returns a response with the given JSON body.
pub fn json(text: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(text.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Returns an error response in the JSON gateway's format, with the gRPC code that corresponds to
/// the HTTP status.
pub fn error(status: StatusCode, message: &str) -> Response<Bytes> {
    let code = match status {
        StatusCode::BAD_REQUEST => 3,
        StatusCode::NOT_FOUND => 5,
        StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => 7,
        StatusCode::METHOD_NOT_ALLOWED => 12,
        StatusCode::UNAUTHORIZED => 16,
        _ => 14,
    };
    let mut response = json(json!({ "code": code, "message": message }).to_string());
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    /// Returns the route's name, or the status code if the request is handled directly.
    fn route(site: &Site, line: &str, headers: &[(&str, &str)]) -> String {
        let (method, uri) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(uri);
        let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
        match site.route(&request.body(()).unwrap().into_parts().0) {
            Route::Done(response) => response.status().as_str().into(),
            route => format!("{route:?}"),
        }
    }

    #[test]
    fn cross_site_api_requests_are_rejected() {
        let site = Site { is_dev: true, ..Site::default() };
        for line in [
            "GET /ui/api/session",
            "GET /ui/api/cluster",
            "GET /ui/api/view/zookeeper/sessions",
            "POST /ui/api/v3/kv/txn",
            "POST /ui/api/dev",
        ] {
            assert_eq!(route(&site, line, &[]), "403", "{line}");
            assert_eq!(
                route(&site, line, &[(CALL_HEADER, "1"), ("sec-fetch-site", "same-site")]),
                "403"
            );
            assert_ne!(
                route(&site, line, &[(CALL_HEADER, "1"), ("sec-fetch-site", "same-origin")]),
                "403"
            );
        }
        assert_eq!(route(&site, "OPTIONS /ui/api/v3/kv/txn", &[]), "403");
    }

    #[test]
    fn only_dashboard_calls_are_routed_and_read_only_rejects_writes() {
        let site = Site { is_read_only: true, ..Site::default() };
        let call = |path: &str| route(&site, &format!("POST /ui/api{path}"), &[(CALL_HEADER, "1")]);
        assert!(READS.into_iter().all(|path| call(path) == format!("Gateway({path:?})")));
        assert!(WRITES.into_iter().all(|path| call(path) == "403"));
        for path in
            ["/v3/kv/put", "/v3beta/kv/txn", "/v3/kv/lease/revoke", "/v3/watch/../kv/txn", "/dev"]
        {
            assert_eq!(call(path), "404", "{path}");
        }
    }
}
