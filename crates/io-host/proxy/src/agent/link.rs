//! Sends the agent's own calls to the servers, authenticated with the agent's tokens.

use crate::call::context::{Client, Shared};
use crate::upstream::head::{CONSUL_KEYSPACE, CONSUL_TOKEN, Head, KEYSPACE};
use crate::upstream::http::{HttpRequest, Rejection};
use crate::upstream::member::{Member, Traffic};
use agent::{Call, CallError, Owner};
use agent_runtime::dns::Source;
use agent_runtime::{Learned, Runtime, Servers};
use api::consul::{Settings, link};
use base::codec::Codec;
use client::driver::{Failure, instant, now};
use client_core::{
    CallFailure, CallPlan, Credentials, Discovery, DiscoveryAction, DiscoveryEvent, Interest,
    MemberListing, Placement, ProbeResponse, Repeat, Target,
};
use consul::{Read, Response};
use futures_util::future::BoxFuture;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method};
use ingress::forwarded::CALLER_ADDRESS;
use model::{Forbidden, RequestError, Unavailable};
use parking_lot::Mutex;
use proto::cause::Cause;
use std::convert::Infallible;
use std::future::pending;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tracing::warn;

/// How long to wait for a response from a server that the agent is joining.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The secrets of an agent's ACL tokens. An empty string means that the token is not set.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Tokens {
    /// The token for requests that have none. It is also the fallback for `agent` and `dns`.
    pub default: String,
    /// The token used to manage the agent's own node.
    pub agent: String,
    /// The token used for DNS queries.
    pub dns: String,
    /// A token that lets a caller control the agent without contacting a server.
    pub recovery: String,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tokens(..)")
    }
}

/// The agent's client for calls to the servers.
#[derive(Debug)]
pub(super) struct Link {
    client: Client,
    path: PathAndQuery,
    pub(super) tokens: Mutex<Tokens>,
    /// The configured endpoints or, if there are none, the first server joined at run time.
    join: Mutex<Vec<String>>,
}

/// Reads the catalog from the servers on behalf of DNS queries.
#[derive(Debug)]
pub(super) struct DnsSource(pub(super) Arc<Link>);

impl Link {
    pub(super) fn new(
        shared: &Arc<Shared>,
        settings: &Settings,
        tokens: Tokens,
        join: Vec<String>,
    ) -> Self {
        Self {
            client: Client::new(shared, Ipv4Addr::UNSPECIFIED.into(), None),
            path: link::target(settings).parse().unwrap_or(PathAndQuery::from_static(link::PATH)),
            tokens: Mutex::new(tokens),
            join: Mutex::new(join),
        }
    }

    /// Returns `secret`, or the secret of the default token if `secret` is empty.
    pub(super) fn or_default(&self, secret: String) -> String {
        if secret.is_empty() { self.tokens.lock().default.clone() } else { secret }
    }

    fn head(&self, secret: String) -> Result<Head, CallError> {
        let mut headers = HeaderMap::from_iter([(KEYSPACE, CONSUL_KEYSPACE)]);
        let secret = self.or_default(secret);
        if !secret.is_empty() {
            let malformed = |_| CallError::Denied("ACL not found".into());
            headers.insert(CONSUL_TOKEN, HeaderValue::try_from(secret).map_err(malformed)?);
        }
        let head = self.client.head(self.path.clone(), headers);
        let mut head = head.map_err(|why| CallError::Unavailable(why.message().into()))?;
        head.headers.remove(CALLER_ADDRESS);
        Ok(head)
    }

    /// Makes a call with the given token. The caller must enforce a timeout.
    pub(super) async fn send<T: Codec>(&self, secret: String, call: &Call) -> Result<T, CallError> {
        let head = &self.head(secret)?;
        let request = &self.request(call);
        let members = &self.client.shared.cluster.members;
        // Retries are safe, because the state machine rejects outdated updates.
        let plan = CallPlan::new(Placement::Sticky, Repeat::Urgent);
        let send = |member: Target<Member>, _| async move { attempt(&member, head, request).await };
        let served = members.call(plan, send).await.map_err(|failure| match failure {
            CallFailure::Unreachable { tried: why, .. } => CallError::Unavailable(why),
            CallFailure::Rejected(status) | CallFailure::Unknown { status, .. } => {
                CallError::Unavailable(status.message().into())
            }
        })?;
        if matches!(call, Call::Heartbeat { .. }) {
            members.lock().heard_at = Some(now());
        }
        served.value
    }

    /// Adds the server at `url` to the agent's servers. The server must respond and, if the agent
    /// already follows a cluster, belong to that cluster.
    pub(super) async fn join(
        &self,
        url: String,
        node: &str,
        runtime: &Arc<Runtime>,
    ) -> Result<(), String> {
        let cluster = &self.client.shared.cluster;
        let member = Member::new(&url, cluster.security.clone(), &cluster.followed)
            .ok_or("invalid server address")?;
        // Do not send the agent's token until the address is known to be a server. A permission
        // error is enough to confirm that.
        let mut head = self.head(String::new()).map_err(|why| why.text().to_owned())?;
        head.headers.remove(CONSUL_TOKEN);
        let request = self.request(&Call::Servers { node: node.into() });
        match timeout(JOIN_TIMEOUT, attempt::<link::Servers>(&member, &head, &request)).await {
            Ok(Ok(Ok(_) | Err(CallError::Denied(_)))) => {}
            Ok(Ok(Err(why))) => return Err(why.text().into()),
            Ok(Err(Failure::Unsent(why) | Failure::Handshake(why))) => return Err(why),
            Ok(Err(Failure::Declined(status))) => return Err(status.message().into()),
            Ok(Err(_)) | Err(_) => return Err("the server did not respond".into()),
        }
        if self.join.lock().is_empty() {
            runtime.learn(|it| it.join = vec![url.clone()]).await?;
            self.join.lock().push(url);
        }
        cluster.members.lock().join(member);
        runtime.retry_now();
        // The servers only list the agent once they have its heartbeat. A rejection does not fail
        // the join, because the agent's token may be set afterwards.
        runtime.wait_for_verdict().await;
        Ok(())
    }

    /// Returns when a server last responded to a heartbeat, even if it rejected it.
    pub(super) fn last_heard(&self) -> Option<Instant> {
        self.client.shared.cluster.members.lock().heard_at.map(|at| instant(at).into_std())
    }

    /// Keeps the member list up to date. The agent cannot use etcd's `MemberList` call, because
    /// that requires a user.
    pub(super) async fn discover(&self, node: &str, runtime: &Arc<Runtime>) -> Infallible {
        let cluster = &self.client.shared.cluster;
        let call = &Call::Servers { node: node.into() };
        let perform = |action: DiscoveryAction<Member>| async move {
            let secret = self.tokens.lock().agent.clone();
            let DiscoveryAction::Probe(probe) = action else {
                return Some(self.list_members(secret, call, runtime).await);
            };
            let head = self.head(secret);
            let request = self.request(call);
            let member = Arc::clone(&probe.link);
            // If the cluster has an identity, calls never reach servers of another cluster, so any
            // response verifies the address.
            let has_identity = cluster.followed.identity.get().is_some();
            cluster.spawn_probe(probe, async move {
                let own: link::Servers =
                    attempt(&member, &head.ok()?, &request).await.ok()?.ok()?;
                let ids = own.into_keys().collect();
                Some(if has_identity {
                    ProbeResponse::SameIdentity
                } else {
                    ProbeResponse::Lists(ids)
                })
            });
            None
        };
        let interest = Interest { credentials: Credentials::Agent, ..Interest::default() };
        cluster.members.discover(Discovery::follow(interest), pending::<()>(), perform).await;
        pending().await
    }

    /// Lists the members, and saves the list for the agent's next run.
    async fn list_members(
        &self,
        secret: String,
        call: &Call,
        runtime: &Arc<Runtime>,
    ) -> DiscoveryEvent {
        let voters = match self.send::<link::Servers>(secret, call).await {
            Ok(voters) => voters,
            Err(CallError::Unavailable(_)) => return DiscoveryEvent::Failed,
            Err(_) => return DiscoveryEvent::Rejected,
        };
        let remember = |it: &mut Learned| {
            it.servers.clone_from(&voters);
            it.join.clone_from(&self.join.lock());
            it.cluster = self.client.shared.cluster.followed.identity.get();
        };
        if let Err(why) = runtime.learn(remember).await {
            warn!(why, "failed to save the server list");
        }
        DiscoveryEvent::Listed(MemberListing { voters, ..MemberListing::default() })
    }

    fn request(&self, call: &Call) -> HttpRequest {
        let target = format!("{}{}", self.path, link::parameters(call));
        HttpRequest {
            method: Method::PUT,
            path: target.parse().unwrap_or_else(|_| self.path.clone()),
            body: link::encode(call).into(),
        }
    }
}

/// Sends one request to one member. The inner error is a rejection that every server would return.
async fn attempt<T: Codec>(
    member: &Member,
    head: &Head,
    request: &HttpRequest,
) -> Result<Result<T, CallError>, Failure> {
    let response = match member.request(Traffic::Own, head, request.clone()).await {
        Ok(reply) => link::decode(reply.status.as_u16(), reply.frame.bytes.clone()),
        Err(Failure::Declined(status) | Failure::Unknown(status) | Failure::Final(status)) => {
            match Rejection::of(&status) {
                Some(rejection) => link::decode(rejection.status.as_u16(), rejection.body.clone()),
                None => return Err(Failure::Unknown(status)),
            }
        }
        Err(failure) => return Err(failure),
    };
    match response {
        Err(CallError::Unavailable(why)) => {
            Err(Failure::Declined(Cause::Declined.unavailable(why)))
        }
        response => Ok(response),
    }
}

impl Servers for Link {
    fn call(&self, owner: Owner, call: Call) -> BoxFuture<'_, Result<Response, CallError>> {
        let tokens = self.tokens.lock();
        let secret = match owner {
            Owner::Files if !tokens.default.is_empty() => String::new(),
            Owner::Agent | Owner::Files => tokens.agent.clone(),
            Owner::Token(secret) => secret,
        };
        Box::pin(async move { self.send(secret, &call).await })
    }
}

impl Source for DnsSource {
    fn read(&self, _: IpAddr, read: Read) -> BoxFuture<'_, Result<Response, RequestError>> {
        let secret = self.0.tokens.lock().dns.clone();
        Box::pin(async move {
            self.0.send(secret, &Call::Read { read, is_stale: true }).await.map_err(|why| match why
            {
                CallError::Denied(_) => Forbidden::Denied.into(),
                CallError::Rejected(_) | CallError::NoKeyspace | CallError::Unavailable(_) => {
                    Unavailable::NoLeader.into()
                }
            })
        })
    }
}
