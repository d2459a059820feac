//! Routes plain HTTP requests, over both HTTP/1 and HTTP/2. Uses `dashboard` and `consul`.
//!
//! Every request first passes the guard, which blocks requests from untrusted web pages. The
//! `probes` require no authentication and are served on every port. All other routes are only
//! served on client ports, and reach the lane through the request's [`Call`]. Requests for the JSON
//! gateway are passed on unchanged, and the gateway converts them into gRPC calls.

mod health;
pub(super) mod http1;
mod probes;
#[cfg(test)]
mod tests;

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::probe::Probe;
use crate::frontend::consul::ConsulService;
use crate::frontend::dashboard::views;
use crate::frontend::endpoint::Endpoint;
use crate::transport::budget::share::{Share, Shares};
use crate::transport::identity::Origin;
use api::etcd::error::Status;
use bytes::Bytes;
use dashboard::site::{self, Route};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use http::request::Parts;
use http::{Response, StatusCode};
use ingress::gateway::{self, Allowance, Gateway, RequestBody, Reserved, ResponseBody, whole};
use ingress::guard::{Guard, Target};
use proto::access::RouteClass;
use proto::cause::Cause;
use proto::trimaranpb::exposure::Level;
use std::sync::Arc;

/// A connection's client and its JSON gateway.
#[derive(Debug)]
pub(super) struct HttpClient {
    pub(super) origin: Origin,
    pub(super) gateway: Option<Arc<Gateway>>,
}

/// The caller's budget share and the response future.
type Routed = (Option<Arc<Share>>, BoxFuture<'static, Response<ResponseBody>>);

/// The HTTP routes of one listener.
#[derive(Clone, Debug)]
pub(super) struct HttpRoutes {
    pub(super) dispatcher: Dispatcher,
    pub(super) endpoint: Endpoint,
    pub(super) guard: Arc<Guard>,
    /// The Consul API, if this listener serves it.
    pub(super) consul: Option<Arc<ConsulService>>,
}

impl HttpRoutes {
    /// Routes a request. Returns the caller's budget share (`None` for probes and unauthenticated
    /// callers) and the response future. The handler only runs when the future is awaited.
    pub(super) fn route(
        &self,
        client: &HttpClient,
        shares: &mut Shares,
        parts: Parts,
        body: RequestBody,
    ) -> Routed {
        let path = parts.uri.path();
        let consul = self.consul.as_ref().filter(|_| path.starts_with(api::consul::PREFIX));
        let target = match path {
            _ if consul.is_some() || gateway::has_path(path) => Target::Api,
            _ if site::has_path(path) => Target::Dashboard,
            _ => Target::Page,
        };
        let is_secure = self.endpoint.security.is_some();
        let (mut headers, early) = match self.guard.check(&parts, target, is_secure) {
            // The Consul router checks the route's access class itself, using the decoded path.
            Ok(headers) if consul.is_some() => (headers, self.lone_response(&parts)),
            Ok(headers)
                if self.endpoint.dashboard.is_some() && site::is_browser_at_root(&parts) =>
            {
                (headers, Some(site::redirect().map(whole)))
            }
            Ok(headers) => (headers, self.closed_rejection(&client.origin, &parts)),
            Err(rejected) => (http::HeaderMap::new(), Some(*rejected)),
        };
        let (share, response) = match (early, consul) {
            (Some(early), _) => (None, ready(early).boxed()),
            (None, Some(consul)) => {
                let parts = if self.endpoint.is_agent_listener {
                    consul.with_default_token(parts)
                } else {
                    parts
                };
                consul.route(&client.origin, shares, parts, body)
            }
            (None, None) if target == Target::Dashboard => {
                self.route_dashboard(client, shares, parts, body)
            }
            (None, None) => self.route_api(client, shares, parts, body),
        };
        if headers.is_empty() && target != Target::Dashboard {
            return (share, response);
        }
        let completed = response.map(move |mut response| {
            response.headers_mut().extend(headers.drain());
            if target == Target::Dashboard {
                site::protect(response.headers_mut());
            }
            response
        });
        (share, completed.boxed())
    }

    fn lone_response(&self, parts: &Parts) -> Option<Response<ResponseBody>> {
        let lone = self.endpoint.lone_server.as_ref()?;
        Some(lone.respond_as_initial_member(parts, self.dispatcher.node_view())?.map(whole))
    }

    /// Returns a rejection if the cluster is closed to this request. A route without an access
    /// class is treated as administrative.
    fn closed_rejection(&self, origin: &Origin, parts: &Parts) -> Option<Response<ResponseBody>> {
        let path = parts.uri.path();
        let listed = RouteClass::of_route(path);
        let class = listed.unwrap_or(RouteClass::Administration);
        if class.is_served_at(Level::Closed) {
            return None;
        }
        let gate = &self.dispatcher.gate;
        // A token can only be invalid if authentication is enabled, and in that case the route
        // itself rejects it.
        let call = gate.authenticate(origin, &parts.headers).ok()?;
        if !gate.rejects_route(&call, class) {
            return None;
        }
        if listed.is_none() {
            return Some(probes::not_found().map(whole));
        }
        let why = gate.reject_closed(&call, path);
        Some(site::error(StatusCode::FORBIDDEN, &why.text).map(whole))
    }

    fn share_of(&self, call: &Call, origin: &Origin, shares: &mut Shares) -> Arc<Share> {
        let gate = &self.dispatcher.gate;
        gate.share_at(gate.level_for(call), call, origin, shares)
    }

    fn route_dashboard(
        &self,
        client: &HttpClient,
        shares: &mut Shares,
        mut parts: Parts,
        body: RequestBody,
    ) -> Routed {
        let done = |response: Response<Bytes>| (None, ready(response.map(whole)).boxed());
        let Some(dashboard) = self.endpoint.dashboard.clone() else {
            return done(site::error(
                StatusCode::NOT_FOUND,
                "the dashboard is not enabled on this port; see --ui",
            ));
        };
        let (is_session, is_view) = match dashboard.site.route(&parts) {
            Route::Done(response) => return done(*response),
            Route::Gateway(path) => {
                parts.uri = http::Uri::from_static(path);
                return self.route_api(client, shares, parts, body);
            }
            Route::Session => (true, false),
            Route::View => (false, true),
            Route::Cluster | Route::Dev => (false, false),
        };
        let origin = &client.origin;
        let dispatcher = self.dispatcher.clone();
        let call = self.identify(origin, &parts);
        // Do not audit anonymous session requests. Every page makes one before the user has logged
        // in.
        if let Some(why) =
            call.as_ref().err().filter(|why| !is_session || why.cause != Cause::NoUser)
        {
            self.audit(origin, &parts, why);
        }
        let share = call.as_ref().ok().map(|call| self.share_of(call, origin, shares));
        let keyspace = origin.keyspace;
        let response = async move {
            match call {
                call if is_session => dashboard.session(&dispatcher, keyspace, call.ok()).await,
                Ok(call) if is_view => views::serve(&dispatcher, call, &parts.uri).await,
                Ok(call) => dashboard.cluster(&dispatcher, call).await,
                Err(why) => site::error(StatusCode::UNAUTHORIZED, &why.text),
            }
        };
        (share, response.map(|it| it.map(whole)).boxed())
    }

    fn route_api(
        &self,
        HttpClient { origin, gateway }: &HttpClient,
        shares: &mut Shares,
        mut parts: Parts,
        body: RequestBody,
    ) -> Routed {
        let Some(gateway) = gateway.as_ref().filter(|_| gateway::has_path(parts.uri.path())) else {
            return self.route_page(origin, shares, parts);
        };
        gateway::strip_metadata_prefix(&mut parts.headers);
        // The resulting gRPC call is authorized and audited as usual. This only limits how much
        // memory an unauthenticated caller can use before then.
        let call = self.identify(origin, &parts);
        let too_large = match &call {
            Ok(call) => {
                (self.dispatcher.gate.level_for(call) == Level::Closed).then_some(Status::CLOSED)
            }
            Err(why) => Some(why.clone()),
        };
        let share = call.map(|call| self.share_of(&call, origin, shares));
        let charged = share.clone().unwrap_or_else(|_| shares.of_unauthenticated(origin.from));
        let pool = Arc::clone(&charged.gateway);
        let allowance = Allowance {
            reserve: Arc::new(
                move |bytes| Some(Box::new(pool.try_charge(bytes).ok()?) as Reserved),
            ),
            message_bytes_max: charged.message_bytes_max,
            too_large: too_large.map(|why| {
                let dispatcher = self.dispatcher.clone();
                let uri = parts.uri.clone();
                let from = origin.caller_address(&parts.headers);
                Arc::new(move || {
                    dispatcher.gate.audit_unauthenticated(uri.path(), from, &why);
                    why.cause.status(tonic::Code::from_i32(why.code as i32), why.text.clone())
                }) as _
            }),
        };
        (share.ok(), Arc::clone(gateway).serve(parts, body, allowance))
    }

    /// Authenticates a request. Fails if authentication is enabled and the caller is anonymous.
    fn identify(&self, origin: &Origin, parts: &Parts) -> Result<Call, Status> {
        let call = self.dispatcher.gate.authenticate(origin, &parts.headers)?;
        if self.dispatcher.gate.is_unauthenticated(&call) {
            Err(Status::USER_EMPTY)
        } else {
            Ok(call)
        }
    }

    fn route_page(&self, origin: &Origin, shares: &mut Shares, parts: Parts) -> Routed {
        let mut share = None;
        // A request for an unknown path on a client port counts as a client, so that it cannot
        // evict a probe.
        if !self.endpoint.is_for_probes() && !probes::has_path(parts.uri.path()) {
            match self.identify(origin, &parts) {
                Ok(call) => share = Some(self.share_of(&call, origin, shares)),
                Err(why) if why == Status::INVALID_TOKEN => self.audit(origin, &parts, &why),
                Err(_) => {}
            }
        }
        let probe = Probe { dispatcher: self.dispatcher.clone(), keyspace: self.endpoint.keyspace };
        let is_administrator = origin.is_administrator(&parts.headers);
        (share, probes::serve(probe, parts, is_administrator).map(|it| it.map(whole)).boxed())
    }

    fn audit(&self, origin: &Origin, parts: &Parts, why: &Status) {
        let from = origin.caller_address(&parts.headers);
        self.dispatcher.gate.audit_unauthenticated(parts.uri.path(), from, why);
    }
}
