//! Serves a request to the Consul HTTP API.

use super::driver::{Driver, Ended, INLINE_BYTES_MAX, SHORT_REPLY_BYTES_MAX};
use super::service::ConsulService;
use crate::auth::service::consul::ConsulCaller;
use crate::os::clock;
use crate::transport::budget::pool::Charge;
use crate::transport::budget::share::{Share, Shares};
use crate::transport::identity::Origin;
use agent_runtime::unpredictable;
use api::consul::{
    self as consul_api, Context, Control, Exchange, Local, NODE_NAME_BYTES_MAX, Reply,
};
use api::setup::NoKeyspace;
use base::KeyspaceId;
use bytes::{Bytes, BytesMut};
use consul::Rejection;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use ingress::budget::guarded;
use ingress::forwarded::VIA;
use ingress::gateway::{RequestBody, ResponseBody, whole};
use ingress::network::is_own_address;
use model::{BadRequest, Forbidden, Unavailable};
use node::event::RequestError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// How much of an oversized body is read and discarded, so that the client can finish sending and
/// read the error.
const DISCARDED_BYTES_MAX: usize = 64 << 20;

/// How much of the body is read and discarded when the caller is rejected.
const REJECTED_BYTES_MAX: usize = 1 << 20;

/// The memory charged for a blocking query, which covers its task and its watch.
const BLOCKING_BYTES: usize = 11 << 10;

const BOOTSTRAP_PATH: &str = "/v1/acl/bootstrap";

/// A request whose body has not been read yet.
struct Incoming {
    parts: Parts,
    body: RequestBody,
    /// True if the request comes from another host or was forwarded. Only agent requests can be
    /// local.
    is_remote: bool,
    /// True if the request arrived over a loopback connection.
    is_over_loopback: bool,
}

fn busy() -> Reply {
    RequestError::from(Unavailable::TooManyRequests).into()
}

impl ConsulService {
    /// Adds the embedded agent's default token, if any, to a request that has no token. This is
    /// skipped if authentication is enabled, because a client certificate may then identify the
    /// caller.
    pub(in crate::frontend) fn with_default_token(&self, mut parts: Parts) -> Parts {
        let default = self.agent.default_token();
        let header = |name: &str| parts.headers.get(name)?.to_str().ok();
        if !default.is_empty()
            && !self.dispatcher().gate.requires_users()
            && consul_api::secret_in(parts.uri.query(), header).is_empty()
            && let Ok(default) = http::HeaderValue::try_from(default)
        {
            parts.headers.insert("x-consul-token", default);
        }
        parts
    }

    /// Routes a request. Returns the budget share that the connection is charged to, and the
    /// response future.
    pub(in crate::frontend) fn route(
        self: &Arc<Self>,
        origin: &Origin,
        shares: &mut Shares,
        parts: Parts,
        body: RequestBody,
    ) -> (Option<Arc<Share>>, BoxFuture<'static, Response<ResponseBody>>) {
        let mut caller = match self.keyspace.recognize(origin, &parts.headers, &parts.uri) {
            Ok(caller) => caller,
            Err(why) => {
                let from = origin.caller_address(&parts.headers);
                self.dispatcher().gate.audit_unauthenticated(consul_api::PREFIX, from, &why);
                let is_token = why == api::etcd::error::Status::INVALID_TOKEN;
                let reply = if is_token {
                    Rejection::UnknownToken.into()
                } else {
                    Reply::error(400, why.text)
                };
                return (None, ready(respond(reply, None)).boxed());
            }
        };
        let mut share = self.share_of(&caller, origin, shares);
        // Do this even for a caller without permissions, so that its long polls are not counted as
        // probes.
        let counted = Some(Arc::clone(&share));
        let addresses = [origin.from, origin.caller_address(&parts.headers)];
        let is_remote = !consul_api::is_local(parts.uri.path())
            || parts.headers.contains_key(VIA)
            || !addresses.into_iter().all(is_own_address);
        let is_over_loopback = addresses.iter().all(|it| it.to_canonical().is_loopback());
        let request = Incoming { is_remote, is_over_loopback, parts, body };
        let service = Arc::clone(self);
        let origin = origin.clone();
        let late_shares = shares.late();
        let response = async move {
            let guessed = (caller.call().caller().clone(), caller.has_no_rights());
            if let Err(reply) = service.confirm(&mut caller, &request.parts).await {
                discard(request.body).await;
                return respond(reply, None);
            }
            if (caller.call().caller(), caller.has_no_rights()) != (&guessed.0, guessed.1) {
                let mut shares = late_shares.lock();
                share = service.share_of(&caller, &origin, &mut shares);
            }
            let ended = service.serve(&caller, &share, request).await.unwrap_or_else(Ended::from);
            let reply = ended.reply.with_default_policy(caller.default_policy());
            let mut response = respond(reply, ended.charge);
            // Only echo the sequence number after a write. If the request needed no log entry, the
            // agent reuses the number.
            if ended.has_written {
                caller.call().echo_number(response.headers_mut());
            }
            response
        };
        (counted, response.boxed())
    }

    fn share_of(&self, caller: &ConsulCaller, origin: &Origin, shares: &mut Shares) -> Arc<Share> {
        match caller.has_no_rights() {
            true => shares.of_unauthenticated(caller.call().address().unwrap_or(origin.from)),
            false => self.dispatcher().gate.share_of(caller.call(), origin, shares),
        }
    }

    /// Validates the caller's token, as far as possible without reading the request body.
    async fn confirm(&self, caller: &mut ConsulCaller, parts: &Parts) -> Result<(), Reply> {
        let rejection =
            consul_api::rejection_without_write_right(parts.method.as_str(), parts.uri.path());
        let verdict = self.keyspace.confirm(caller, consul_api::PREFIX, rejection.is_some()).await;
        verdict.map_err(|why| match rejection {
            Some(rejection) if why == Forbidden::Denied.into() => rejection(),
            _ => why.into(),
        })
    }

    /// Rejects a token that expired while its request was blocked. After an outage, the state
    /// machine may be late to notice the expiry.
    pub(super) async fn check_expiry(&self, caller: &ConsulCaller) -> Result<(), Reply> {
        match self.keyspace.confirm(&mut caller.clone(), consul_api::PREFIX, false).await {
            Err(why) if why == Forbidden::TokenInvalid.into() => Err(why.into()),
            // The subsequent read checks everything else.
            _ => Ok(()),
        }
    }

    async fn serve(
        &self,
        caller: &ConsulCaller,
        share: &Share,
        Incoming { parts, body, is_remote, is_over_loopback }: Incoming,
    ) -> Result<Ended, Reply> {
        let mut charge = share.calls.nothing();
        let bytes_max = consul_api::body_bytes_max(parts.uri.path(), &self.settings);
        let body = timeout(BODY_TIMEOUT, read_body(body, bytes_max, &mut charge)).await;
        let body = body.map_err(|_| Reply::error(408, "Timed out reading the request body"))??;
        let context = Context {
            settings: Arc::clone(&self.settings),
            node: agent_in(&parts.headers).unwrap_or_else(|| self.node.clone()),
            is_remote,
            secret: caller.secret_text().map(Into::into),
            random: unpredictable,
            wall_ms: clock::wall_ms(),
        };
        let bytes = body.len();
        let target_bytes = parts.uri.path_and_query().map_or(0, |it| it.as_str().len());
        let hold =
            || share.watches.try_charge(BLOCKING_BYTES + 4 * target_bytes).map_err(|_| busy());
        if consul_api::is_local(parts.uri.path()) {
            let local = self.decode(consul_api::route_local, &parts, body, context).await?;
            // Check the connection as well, because the client port is reachable from other hosts
            // even if the Consul API is bound to loopback.
            if (is_remote || !is_over_loopback) && matches!(local, Local::Control(Control::Leave)) {
                return Err(Reply::error(
                    403,
                    "Permission denied: a leave request must be sent to the server over loopback",
                ));
            }
            self.prepare(caller, parts.uri.path()).await?;
            let _held =
                parts.uri.query().is_some_and(|it| it.contains("hash=")).then(hold).transpose()?;
            let reply = Box::pin(self.serve_local(local, caller)).await;
            let mut charge = share.output.nothing();
            charge
                .try_resize(reply.body.len().saturating_sub(SHORT_REPLY_BYTES_MAX))
                .map_err(|_| busy())?;
            return Ok(Ended { reply, has_written: false, charge: Some(charge) });
        }
        let call = self.decode(consul_api::route, &parts, body, context).await?;
        charge.try_resize(bytes + call.footprint()).map_err(|_| busy())?;
        self.prepare(caller, parts.uri.path()).await?;
        if let Some(node) =
            call.tokenless_agent(caller.default_policy().or(self.settings.acl_default_policy))
        {
            self.keyspace.tokenless().on_heartbeat(clock::now(), node);
        }
        if call.node_of_new_session().is_some_and(|node| node.eq_ignore_ascii_case(&self.node)) {
            Box::pin(self.agent.wait_for_enrollment()).await?;
        }
        if let Some(delay) = call.delay(&self.settings, clock::now()) {
            sleep(delay).await;
        }
        let (exchange, step) = Exchange::begin(call);
        let _held = exchange.time_limit().map(|_| hold()).transpose()?;
        let target = parts.uri.path_and_query().map_or("", |it| it.as_str());
        let rendering = exchange.time_limit().map(|_| self.rendering_key(target, &parts.headers));
        let driver = Driver { service: self, caller, share, bytes, rendering };
        let ended = tokio::select! {
            biased;
            ended = driver.run(exchange, step) => ended,
            reply = self.agent.cut_off(), if consul_api::needs_leader(parts.method.as_str(), target) => return Err(reply),
        };
        // This request may be the first to discover that the keyspace was replaced.
        if ended.reply.status == 403
            && !ended.has_written
            && (!self.keyspace.acls.is_checked() || parts.uri.path() == BOOTSTRAP_PATH)
            && let Ok(Some(rejection)) = self.rejection_for_acls(caller, parts.uri.path()).await
        {
            return Err(rejection);
        }
        Ok(ended)
    }

    fn rendering_key(&self, target: &str, headers: &HeaderMap) -> String {
        consul_api::rendering_key(target, agent_in(headers).as_ref().unwrap_or(&self.node))
    }

    async fn prepare(&self, caller: &ConsulCaller, path: &str) -> Result<(), Reply> {
        self.setup.prepare(Some(caller.call())).await.map_err(|why| match why {
            NoKeyspace::Unavailable(_)
                if !self.dispatcher().leaders.has_leader(KeyspaceId::METADATA) =>
            {
                RequestError::from(Unavailable::NoLeader).into()
            }
            NoKeyspace::Unavailable(_) => RequestError::from(Unavailable::ConsistencyNotMet).into(),
            NoKeyspace::NotPermitted(_) => Reply::error(403, format!("Permission denied: {why}")),
            NoKeyspace::OtherModel(_) => Reply::error(500, why.to_string()),
        })?;
        let rejection = self.rejection_for_acls(caller, path).await;
        if matches!(rejection, Err(RequestError::Bad(BadRequest::NoSuchKeyspace))) {
            self.setup.on_deleted();
        }
        rejection?.map_or(Ok(()), Err)
    }

    /// Returns the rejection to send if the current ACL state prevents the keyspace from serving
    /// the request.
    async fn rejection_for_acls(
        &self,
        caller: &ConsulCaller,
        path: &str,
    ) -> Result<Option<Reply>, RequestError> {
        let settings = &self.dispatcher().settings;
        let acls = &self.keyspace.acls;
        let is_user = caller.secret_text().is_none();
        if path == BOOTSTRAP_PATH {
            return Ok(Box::pin(acls.check_bootstrap(is_user)).await?.err());
        }
        if path.starts_with("/v1/status/") || is_user && settings.acls.initial_management.is_none()
        {
            return Ok(None);
        }
        Ok(acls.set_up().await?.rejection(&settings.admin_socket))
    }

    /// Decodes a request, on a converter thread if the body is large. KV values are not parsed, so
    /// they are always handled inline.
    async fn decode<T: Send + 'static>(
        &self,
        route: fn(&str, &str, Bytes, &Context) -> Result<T, Reply>,
        parts: &Parts,
        body: Bytes,
        context: Context,
    ) -> Result<T, Reply> {
        let is_expensive =
            body.len() > INLINE_BYTES_MAX && !parts.uri.path().starts_with("/v1/kv/");
        let method = parts.method.clone();
        let uri = parts.uri.clone();
        let route = move || {
            let target = uri.path_and_query().map_or("", |it| it.as_str());
            route(method.as_str(), target, body, &context)
        };
        if is_expensive { self.converters.run(route).await.ok_or_else(busy)? } else { route() }
    }
}

/// Returns the node name of the agent that forwarded the request, if any.
fn agent_in(headers: &HeaderMap) -> Option<String> {
    let name = str::from_utf8(headers.get(consul_api::AGENT_HEADER)?.as_bytes()).ok();
    name.filter(|it| (1..=NODE_NAME_BYTES_MAX).contains(&it.len())).map(Into::into)
}

async fn read_body(
    mut body: RequestBody,
    bytes_max: usize,
    charge: &mut Charge,
) -> Result<Bytes, Reply> {
    let mut all = BytesMut::new();
    let mut bytes = 0;
    while bytes < DISCARDED_BYTES_MAX
        && let Some(piece) = body.next_piece().await
    {
        let piece = piece.ok_or_else(|| Reply::error(400, "Incomplete request body"))?;
        bytes += piece.len();
        if bytes <= bytes_max {
            // Charge twice the size, because the command and its log entry each hold a copy.
            charge.try_resize(2 * bytes).map_err(|_| busy())?;
            all.extend_from_slice(&piece);
        }
    }
    if bytes > all.len() { Err(Reply::too_large(bytes, bytes_max)) } else { Ok(all.freeze()) }
}

/// Reads and discards the body of a rejected request, so that the client can finish sending and
/// read the error.
async fn discard(mut body: RequestBody) {
    let read = async {
        let mut bytes = 0;
        while bytes < REJECTED_BYTES_MAX
            && let Some(Some(piece)) = body.next_piece().await
        {
            bytes += piece.len();
        }
    };
    let _ = timeout(BODY_TIMEOUT, read).await;
}

fn respond(reply: Reply, charge: Option<Charge>) -> Response<ResponseBody> {
    head_and_body(reply, charge).map(whole)
}

pub(super) fn head_and_body(
    Reply { status, content_type, headers, body, .. }: Reply,
    charge: Option<Charge>,
) -> Response<Bytes> {
    let body = match charge {
        Some(charge) => guarded(body, charge),
        None => body,
    };
    let mut response = Response::new(body);
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let all = response.headers_mut();
    all.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    all.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    for (name, value) in headers {
        if let Ok(value) = HeaderValue::try_from(value) {
            all.insert(name, value);
        }
    }
    response
}
