//! Runs an HTTP check: sends the request, follows redirects, and captures the end of the body.

use super::connect::{Attempt, Endpoint, HEADER_BYTES_MAX, drive};
use super::output::{Fallible, Report, Tail};
use super::write_first::WriteFirst;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use consul::Health;
use flate2::write::GzDecoder;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::ext::ReasonPhrase;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::ControlFlow;
use url::{ParseError, Position, Url};

const REDIRECTS_MAX: usize = 10;

/// The maximum number of response headers.
const HEADERS_MAX: usize = 256;

/// The maximum number of body bytes to read, both before and after decompression.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The definition of an HTTP check.
pub(super) struct Check<'a> {
    pub(super) url: &'a str,
    pub(super) method: &'a str,
    pub(super) headers: &'a BTreeMap<String, Vec<String>>,
    pub(super) body: &'a str,
    pub(super) follows_redirects: bool,
}

impl Check<'_> {
    pub(super) async fn run(&self, attempt: &Attempt<'_>) -> Report {
        let method = if self.method.is_empty() { "GET" } else { self.method };
        match parse(self.url) {
            Ok(url) => {
                let title = format!("HTTP {method} {}", shown(&url));
                Report::titled(&title, self.follow(attempt, method, url).await)
            }
            Err(why) => Report::titled(&format!("HTTP {method}: invalid URL"), Err(why)),
        }
    }

    async fn follow(&self, attempt: &Attempt<'_>, method: &str, url: Url) -> Fallible<Report> {
        let body = Bytes::from(self.body.to_owned());
        let mut hop = Hop { url, method: method.parse()?, headers: self.header_map()?, body };
        if attempt.probe.is_remote {
            // Mark the request as forwarded. The target may be an agent on this host, which would
            // otherwise treat the check's author as a local caller.
            hop.headers.try_insert(ingress::forwarded::VIA, HeaderValue::from_static("check"))?;
        }
        for _ in 0..=REDIRECTS_MAX {
            match hop.send(attempt, self.follows_redirects).await? {
                ControlFlow::Continue(next) => hop = next,
                ControlFlow::Break(report) => return Ok(report),
            }
        }
        Err(format!("stopped after {REDIRECTS_MAX} redirects").into())
    }

    fn header_map(&self) -> Fallible<HeaderMap> {
        let mut map = HeaderMap::new();
        for (name, values) in self.headers {
            let invalid = |what| format!("the header {name:?} has an invalid {what}");
            let name: HeaderName = name.parse().map_err(|_| invalid("name"))?;
            for value in values {
                map.try_append(&name, value.parse().map_err(|_| invalid("value"))?)?;
            }
        }
        // These headers are derived from the body.
        map.remove(header::CONTENT_LENGTH);
        map.remove(header::TRANSFER_ENCODING);
        Ok(map)
    }
}

fn parse(text: &str) -> Fallible<Url> {
    let url = match Url::parse(text) {
        // Go treats the empty host in `http://:81/` as localhost.
        Err(ParseError::EmptyHost) if text.contains("//:") => {
            Url::parse(&text.replacen("//:", "//localhost:", 1))
        }
        Err(ParseError::EmptyHost) => Url::parse(&text.replacen("@:", "@localhost:", 1)),
        Err(ParseError::RelativeUrlWithoutBase) => return Err(OTHER_SCHEME.into()),
        other => other,
    };
    require_http(url?)
}

const OTHER_SCHEME: &str = "the URL must begin with http:// or https://";

fn require_http(url: Url) -> Fallible<Url> {
    if matches!(url.scheme(), "http" | "https") { Ok(url) } else { Err(OTHER_SCHEME.into()) }
}

/// Formats a URL for a check's output, which is widely readable. The credentials are omitted, as is
/// the query string, which may also contain secrets.
fn shown(url: &Url) -> String {
    format!("{}://{}", url.scheme(), &url[Position::BeforeHost..Position::AfterPath])
}

/// A single request: either the initial one, or one that follows a redirect.
#[derive(Clone)]
struct Hop {
    url: Url,
    method: Method,
    /// The configured headers, without the defaults, which depend on the URL.
    headers: HeaderMap,
    body: Bytes,
}

impl Hop {
    async fn send(
        &self,
        attempt: &Attempt<'_>,
        follows_redirects: bool,
    ) -> Fallible<ControlFlow<Report, Self>> {
        let request = self.request()?;
        let endpoint = Endpoint {
            host: self.url.host_str().unwrap_or_default(),
            port: self.url.port_or_known_default().unwrap_or_default(),
        };
        let protocol = (self.url.scheme() == "https").then_some("http/1.1");
        let stream = attempt.in_time(attempt.connect(endpoint, protocol)).await?;
        // Be as lenient as Go's HTTP client.
        let handshake = http1::Builder::new()
            .title_case_headers(true)
            .allow_spaces_after_header_name_in_responses(true)
            .allow_obsolete_multiline_headers_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .max_headers(HEADERS_MAX)
            .max_buf_size(HEADER_BYTES_MAX.try_into()?)
            .handshake(TokioIo::new(WriteFirst::new(stream)));
        let (mut sender, connection) = handshake.await?;
        let exchange = async move {
            let response = attempt.in_time(async { Ok(sender.send_request(request).await?) });
            let response = response.await?;
            let status = response.status();
            let is_redirect = follows_redirects && matches!(status.as_u16(), 301..=303 | 307 | 308);
            Ok(match response.headers().get(header::LOCATION).filter(|_| is_redirect) {
                Some(location) => {
                    let next = self.redirected(status, location);
                    ControlFlow::Continue(next.map_err(|why| format!("invalid redirect: {why}"))?)
                }
                None => ControlFlow::Break(report(attempt, response).await),
            })
        };
        drive(connection, exchange).await
    }

    fn request(&self) -> Fallible<Request<Full<Bytes>>> {
        let mut request = Request::builder()
            .method(&self.method)
            .uri(&self.url[Position::BeforePath..Position::AfterQuery])
            .body(Full::new(self.body.clone()))?;
        let expects_body = [Method::POST, Method::PUT, Method::PATCH].contains(&self.method);
        let length = expects_body.then(|| self.body.len().to_string());
        let authorization = basic_authorization(&self.url);
        let defaults = [
            (header::HOST, Some(&self.url[Position::BeforeHost..Position::AfterPort])),
            (header::USER_AGENT, Some("Consul Health Check")),
            (header::ACCEPT, Some("text/plain, text/*, */*")),
            (header::AUTHORIZATION, authorization.as_deref()),
            (header::CONTENT_LENGTH, length.as_deref()),
            (header::CONNECTION, Some("close")),
        ];
        let headers = request.headers_mut();
        headers.clone_from(&self.headers);
        for (name, value) in defaults {
            if let Some(value) = value
                && headers.get(&name).is_none_or(HeaderValue::is_empty)
            {
                headers.try_insert(name, value.parse()?)?;
            }
        }
        Ok(request)
    }

    /// Builds the request that follows a redirect, using the same rules as Go's HTTP client.
    fn redirected(&self, status: StatusCode, location: &HeaderValue) -> Fallible<Self> {
        let location = String::from_utf8_lossy(location.as_bytes());
        let mut next = Self { url: require_http(self.url.join(&location)?)?, ..self.clone() };
        if matches!(status.as_u16(), 301..=303) {
            next.method = if self.method == Method::HEAD { Method::HEAD } else { Method::GET };
            next.body = Bytes::new();
        }
        if Url::parse(&location).is_ok() || next.url.origin() != self.url.origin() {
            next.headers.remove(header::HOST);
        }
        if !may_share_credentials(&self.url, &next.url) {
            for name in [header::AUTHORIZATION, header::PROXY_AUTHORIZATION, header::COOKIE] {
                next.headers.remove(name);
            }
        }
        Ok(next)
    }
}

/// Returns true if credentials may be forwarded on a redirect. They are only sent to the same host
/// or its subdomains, and never from TLS to plaintext.
fn may_share_credentials(from: &Url, to: &Url) -> bool {
    let is_subdomain = from
        .domain()
        .zip(to.domain())
        .and_then(|(parent, name)| name.strip_suffix(parent))
        .is_some_and(|labels| labels.ends_with('.'));
    let is_downgrade = from.scheme() == "https" && to.scheme() == "http";
    (from.host() == to.host() || is_subdomain) && !is_downgrade
}

fn basic_authorization(url: &Url) -> Option<String> {
    (!url.username().is_empty() || url.password().is_some()).then(|| {
        let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
        let pair: Vec<u8> = percent_decode_str(&pair).collect();
        format!("Basic {}", BASE64_STANDARD.encode(pair))
    })
}

/// Builds the report for a response. As in Consul, only the status code determines the result. A
/// truncated, slow or endless body has no effect.
async fn report(attempt: &Attempt<'_>, response: Response<Incoming>) -> Report {
    let (head, body) = response.into_parts();
    let status = match head.status {
        StatusCode::TOO_MANY_REQUESTS => Health::Warning,
        code if code.is_success() => Health::Passing,
        _ => Health::Critical,
    };
    let reason = match head.extensions.get::<ReasonPhrase>() {
        Some(reason) => String::from_utf8_lossy(reason.as_bytes()),
        None => head.status.canonical_reason().unwrap_or_default().into(),
    };
    let summary = format!("{} {reason} Output: ", head.status.as_u16());
    let encoding = head.headers.get(header::CONTENT_ENCODING);
    let mut sink = BodySink(Tail::new(attempt.probe));
    if encoding.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"gzip")) {
        let mut decoder = GzDecoder::new(&mut sink);
        attempt.in_time(copy(body, &mut decoder)).await.ok();
        decoder.flush().ok();
    } else {
        attempt.in_time(copy(body, &mut sink)).await.ok();
    }
    Report { status, summary, received: sink.0.into_text() }
}

async fn copy(mut body: Incoming, sink: &mut impl Write) -> Fallible<()> {
    let mut total_bytes = 0;
    while total_bytes < BODY_BYTES_MAX
        && let Some(frame) = body.frame().await
    {
        let bytes = frame?.into_data().unwrap_or_default();
        total_bytes += bytes.len();
        sink.write_all(&bytes)?;
    }
    Ok(())
}

/// Keeps the end of a body, and returns an error once the body is too long. The error stops the
/// decoder even in the middle of a frame.
struct BodySink(Tail);

impl Write for BodySink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.total_bytes() >= BODY_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.push(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
