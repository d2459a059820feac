//! Routes calls to shard leaders and refreshes the shard map in the background.

use crate::client::Client;
use crate::error::Error;
use crate::members::pool::MemberSlot;
use crate::members::shard_map::{KeyRoute, LeaderMap};
use cluster::partition::Partition;
use proto::client::cluster_client::ClusterClient;
use proto::client::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{MemberListRequest, StatusRequest};
use proto::trimaranpb::{Keyspace, Partition as Parts};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

impl Client {
    /// The best-effort route for a key, from the cache.
    pub(crate) fn route(&self, key: &[u8]) -> KeyRoute {
        self.cached_route(key).unwrap_or_default()
    }

    /// The route for a key, fetching the map if needed. Writes need the shard because sequence numbers are per shard;
    /// watches need it because only its replicas can serve them.
    pub(crate) async fn resolve_route(&self, key: &[u8]) -> Result<KeyRoute, Error> {
        match self.cached_route(key) {
            Some(route) => Ok(route),
            // The keyspace `default` has one shard.
            None if self.plain || self.context.name.is_none() => Ok(KeyRoute::default()),
            None => Ok(self.fetch_map().await?.route(key)),
        }
    }

    fn cached_route(&self, key: &[u8]) -> Option<KeyRoute> {
        if self.plain {
            return None;
        }
        let (map, needs_refresh) = self.context.shard_map.lookup();
        if needs_refresh {
            let client = self.clone();
            tokio::spawn(async move { client.fetch_map().await.map(drop) });
        }
        map.map(|map| map.route(key))
    }

    async fn fetch_map(&self) -> Result<Arc<LeaderMap>, Error> {
        let request = MemberListRequest { linearizable: false };
        let list =
            |connection| async move { ClusterClient::new(connection).member_list(request).await };
        let members = self.read(list).await?.members;
        let reach = |id: u64| {
            let member = members.iter().find(|member| member.id == id)?;
            let slot = self.endpoints.at(member.client_urls.first()?)?;
            if slot.is_silent() {
                // The address may be unreachable from outside the cluster, or the leader may be down, so no call uses
                // it until a probe succeeds.
                tokio::spawn(probe(id, Arc::clone(&slot), self.timeouts.command));
            }
            Some(slot)
        };
        let Some(name) = &self.context.name else {
            let leader = self.status().await?.leader;
            let map = LeaderMap { partition: Partition::default(), leaders: vec![reach(leader)] };
            return Ok(self.context.shard_map.store(map));
        };
        let all = self.keyspaces().await?.keyspaces;
        // If the keyspace does not exist, the call itself gets that error.
        let found = all.into_iter().find(|keyspace| keyspace.name == *name);
        let Keyspace { partition, shards, .. } = found.unwrap_or_default();
        let Parts { delimiter, depth } = partition.unwrap_or_default();
        let small = |number: u32| u8::try_from(number).unwrap_or_default();
        let partition = Partition { delimiter: small(delimiter), depth: small(depth) };
        let leaders = shards.iter().map(|shard| reach(shard.leader)).collect();
        Ok(self.context.shard_map.store(LeaderMap { partition, leaders }))
    }
}

/// Marks the endpoint as responsive if member `id` answers there.
async fn probe(id: u64, slot: Arc<MemberSlot>, wait_max: Duration) {
    let status = async {
        let channel = slot.channel().await.ok()?;
        MaintenanceClient::new(channel).status(StatusRequest {}).await.ok()
    };
    let response = timeout(wait_max, status).await.ok().flatten();
    let header = response.and_then(|response| response.into_inner().header);
    slot.set_silent(header.is_none_or(|header| header.member_id != id));
}
