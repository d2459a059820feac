//! Access to the Consul keyspace. This module resolves a request's token and submits the request
//! with that token. It also contains the fixed set of operations that run with the node's own
//! permissions.

use super::acls::{AclKeeper, submit};
use super::setup::{KeyspaceSetup, MemberList};
use super::{CONSUL, members};
use crate::auth::audit::PendingAudit;
use crate::auth::call::{Authenticated, Call};
use crate::auth::dispatcher::Dispatcher;
use crate::os::clock;
use crate::transport::identity::Origin;
use agent::{Change, Owner};
use api::consul::{
    Cluster, ClusterMember, Control, Exchange, Holder, Local, Reply, Served, Settings, Step,
    TokenCheck, TokenStep, TokenlessAgents, Tokens, link,
};
use api::etcd::error::Status;
use consul::{
    Action, Command, DefaultPolicy, Op, Query, Read, Rejection, Secret, Service, Target, Verb,
};
use http::{HeaderMap, HeaderValue, Uri};
use metadata::member::{Presence, Role};
use model::Forbidden;
use model::contract::Command as _;
use node::event::{
    Body, Caller, Consistency, Member, Request, RequestError, Response, ServiceResponse,
};

use parking_lot::{Mutex, MutexGuard};
use std::net::{IpAddr, Ipv4Addr};

/// This node's handle to the Consul keyspace.
#[derive(Debug)]
pub(crate) struct ConsulKeyspace {
    pub(crate) dispatcher: Dispatcher,
    tokens: Mutex<Tokens>,
    tokenless: Mutex<TokenlessAgents>,
    pub(crate) acls: AclKeeper,
}

/// A caller of the Consul API. Only this module can set the caller's token, which overrides the
/// token in each query and command.
#[derive(Clone, Debug)]
pub(crate) struct ConsulCaller {
    call: Call,
    /// The caller's ACL token, or `None` if the caller is a Trimaran user.
    token: Option<CallerToken>,
}

#[derive(Clone, Debug)]
struct CallerToken {
    /// The secret as sent by the client. Empty for the anonymous token.
    text: String,
    secret: Secret,
    holder: Holder,
}

impl ConsulCaller {
    fn of_token(call: &Call, token: CallerToken) -> Self {
        let caller =
            token.holder.accessor.map(|it| Caller::Token { name: format!("token:{it}").into() });
        Self { call: call.by(caller.unwrap_or(Caller::Anonymous)), token: Some(token) }
    }

    pub(crate) const fn call(&self) -> &Call {
        &self.call
    }

    /// Returns the token's secret, which is empty for the anonymous token, or `None` if the caller
    /// is a user.
    pub(crate) fn secret_text(&self) -> Option<&str> {
        self.token.as_ref().map(|it| it.text.as_str())
    }

    /// Returns the default ACL policy that was seen when the token was looked up.
    pub(crate) fn default_policy(&self) -> Option<DefaultPolicy> {
        self.token.as_ref()?.holder.default_policy
    }

    /// Returns true if the caller's token is not known to grant any permission.
    pub(crate) fn has_no_rights(&self) -> bool {
        self.token.as_ref().is_some_and(|it| it.holder.has_no_rights())
    }

    fn secret(&self) -> Option<Secret> {
        self.token.as_ref().map(|it| it.secret)
    }
}

/// Returns true if the token with this secret may add a server.
///
/// A server receives all data, so `operator:write` is not enough. The token also needs `acl:write`,
/// with which its holder could grant itself access to that data anyway.
pub(crate) async fn may_add_server(dispatcher: &Dispatcher, secret: Secret) -> bool {
    let query = Query { token: Some(secret), read: Read::OwnToken };
    let request = Call::of_node(CONSUL.id()).read(query).with(Consistency::LINEARIZABLE);
    let Ok(served) = submit(dispatcher, request, 0).await else { return false };
    let response = Served::from(served).response;
    if response.rejection().is_some() {
        return false;
    }
    let permit = consul::Permit::of(response.rows);
    let is_valid = |it: &consul::Token| it.expires_ms().is_none_or(|at| clock::wall_ms() < at);
    permit.token().is_some_and(is_valid)
        && permit.writes(consul::Resource::Operator, "")
        && permit.writes(consul::Resource::Acl, "")
}

/// Returns the hashed secrets of all tokens, or none if they cannot be read.
pub(crate) async fn secrets(dispatcher: &Dispatcher) -> Vec<Secret> {
    let query = Query { token: None, read: Read::Tokens(None) };
    let request = Call::of_node(CONSUL.id()).read(query).with(Consistency::LINEARIZABLE);
    let Ok(served) = submit(dispatcher, request, 0).await else { return Vec::new() };
    Served::from(served).response.rows.iter().filter_map(|it| Some(it.token()?.secret)).collect()
}

impl ConsulKeyspace {
    pub(crate) fn new(dispatcher: Dispatcher) -> Self {
        Self {
            acls: AclKeeper::new(dispatcher.clone()),
            dispatcher,
            tokens: Mutex::default(),
            tokenless: Mutex::default(),
        }
    }

    pub(crate) fn tokenless(&self) -> MutexGuard<'_, TokenlessAgents> {
        self.tokenless.lock()
    }

    /// Identifies the caller of a request from cached token information. The result must be passed
    /// to [`Self::confirm`] before it is used.
    pub(crate) fn recognize(
        &self,
        origin: &Origin,
        headers: &HeaderMap,
        uri: &Uri,
    ) -> Result<ConsulCaller, Status> {
        let secret = api::consul::secret_in(uri.query(), |name| headers.get(name)?.to_str().ok());
        // If there is no token, a client certificate may identify the user.
        let call = if self.dispatcher.gate.requires_users()
            && (secret.is_empty() || api::consul::is_login_token(&secret))
        {
            let mut headers = headers.clone();
            headers.remove("authorization");
            match HeaderValue::from_str(&secret).ok().filter(|it| !it.is_empty()) {
                Some(token) => headers.insert("token", token),
                None => headers.remove("token"),
            };
            self.dispatcher.gate.authenticate(origin, &headers)?
        } else if secret.is_empty() && origin.is_administrator(headers) {
            Call::new(Caller::Administrator, origin, headers)?
        } else {
            Call::new(Caller::Anonymous, origin, headers)?
        };
        let call = call.about(CONSUL.id()).numbered(headers)?;
        Ok(if *call.caller() == Caller::Anonymous {
            self.holder_of(&call, secret)
        } else {
            ConsulCaller { call, token: None }
        })
    }

    /// Like [`Self::recognize`], for a caller that can only present a secret, such as a DNS client.
    pub(crate) fn recognize_secret(
        &self,
        from: IpAddr,
        secret: &str,
    ) -> Result<ConsulCaller, Status> {
        let call =
            Call::new(Caller::Anonymous, &Origin::plain(from, CONSUL.id()), &HeaderMap::new())?;
        Ok(self.holder_of(&call, secret.into()))
    }

    fn holder_of(&self, call: &Call, text: String) -> ConsulCaller {
        let secret = Secret::of(&text);
        let holder = self.tokens.lock().guess(&secret);
        ConsulCaller::of_token(call, CallerToken { text, secret, holder })
    }

    /// Validates the caller's token. If `writes` is true, also checks that the token has at least
    /// one write permission. A rejection is audited under the name `operation`.
    pub(crate) async fn confirm(
        &self,
        caller: &mut ConsulCaller,
        operation: &str,
        writes: bool,
    ) -> Result<(), RequestError> {
        let Some(token) = &caller.token else { return Ok(()) };
        let verdict = self.check(token.secret, writes).await;
        let holder = verdict.clone().unwrap_or_else(|_| self.tokens.lock().guess(&token.secret));
        if holder != token.holder {
            *caller = ConsulCaller::of_token(&caller.call, CallerToken { holder, ..token.clone() });
        }
        if let Err(why @ RequestError::Forbidden(_)) = verdict {
            self.dispatcher.gate.audit_rejection(&caller.call, operation, &why.into());
        }
        verdict.map(drop)
    }

    async fn check(&self, secret: Secret, writes: bool) -> Result<Holder, RequestError> {
        let requires_users = self.dispatcher.gate.requires_users();
        let check = TokenCheck {
            secret,
            writes,
            requires_users,
            now: clock::now(),
            wall_ms: clock::wall_ms(),
        };
        let mut step = self.tokens.lock().begin(&check);
        loop {
            let level = match step {
                TokenStep::Lookup(level) => level,
                TokenStep::Done(verdict) => return verdict,
            };
            let result = self.look_up(secret, level).await;
            step = self.tokens.lock().on_lookup(&check, level, result);
        }
    }

    /// Reads a token and its rules. This works even if the keyspace's ACLs have not been set up
    /// yet.
    pub(crate) async fn look_up(
        &self,
        secret: Secret,
        level: Consistency,
    ) -> Result<consul::Response, RequestError> {
        let query = Query { token: Some(secret), read: Read::OwnToken };
        let request = Call::of_node(CONSUL.id()).read(query).with(level);
        Ok(Served::from(submit(&self.dispatcher, request, 0).await?).response)
    }

    /// Performs a read with the caller's permissions.
    pub(crate) async fn read(
        &self,
        caller: &ConsulCaller,
        read: Read,
        level: Consistency,
    ) -> Result<Served, RequestError> {
        self.read_by(&caller.call, Query { token: caller.secret(), read }, level).await
    }

    /// Audits a read that was served with the result of the same caller's identical read.
    pub(crate) fn audit_shared_read(
        &self,
        caller: &ConsulCaller,
        read: Read,
        outcome: Result<(), RequestError>,
    ) {
        let request = caller.call.read(Query { token: caller.secret(), read });
        if let Some(mut record) = self.dispatcher.gate.begin_audit(&request) {
            record.end(outcome.map_err(Status::from).as_ref().copied());
        }
    }

    /// Submits a command of approximately `bytes` bytes with the caller's permissions. If the token
    /// has no write permission at all, the command is rejected before it reaches the log.
    pub(crate) async fn write(
        &self,
        caller: &ConsulCaller,
        command: Command,
        bytes: usize,
    ) -> Result<Served, RequestError> {
        if caller.token.as_ref().is_some_and(|it| !it.holder.access.write) {
            self.confirm(&mut caller.clone(), command.name(), true).await?;
        }
        self.write_by(&caller.call, Command { token: caller.secret(), ..command }, bytes).await
    }

    /// Reads from the local replica for a caller that [`Self::confirm`] has accepted.
    ///
    /// The state machine checks the token itself, so a read with a token runs as the node. It is
    /// not audited, and it succeeds even when users cannot be confirmed because there is no leader.
    pub(crate) async fn read_for_dns(
        &self,
        caller: &ConsulCaller,
        read: Read,
    ) -> Result<consul::Response, RequestError> {
        let secret = caller.secret().ok_or(Forbidden::Unauthenticated)?;
        let call = match caller.call.caller() {
            Caller::Token { .. } => Call::of_node(CONSUL.id()),
            _ => Call::of_node(CONSUL.id()).by(Caller::Anonymous),
        };
        let query = Query { token: Some(secret), read };
        self.read_by(&call, query, Consistency::EVENTUAL).await.map(|it| it.response)
    }

    /// Starts the audit record for a request that modifies the embedded agent, listing the catalog
    /// keys of the affected IDs. This is audited here because the agent's later calls do not
    /// identify the original caller.
    pub(crate) fn audit_local(
        &self,
        caller: &ConsulCaller,
        node: &str,
        local: &Local,
    ) -> Option<PendingAudit> {
        let audit = self.dispatcher.gate.audit()?;
        let whole_node = String::new();
        let (operation, ids) = match local {
            Local::Change(Change::Register(new)) => {
                let checks = new.checks.iter().map(|it| &it.check.id);
                ("Register", new.service.iter().map(|it| &it.id).chain(checks).collect())
            }
            Local::Change(Change::DeregisterService(id) | Change::DeregisterCheck(id)) => {
                ("Deregister", vec![id])
            }
            Local::Change(Change::Maintenance { service, .. }) => ("Maintenance", vec![service]),
            Local::Update { id, .. } => ("CheckUpdate", vec![id]),
            Local::Control(Control::Join(_)) => ("Join", vec![&whole_node]),
            Local::Control(Control::Leave) => ("Leave", vec![&whole_node]),
            Local::Control(Control::Reload) => ("Reload", vec![&whole_node]),
            Local::Control(Control::SetDefaultToken(_)) => ("SetDefaultToken", vec![&whole_node]),
            Local::Control(Control::SetAgentToken(_)) => ("SetAgentToken", vec![&whole_node]),
            _ => return None,
        };
        let write = |id: &String| {
            let row = Service { node: node.into(), id: id.clone(), ..Service::default() };
            Op { verb: Verb::Set, index: 0, target: Target::Service(row.into()) }
        };
        let action = Action::Txn { ops: ids.into_iter().map(write).collect(), wants_rows: false };
        let request = caller.call.request(Body::Write(Command::from(action).into()));
        let mut record = audit.record(&request)?;
        record.rename(operation, "");
        if matches!(local, Local::Control(_)) {
            record.log_always();
        }
        Some(record)
    }

    /// Executes a call from the embedded agent. A call with a token is authorized and audited like
    /// any other request with that token.
    pub(crate) async fn call_for_agent(
        &self,
        owner: Owner,
        call: agent::Call,
        settings: &Settings,
    ) -> Reply {
        let mut by = Call::of_node(CONSUL.id());
        let mut token = None;
        if let Owner::Token(secret) = owner {
            let Ok(mut caller) = self.recognize_secret(Ipv4Addr::LOCALHOST.into(), &secret) else {
                return Rejection::UnknownToken.into();
            };
            if let Err(why) = self.confirm(&mut caller, link::PATH, false).await {
                return why.into();
            }
            token = caller.secret();
            by = caller.call;
        }
        let (mut exchange, mut step) = match link::translate(call, token, settings) {
            Ok(call) => Exchange::begin(call),
            Err(reply) => return reply,
        };
        loop {
            step = match step {
                Step::Read { query, level } => {
                    exchange.on_result(self.read_by(&by, query, level).await)
                }
                Step::Write(command) => exchange.on_result(self.write_by(&by, *command, 0).await),
                Step::Reply(reply) => return reply,
                // An agent does not need response headers, and never makes blocking queries or
                // cluster management calls.
                Step::FindContact
                | Step::Wait(_)
                | Step::DescribeCluster
                | Step::RemoveServer(_) => exchange.on_contact(None),
            };
        }
    }

    async fn read_by(
        &self,
        call: &Call,
        query: Query,
        level: Consistency,
    ) -> Result<Served, RequestError> {
        let has_token = query.token.is_some();
        self.submit(call.read(query).with(level), has_token, 0).await
    }

    async fn write_by(
        &self,
        call: &Call,
        command: Command,
        bytes: usize,
    ) -> Result<Served, RequestError> {
        if matches!(command.action, Action::Bootstrap { .. } | Action::SetDefaultPolicy(_)) {
            return Ok(Box::pin(self.acls.change(call, command)).await?.into());
        }
        // The audit log records the IDs in a command, and deleting a token by its secret would
        // succeed without deleting anything.
        if let Some(id) = command.action.acl_id() {
            let query = Query { token: Some(Secret::of(&id.to_string())), read: Read::OwnToken };
            let node = Call::of_node(CONSUL.id());
            let lookup = submit(&self.dispatcher, node.read(query), 0);
            let mut served = Served::from(Box::pin(lookup).await?);
            let token = served.response.rows.first().and_then(|it| it.token());
            if token.is_some_and(|it| it.accessor != id) {
                let why = "the ID is the secret of a token; use its accessor ID".into();
                served.response = consul::Response::rejected(
                    served.response.revision,
                    consul::Rejection::Conflict(why),
                );
                return Ok(served);
            }
        }
        let has_token = command.token.is_some();
        self.submit(call.request(Body::Write(command.into())), has_token, bytes).await
    }

    /// Submits a request, checking the ACL state only if the request has a token. The permissions
    /// of users and of the node do not depend on the bootstrap or the default policy.
    async fn submit(
        &self,
        request: Authenticated<Request>,
        has_token: bool,
        bytes: usize,
    ) -> Result<Served, RequestError> {
        if has_token {
            return Ok(self.acls.submit_checked(request, bytes).await?.into());
        }
        Ok(submit(&self.dispatcher, request, bytes).await?.into())
    }

    /// Returns this node's view of the members, and of the keyspace's leader and voters.
    pub(crate) async fn cluster(&self) -> Result<Cluster, RequestError> {
        self.members_by(self.dispatcher.keyspace_status(CONSUL.id()).await.ok()).await
    }

    /// Builds the cluster description from the metadata and the given keyspace status.
    pub(super) async fn members_by(
        &self,
        status: Option<node::event::KeyspaceStatus>,
    ) -> Result<Cluster, RequestError> {
        let members = members(&self.dispatcher, Consistency::EVENTUAL).await?;
        let leader = status.as_ref().and_then(|it| it.leader).map(|it| it.0);
        let describe = |it: &Member| member(it, status.as_ref());
        let tokenless = self.tokenless().current(clock::now());
        let members = members.iter().filter_map(describe).collect();
        let groups = status.map(|it| it.groups).unwrap_or_default();
        Ok(Cluster { members, leader, groups, tokenless })
    }
}

/// Returns the setup for the Consul keyspace, which registers the members as instances of the
/// `consul` service.
pub(crate) fn setup(dispatcher: &Dispatcher) -> KeyspaceSetup {
    let list = MemberList {
        query: || Query::from(Cluster::registered()).into(),
        members: node::event::StateQuery::Members,
        update: |stored, members| {
            let (ServiceResponse::Consul(stored), Response::Members(members)) = (stored, members)
            else {
                return None;
            };
            let members = members.iter().filter_map(|it| member(it, None)).collect();
            let cluster = Cluster { members, ..Cluster::default() };
            let write = |action| Body::Write(Command::from(action).into());
            let update = || cluster.registration().map(write).into();
            (!cluster.is_registered(stored)).then(update)
        },
        interval: std::time::Duration::from_secs(5),
    };
    KeyspaceSetup::new(dispatcher, CONSUL, list)
}

fn member(member: &Member, status: Option<&node::event::KeyspaceStatus>) -> Option<ClusterMember> {
    let url: Uri = member.peer_urls.first().filter(|_| !member.name.is_empty())?.parse().ok()?;
    let is_voter = status.is_some_and(|it| it.voters.contains(&member.id));
    // A member whose heartbeats arrive may still be unreachable, for example after its address has
    // changed.
    let is_unreached = status.is_some_and(|it| it.unreached.contains(&member.id));
    Some(ClusterMember {
        id: member.id.0,
        name: member.name.replace('\0', ""),
        host: url.host()?.trim_matches(['[', ']']).into(),
        port: url.port_u16().unwrap_or(0),
        client_urls: member.client_urls.clone(),
        is_voter,
        is_present: member.is_up() && !is_unreached,
        is_ready: status.is_some_and(|it| !it.unready.contains(&member.id)),
        is_drained_voter: status.is_some_and(|it| it.drained_voters.contains(&member.id)),
        is_replaced: member.presence == Presence::Dead && member.role != Role::Voter && !is_voter,
    })
}
