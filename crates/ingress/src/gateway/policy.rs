//! Keeps the pages of other sites from calling the gateway through a browser.
//!
//! A browser sends `Origin` with every POST, also after DNS rebinding. Such a request is refused unless the operator has
//! listed the origin; etcd allows all origins by default.

use crate::authority::host_of;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use tonic::Status;

/// Who may call the gateway. In both lists `*` stands for all.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GatewayPolicy {
    /// The origins of the pages that may call it, such as `https://example.com`.
    pub origins: Vec<String>,
    /// The host names by which it may be called; empty allows all.
    pub hosts: Vec<String>,
}

impl GatewayPolicy {
    /// Returns the headers that let a browser show the response to its page.
    pub(super) fn check(&self, parts: &Parts) -> Result<HeaderMap, (StatusCode, Status)> {
        let is_listed = |list: &[String], name: &[u8]| {
            list.iter().any(|it| it == "*" || it.as_bytes().eq_ignore_ascii_case(name))
        };
        if !self.hosts.is_empty() && !is_listed(&self.hosts, host_of(parts).as_bytes()) {
            let why = Status::permission_denied("this host name is not in --host-whitelist");
            return Err((StatusCode::MISDIRECTED_REQUEST, why));
        }
        let Some(origin) = parts.headers.get(ORIGIN) else { return Ok(HeaderMap::new()) };
        if !is_listed(&self.origins, origin.as_bytes()) {
            let why = Status::permission_denied("calls from web pages need their origin in --cors");
            return Err((StatusCode::FORBIDDEN, why));
        }
        Ok(HeaderMap::from_iter([
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone()),
            (ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, OPTIONS")),
            (
                ACCESS_CONTROL_ALLOW_HEADERS,
                HeaderValue::from_static("accept, content-type, authorization"),
            ),
            (VARY, HeaderValue::from_static("origin")),
        ]))
    }
}
