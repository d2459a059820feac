//! Sends the agent's own calls to the servers, with its tokens.

use crate::call::context::{Client, Shared};
use crate::upstream::head::{CONSUL_KEYSPACE, CONSUL_TOKEN, Head, KEYSPACE};
use crate::upstream::http::{HttpRequest, Refusal};
use crate::upstream::member::{Member, Traffic};
use agent::{Call, CallError, Owner};
use agent_runtime::dns::Source;
use agent_runtime::{Learned, Runtime, Servers};
use api::consul::{Settings, link};
use base::codec::Codec;
use client::driver::{Failure, instant, now};
use client_core::{
    CallFailure, CallPlan, Credentials, Discovery, DiscoveryAction, DiscoveryEvent, Interest,
    MemberListing, Placement, ProbeAnswer, Repeat, Target,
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

/// How long a server that is to be joined may take to respond.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The secrets of an agent's tokens. An empty one is not set.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Tokens {
    /// For requests without a token, and in place of the other two.
    pub default: String,
    /// For the agent's own node.
    pub agent: String,
    /// For DNS queries.
    pub dns: String,
    /// Lets a caller control the agent without asking a server.
    pub recovery: String,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tokens(..)")
    }
}

/// The agent's way to the servers.
#[derive(Debug)]
pub(super) struct Link {
    client: Client,
    path: PathAndQuery,
    pub(super) tokens: Mutex<Tokens>,
    /// The configured endpoints, or else the first one that was joined later.
    join: Mutex<Vec<String>>,
}

/// Reads for DNS queries.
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

    /// This secret, or else that of the default token.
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

    /// Makes a call with this token. It has no time limit of its own.
    pub(super) async fn send<T: Codec>(&self, secret: String, call: &Call) -> Result<T, CallError> {
        let head = &self.head(secret)?;
        let request = &self.request(call);
        let members = &self.client.shared.cluster.members;
        // A repetition does no harm: the state refuses an update that comes late.
        let plan = CallPlan::new(Placement::Sticky, Repeat::Urgent);
        let send = |member: Target<Member>, _| async move { attempt(&member, head, request).await };
        let served = members.call(plan, send).await.map_err(|failure| match failure {
            CallFailure::Unreachable { tried: why, .. } => CallError::Unavailable(why),
            CallFailure::Refused(status) | CallFailure::Unknown { status, .. } => {
                CallError::Unavailable(status.message().into())
            }
        })?;
        if matches!(call, Call::Heartbeat { .. }) {
            members.lock().heard_at = Some(now());
        }
        served.value
    }

    /// Uses the server at this URL from now on, if it responds and is of the cluster that the agent follows, if any.
    pub(super) async fn join(
        &self,
        url: String,
        node: &str,
        runtime: &Arc<Runtime>,
    ) -> Result<(), String> {
        let cluster = &self.client.shared.cluster;
        let member = Member::new(&url, cluster.security.clone(), &cluster.followed)
            .ok_or("the address is malformed")?;
        // The address gets no token of the agent before it has shown to be a server. A refusal shows that too.
        let mut head = self.head(String::new()).map_err(|why| why.text().to_owned())?;
        head.headers.remove(CONSUL_TOKEN);
        let request = self.request(&Call::Servers { node: node.into() });
        match timeout(JOIN_TIMEOUT, attempt::<link::Servers>(&member, &head, &request)).await {
            Ok(Ok(Ok(_) | Err(CallError::Denied(_)))) => {}
            Ok(Ok(Err(why))) => return Err(why.text().into()),
            Ok(Err(Failure::Unsent(why) | Failure::Handshake(why))) => return Err(why),
            Ok(Err(Failure::Declined(status))) => return Err(status.message().into()),
            Ok(Err(_)) | Err(_) => return Err("no server has responded".into()),
        }
        if self.join.lock().is_empty() {
            runtime.learn(|it| it.join = vec![url.clone()]).await?;
            self.join.lock().push(url);
        }
        cluster.members.lock().join(member);
        runtime.hurry();
        Ok(())
    }

    /// When a server has last answered a heartbeat, also with a refusal.
    pub(super) fn last_heard(&self) -> Option<Instant> {
        self.client.shared.cluster.members.lock().heard_at.map(|at| instant(at).into_std())
    }

    /// Keeps the list of the members current. etcd's call for that needs a user, which an agent is not.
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
            // With an identity, no call reaches a server of another cluster.
            let has_identity = cluster.followed.identity.get().is_some();
            cluster.spawn_probe(probe, async move {
                let own: link::Servers =
                    attempt(&member, &head.ok()?, &request).await.ok()?.ok()?;
                let ids = own.into_keys().collect();
                Some(if has_identity { ProbeAnswer::SameIdentity } else { ProbeAnswer::Lists(ids) })
            });
            None
        };
        let interest = Interest { credentials: Credentials::Agent, ..Interest::default() };
        cluster.members.discover(Discovery::follow(interest), pending::<()>(), perform).await;
        pending().await
    }

    /// Lists the members, and stores them for the next run.
    async fn list_members(
        &self,
        secret: String,
        call: &Call,
        runtime: &Arc<Runtime>,
    ) -> DiscoveryEvent {
        let voters = match self.send::<link::Servers>(secret, call).await {
            Ok(voters) => voters,
            Err(CallError::Unavailable(_)) => return DiscoveryEvent::Failed,
            Err(_) => return DiscoveryEvent::Refused,
        };
        let remember = |it: &mut Learned| {
            it.servers.clone_from(&voters);
            it.join.clone_from(&self.join.lock());
            it.cluster = self.client.shared.cluster.followed.identity.get();
        };
        if let Err(why) = runtime.learn(remember).await {
            warn!(why, "cannot save the list of the servers");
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

/// The inner error is a refusal that every server would give.
async fn attempt<T: Codec>(
    member: &Member,
    head: &Head,
    request: &HttpRequest,
) -> Result<Result<T, CallError>, Failure> {
    let answer = match member.request(Traffic::Own, head, request.clone()).await {
        Ok(reply) => link::decode(reply.status.as_u16(), reply.frame.bytes.clone()),
        Err(Failure::Declined(status) | Failure::Unknown(status) | Failure::Final(status)) => {
            match Refusal::of(&status) {
                Some(refusal) => link::decode(refusal.status.as_u16(), refusal.body.clone()),
                None => return Err(Failure::Unknown(status)),
            }
        }
        Err(failure) => return Err(failure),
    };
    match answer {
        Err(CallError::Unavailable(why)) => {
            Err(Failure::Declined(Cause::Declined.unavailable(why)))
        }
        answer => Ok(answer),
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
                CallError::Refused(_) | CallError::NoKeyspace | CallError::Unavailable(_) => {
                    Unavailable::NoLeader.into()
                }
            })
        })
    }
}
