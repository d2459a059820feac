//! Fetches the members and the shard map in the background.
//!
//! Any user may list them, but the proxy has no user. It asks in the name of a caller whose call has just succeeded or still runs.

use super::cluster::{Cluster, Placement, REFRESH_INTERVAL, REFUSED_PAUSE};
use super::head::{CONSUL_KEYSPACE, HAS_LEADER, Head, KEYSPACE};
use super::member::Member;
use super::retry::Plan;
use crate::bounds::DIAL_TIMEOUT;
use client::balance::{Failure, PROXIED, RETRY_TIME, Repeat, ShardMap, refusing_member};
use ingress::frame::encode;
use ingress::task;
use prost::Message;
use proto::etcdserverpb::{MemberListRequest, MemberListResponse, StatusRequest, StatusResponse};
use proto::trimaranpb::{KeyspacesResponse, ListKeyspacesRequest};
use std::convert::Infallible;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};
use tracing::{debug, info, warn};

const STATUS: &str = "/etcdserverpb.Maintenance/Status";

impl Cluster {
    /// Fetches the shard map of the call's keyspace if it is old.
    pub(crate) fn maybe_refresh(self: &Arc<Self>, head: &Head) {
        self.maybe_extend_token(head);
        if !self.claim_refresh(head) {
            return;
        }
        let cluster = Arc::clone(self);
        let head = head.sibling(STATUS);
        task::spawn(async move { cluster.try_refresh(head).await });
    }

    /// Refreshes the member list in a caller's name while its call is open. It acts only for a keyspace and a token that an earlier
    /// successful call has used, so an unauthenticated caller cannot fill those caches.
    pub(crate) async fn follow_members(&self, head: &Head) -> Infallible {
        let mut paused_until = Instant::now();
        loop {
            sleep(REFRESH_INTERVAL).await;
            if self.has_served(head) {
                self.maybe_extend_token(head);
                if paused_until <= Instant::now() && !self.refresh_if_due(head).await {
                    paused_until = Instant::now() + REFUSED_PAUSE;
                }
            }
        }
    }

    /// Keeps the members current until the cluster asks for a user.
    pub(crate) async fn follow_members_anonymously(&self, head: &Head) {
        while self.refresh_if_due(head).await {
            sleep(REFRESH_INTERVAL).await;
        }
    }

    /// Returns false if the caller is refused. The next one then need not wait.
    async fn refresh_if_due(&self, head: &Head) -> bool {
        let is_refused = self.claim_refresh(head) && !self.try_refresh(head.sibling(STATUS)).await;
        if is_refused {
            self.suspect_map(head);
        }
        !is_refused
    }

    /// Returns false if the caller may not list the members.
    async fn try_refresh(&self, mut head: Head) -> bool {
        head.headers.remove(HAS_LEADER);
        let Ok(Err(why)) = timeout(RETRY_TIME, self.refresh(&head)).await else { return true };
        debug!(why = why.message(), "cannot discover the members");
        let is_refused = matches!(
            why.code(),
            Code::Unauthenticated | Code::PermissionDenied | Code::InvalidArgument
        );
        // A Consul token is no user. Each refusal is a line in the member's audit log.
        if head.keyspace() == Some(&CONSUL_KEYSPACE) && why.code() != Code::Unavailable {
            self.postpone_refresh(&head);
        }
        !is_refused
    }

    /// Uses the call's auth token at every member, if that is due. A member lets a token expire that it does not see, so
    /// one that only the leader saw would fail at the next failover.
    fn maybe_extend_token(&self, head: &Head) {
        if head.token().is_some_and(|token| self.claim_extension(token)) {
            for member in self.members() {
                let head = head.sibling(STATUS);
                let status = async move { member.unary(&head, encode(&StatusRequest {})).await };
                task::spawn(timeout(RETRY_TIME, status));
            }
        }
    }

    async fn refresh(&self, head: &Head) -> Result<(), Status> {
        let request = MemberListRequest { linearizable: false };
        let list: MemberListResponse =
            self.ask(&head.sibling("/etcdserverpb.Cluster/MemberList"), request).await?;
        let voters = list.members.iter().filter(|it| !it.is_learner);
        let members = self.set_members(voters.map(|it| (it.id, &it.client_urls[..])));
        for (id, member) in members.iter().filter(|(_, it)| !it.is_verified.load(Relaxed)) {
            task::spawn(timeout(2 * DIAL_TIMEOUT, verify(*id, Arc::clone(member), head.clone())));
        }
        let member = |id| members.get(&id).cloned();
        let Some(name) = head.keyspace() else {
            let status: StatusResponse = self.ask(head, StatusRequest {}).await?;
            let holders = members.values().cloned().collect();
            self.store_map(head, ShardMap::single(member(status.leader), holders));
            if status.leader == 0 {
                self.suspect_map(head);
            }
            return Ok(());
        };
        let request = ListKeyspacesRequest { serializable: true, lock_lifetimes: false };
        let list: KeyspacesResponse =
            self.ask(&head.sibling("/trimaranpb.Keyspaces/List"), request).await?;
        match list.keyspaces.iter().find(|it| *name == it.name) {
            Some(keyspace) => self.store_map(head, ShardMap::of(keyspace, member)),
            None => {
                warn!(keyspace = name.to_str().ok(), "the cluster has no keyspace of this name")
            }
        }
        Ok(())
    }

    async fn ask<R: Message + Default>(
        &self,
        head: &Head,
        request: impl Message,
    ) -> Result<R, Status> {
        let plan = Plan::new(Placement::Spread, Repeat::Read);
        self.unary(head, plan, encode(&request)).await?.frame.decode()
    }
}

/// An advertised address may be unreachable from here, or be that of another machine.
async fn verify(id: u64, member: Arc<Member>, mut head: Head) -> Option<()> {
    // The keyspace may not exist yet.
    head.headers.remove(KEYSPACE);
    let found = match member.unary(&head, encode(&StatusRequest {})).await {
        Ok(reply) if reply.headers.contains_key(PROXIED) => return None,
        Ok(reply) => reply.frame.decode::<StatusResponse>().ok()?.header?.member_id,
        Err(Failure::Final(status)) => refusing_member(&status)?,
        Err(_) => return None,
    };
    if found == id && !member.is_verified.swap(true, Relaxed) {
        info!(url = member.url(), "discovered a member");
    }
    Some(())
}
