//! Sends the requests that `client_core` uses to discover members and shards.

use crate::client::Client;
use crate::driver::{PROXIED, instant, now, rejecting_member};
use crate::error::Error;
use crate::members::pool::MemberSlot;
use client_core::{
    CallPlan, Discovery, DiscoveryAction, DiscoveryEvent, Interest, MemberListing, MemberProbe,
    Placement, ProbeResponse, Repeat, ShardLayout,
};
use proto::cause::RetryAdvice;
use proto::client::{ClusterClient, MaintenanceClient};
use proto::etcdserverpb::{MemberListRequest, StatusRequest};
use proto::trimaranpb::ListKeyspacesRequest;
use std::future::pending;
use std::sync::{Arc, OnceLock};
use tokio::sync::oneshot;
use tokio::time::{sleep_until, timeout};

/// A guard that keeps periodic member discovery running until it is dropped.
pub(crate) type Following = oneshot::Sender<()>;

impl Client {
    /// Returns the discovery interest of a key-value call, which needs the shard map.
    pub(crate) fn map_interest(&self) -> Interest<'_> {
        Interest { keyspace: Some(self.context.keyspace()), ..Interest::default() }
    }

    /// Runs a round of discovery in the background, if one is due.
    pub(crate) fn maybe_discover(&self, interest: Interest<'_>) {
        if !self.plain {
            let due = Discovery::if_due(now(), interest, &mut self.members.lock());
            drop(due.map(|discovery| self.spawn_discovery(discovery)));
        }
    }

    /// Starts periodic member discovery on behalf of a lease or watch.
    pub(crate) fn follow_members(&self) -> Option<Following> {
        (!self.plain).then(|| self.spawn_discovery(Discovery::follow(Interest::default())))
    }

    /// Returns the index of the shard that contains `key`, fetching the shard map if necessary.
    pub(crate) async fn shard_number(&self, key: &[u8]) -> Result<usize, Error> {
        self.maybe_discover(self.map_interest());
        let known =
            || self.members.lock().shard_number(self.context.keyspace(), self.shard_of(key));
        // The `default` keyspace has a single shard, so it needs no map.
        if !self.plain && self.context.name.is_some() && known().is_none() {
            self.discover(Discovery::once(self.map_interest()), pending::<()>()).await?;
        }
        Ok(known().unwrap_or_default())
    }

    fn spawn_discovery(&self, discovery: Discovery) -> Following {
        let (following, released) = oneshot::channel();
        let client = Self { timeouts: self.background_timeouts, ..self.clone() };
        tokio::spawn(async move {
            if let Some(start) = discovery.deadline().filter(|at| now() < *at) {
                sleep_until(instant(start)).await;
            }
            // Skip discovery if the application has dropped its client in the meantime.
            if Arc::strong_count(&client.members) > 1 {
                _ = client.discover(discovery, released).await;
            }
        });
        following
    }

    /// Runs `discovery`, and returns the first error from any of its requests.
    async fn discover(&self, discovery: Discovery, released: impl Future) -> Result<(), Error> {
        let first_error = &OnceLock::new();
        let perform = |action| async move {
            let response = match action {
                DiscoveryAction::List => self.list_members().await.map(DiscoveryEvent::Listed),
                DiscoveryAction::Map => self.fetch_layout().await.map(DiscoveryEvent::Mapped),
                DiscoveryAction::Probe(probe) => {
                    tokio::spawn(self.clone().probe(probe));
                    return None;
                }
                DiscoveryAction::ExtendToken(_) => return None,
            };
            Some(match response.inspect_err(|error| drop(first_error.set(error.clone()))) {
                Ok(event) => event,
                Err(Error::Rejected { cause, .. }) if cause.retry() == RetryAdvice::Later => {
                    DiscoveryEvent::Failed
                }
                Err(Error::Rejected { .. } | Error::Login { .. }) => DiscoveryEvent::Rejected,
                Err(_) => DiscoveryEvent::Failed,
            })
        };
        self.members.discover(discovery, released, perform).await;
        first_error.get().cloned().map_or(Ok(()), Err)
    }

    async fn list_members(&self) -> Result<MemberListing, Error> {
        let list = |connection| async {
            let request = MemberListRequest { linearizable: false };
            ClusterClient::new(connection).member_list(request).await
        };
        let plan = CallPlan::new(Placement::Sticky, Repeat::SlowRead);
        let served = self.run(plan, &self.context.metadata, &list).await?;
        // Ignore the members listed by a proxy. A call that bypassed the proxy would lose the
        // keyspace that the proxy selects.
        if served.value.metadata().contains_key(PROXIED) {
            return Ok(MemberListing::default());
        }
        Ok(MemberListing::new(served.value.into_inner(), Some(served.member.key)))
    }

    async fn fetch_layout(&self) -> Result<ShardLayout, Error> {
        let Some(name) = &self.context.name else {
            return Ok(ShardLayout::Single(self.send(StatusRequest {}).await?.response.leader));
        };
        // Try a serializable read first, because shards keep working while the metadata group has
        // no leader. Only that leader can confirm that a keyspace does not exist.
        for serializable in [true, false] {
            let request = ListKeyspacesRequest { serializable, lock_lifetimes: false };
            let listed = self.send(request).await?.keyspaces;
            if let Some(keyspace) = listed.into_iter().find(|it| it.name == *name) {
                return Ok(ShardLayout::Sharded(keyspace.into()));
            }
        }
        // The keyspace does not exist. The actual call will report the error.
        Ok(ShardLayout::Sharded(Box::default()))
    }

    async fn probe(self, probe: MemberProbe<MemberSlot>) {
        let request = async {
            let connection = self.context.metadata.on(probe.link.channel().await.ok()?);
            match MaintenanceClient::new(connection).status(StatusRequest {}).await {
                Ok(response) => {
                    Some(ProbeResponse::Member(response.into_inner().header?.member_id))
                }
                Err(status) => rejecting_member(&status).map(ProbeResponse::Rejection),
            }
        };
        let reply = timeout(self.timeouts.command, request).await.ok().flatten();
        self.members.lock().on_probed(probe, reply);
    }
}
