//! Sorts the requests of browsers, and refuses those that the page of another site could have caused.
//!
//! - **Cross-site requests.** A call needs a header of its own. Another site can send that only after a preflight, which fails.
//! - **DNS rebinding.** The listener's guard has checked `Host` before.
//! - **Frames and injected markup.** Every response forbids frames, and all scripts and hosts but the page's own.

use crate::files;
use bytes::Bytes;
use http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use serde_json::json;

/// The header that every call of the page has.
pub const CALL_HEADER: &str = "trimaran-dashboard";

/// The paths of [`Route::View`] begin with this.
pub const VIEW_PREFIX: &str = "/ui/api/view/";

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The calls of the JSON gateway that the page makes.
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

/// The settings of the dashboard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Site {
    /// Whether calls that change something are refused.
    pub is_read_only: bool,

    /// Whether it is the page of `trimaran dev`, with the fault controls.
    pub is_dev: bool,
}

/// What a request asks for.
#[derive(Debug)]
pub enum Route {
    /// A file or a refusal, ready to be sent.
    Done(Box<Response<Bytes>>),
    /// Who the caller is.
    Session,
    /// The view of the cluster.
    Cluster,
    /// The data of a view that the JSON gateway cannot supply. It changes nothing.
    View,
    /// The call of the JSON gateway with this path.
    Gateway(&'static str),
    /// The state or a command of the dev cluster.
    Dev,
}

/// Whether a request with this path is for the dashboard.
pub fn has_path(path: &str) -> bool {
    path == "/ui" || path.starts_with("/ui/")
}

/// Whether a person has opened the root of the port in a browser. Other callers get a 404 there, as in etcd.
pub fn is_browser_at_root(parts: &Parts) -> bool {
    let accepted = parts.headers.get(ACCEPT).and_then(|it| it.to_str().ok());
    parts.method == Method::GET
        && parts.uri.path() == "/"
        && accepted.is_some_and(|it| it.contains("text/html"))
}

/// Sends a browser from `/` or `/ui` to the dashboard's page.
pub fn redirect() -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = StatusCode::FOUND;
    // Relative, so that it also works behind a path prefix.
    response.headers_mut().insert(LOCATION, HeaderValue::from_static("ui/"));
    response
}

impl Site {
    /// Sorts a request whose path is the dashboard's.
    pub fn route(&self, parts: &Parts) -> Route {
        let refuse = |status, message| Route::Done(Box::new(error(status, message)));

        let Some(call) = parts.uri.path().strip_prefix("/ui/api") else {
            return Route::Done(Box::new(self.file(parts)));
        };
        let is_cross_site =
            parts.headers.get("sec-fetch-site").is_some_and(|it| it != "same-origin");
        if is_cross_site || !parts.headers.contains_key(CALL_HEADER) {
            return refuse(
                StatusCode::FORBIDDEN,
                "only the dashboard's own page may call this path",
            );
        }
        match (&parts.method, call) {
            (&Method::GET, "/session") => Route::Session,
            (&Method::GET, "/cluster") => Route::Cluster,
            (&Method::GET, _) if parts.uri.path().starts_with(VIEW_PREFIX) => Route::View,
            (&Method::GET | &Method::POST, "/dev") if self.is_dev => Route::Dev,
            (&Method::POST, _) if self.is_read_only && WRITES.contains(&call) => {
                refuse(StatusCode::FORBIDDEN, "the dashboard of this node is read-only")
            }
            (method, _) => match READS.into_iter().chain(WRITES).find(|it| *it == call) {
                Some(path) if method == Method::POST => Route::Gateway(path),
                _ => refuse(StatusCode::NOT_FOUND, "the dashboard has no such call"),
            },
        }
    }

    fn file(&self, parts: &Parts) -> Response<Bytes> {
        if ![Method::GET, Method::HEAD].contains(&parts.method) {
            return error(StatusCode::METHOD_NOT_ALLOWED, "use GET");
        }
        let Some(path) = parts.uri.path().strip_prefix("/ui/") else { return redirect() };
        files::get(path, &parts.headers, self.is_dev)
            .unwrap_or_else(|| error(StatusCode::NOT_FOUND, "the dashboard has no such file"))
    }
}

/// Adds the headers that every response under `/ui` has.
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

/// A response with this JSON text.
pub fn json(text: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(text.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// An error in the gateway's form, with the gRPC code that fits the status.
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

    /// The route, or the status of a finished response.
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
