//! The way to Consul's keyspace: it finds out whose token a request has, and does what the node does with its own rights.

use super::CONSUL;
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::os::clock;
use crate::transport::identity::Origin;
use api::consul::{Cluster, ClusterMember};
use api::etcd::error::Status;
use base::KeyspaceId;
use base::consistency::Freshness;
use consul::{Action, Command, Grant, Query, Read, Refusal, Secret};
use http::{HeaderMap, HeaderValue, Uri};
use metadata::member::Presence;
use model::{BadRequest, Forbidden};
use node::event::{
    Body, Caller, Consistency, Member, RequestError, Response, ServiceResponse, StateQuery,
};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The bound on the tokens whose holders are remembered, and how often each is looked up again. The state checks the
/// token of every request, so an old entry only names the caller wrongly.
const HOLDERS_MAX: usize = 16_384;
const HOLDER_AGE_MAX: Duration = Duration::from_secs(1);

/// Consul's keyspace, as one node reaches it.
#[derive(Debug)]
pub(crate) struct ConsulKeyspace {
    pub(crate) dispatcher: Dispatcher,
    holders: Mutex<HashMap<[u8; 32], (Instant, Holder)>>,
}

/// What a token says about its caller.
#[derive(Clone, Debug)]
struct Holder {
    caller: Caller,
    /// The node that it names.
    node: Option<Arc<str>>,
    /// Whether it may write anything at all.
    writes: bool,
}

/// The caller while ACLs are not enabled.
const ANYBODY: Holder = Holder { caller: Caller::Anonymous, node: None, writes: true };

/// A caller of Consul's API.
#[derive(Clone, Debug)]
pub(crate) struct ConsulCaller {
    pub(crate) call: Call,
    /// The secret of its token, which is empty for the anonymous one; `None` for a user.
    pub(crate) secret: Option<String>,
    /// The node that its token names.
    pub(crate) node: Option<Arc<str>>,
}

impl ConsulKeyspace {
    pub(crate) fn new(dispatcher: Dispatcher) -> Self {
        Self { dispatcher, holders: Mutex::default() }
    }

    fn holders(&self) -> MutexGuard<'_, HashMap<[u8; 32], (Instant, Holder)>> {
        self.holders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The caller of a request, as far as this node remembers. Pass it to [`Self::confirm`] before using it.
    pub(crate) fn recognize(
        &self,
        origin: &Origin,
        headers: &HeaderMap,
        uri: &Uri,
    ) -> Result<ConsulCaller, Status> {
        let header =
            |name| headers.get(name).and_then(|it| it.to_str().ok()).filter(|it| !it.is_empty());
        // Trimaran's own clients send a token without a scheme. Basic credentials are meant for something in between.
        let authorization = header("authorization").and_then(|it| match it.split_once(' ') {
            Some((scheme, token)) => scheme.eq_ignore_ascii_case("bearer").then_some(token),
            None => Some(it),
        });
        let given = || {
            header("x-consul-token").or(authorization).or_else(|| header("token")).map(String::from)
        };
        let secret = uri.query().and_then(api::consul::token_in).or_else(given).unwrap_or_default();
        // The token of a user is a JSON Web Token. Without any token, a certificate may name one.
        let call =
            if self.dispatcher.requires_users() && (secret.is_empty() || secret.contains('.')) {
                let mut headers = headers.clone();
                headers.remove("authorization");
                match HeaderValue::from_str(&secret).ok().filter(|it| !it.is_empty()) {
                    Some(token) => headers.insert("token", token),
                    None => headers.remove("token"),
                };
                self.dispatcher.authenticate(origin, &headers)?
            } else {
                Call::new(Caller::Anonymous, origin, headers)?
            };
        let call = call.about(CONSUL.id()).numbered(headers)?;
        Ok(if *call.caller() == Caller::Anonymous {
            self.holder_of(call, secret)
        } else {
            ConsulCaller { call, secret: None, node: None }
        })
    }

    /// The same for a caller at this address that cannot show more than a secret, such as a DNS client.
    pub(crate) fn recognize_secret(
        &self,
        from: IpAddr,
        secret: &str,
    ) -> Result<ConsulCaller, Status> {
        let call =
            Call::new(Caller::Anonymous, &Origin::plain(from, CONSUL.id()), &HeaderMap::new())?;
        Ok(self.holder_of(call, secret.into()))
    }

    fn holder_of(&self, call: Call, secret: String) -> ConsulCaller {
        let known = self.holders().get(&Secret::of(&secret).0).map(|(_, holder)| holder.clone());
        let Holder { caller, node, .. } = known.unwrap_or(ANYBODY);
        ConsulCaller { call: call.by(caller), secret: Some(secret), node }
    }

    /// Looks up a caller's token, unless that was done a moment ago. A refusal is audited under the name `operation`.
    pub(crate) async fn confirm(
        &self,
        caller: &mut ConsulCaller,
        operation: &str,
    ) -> Result<(), RequestError> {
        let Some(secret) = caller.secret.as_deref().map(Secret::of) else { return Ok(()) };
        let known = self
            .holders()
            .get(&secret.0)
            .filter(|(at, _)| at.elapsed() < HOLDER_AGE_MAX)
            .map(|it| it.1.clone());
        let holder = match known
            .filter(|it| it.caller != Caller::Anonymous || !self.dispatcher.requires_users())
        {
            Some(holder) => holder,
            None => self.refresh(secret, caller.call.address(), operation).await?,
        };
        (caller.call, caller.node) = (caller.call.by(holder.caller), holder.node);
        Ok(())
    }

    async fn refresh(
        &self,
        secret: Secret,
        from: Option<IpAddr>,
        operation: &str,
    ) -> Result<Holder, RequestError> {
        // This node may not have applied a token that was made a moment ago.
        let mut found = self.look_up(secret, Consistency::EVENTUAL).await;
        if matches!(found, Err(RequestError::Forbidden(_))) {
            found = self.look_up(secret, Consistency::LINEARIZABLE).await;
        }
        let mut holders = self.holders();
        if let (Err(RequestError::Forbidden(why)), Some(from)) = (&found, from) {
            holders.remove(&secret.0);
            let why = if *why == Forbidden::TokenInvalid {
                Status::INVALID_TOKEN
            } else {
                Status::USER_EMPTY
            };
            self.dispatcher.audit_stranger(operation, from, &why);
        }
        let holder = found?;
        if holders.len() >= HOLDERS_MAX {
            holders.clear();
        }
        holders.insert(secret.0, (Instant::now(), holder.clone()));
        Ok(holder)
    }

    async fn look_up(&self, secret: Secret, level: Consistency) -> Result<Holder, RequestError> {
        let query = Query { token: Some(secret), read: Read::OwnToken };
        let response = match self.read(&Call::of_node(CONSUL.id()), query, level).await {
            Err(RequestError::Bad(BadRequest::NoSuchKeyspace)) => consul::Response::default(),
            other => other?.0,
        };
        match response.rows.first().and_then(|row| row.token()) {
            // Its timer may begin again after a restart, and then deletes it late.
            Some(token)
                if token.ttl_ms > 0
                    && token.created_ms.saturating_add(token.ttl_ms) <= clock::wall_ms() =>
            {
                Err(Forbidden::TokenInvalid.into())
            }
            Some(token) => {
                let caller = Caller::Token { name: format!("token:{}", token.accessor).into() };
                let mut rules =
                    response.rows.iter().filter_map(|row| row.policy()).flat_map(|it| &it.rules);
                let node = token.node_identities.first().map(|it| it.as_str().into());
                let writes = node.is_some()
                    || !token.service_identities.is_empty()
                    || rules.any(|it| it.grant == Grant::Write);
                Ok(Holder { caller, node, writes })
            }
            None if response.refusal() == Some(&Refusal::UnknownToken) => {
                Err(Forbidden::TokenInvalid.into())
            }
            // Without ACLs, the rule for all other clients holds.
            None if self.dispatcher.requires_users() => Err(Forbidden::Unauthenticated.into()),
            None => Ok(ANYBODY),
        }
    }

    /// Reads, and says how current the response is.
    pub(crate) async fn read(
        &self,
        call: &Call,
        query: Query,
        level: Consistency,
    ) -> Result<(consul::Response, Freshness), RequestError> {
        own(self.dispatcher.try_served(call.read(query).with(level), 0).await?)
    }

    /// Writes a command of about so many bytes. That of a token which may write nothing does not reach the log.
    pub(crate) async fn write(
        &self,
        call: &Call,
        command: Command,
        bytes: usize,
    ) -> Result<consul::Response, RequestError> {
        let cannot_write = |secret: &Secret| {
            self.holders().get(&secret.0).is_some_and(|(_, holder)| !holder.writes)
        };
        let (doubtful, request) =
            (command.token.filter(cannot_write), call.request(Body::Write(command.into())));
        if let Some(secret) = doubtful
            && !self.look_up(secret, Consistency::LINEARIZABLE).await?.writes
        {
            let record = self.dispatcher.audit().and_then(|audit| audit.record(&request));
            record.into_iter().for_each(|mut it| {
                it.end(Err(&Status::from(RequestError::from(Forbidden::Denied)).text))
            });
            return Err(Forbidden::Denied.into());
        }
        own(self.dispatcher.try_served(request, bytes).await?).map(|it| it.0)
    }

    /// Reads with the node's own rights. No client may get the response.
    pub(crate) async fn read_as_node(
        &self,
        read: Read,
        level: Consistency,
    ) -> Result<consul::Response, RequestError> {
        self.read(&Call::of_node(CONSUL.id()), read.into(), level).await.map(|it| it.0)
    }

    /// Reads this node's copy for a caller that [`Self::confirm`] has accepted. The state checks the token, so the
    /// holder of one is served as the node is: unaudited, and also while the users cannot be confirmed for lack of a
    /// leader.
    pub(crate) async fn read_for_dns(
        &self,
        caller: &ConsulCaller,
        read: Read,
    ) -> Result<consul::Response, RequestError> {
        let secret = caller.secret.as_deref().ok_or(Forbidden::Unauthenticated)?;
        let call = match caller.call.caller() {
            Caller::Token { .. } => Call::of_node(CONSUL.id()),
            _ => Call::of_node(CONSUL.id()).by(Caller::Anonymous),
        };
        let query = Query { token: Some(Secret::of(secret)), read };
        self.read(&call, query, Consistency::EVENTUAL).await.map(|it| it.0)
    }

    /// Writes what a node does by itself.
    pub(crate) async fn write_as_node(
        &self,
        action: Action,
    ) -> Result<consul::Response, RequestError> {
        self.write(&Call::of_node(CONSUL.id()), action.into(), 0).await
    }

    /// The members, and the leader and the voters of the keyspace, as this node knows them.
    pub(crate) async fn cluster(&self, level: Consistency) -> Result<Cluster, RequestError> {
        let request = Call::of_node(KeyspaceId::DEFAULT).read(StateQuery::Members).with(level);
        let Response::Members(members) = self.dispatcher.try_request(request, 0).await?.0 else {
            return Err(BadRequest::NoSuchKeyspace.into());
        };
        let status = self.dispatcher.keyspace_status(CONSUL.id()).await.ok();
        let (leader, voters) = status.map(|it| (it.leader, it.voters)).unwrap_or_default();
        let members = members.iter().filter_map(|it| member(it, &voters)).collect();
        Ok(Cluster { members, leader: leader.map(|it| it.0) })
    }

    /// Makes the members the instances of the service `consul`, unless they are.
    pub(crate) async fn publish_members(&self) -> Result<(), RequestError> {
        let listed =
            self.read_as_node(Read::Instances("consul".into()), Consistency::EVENTUAL).await?;
        let Action::Members(known) = self.cluster(Consistency::EVENTUAL).await?.registration()
        else {
            return Ok(());
        };
        let listed: Vec<_> = listed.instances().filter(|it| it.service.id == "consul").collect();
        let is_listed = |(node, port): &(consul::Node, u64)| {
            listed.iter().any(|it| {
                it.node.name.eq_ignore_ascii_case(&node.name)
                    && (&it.node.address, it.service.port) == (&node.address, *port)
            })
        };
        if listed.len() != known.len() || !known.iter().all(is_listed) {
            // This node's list may be the one that is old.
            self.write_as_node(self.cluster(Consistency::LINEARIZABLE).await?.registration())
                .await?;
        }
        Ok(())
    }
}

fn own(
    (response, freshness): (Response, Freshness),
) -> Result<(consul::Response, Freshness), RequestError> {
    match response {
        Response::Service(ServiceResponse::Consul(response)) => Ok((response, freshness)),
        _ => Err(BadRequest::NoSuchKeyspace.into()),
    }
}

fn member(member: &Member, voters: &[base::NodeId]) -> Option<ClusterMember> {
    let url: Uri = member.peer_urls.first().filter(|_| !member.name.is_empty())?.parse().ok()?;
    Some(ClusterMember {
        id: member.id.0,
        name: member.name.replace('\0', ""),
        host: url.host()?.trim_matches(['[', ']']).into(),
        port: url.port_u16().unwrap_or(0),
        is_voter: voters.contains(&member.id),
        is_present: !member.is_silent && member.presence != Presence::Dead,
    })
}
