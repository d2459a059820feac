//! The Consul agent for hosts that do not run a server.
//!
//! It serves `/v1/agent` locally, and `forward` sends the rest of the Consul API to the members.
//! `link` sends the agent's own calls. Uses `call` and `upstream`.

mod forward;
mod link;
mod query;
mod response;

use crate::call::context::{Client, Shared};
use crate::grpc::message::Frame;
use crate::upstream::exchange::Reply as Upstream;
use crate::upstream::head::{CONSUL_TOKEN, Head};
use crate::upstream::http::HttpRequest;
use agent::{Call, CallError, Caller, Contact, Owner};
use agent_runtime::dns::Source;
use agent_runtime::{Runtime, unpredictable, wall_ms};
use api::consul::{
    AGENT_HEADER, Context, Control, Description, Local, PermitCheck, Permits, Reply, Settings,
    is_local, is_login_token, needs_node, route, route_local,
};
use base::Time;
use bytes::Bytes;
use consul::{Permit, Read, Rejection, Resource, Secret};
use futures_util::Stream;
use futures_util::future::BoxFuture;
use http::header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use ingress::gateway::ResponseBody;
pub use link::Tokens;
use link::{DnsSource, Link};
use model::{RequestError, Unavailable};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

/// How long a request waits for its caller's permissions to be fetched, with and without cached
/// permissions to fall back on.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(7);

/// How often the permissions of callers without a token are refreshed.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(30);

/// A control request for the agent process to execute. The process replies with an error message,
/// or `None` on success.
#[derive(Debug)]
#[allow(missing_docs, reason = "named after the Consul API endpoints")]
pub enum Order {
    Reload(oneshot::Sender<Option<String>>),
    Leave(oneshot::Sender<Option<String>>),
    Join { address: String, done: oneshot::Sender<Option<String>> },
}

/// An agent together with its connections to the servers.
#[derive(Debug)]
pub struct HostAgent {
    runtime: Arc<Runtime>,
    pub(crate) shared: Arc<Shared>,
    link: Arc<Link>,
    settings: Arc<Settings>,
    node: String,
    permits: Mutex<Permits>,
    started: Instant,
    orders: mpsc::Sender<Order>,
}

impl HostAgent {
    /// Validates the settings and creates the agent. The members do not need to be reachable yet.
    ///
    /// # Errors
    /// Returns an error if an endpoint is invalid.
    pub fn new(
        config: &crate::config::Config,
        runtime: Arc<Runtime>,
        settings: Arc<Settings>,
        mut tokens: Tokens,
        orders: mpsc::Sender<Order>,
    ) -> Result<Self, crate::config::ConfigError> {
        let learned = runtime.learned(Clone::clone);
        for (own, set) in
            [(&mut tokens.default, learned.default_token), (&mut tokens.agent, learned.agent_token)]
        {
            if !set.is_empty() {
                *own = set;
            }
        }
        let shared = Shared::new(config)?;
        if learned.join == config.endpoints {
            // Restore the cluster identity before the first heartbeat, so that the heartbeat cannot
            // go to a wiped server at a configured address.
            shared.cluster.followed.identity.set(learned.cluster);
            shared.cluster.members.lock().remember(learned.servers);
        }
        let expects_acls =
            tokens != Tokens::default() || runtime.config().acl.enabled == Some(true);
        Ok(Self {
            link: Arc::new(Link::new(&shared, &settings, tokens, config.endpoints.clone())),
            node: runtime.inspect(|it| it.node().name.clone()),
            runtime,
            shared,
            settings,
            permits: Permits::new(expects_acls).into(),
            started: Instant::now(),
            orders,
        })
    }

    /// See [`Runtime::run`].
    pub fn run(&self) -> BoxFuture<'_, Infallible> {
        // Boxed so that the future is compiled and optimized in this crate rather than in the crate
        // that polls it.
        Box::pin(async {
            tokio::select! {
                never = self.runtime.run(&*self.link) => never,
                never = self.link.discover(&self.node, &self.runtime) => never,
                never = self.follow_acls() => never,
            }
        })
    }

    /// Keeps the permissions of callers without a token cached, so that they are available during
    /// an outage.
    async fn follow_acls(&self) -> Infallible {
        loop {
            while self.link.last_heard().is_none() {
                sleep(FOLLOW_INTERVAL / 300).await;
            }
            for writes in [false, true] {
                _ = self.permit(String::new(), writes).await;
            }
            sleep(FOLLOW_INTERVAL).await;
        }
    }

    /// See [`Runtime::leave`].
    ///
    /// # Errors
    /// Returns an error if the servers did not confirm the removal.
    pub fn leave(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            // An agent that has never joined has nothing to leave.
            if self.shared.cluster.members.lock().links().next().is_none() {
                return Ok(());
            }
            self.runtime.leave(&*self.link).await.map_err(|why| why.text().into())
        })
    }

    /// Adds the server at `url` to the agent's servers.
    ///
    /// # Errors
    /// Returns an error if no server of the agent's cluster responds at that URL.
    pub fn join(&self, url: String) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.link.join(url, &self.node, &self.runtime))
    }

    /// Returns the data source for DNS queries.
    #[must_use]
    pub fn dns_source(&self) -> Box<dyn Source> {
        Box::new(DnsSource(Arc::clone(&self.link)))
    }

    /// Updates the agent's tokens, and immediately retries any calls that were rejected.
    pub fn set_tokens(&self, change: impl FnOnce(&mut Tokens)) {
        change(&mut self.link.tokens.lock());
        self.runtime.retry_now();
    }

    /// Returns true if the servers accepted the agent's last heartbeat.
    pub(crate) fn is_heard(&self) -> bool {
        self.runtime.inspect(|it| *it.contact() == Contact::Alive)
    }

    /// Serves one Consul API request. Dropping the future cancels it.
    pub(crate) async fn serve<E>(
        &self,
        client: &Client,
        parts: Parts,
        body: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Response<ResponseBody> {
        let metrics = &self.shared.cluster.metrics;
        metrics.calls.inc();
        let reply = match forward::receive(client, parts, body).await {
            Ok((head, request, _held)) if is_local(request.path.path()) => {
                let reply = Box::pin(self.serve_local(client, &head, request)).await;
                charged(reply.unwrap_or_else(|reply| reply), client)
            }
            Ok((mut head, request, _held)) => {
                self.complete(&mut head, &request);
                let needs_leader =
                    api::consul::needs_leader(request.method.as_str(), request.path.as_str());
                match self.wait_for_node(&request).await {
                    Err(reply) => charged(reply, client),
                    Ok(()) => tokio::select! {
                        biased;
                        reply = self.runtime.cut_off(), if needs_leader => charged(reply, client),
                        reply = forward::serve(client, head, request) => reply,
                    },
                }
            }
            Err(status) => response::error(&status, false, &client.account),
        };
        metrics.errors.inc_by(reply.status.is_server_error().into());
        response::of(reply)
    }

    /// Delays the creation of a session for this host until the servers have recorded the host's
    /// current boot.
    async fn wait_for_node(&self, request: &HttpRequest) -> Result<(), Reply> {
        if !needs_node(request.path.path()) || self.runtime.inspect(agent::Agent::has_enrolled) {
            return Ok(());
        }
        let context = Context {
            // Leave the minimum TTL for the servers to enforce, since theirs may be lower.
            settings: Settings { session_ttl_min: Duration::ZERO, ..(*self.settings).clone() }
                .into(),
            node: self.node.clone(),
            is_remote: false,
            secret: None,
            random: || 0,
            wall_ms: 0,
        };
        let call =
            route(request.method.as_str(), request.path.as_str(), request.body.clone(), &context);
        let is_for_this_host = call.is_ok_and(|call| {
            call.node_of_new_session().is_some_and(|node| node.eq_ignore_ascii_case(&self.node))
        });
        if is_for_this_host {
            return self.runtime.wait_for_enrollment().await;
        }
        // A session that survives reboots only needs its node to be in the catalog.
        self.runtime.first_contact().await;
        Ok(())
    }

    /// Adds the agent's node name to a request, and the default token if the request has none.
    fn complete(&self, head: &mut Head, request: &HttpRequest) {
        if let Ok(name) = HeaderValue::try_from(&self.node) {
            head.headers.insert(AGENT_HEADER, name);
        }
        let default = self.link.tokens.lock().default.clone();
        let is_needed = !default.is_empty() && secret_in(head, request).is_empty();
        if let (true, Ok(default)) = (is_needed, HeaderValue::try_from(default)) {
            head.headers.insert(CONSUL_TOKEN, default);
        }
    }

    async fn serve_local(
        &self,
        client: &Client,
        head: &Head,
        request: HttpRequest,
    ) -> Result<Reply, Reply> {
        let secret = secret_in(head, &request);
        let context = Context {
            settings: Arc::clone(&self.settings),
            node: self.node.clone(),
            // The agent itself added one `trimaran-via` header.
            is_remote: !ingress::network::is_own_address(client.from)
                || head.headers.get_all(ingress::forwarded::VIA).iter().count() > 1,
            secret: Some(secret.clone()),
            random: unpredictable,
            wall_ms: wall_ms(),
        };
        let local =
            route_local(request.method.as_str(), request.path.as_str(), request.body, &context)?;
        let may_be_user = is_login_token(&self.link.or_default(secret.clone()));
        let user_check = may_be_user.then(|| self.runtime.inspect(|it| local.user_check(it)));
        let writes = local.writes();
        let own_secret = secret.clone();
        let permit = async {
            let permit = self.permit(own_secret.clone(), writes).await?;
            let is_user = permit.token().is_none() && !self.permits.lock().is_open();
            if let Some(read) = user_check.flatten().filter(|_| is_user) {
                self.check_user(own_secret, read).await?;
            }
            Ok::<_, Reply>(permit)
        };
        Ok(match local {
            Local::Describe(render) => {
                // Clients call this at startup, so do not make them wait for the servers.
                let permit = match self.runtime.inspect(|it| it.node().meta.is_empty()) {
                    true => None,
                    false => timeout(REFRESH_TIMEOUT * 2, permit).await.ok().and_then(Result::ok),
                };
                render(&self.runtime.inspect(|it| Description::new(it, None, permit.as_ref())))
            }
            Local::Metrics(render) => {
                let permit = permit.await?;
                render(&self.runtime.inspect(|it| Description::for_metrics(it, None, &permit))?)
            }
            Local::View(view) => {
                self.runtime.view(view, || self.permit(secret.clone(), false)).await?
            }
            Local::Update { id, outcome } => {
                self.runtime.update(&id, outcome, &permit.await?).await
            }
            Local::Change(change) => {
                let caller = Caller { permit: permit.await?, owner: Owner::Token(secret) };
                self.runtime.change(change, caller).await
            }
            Local::Control(control) => {
                // Compare hashes, so that timing does not leak the token.
                let recovery = Secret::of(&self.link.tokens.lock().recovery);
                let is_recovery = !secret.is_empty() && Secret::of(&secret) == recovery;
                if !is_recovery {
                    let permit = permit.await?;
                    if !permit.writes(Resource::Agent, &self.node) {
                        return Err(Rejection::Denied.into());
                    }
                    // A join sends the agent's tokens to the given server, so a remote caller must
                    // present a real token. Permits have no token if ACLs are disabled.
                    let has_own_token =
                        permit.token().is_some() && !matches!(secret.as_str(), "" | "anonymous");
                    if context.is_remote && !has_own_token && matches!(control, Control::Join(_)) {
                        let why = "Permission denied: a join request from another host requires an \
                             ACL token";
                        return Err(Reply::error(403, why));
                    }
                }
                self.control(control).await.map_or_else(Reply::done, |why| Reply::error(500, why))
            }
        })
    }

    /// Makes the read of [`Local::user_check`].
    async fn check_user(&self, secret: String, read: Read) -> Result<(), Reply> {
        let send = async |read| {
            let call = Call::Read { read, is_stale: false };
            let sent = self.link.send::<consul::Response>(secret.clone(), &call);
            let result = timeout(LOOKUP_TIMEOUT, sent).await;
            result.unwrap_or(Err(CallError::Unavailable(String::new())))
        };
        let empty =
            Read::MayFailChecks { node: self.node.clone(), checks: Vec::new(), writable: None };
        match send(read).await {
            Ok(_) => Ok(()),
            Err(CallError::Denied(why)) => Err(Reply::error(403, why)),
            Err(CallError::Rejected(why)) => match send(empty).await {
                // Below cluster version 4, the servers reject every read of this kind.
                Err(CallError::Rejected(_)) => Ok(()),
                _ => Err(Reply::error(500, why)),
            },
            Err(_) => Err(RequestError::from(Unavailable::NoLeader).into()),
        }
    }

    async fn permit(&self, secret: String, writes: bool) -> Result<Permit, Reply> {
        let secret = self.link.or_default(secret);
        let now = Time::ZERO + self.started.elapsed();
        let last_heard =
            Time::ZERO + self.link.last_heard().map_or(Duration::ZERO, |it| it - self.started);
        let check = PermitCheck {
            secret: Secret::of(&secret),
            writes,
            now,
            last_heard,
            wall_ms: wall_ms(),
        };
        if let Some(verdict) = self.permits.lock().recent(&check) {
            return verdict;
        }
        let limit =
            if self.permits.lock().knows(&check) { REFRESH_TIMEOUT } else { LOOKUP_TIMEOUT };
        let call = Call::Read {
            read: Read::OwnRights { node: self.node.clone(), writes },
            is_stale: false,
        };
        let result = timeout(limit, self.link.send(secret, &call)).await;
        let result = result.unwrap_or(Err(CallError::Unavailable(String::new())));
        self.permits.lock().on_result(&check, result)
    }

    /// Executes a control request. Returns an error message, or `None` on success.
    async fn control(&self, control: Control) -> Option<String> {
        let (done, outcome) = oneshot::channel();
        let order = match control {
            Control::Reload => Order::Reload(done),
            Control::Join(address) => Order::Join { address, done },
            Control::Leave => Order::Leave(done),
            Control::SetDefaultToken(secret) => {
                let saved = self.runtime.learn(|it| it.default_token.clone_from(&secret)).await;
                return saved.map(|()| self.set_tokens(|it| it.default = secret)).err();
            }
            Control::SetAgentToken(secret) => {
                let saved = self.runtime.learn(|it| it.agent_token.clone_from(&secret)).await;
                return saved.map(|()| self.set_tokens(|it| it.agent = secret)).err();
            }
        };
        _ = self.orders.send(order).await;
        outcome.await.unwrap_or_else(|_| Some("The agent is stopping".into()))
    }
}

/// Extracts the caller's token secret the same way a server does. Returns an empty string if there
/// is none.
fn secret_in(head: &Head, request: &HttpRequest) -> String {
    api::consul::secret_in(request.path.query(), |name| head.headers.get(name)?.to_str().ok())
}

/// Converts a local reply. Its body is charged to the client until the client has read it.
fn charged(Reply { status, content_type, headers, body, .. }: Reply, client: &Client) -> Upstream {
    let charge = match client.account.try_charge(body.len()) {
        Ok(charge) => charge,
        Err(status) => return response::error(&status, false, &client.account),
    };
    let mut all = HeaderMap::new();
    all.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    all.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    for (name, value) in headers {
        HeaderValue::try_from(value).into_iter().for_each(|value| _ = all.insert(name, value));
    }
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    Upstream { status, headers: all, frame: Frame { bytes: body, charge } }
}
