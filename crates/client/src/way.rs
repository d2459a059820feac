//! Routes calls to shard leaders and refreshes the shard map in the background.

use crate::caller::Client;
use crate::error::Error;
use crate::map::{Map, Way};
use crate::pick::Slot;
use crate::stub::cluster_client::ClusterClient;
use crate::stub::maintenance_client::MaintenanceClient;
use api::etcd::wire::etcdserverpb::{MemberListRequest, StatusRequest};
use api::own::wire::{Keyspace, Partition as Parts};
use cluster::partition::Partition;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

impl Client {
    /// The best-effort route for a key, from the cache.
    pub(crate) fn way(&self, key: &[u8]) -> Way {
        self.known_way(key).unwrap_or_default()
    }

    /// The route for a key, fetching the map if needed. Writes need the shard because sequence numbers are per shard;
    /// watches need it because only its replicas can serve them.
    pub(crate) async fn sure_way(&self, key: &[u8]) -> Result<Way, Error> {
        match self.known_way(key) {
            Some(way) => Ok(way),
            // The keyspace `default` has one shard.
            None if self.plain || self.about.name.is_none() => Ok(Way::default()),
            None => Ok(self.learn().await?.way(key)),
        }
    }

    fn known_way(&self, key: &[u8]) -> Option<Way> {
        if self.plain {
            return None;
        }
        let (map, asks) = self.about.places.look();
        if asks {
            let client = self.clone();
            tokio::spawn(async move { client.learn().await.map(drop) });
        }
        map.map(|map| map.way(key))
    }

    async fn learn(&self) -> Result<Arc<Map>, Error> {
        let request = MemberListRequest { linearizable: false };
        let list = |line| async move { ClusterClient::new(line).member_list(request).await };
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
        let Some(name) = &self.about.name else {
            let leader = self.status().await?.leader;
            let map = Map { partition: Partition::default(), leaders: vec![reach(leader)] };
            return Ok(self.about.places.learn(map));
        };
        let all = self.keyspaces().await?.keyspaces;
        // If the keyspace does not exist, the call itself gets that error.
        let found = all.into_iter().find(|keyspace| keyspace.name == *name);
        let Keyspace { partition, shards, .. } = found.unwrap_or_default();
        let Parts { delimiter, depth } = partition.unwrap_or_default();
        let small = |number: u32| u8::try_from(number).unwrap_or_default();
        let partition = Partition { delimiter: small(delimiter), depth: small(depth) };
        let leaders = shards.iter().map(|shard| reach(shard.leader)).collect();
        Ok(self.about.places.learn(Map { partition, leaders }))
    }
}

/// Marks the endpoint as responsive if member `id` answers there.
async fn probe(id: u64, slot: Arc<Slot>, patience: Duration) {
    let asks = async {
        let channel = slot.channel().await.ok()?;
        MaintenanceClient::new(channel).status(StatusRequest {}).await.ok()
    };
    let answer = timeout(patience, asks).await.ok().flatten();
    let header = answer.and_then(|answer| answer.into_inner().header);
    slot.set_silent(header.is_none_or(|header| header.member_id != id));
}
