//! Serves one request of Consul's HTTP API.

use super::blocking::{self, Reading};
use super::service::ConsulService;
use crate::auth::call::Call;
use crate::auth::service::NoKeyspace;
use crate::auth::service::consul::ConsulCaller;
use crate::os::clock;
use crate::transport::budget::pool::Charge;
use crate::transport::budget::share::{Share, Shares};
use crate::transport::identity::Origin;
use api::consul::{self as consul_api, Context, Host, Reply};
use axum::body::Body;
use base::consistency::Freshness;
use bytes::{Bytes, BytesMut};
use consul::{Command, Query, Read, Refusal};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, header};
use ingress::gateway::RequestBody;
use model::{BadRequest, Unavailable};
use node::event::{Consistency, RequestError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::timeout;

/// How long the body of a request may take.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// So much of a body that is too large is read and dropped, so that its client gets to read the error.
const DISCARDED_BYTES_MAX: usize = 64 << 20;

/// The memory of a blocking query: its task and its watch.
const BLOCKING_BYTES: usize = 16 << 10;

/// The body of a response, which is charged until it is sent.
struct ChargedBody(Vec<u8>, #[allow(dead_code, reason = "it is released on drop")] Charge);

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// A request whose caller is confirmed.
struct Exchange<'a> {
    service: &'a ConsulService,
    call: &'a Call,
    share: &'a Share,
    /// The size of its body.
    bytes: usize,
    /// Set when its write has been applied, and has used up its number.
    is_applied: &'a AtomicBool,
}

fn busy() -> Reply {
    RequestError::from(Unavailable::TooManyRequests).into()
}

fn unpredictable() -> u128 {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the kernel has random numbers");
    u128::from_le_bytes(bytes)
}

impl ConsulService {
    /// Routes a request. Returns the share that its connection counts towards, and its response.
    pub(in crate::frontend) fn route(
        self: &Arc<Self>,
        (origin, shares): (&Origin, &mut Shares),
        parts: Parts,
        body: RequestBody,
    ) -> (Option<Arc<Share>>, BoxFuture<'static, Response<Body>>) {
        let caller = match self.keyspace.recognize(origin, &parts.headers, &parts.uri) {
            Ok(caller) => caller,
            Err(why) => {
                self.dispatcher().audit_stranger(
                    consul_api::PREFIX,
                    origin.caller_address(&parts.headers),
                    &why,
                );
                let is_token = why == api::etcd::error::Status::INVALID_TOKEN;
                let reply = if is_token {
                    Refusal::UnknownToken.into()
                } else {
                    Reply::error(400, why.text)
                };
                return (None, ready(respond(reply, None)).boxed());
            }
        };
        let (share, host) = (
            self.dispatcher().share_of(&caller.call, origin, shares),
            self.host_of(origin, &parts.headers),
        );
        let (service, origin, own_share) = (Arc::clone(self), origin.clone(), Arc::clone(&share));
        let response = async move {
            let (mut caller, mut share) = (caller, own_share);
            let known = caller.call.caller().clone();
            if let Err(why) = service.keyspace.confirm(&mut caller, consul_api::PREFIX).await {
                return respond(why.into(), None);
            }
            if *caller.call.caller() != known {
                let mut shares =
                    Shares::new(Arc::clone(&service.budgets), Arc::clone(&share.traffic));
                share = service.dispatcher().share_of(&caller.call, &origin, &mut shares);
            }
            let is_applied = AtomicBool::new(false);
            let reply = service
                .serve((&caller, host, &share), parts, body, &is_applied)
                .await
                .unwrap_or_else(|reply| reply);
            let mut response = respond(reply, Some(&share));
            // A heartbeat may need no entry in the log. The proxy then uses its number again.
            if is_applied.into_inner() {
                caller.call.echo_number(response.headers_mut());
            }
            response
        };
        (Some(share), response.boxed())
    }

    async fn serve(
        &self,
        (caller, host, share): (&ConsulCaller, (Host, Option<String>), &Share),
        Parts { method, uri, .. }: Parts,
        body: RequestBody,
        is_applied: &AtomicBool,
    ) -> Result<Reply, Reply> {
        let mut charge = share.calls.nothing();
        let body = timeout(BODY_TIMEOUT, self.read_body(body, &mut charge)).await;
        let body =
            body.map_err(|_| Reply::error(408, "The request's body did not arrive in time"))??;
        let host =
            self.resolve(host, caller).await.ok_or(RequestError::from(Unavailable::NoLeader))?;
        let (settings, secret) = (Arc::clone(&self.settings), caller.secret.clone());
        let context =
            Context { settings, host, secret, random: unpredictable, wall_ms: clock::wall_ms() };
        let exchange =
            Exchange { service: self, call: &caller.call, share, bytes: body.len(), is_applied };
        let call = consul_api::route(
            method.as_str(),
            uri.path_and_query().map_or("", |it| it.as_str()),
            body,
            &context,
        )?;
        self.prepare(&caller.call).await.map_err(|why| match why {
            NoKeyspace::Unavailable(_) => RequestError::from(Unavailable::NoLeader).into(),
            NoKeyspace::NoRight(_) => Reply::error(403, format!("Permission denied: {why}")),
            NoKeyspace::OtherModel(_) => Reply::error(500, why.to_string()),
        })?;
        exchange
            .perform(call, uri.path_and_query().map_or(0, |it| it.as_str().len()))
            .await
            .map_err(|why| {
                if why == BadRequest::NoSuchKeyspace.into() {
                    self.is_prepared.store(false, Relaxed);
                }
                why.into()
            })
    }

    async fn read_body(&self, mut body: RequestBody, charge: &mut Charge) -> Result<Bytes, Reply> {
        let (mut all, mut bytes) = (BytesMut::new(), 0);
        while bytes < DISCARDED_BYTES_MAX
            && let Some(piece) = body.next_piece().await
        {
            let piece =
                piece.ok_or_else(|| Reply::error(400, "The request's body is incomplete"))?;
            bytes += piece.len();
            if bytes <= self.settings.value_bytes_max {
                // The command and its log entry are copies of it.
                charge.try_resize(2 * bytes).map_err(|_| busy())?;
                all.extend_from_slice(&piece);
            }
        }
        if bytes > all.len() {
            Err(Reply::too_large(bytes, self.settings.value_bytes_max))
        } else {
            Ok(all.freeze())
        }
    }
}

impl Exchange<'_> {
    async fn perform(
        &self,
        call: consul_api::Call,
        target_bytes: usize,
    ) -> Result<Reply, RequestError> {
        let keyspace = &self.service.keyspace;
        match call {
            consul_api::Call::Write { command, render } => Ok(render(&self.write(command).await?)),
            consul_api::Call::Renew { lookup, otherwise, render } => {
                Ok(render(&self.renew(lookup, otherwise).await?))
            }
            consul_api::Call::Read { query, level, blocking, render } => {
                let reading = Reading { keyspace, call: self.call, query, level, render };
                let (reply, freshness) = match blocking {
                    Some(blocking) => {
                        let charge =
                            self.share.watches.try_charge(BLOCKING_BYTES + 4 * target_bytes);
                        let _charge = charge.map_err(|_| Unavailable::TooManyRequests)?;
                        // It is large, and most requests do not need it.
                        Box::pin(blocking::hold(&reading, blocking)).await?
                    }
                    None => reading.once().await?,
                };
                // A write cannot be taken back, so only a read is refused for the size of its response.
                self.share
                    .output
                    .try_charge_item(reply.body.len())
                    .map_err(|_| Unavailable::TooManyRequests)?;
                Ok(self.with_freshness(reply, freshness).await)
            }
            consul_api::Call::Cluster { permission, render } => {
                if let Some(query) = permission
                    && let Some(why) =
                        keyspace.read(self.call, query, Consistency::EVENTUAL).await?.0.refusal()
                {
                    return Ok(why.clone().into());
                }
                Ok(render(&keyspace.cluster(Consistency::EVENTUAL).await?))
            }
        }
    }

    async fn write(&self, command: Command) -> Result<consul::Response, RequestError> {
        let response = self.service.keyspace.write(self.call, command, self.bytes).await?;
        self.is_applied.store(true, Relaxed);
        Ok(response)
    }

    async fn renew(
        &self,
        lookup: Query,
        otherwise: Option<Command>,
    ) -> Result<consul::Response, RequestError> {
        let keyspace = &self.service.keyspace;
        let mut last =
            blocking::read(keyspace, self.call, &lookup, Consistency::LINEARIZABLE).await?.0;
        if last.refusal().is_some() {
            return Ok(last);
        }
        if let Some(timer) = consul_api::Call::timer(&last, otherwise.as_ref()) {
            let renewal = Query { token: lookup.token, read: Read::Renew(timer) };
            let renewed =
                blocking::read(keyspace, self.call, &renewal, Consistency::LINEARIZABLE).await?.0;
            if renewed.refusal().is_none() {
                return Ok(last);
            }
            last = renewed;
        }
        match otherwise {
            Some(command) => self.write(command).await,
            None => Ok(last),
        }
    }

    /// Adds the headers that tell how current a reply is. A time that is not known is given as the greatest one.
    async fn with_freshness(&self, mut reply: Reply, freshness: Freshness) -> Reply {
        let (has_leader, last_contact) = if freshness.linearizable {
            (true, 0)
        } else {
            match self.service.dispatcher().keyspace_status(self.call.keyspace).await {
                Ok(status) => (status.leader.is_some(), status.last_contact.as_millis()),
                Err(_) => (false, node::event::KeyspaceStatus::NO_CONTACT.as_millis()),
            }
        };
        reply.headers.extend([
            ("x-consul-knownleader", has_leader.to_string()),
            ("x-consul-lastcontact", last_contact.to_string()),
            (
                "x-consul-effective-consistency",
                if freshness.linearizable { "consistent" } else { "stale" }.into(),
            ),
        ]);
        reply
    }
}

fn respond(
    Reply { status, content_type, headers, body, .. }: Reply,
    share: Option<&Share>,
) -> Response<Body> {
    let body = match share.map(|it| it.output.nothing()) {
        Some(mut charge) => {
            charge.resize(body.len());
            Bytes::from_owner(ChargedBody(body, charge))
        }
        None => body.into(),
    };
    let mut response = Response::new(Body::from(body));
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
