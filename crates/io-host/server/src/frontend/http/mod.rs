//! Routes plain HTTP, over both versions of the protocol. Uses `dashboard` and `consul`.
//!
//! Every request first passes the guard against web pages. The `probes` need no user and are served on every port. All other routes are served only on client ports, and reach
//! the lane through the [`Call`] that they extract. Routes get no request body, because no budget covers one. The
//! JSON gateway gets its requests whole, and makes gRPC calls of them.

mod health;
pub(super) mod http1;
mod probes;
#[cfg(test)]
mod tests;

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::probe::Probe;
use crate::auth::status::refusal;
use crate::frontend::consul::ConsulService;
use crate::frontend::dashboard::{Dashboard, views};
use crate::frontend::endpoint::Endpoint;
use crate::transport::budget::share::{Share, Shares};
use crate::transport::identity::Origin;
use api::etcd::error::Status;
use axum::Router;
use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use dashboard::site::{self, Route};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use http::request::Parts;
use http::{Request, StatusCode};
use ingress::gateway::{self, Allowance, Gateway, RequestBody, Reserved};
use ingress::guard::{Guard, Target};
use proto::access::RouteClass;
use proto::cause::Cause;
use proto::trimaranpb::exposure::Level;
use std::sync::Arc;
use tower_service::Service;

const NOT_FOUND: (StatusCode, &str) = (StatusCode::NOT_FOUND, Cause::NO_PAGE);

/// The routes that only client ports have. A new route goes here, and into `proto::access`. While authentication is enabled, it runs only for a
/// caller with a valid token or certificate. What that user may do is checked by the lane: get data with the route's
/// [`Call`], and call [`Dispatcher::permit`] before showing anything that does not come from the lane.
pub(crate) fn client_routes() -> Router<Dispatcher> {
    Router::new()
}

/// The client of a connection, and its JSON gateway.
#[derive(Debug)]
pub(super) struct HttpClient {
    pub(super) origin: Origin,
    pub(super) gateway: Option<Arc<Gateway>>,
}

/// The share of a request's caller, and the response.
type Routed = (Option<Arc<Share>>, BoxFuture<'static, Response>);

/// The HTTP routes of one listener.
#[derive(Clone, Debug)]
pub(super) struct HttpRoutes {
    dispatcher: Dispatcher,
    probes: Router,
    /// `None` on a metrics port.
    clients: Option<Router>,
    guard: Arc<Guard>,
    /// Whether the listener uses TLS.
    is_secure: bool,
    /// The dashboard, if this listener has it.
    dashboard: Option<Arc<Dashboard>>,
    /// Consul's API, if this listener has it.
    pub(super) consul: Option<Arc<ConsulService>>,
    /// See [`Endpoint::is_of_agent`].
    is_of_agent: bool,
}

impl HttpRoutes {
    pub(super) fn new(
        dispatcher: &Dispatcher,
        endpoint: &Endpoint,
        clients: Option<Router<Dispatcher>>,
        guard: Arc<Guard>,
    ) -> Self {
        let probe = Probe { dispatcher: dispatcher.clone(), keyspace: endpoint.keyspace };
        Self {
            dispatcher: dispatcher.clone(),
            guard,
            is_secure: endpoint.security.is_some(),
            dashboard: endpoint.dashboard.clone(),
            consul: None,
            is_of_agent: endpoint.is_of_agent,
            probes: probes::routes().fallback(NOT_FOUND).with_state(probe),
            clients: clients.map(|routes| {
                // The layer runs before every route, whether or not its handler asks for the call.
                let guard =
                    axum::middleware::from_extractor_with_state::<Call, _>(dispatcher.clone());
                let routes = if routes.has_routes() { routes.route_layer(guard) } else { routes };
                routes.fallback(NOT_FOUND).with_state(dispatcher.clone())
            }),
        }
    }

    /// Routes a request of a client. Returns its caller's share, unless it is a probe or comes from an unauthenticated caller, and its
    /// response. The route runs only when that is awaited.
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
        let (mut headers, refused) = match self.guard.check(&parts, target, self.is_secure) {
            // Consul's router consults the table itself, with the decoded path.
            Ok(headers) if consul.is_some() => (headers, None),
            Ok(headers) => (headers, self.closed_refusal(&client.origin, &parts)),
            Err(refused) => (http::HeaderMap::new(), Some(refused.map(Body::new))),
        };
        let (share, response) = match (refused, consul) {
            (Some(refused), _) => (None, ready(refused).boxed()),
            (None, Some(consul)) => {
                let parts = if self.is_of_agent { consul.with_default_token(parts) } else { parts };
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

    /// The response to a request that the cluster is closed to. A route without a class counts as administration.
    fn closed_refusal(&self, origin: &Origin, parts: &Parts) -> Option<Response> {
        let path = parts.uri.path();
        let listed = RouteClass::of_route(path);
        let class = listed.unwrap_or(RouteClass::Administration);
        if class.is_served_at(Level::Closed) {
            return None;
        }
        let gate = &self.dispatcher.gate;
        // Only a cluster with users fails a token, and the route then refuses it.
        let call = gate.authenticate(origin, &parts.headers).ok()?;
        if !gate.refuses_route(&call, class) {
            return None;
        }
        if listed.is_none() {
            return Some(NOT_FOUND.into_response());
        }
        let why = gate.refuse_closed(&call, path);
        Some(site::error(StatusCode::FORBIDDEN, &why.text).map(Body::from))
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
        let done = |response: Response<Bytes>| (None, ready(response.map(Body::from)).boxed());
        let Some(dashboard) = self.dashboard.clone() else {
            return done(site::error(
                StatusCode::NOT_FOUND,
                "this port has no dashboard; see --ui",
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
        // Every page asks for its session before its user has logged in.
        if let Some(why) =
            call.as_ref().err().filter(|why| !is_session || why.cause != Cause::NoUser)
        {
            dispatcher.gate.audit_unauthenticated(
                parts.uri.path(),
                origin.caller_address(&parts.headers),
                why,
            );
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
        (share, response.map(|it| it.map(Body::from)).boxed())
    }

    fn route_api(
        &self,
        HttpClient { origin, gateway }: &HttpClient,
        shares: &mut Shares,
        mut parts: Parts,
        body: RequestBody,
    ) -> Routed {
        let Some(gateway) = gateway.as_ref().filter(|_| gateway::has_path(parts.uri.path())) else {
            let (call, response) = self.route_page(origin, parts);
            return (call.map(|call| self.share_of(&call, origin, shares)), response.boxed());
        };
        gateway::strip_metadata_prefix(&mut parts.headers);
        // The gRPC call is refused and audited like any other. Until then an unauthenticated caller gets little memory.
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
                    refusal(why.clone())
                }) as _
            }),
        };
        let response = Arc::clone(gateway).serve(parts, body, allowance);
        (share.ok(), response.map(|response| response.map(Body::new)).boxed())
    }

    /// The call of a request, unless it comes from an unauthenticated caller.
    fn identify(&self, origin: &Origin, parts: &Parts) -> Result<Call, Status> {
        let call = self.dispatcher.gate.authenticate(origin, &parts.headers)?;
        if self.dispatcher.gate.is_unauthenticated(&call) {
            Err(Status::USER_EMPTY)
        } else {
            Ok(call)
        }
    }

    fn route_page(
        &self,
        origin: &Origin,
        mut parts: Parts,
    ) -> (Option<Call>, impl Future<Output = Response> + Send + use<>) {
        let (mut router, call) = match &self.clients {
            Some(clients) if !probes::has_path(parts.uri.path()) => {
                let call = self.identify(origin, &parts);
                if call == Err(Status::INVALID_TOKEN) {
                    let from = origin.caller_address(&parts.headers);
                    self.dispatcher.gate.audit_unauthenticated(
                        parts.uri.path(),
                        from,
                        &Status::INVALID_TOKEN,
                    );
                }
                parts.extensions.insert(call.clone());
                (clients.clone(), call.ok())
            }
            _ => {
                parts
                    .extensions
                    .insert(probes::IsAdministrator(origin.is_administrator(&parts.headers)));
                (self.probes.clone(), None)
            }
        };
        let response = async move { router.call(Request::from_parts(parts, Body::empty())).await };
        (call, response.map(|Ok(response)| response))
    }
}

/// A route gets its call as an argument.
impl FromRequestParts<Dispatcher> for Call {
    type Rejection = (StatusCode, String);

    async fn from_request_parts(
        parts: &mut Parts,
        _: &Dispatcher,
    ) -> Result<Self, Self::Rejection> {
        let call = parts.extensions.get::<Result<Self, Status>>().cloned();
        let call = call.unwrap_or(Err(Status::USER_EMPTY));
        call.map_err(|why| (StatusCode::UNAUTHORIZED, why.text.into()))
    }
}
