//! Prevents web pages on other sites from calling an HTTP listener through a browser. Every
//! listener runs this check before routing a request.
//!
//! - **Cross-site requests.** A browser sends `Origin` with every request that can modify data, and
//!   with every request whose response another site can read. Such requests are rejected unless the
//!   operator has allowed the origin.
//! - **DNS rebinding.** A page whose host name has been rebound to this machine can read without
//!   sending `Origin`. Without TLS, a browser must therefore use an IP address, `localhost`, or a
//!   name that the operator has configured. Other clients may use any name.

use crate::gateway::{self, ResponseBody};
use crate::http2::authority::host_of;
use http::header::{
    ACCEPT_LANGUAGE, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ORIGIN, USER_AGENT, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use std::net::IpAddr;
use tonic::Status;

/// The origins and host names that are allowed to use an HTTP listener.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Guard {
    /// The allowed origins, such as `https://example.com`. `*` allows all origins.
    pub origins: Vec<String>,
    /// Additional host names that browsers may use. Unless the list is empty or contains `*`, all
    /// other API clients are restricted to the same names as browsers.
    pub hosts: Vec<String>,
    /// The host names that the node advertises, which browsers may also use.
    pub own_names: Vec<String>,
}

/// The kind of resource that a request targets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// The JSON gateway or the Consul API.
    Api,
    /// Health checks, metrics and similar pages, which monitoring systems may request under any
    /// host name.
    Page,
    /// The dashboard, which is only used by browsers. It verifies separately that a call comes from
    /// its own page.
    Dashboard,
}

impl Guard {
    /// Checks a request, and returns the CORS headers to add to its response. `is_secure` is true
    /// if the request arrived over TLS, in which case the browser has verified the host name.
    ///
    /// # Errors
    /// Returns the response to send if the request is rejected or is a CORS preflight.
    pub fn check(
        &self,
        parts: &Parts,
        target: Target,
        is_secure: bool,
    ) -> Result<HeaderMap, Box<Response<ResponseBody>>> {
        let reject = |status, why| {
            Err(Box::new(gateway::rejection(status, &Status::permission_denied(why))))
        };
        let is_listed = |list: &[String], name: &[u8]| {
            list.iter().any(|it| it == "*" || it.as_bytes().eq_ignore_ascii_case(name))
        };
        if target == Target::Api
            && !self.hosts.is_empty()
            && !is_listed(&self.hosts, host_of(parts).as_bytes())
            && !self.knows(&host_of(parts))
        {
            return reject(
                StatusCode::MISDIRECTED_REQUEST,
                "the requested host name is not listed in --host-whitelist",
            );
        }
        if !is_secure
            && (target == Target::Dashboard || is_from_browser(&parts.headers))
            && !self.knows(&host_of(parts))
        {
            let why = "browsers are not allowed to use this host name; use an IP address, or add all \
                 host names that clients use to the server's --host-whitelist";
            return reject(StatusCode::MISDIRECTED_REQUEST, why);
        }
        let Some(origin) = parts.headers.get(ORIGIN).filter(|_| target != Target::Dashboard) else {
            return Ok(HeaderMap::new());
        };
        // Only allow the HTTP APIs. The other paths include gRPC, for which a preflight must never
        // succeed.
        if target != Target::Api || !is_listed(&self.origins, origin.as_bytes()) {
            return reject(
                StatusCode::FORBIDDEN,
                "cross-origin request rejected: web pages can only call the HTTP APIs, and only \
                 from an origin listed in --cors",
            );
        }
        let shared = HeaderMap::from_iter([
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone()),
            (
                ACCESS_CONTROL_ALLOW_METHODS,
                HeaderValue::from_static("GET, PUT, POST, DELETE, OPTIONS"),
            ),
            (
                ACCESS_CONTROL_ALLOW_HEADERS,
                HeaderValue::from_static("accept, content-type, authorization, x-consul-token"),
            ),
            (ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*")),
            (VARY, HeaderValue::from_static("origin")),
        ]);
        if parts.method != Method::OPTIONS {
            return Ok(shared);
        }
        let mut preflight = Response::default();
        *preflight.headers_mut() = shared;
        Err(preflight.into())
    }

    /// Returns true if this host name is trusted, meaning that another site cannot control it.
    fn knows(&self, host: &str) -> bool {
        let mut names =
            self.hosts.iter().chain(&self.own_names).map(String::as_str).chain(["localhost"]);
        host.parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host))
    }
}

/// Returns true if the request appears to come from a browser.
///
/// A page can change `User-Agent`, but it can neither remove `Accept-Language` nor add a header
/// that starts with `Sec-`. Node.js's `fetch` also sends `Accept-Language`, but with
/// `Sec-Fetch-Mode` as its only `Sec-` header, which no browser does.
#[must_use]
pub fn is_from_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let is_tool = ["PowerShell", "compatible;"].iter().any(|mark| agent.contains(mark));
    headers.contains_key(ORIGIN)
        || headers.contains_key("sec-fetch-site")
        || headers.contains_key(ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode")
        || agent.starts_with("Mozilla/") && !is_tool
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    const EVIL: (&str, &str) = ("host", "evil.example:8500");

    fn status(guard: &Guard, target: Target, headers: &[(&str, &str)], is_secure: bool) -> u16 {
        let request =
            headers.iter().fold(Request::get("/"), |it, (name, value)| it.header(*name, *value));
        let checked = guard.check(&request.body(()).unwrap().into_parts().0, target, is_secure);
        checked.map_or_else(|it| it.status().as_u16(), |_| 200)
    }

    #[test]
    fn a_browser_must_use_a_known_name_and_other_clients_may_use_any() {
        let guard = Guard::default();
        for target in [Target::Api, Target::Page] {
            for mark in [
                ("origin", "http://evil.example:8500"),
                ("sec-fetch-site", "same-origin"),
                ("accept-language", "*"),
                ("user-agent", "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0"),
            ] {
                assert_eq!(status(&guard, target, &[EVIL, mark], false), 421, "{mark:?}");
            }
            for client in [
                &[EVIL, ("user-agent", "Go-http-client/1.1")][..],
                &[EVIL, ("user-agent", "Mozilla/5.0 (Windows NT 10.0) PowerShell/7.5")],
                &[EVIL, ("accept-language", "*"), ("sec-fetch-mode", "cors")],
            ] {
                assert_eq!(status(&guard, target, client, false), 200, "{client:?}");
            }
        }
    }

    #[test]
    fn unlisted_host_is_rejected_without_tls_to_prevent_dns_rebinding() {
        let guard = Guard {
            hosts: vec!["*".into()],
            own_names: vec!["db.example".into()],
            ..Guard::default()
        };
        for (host, expected) in [
            ("127.0.0.1:2379", 200),
            ("[::1]:2379", 200),
            ("LOCALHOST", 200),
            ("db.example:2379", 200),
            ("evil.example:2379", 421),
            ("127.0.0.1.evil.example", 421),
            ("localhost.evil.example", 421),
            ("", 421),
        ] {
            assert_eq!(
                status(&guard, Target::Dashboard, &[("host", host)], false),
                expected,
                "{host}"
            );
            assert_eq!(status(&guard, Target::Dashboard, &[("host", host)], true), 200, "{host}");
        }
        let absolute = Request::get("http://evil.example/ui/").header("host", "localhost");
        assert!(
            guard
                .check(&absolute.body(()).unwrap().into_parts().0, Target::Dashboard, false)
                .is_err()
        );
    }

    #[test]
    fn only_listed_origins_may_call() {
        let guard = Guard { origins: vec!["https://app.example".into()], ..Guard::default() };
        for (origin, expected) in
            [("https://app.example", 200), ("https://evil.example", 403), ("null", 403)]
        {
            for is_secure in [false, true] {
                let headers = [("host", "127.0.0.1"), ("origin", origin)];
                assert_eq!(status(&guard, Target::Api, &headers, is_secure), expected, "{origin}");
                assert_eq!(status(&guard, Target::Page, &headers, is_secure), 403, "{origin}");
            }
        }
    }
}
