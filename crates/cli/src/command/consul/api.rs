//! Sends Consul HTTP API requests to the endpoints, using the shared client TLS settings and
//! credentials.

use crate::args::TokenArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use bytes::Bytes;
use client::Cause;
use client::driver::SharedMembers;
use client_core::{
    CallFailure, CallPlan, Failure as AttemptFailure, Placement, Profile, Repeat, Target,
};
use flags::env::{Environment, ProcessEnv};
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use ingress::task;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tls::TlsFailure;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// Maximum response size. It is large enough for an import batch of maximum-size values.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// Maximum connection age. Reconnecting also logs in again, which replaces a token that may be
/// about to expire.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(60);

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/');

/// A Consul API client. It keeps using one endpoint until that endpoint fails.
pub(super) struct Api<'a> {
    context: &'a ClientContext,
    token: Option<String>,
    members: Arc<SharedMembers<String>>,
    /// The most recently used endpoint, which `connection` is connected to.
    current: &'a str,
    /// The error to report if the current request fails on every endpoint.
    failure: Option<Failure>,
    connection: Option<Connection>,
    /// Whether any response has been filtered by ACLs.
    is_filtered: bool,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// The `Host` and `Authorization` headers.
    headers: HeaderMap,
    opened_at: Instant,
}

/// The reason that a request to one endpoint failed.
enum Fault {
    /// The request was not sent.
    Unreachable(String),
    /// The request was not sent because the TLS handshake failed.
    Handshake(String),
    /// The member does not serve the Consul API.
    NotServed,
    /// The request had no effect.
    Unavailable(String),
    /// The request may or may not have taken effect.
    Unknown(String),
    /// The request would fail on any endpoint, so it must not be retried.
    Final(Failure),
}

/// Percent-encodes a name for use in a URL path.
pub(super) fn escaped(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED).to_string()
}

impl<'a> Api<'a> {
    pub(super) fn new(context: &'a ClientContext, args: &TokenArgs) -> Result<Self, Failure> {
        if args.token.is_some() && context.has_user() {
            return Err(Failure::arguments("--token and --user are mutually exclusive"));
        }
        let variable = ProcessEnv.get("CONSUL_HTTP_TOKEN").filter(|_| !context.has_user());
        let token = args.token.clone().or(variable).filter(|it| !it.is_empty());
        // Disable the overall timeouts, since each attempt enforces its own.
        let profile = Profile::Library { timeout: Duration::MAX, dial: Duration::MAX };
        let members = Arc::new(SharedMembers::new(context.endpoints.clone(), profile, None));
        let current = context.endpoints.first().map_or("", String::as_str);
        Ok(Self {
            context,
            token,
            members,
            current,
            failure: None,
            connection: None,
            is_filtered: false,
        })
    }

    /// Returns true if none of the responses so far were filtered by ACLs. Anonymous callers do not
    /// receive the filtering header, so for them this checks whether ACLs are enabled.
    pub(super) async fn has_seen_all(&mut self) -> bool {
        let is_anonymous =
            self.token.is_none() && !self.context.has_user() && !self.context.has_socket();
        let has_acls = is_anonymous
            && self.get::<serde::de::IgnoredAny>("/v1/acl/token/self?stale").await.is_ok();
        !(self.is_filtered || has_acls)
    }

    /// Returns the endpoint that served the last request.
    pub(super) fn endpoint(&self) -> &'a str {
        self.current
    }

    /// Sends a GET request and parses the JSON response.
    pub(super) async fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Failure> {
        parse(&self.call(Method::GET, path, Bytes::new(), true).await?)
    }

    /// Sends a read-only PUT request and parses the JSON response.
    pub(super) async fn query<T: DeserializeOwned>(
        &mut self,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<T, Failure> {
        parse(&self.call(Method::PUT, path, body.into(), true).await?)
    }

    /// Sends a PUT request. It is only retried on another endpoint if it definitely had no effect.
    pub(super) async fn put(
        &mut self,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, Failure> {
        self.call(Method::PUT, path, body.into(), false).await
    }

    async fn call(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        is_read: bool,
    ) -> Result<Bytes, Failure> {
        let members = Arc::clone(&self.members);
        self.failure = None;
        let api = &Mutex::new(self);
        let method = &method;
        let body = &body;
        let send = |endpoint: Target<String>, _| async move {
            let mut api = api.lock().await;
            let result = api.attempt(&endpoint, method, path, body.clone()).await;
            result.map_err(|fault| api.on_fault(fault, is_read))
        };
        match members.call(CallPlan::new(Placement::Sticky, Repeat::IfDeclined), send).await {
            Ok(served) => Ok(served.value),
            Err(CallFailure::Unreachable { tried, has_tls_failure }) => {
                Err(client::Error::Unreachable { tried, has_tls_failure }.into())
            }
            Err(_) => Err(api.lock().await.failure.take().expect("an endpoint was reached")),
        }
    }

    /// Records a user-facing error for `fault`, and classifies it for the retry logic.
    fn on_fault(&mut self, fault: Fault, is_read: bool) -> AttemptFailure<Cause> {
        let endpoint = self.current;
        if !matches!(fault, Fault::Final(_)) {
            self.connection = None;
        }
        let (cause, failure) = match fault {
            Fault::Unreachable(why) => return AttemptFailure::Unsent(why),
            Fault::Handshake(why) => return AttemptFailure::Handshake(why),
            Fault::Final(failure) => (Cause::Rejected, failure),
            Fault::Unknown(why) if !is_read => {
                let text = format!(
                    "the write may or may not have taken effect: {endpoint}: {why}\n  \
                     try: run the command again"
                );
                (Cause::OutcomeUnknown, Failure::error(text))
            }
            Fault::Unknown(why) | Fault::Unavailable(why) => {
                (Cause::Declined, Failure::error(format!("{endpoint}: {why}")))
            }
            Fault::NotServed => {
                let text = format!(
                    "{endpoint} does not serve the Consul API\n  \
                     try: start the members with --listen-consul-urls http://127.0.0.1:8500"
                );
                (Cause::Declined, self.failure.take().unwrap_or(Failure::feature(text)))
            }
        };
        self.failure = Some(failure);
        cause.into()
    }

    async fn attempt(
        &mut self,
        endpoint: &str,
        method: &Method,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes, Fault> {
        if endpoint != self.current {
            self.current =
                self.context.endpoints.iter().find(|it| *it == endpoint).map_or("", |it| it);
            self.connection = None;
        }
        let mut open =
            self.connection.take().filter(|it| it.opened_at.elapsed() < CONNECTION_TIME_MAX);
        if let Some(connection) = &mut open
            && connection.sender.ready().await.is_err()
        {
            open = None;
        }
        let connection = match open {
            Some(open) => open,
            None => self.connect(endpoint).await?,
        };
        let connection = self.connection.insert(connection);
        let request = Request::builder().method(method).uri(path).body(Full::new(body));
        let mut request =
            request.map_err(|why| Fault::Final(Failure::arguments(why.to_string())))?;
        *request.headers_mut() = connection.headers.clone();
        let exchange = async {
            let (head, body) = connection.sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
            Ok::<_, Box<dyn Error + Send + Sync>>((head, body))
        };
        match timeout(self.context.timeouts.command, exchange).await {
            Ok(Ok((head, body))) if head.status.is_success() => {
                self.is_filtered |= head.headers.contains_key("x-consul-results-filtered-by-acls");
                Ok(body)
            }
            Ok(Ok((head, body))) => Err(rejection(head.status, &head.headers, &body)),
            Ok(Err(why)) => Err(broken(&*why)),
            Err(_) => Err(Fault::Unknown("request timed out".into())),
        }
    }

    async fn connect(&self, endpoint: &str) -> Result<Connection, Fault> {
        let context = self.context;
        let login = match context.has_user() {
            true => context.of(endpoint).map_err(Fault::Final)?.auth_token().await,
            false => Ok(None),
        };
        let login = login.map_err(|error| match error {
            client::Error::Unreachable { tried, has_tls_failure: true } => Fault::Handshake(tried),
            client::Error::Unreachable { tried, .. } => Fault::Unreachable(tried),
            client::Error::Unavailable { text, .. } => Fault::Unavailable(text),
            error => Fault::Final(error.into()),
        })?;
        let mut headers = HeaderMap::new();
        let host = context.host(endpoint);
        let bearer = self.token.as_ref().or(login.as_ref()).map(|it| format!("Bearer {it}"));
        for (name, value) in [(HOST, Some(&*host)), (AUTHORIZATION, bearer.as_deref())] {
            let value = value.map(HeaderValue::from_str).transpose().map_err(|_| {
                Fault::Final(Failure::arguments(
                    "the token or endpoint contains invalid characters",
                ))
            })?;
            headers.extend(value.map(|value| (name, value)));
        }
        let dial = async {
            let socket = context.dial(endpoint).await?;
            let (sender, driver) = handshake(TokioIo::new(socket)).await?;
            task::spawn(driver);
            Ok::<_, Box<dyn Error + Send + Sync>>(sender)
        };
        match timeout(context.timeouts.dial, dial).await {
            Ok(Ok(sender)) => Ok(Connection { sender, headers, opened_at: Instant::now() }),
            Ok(Err(why)) if TlsFailure::of(&*why).is_some() => {
                Err(Fault::Handshake(why.to_string()))
            }
            Ok(Err(why)) => Err(Fault::Unreachable(why.to_string())),
            Err(_) => Err(Fault::Unreachable("connection timed out".into())),
        }
    }
}

/// Classifies an error on an established connection. With TLS 1.3, a rejected client certificate is
/// only detected on the first read.
fn broken(why: &(dyn Error + 'static)) -> Fault {
    let cause = why.source().and_then(|it| it.downcast_ref::<std::io::Error>());
    match cause.and_then(|it| TlsFailure::of(it)) {
        Some(failure) => Fault::Handshake(failure.to_string()),
        None => Fault::Unknown(why.to_string()),
    }
}

fn rejection(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Fault {
    let text = String::from_utf8_lossy(body.trim_ascii()).into_owned();
    match (status, headers.get("x-consul-reason").map(HeaderValue::as_bytes)) {
        (_, Some(b"unavailable")) => Fault::Unavailable(text),
        (_, Some(b"unknown-outcome")) => Fault::Unknown(text),
        _ if Cause::is_no_page(status.as_u16(), body) => Fault::NotServed,
        (StatusCode::FORBIDDEN, _) => Fault::Final(Failure::error(format!(
            "{text}\n  try: authenticate with --token SECRET, CONSUL_HTTP_TOKEN or --user NAME"
        ))),
        _ if text.is_empty() => Fault::Final(Failure::error(status.to_string())),
        _ => Fault::Final(Failure::error(text)),
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body)
        .map_err(|why| Failure::error(format!("invalid Consul API response: {why}")))
}
