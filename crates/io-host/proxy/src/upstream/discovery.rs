//! Sends the requests that `client_core` uses to discover the members and shard maps.
//!
//! Any user may list them, but the proxy has no user of its own. It borrows the credentials of a
//! caller whose call has just succeeded or is still running.

use super::cluster::Cluster;
use super::head::{CONSUL_KEYSPACE, HAS_LEADER, Head, KEYSPACE};
use super::member::Member;
use crate::bounds::DIAL_TIMEOUT;
use client::driver::{Failure, PROXIED, now, rejecting_member};
use client_core::{
    CallPlan, Credentials, DISCOVERY_INTERVAL, Discovery, DiscoveryAction, DiscoveryEvent,
    Interest, Link, MemberListing, MemberProbe, Placement, ProbeResponse, RETRY_TIME, Repeat,
    ShardLayout,
};
use ingress::frame::encode;
use ingress::task;
use prost::Message;
use proto::etcdserverpb::{MemberListRequest, StatusRequest, StatusResponse};
use proto::trimaranpb::{KeyspacesResponse, ListKeyspacesRequest};
use std::convert::Infallible;
use std::future::pending;
use std::hash::BuildHasher;
use std::sync::Arc;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};
use tracing::{debug, info, warn};

const STATUS: &str = "/etcdserverpb.Maintenance/Status";

impl Cluster {
    /// Starts a discovery round in the background after a successful call, if one is due.
    pub(crate) fn maybe_refresh(self: &Arc<Self>, head: &Head) {
        let due = Discovery::if_due(now(), self.interest(head), &mut self.members.lock());
        if let Some(discovery) = due {
            let cluster = Arc::clone(self);
            let head = head.sibling(STATUS);
            task::spawn(async move { cluster.discover(discovery, &head).await });
        }
    }

    /// Keeps the member list up to date with a caller's credentials for as long as its call is
    /// open.
    pub(crate) async fn follow_members(self: &Arc<Self>, head: &Head) -> Infallible {
        // Most calls finish before this delay, and never start discovery.
        sleep(DISCOVERY_INTERVAL).await;
        self.discover(Discovery::follow(self.interest(head)), head).await;
        pending().await
    }

    /// Keeps the member list up to date without credentials, until the cluster requires
    /// authentication.
    pub(crate) async fn follow_members_anonymously(self: &Arc<Self>, head: &Head) {
        let interest = Interest { credentials: Credentials::Anonymous, ..self.interest(head) };
        self.discover(Discovery::follow(interest), head).await;
    }

    /// Waits for the result of a probe in the background.
    pub(crate) fn spawn_probe(
        self: &Arc<Self>,
        probe: MemberProbe<Member>,
        response: impl Future<Output = Option<ProbeResponse>> + Send + 'static,
    ) {
        let cluster = Arc::clone(self);
        task::spawn(async move {
            let response = timeout(2 * DIAL_TIMEOUT, response).await.ok().flatten();
            let discovered = cluster.members.lock().on_probed(probe, response);
            for member in discovered {
                info!(url = member.url(), "discovered a member");
            }
        });
    }

    fn interest<'a>(&self, head: &'a Head) -> Interest<'a> {
        let keyspace = head.keyspace_name();
        // A Consul token does not identify a user, so if this caller is denied, the next one would
        // be too.
        let is_consul = keyspace == CONSUL_KEYSPACE.as_bytes();
        let credentials = if is_consul { Credentials::Common } else { Credentials::Borrowed };
        let token = head.token().map(|it| self.hasher.hash_one(it));
        Interest { keyspace: Some(keyspace), credentials, token, is_long_lived: false }
    }

    async fn discover(self: &Arc<Self>, discovery: Discovery, head: &Head) {
        let perform = |action| self.perform(action, head.sibling(STATUS));
        self.members.discover(discovery, pending::<()>(), perform).await;
    }

    async fn perform(
        self: &Arc<Self>,
        action: DiscoveryAction<Member>,
        mut head: Head,
    ) -> Option<DiscoveryEvent> {
        head.headers.remove(HAS_LEADER);
        let response = match action {
            DiscoveryAction::List => {
                let head = head.sibling("/etcdserverpb.Cluster/MemberList");
                let list = self.query(&head, MemberListRequest { linearizable: false }).await;
                list.map(|it| DiscoveryEvent::Listed(MemberListing::new(it, None)))
            }
            DiscoveryAction::Map => self.fetch_layout(&head).await,
            DiscoveryAction::Probe(probe) => {
                let reply = identify(Arc::clone(&probe.link), head);
                self.spawn_probe(probe, reply);
                return None;
            }
            DiscoveryAction::ExtendToken(member) => {
                task::spawn(timeout(RETRY_TIME, identify(member, head)));
                return None;
            }
        };
        Some(response.unwrap_or_else(|why| {
            debug!(why = why.message(), "failed to discover the members");
            match why.code() {
                Code::Unauthenticated | Code::PermissionDenied | Code::InvalidArgument => {
                    DiscoveryEvent::Rejected
                }
                Code::Unavailable => DiscoveryEvent::Failed,
                _ if head.keyspace() == Some(&CONSUL_KEYSPACE) => DiscoveryEvent::Rejected,
                _ => DiscoveryEvent::Failed,
            }
        }))
    }

    async fn fetch_layout(&self, head: &Head) -> Result<DiscoveryEvent, Status> {
        let Some(name) = head.keyspace() else {
            let status: StatusResponse = self.query(head, StatusRequest {}).await?;
            return Ok(DiscoveryEvent::Mapped(ShardLayout::Single(status.leader)));
        };
        let request = ListKeyspacesRequest { serializable: true, lock_lifetimes: false };
        let list: KeyspacesResponse =
            self.query(&head.sibling("/trimaranpb.Keyspaces/List"), request).await?;
        let Some(keyspace) = list.keyspaces.into_iter().find(|it| *name == it.name) else {
            warn!(keyspace = name.to_str().ok(), "keyspace not found in the cluster");
            return Ok(DiscoveryEvent::Failed);
        };
        Ok(DiscoveryEvent::Mapped(ShardLayout::Sharded(keyspace.into())))
    }

    async fn query<R: Message + Default>(
        &self,
        head: &Head,
        request: impl Message,
    ) -> Result<R, Status> {
        let plan = CallPlan::new(Placement::Spread, Repeat::Read);
        self.unary(head, plan, encode(&request)).await?.frame.decode()
    }
}

/// Asks the server at this address for its member ID. Returns `None` if the server is another
/// proxy.
async fn identify(member: Arc<Member>, mut head: Head) -> Option<ProbeResponse> {
    // The keyspace may not exist yet.
    head.headers.remove(KEYSPACE);
    match member.unary(&head, encode(&StatusRequest {})).await {
        Ok(reply) if !reply.headers.contains_key(PROXIED) => Some(ProbeResponse::Member(
            reply.frame.decode::<StatusResponse>().ok()?.header?.member_id,
        )),
        Err(Failure::Final(status)) => rejecting_member(&status).map(ProbeResponse::Rejection),
        _ => None,
    }
}
