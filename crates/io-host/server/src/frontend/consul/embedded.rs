//! Hosts the embedded Consul agent: connects it to the keyspace, and serves the requests addressed
//! to it.

use super::service::ConsulService;
use crate::auth::service::acls::remember_stored;
use crate::auth::service::consul::ConsulCaller;
use crate::auth::service::members;
use crate::error::ServerError;
use crate::os::process::files_max;
use crate::peer::question::ping_members;
use agent::{Call, CallError, Caller, Contact, Owner};
use agent_runtime::{AddressSource, Metrics, Runtime, Servers, Setup, Store};
use api::consul::{
    AclStep, Control, Departure, Description, Local, Reply, default_policy_warning, link, node_at,
};
use api::etcd::error::{Code, Status};
use base::NodeId;
use config::ServerConfig;
use consul::{Permit, Read, Rejection, Resource, Response, Secret};
use futures_util::future::BoxFuture;
use model::BadRequest;
use node::event::{Consistency, RequestError};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// How often the agent's address is synchronized with the member's address: before the member is
/// known, and afterwards.
const FIRST_INTERVAL: Duration = Duration::from_millis(50);
const ADDRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How often the keyspace and its ACLs are checked against the configuration files.
const INTERVAL: Duration = Duration::from_secs(5);

/// Opens the embedded agent, if this node serves the Consul API. This function blocks.
pub(crate) fn open_agent(
    config: &ServerConfig,
    store: &Store,
    metrics: &Metrics,
) -> Result<Option<Arc<Runtime>>, ServerError> {
    let setup = || Setup {
        node: node_at(&config.name.replace('\0', ""), ""),
        address_source: AddressSource::Configured,
        store: store.clone(),
        files: config.consul.files.clone(),
        files_max: files_max(),
        metrics: metrics.clone(),
    };
    let agent = (!config.consul.listen.is_empty()).then(|| Runtime::open(setup()));
    agent.transpose().map_err(ServerError::Agent)
}

impl Servers for ConsulService {
    fn call(&self, owner: Owner, call: Call) -> BoxFuture<'_, Result<Response, CallError>> {
        Box::pin(async move {
            if !self.setup.exists().await {
                return Err(CallError::NoKeyspace);
            }
            let reply = self.keyspace.call_for_agent(owner, call, &self.settings).await;
            link::decode(reply.status, reply.body)
        })
    }
}

impl ConsulService {
    /// Runs the agent.
    pub(super) async fn run_agent(&self) {
        tokio::select! {
            never = self.agent.run(self) => match never {},
            () = self.follow_member() => {}
            () = self.follow_files() => {}
        }
    }

    /// Keeps the agent's address in sync with the member's address.
    async fn follow_member(&self) {
        let me = self.dispatcher().header().member_id.0;
        loop {
            let members = self.keyspace.cluster().await.map(|it| it.members).unwrap_or_default();
            let Some(own) = members.iter().find(|it| it.id == me) else {
                sleep(FIRST_INTERVAL).await;
                continue;
            };
            if self.agent.inspect(|it| it.node().address != own.host) {
                self.agent.move_to(node_at(&self.node, &own.host));
                // The catalog rejects the agent's heartbeats until it has the new address.
                self.setup.catch_up().await;
            }
            sleep(ADDRESS_INTERVAL).await;
        }
    }

    /// Periodically reviews the ACLs. Also creates the keyspace once if the agent has configuration
    /// files, services or checks, since it then counts as a client.
    async fn follow_files(&self) {
        while self.agent.inspect(|it| it.node().address.is_empty()) {
            sleep(FIRST_INTERVAL).await;
        }
        let mut has_keyspace = false;
        let mut warning = None;
        loop {
            let figures = self.agent.inspect(agent::Agent::figures);
            if !has_keyspace && (self.agent.has_files() || figures.services + figures.checks > 0) {
                has_keyspace = self.setup.prepare(None).await.is_ok();
            }
            let now = self.review_acls().await;
            now.iter().filter(|_| now != warning).for_each(|text| warn!("{text}"));
            warning = now;
            sleep(INTERVAL).await;
        }
    }

    /// Sets up the ACLs and records them in the metadata. Returns a warning if their state needs
    /// attention. Failures are retried on the next call.
    async fn review_acls(&self) -> Option<String> {
        self.setup.exists().await.then_some(())?;
        let acls = &self.keyspace.acls;
        if let Ok(step @ AclStep::AwaitAdministrator) = acls.check().await {
            let rejection = step.rejection(&self.dispatcher().settings.admin_socket)?;
            return Some(format!(
                "rejecting Consul requests: {}",
                String::from_utf8_lossy(&rejection.body)
            ));
        }
        if remember_stored(self.dispatcher()).await && acls.is_open_by_default() {
            let warning = "the Consul keyspace has ACLs, but the cluster is open, so anyone can back it \
                 up or delete it; restart with acl.enabled or --consul-acl-default-policy to \
                 close the cluster, or with --open or TRIMARAN_OPEN=true to keep it open";
            return Some(warning.into());
        }
        self.settings.acl_default_policy?;
        let response = self.keyspace.look_up(Secret::of(""), Consistency::EVENTUAL).await.ok()?;
        default_policy_warning(&self.settings, &response)
    }

    /// Serves and audits an agent request from an authenticated caller.
    pub(super) async fn serve_local(&self, local: Local, caller: &ConsulCaller) -> Reply {
        let record = self.keyspace.audit_local(caller, &self.node, &local);
        let reply = self.perform(local, caller).await.unwrap_or_else(|reply| reply);
        if let Some(mut record) = record {
            match reply.status {
                200 => record.end(Ok(())),
                403 => record.end(Err(&Status::new(Code::PermissionDenied, "permission denied"))),
                _ => {
                    let text = String::from_utf8_lossy(&reply.body).into_owned();
                    record.end(Err(&Status::new(Code::Unknown, text)));
                }
            }
        }
        reply
    }

    async fn perform(&self, local: Local, caller: &ConsulCaller) -> Result<Reply, Reply> {
        // The keyspace may have just been created for this request, so let the agent retry
        // immediately.
        if self.agent.inspect(|it| matches!(it.contact(), Contact::Lost(CallError::NoKeyspace))) {
            self.agent.retry_now();
        }
        if caller.secret_text().is_none() && self.dispatcher().gate.requires_users() {
            self.check_user(&local, caller).await?;
        }
        let permit = self.permit(caller, local.writes());
        Ok(match local {
            Local::Describe(render) => {
                let cluster = Some(self.keyspace.cluster().await?);
                let has_meta = self.agent.inspect(|it| !it.node().meta.is_empty());
                let permit = if has_meta { permit.await.ok() } else { None };
                render(&self.agent.inspect(|it| Description::new(it, cluster, permit.as_ref())))
            }
            Local::Metrics(render) => {
                let permit = permit.await?;
                let cluster = Some(self.keyspace.cluster().await?);
                render(&self.agent.inspect(|it| Description::for_metrics(it, cluster, &permit))?)
            }
            Local::View(view) => self.agent.view(view, || self.permit(caller, false)).await?,
            Local::Update { id, outcome } => self.agent.update(&id, outcome, &permit.await?).await,
            Local::Change(change) => {
                // A user's login expires, so registrations made by a user are owned by the agent.
                let owner = caller.secret_text().map_or(Owner::Agent, |it| Owner::Token(it.into()));
                self.agent.change(change, Caller { permit: permit.await?, owner }).await
            }
            Local::Control(control) => {
                if !permit.await?.writes(Resource::Agent, &self.node) {
                    return Err(Rejection::Denied.into());
                }
                self.control(control).await?;
                Reply::done()
            }
        })
    }

    /// See [`Local::user_check`].
    async fn check_user(&self, local: &Local, caller: &ConsulCaller) -> Result<(), Reply> {
        let Some(read) = self.agent.inspect(|it| local.user_check(it)) else { return Ok(()) };
        match self.keyspace.read(caller, read, Consistency::LINEARIZABLE).await {
            Ok(served) => served.response.rejection().map_or(Ok(()), |it| Err(it.clone().into())),
            // The indirect effects of a user's requests are only limited from cluster version 4.
            Err(RequestError::Bad(BadRequest::NeedsUpgrade)) => Ok(()),
            Err(why) => Err(why.into()),
        }
    }

    /// Looks up the caller's permissions. Writes use the leader's copy of the rules if possible,
    /// but fall back to the local copy, because TTL checks must keep working without a leader.
    async fn permit(&self, caller: &ConsulCaller, writes: bool) -> Result<Permit, Reply> {
        self.check_expiry(caller).await?;
        let read = Read::OwnRights { node: self.node.clone(), writes };
        let fetch = |level| self.keyspace.read(caller, read.clone(), level);
        let is_heard = self.agent.inspect(|it| *it.contact() == Contact::Alive);
        let current = match writes && is_heard {
            true => tokio::time::timeout(Duration::from_secs(1), fetch(Consistency::LINEARIZABLE))
                .await
                .ok(),
            false => None,
        };
        let response = match current {
            Some(Ok(served)) => served.response,
            // The state machine checks the token itself, so this read does not need confirmed user
            // data.
            _ if caller.secret_text().is_some() => {
                self.keyspace.read_for_dns(caller, read.clone()).await?
            }
            _ => fetch(Consistency::EVENTUAL).await?.response,
        };
        match response.rejection() {
            Some(why) => Err(why.clone().into()),
            None => Ok(Permit::of(response.rows)),
        }
    }

    async fn control(&self, control: Control) -> Result<(), Reply> {
        let outcome = match control {
            Control::Reload => self.agent.reload().await.map(drop),
            // The embedded agent does not need an agent token.
            Control::SetAgentToken(_) => Ok(()),
            Control::SetDefaultToken(secret) => {
                self.agent.learn(|it| it.default_token = secret).await
            }
            Control::Join(address) => return self.keyspace.cluster().await?.confirm_join(&address),
            Control::Leave => return self.leave().await,
        };
        outcome.map_err(|why| Reply::error(500, why))
    }

    /// Checks that the other servers would keep a quorum if this one stopped. A server that has
    /// just hung is still considered alive for a while, so only servers that respond to a ping are
    /// counted.
    async fn check_stop(&self) -> Result<(), Reply> {
        let dispatcher = &self.keyspace.dispatcher;
        let me = dispatcher.header().member_id;
        let cluster = self.keyspace.cluster().await?;
        cluster.stop_if_safe(me.0)?;
        let mut others = members(dispatcher, Consistency::EVENTUAL).await?;
        others.retain(|other| {
            other.id != me && cluster.groups.iter().any(|it| it.available.contains(&other.id))
        });
        let suffice = |responded: &BTreeSet<NodeId>| {
            cluster.can_stop(me.0, |id| responded.contains(&NodeId(id)))
        };
        if !suffice(&ping_members(&dispatcher.peer_tls, &others, suffice).await) {
            let why = "Cannot leave the cluster: the other servers would have no quorum, because too \
                 few of them are responding. Retry the request, or stop this server with SIGTERM";
            return Err(Reply::error(500, why));
        }
        Ok(())
    }

    /// Leaves the cluster or stops the server. A node that is removed stops automatically.
    async fn leave(&self) -> Result<(), Reply> {
        let rejection = "This server cannot leave the cluster through the Consul API; use `trimaran member \
             remove`";
        let kept = self.servers_kept.ok_or_else(|| Reply::error(501, rejection))?;
        if self.keyspace.leave(kept).await? == Departure::Stop {
            // Announce the stop before pinging the others, so that if two servers leave at once, at
            // least one learns about the other.
            let request = self.keyspace.dispatcher.node_view().stop_requests.subscribe();
            self.check_stop().await?;
            std::mem::forget(request);
            self.agent.request_stop();
        }
        Ok(())
    }
}
