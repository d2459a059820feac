//! Orders the members for a call, and discovers members and shards in the background.

use crate::balance::{Balancer, Load, PROXIED, Policy, Repeat, Route, ShardMap, refusing_member};
use crate::client::Client;
use crate::error::Error;
use crate::members::metadata::CallMetadata;
use crate::members::pool::{ClientLifetime, MemberSlot};
use crate::members::shard_map::{KeyRoute, MemberMap};
use proto::client::ClusterClient;
use proto::client::MaintenanceClient;
use proto::etcdserverpb::{MemberListRequest, StatusRequest};
use proto::trimaranpb::ListKeyspacesRequest;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The pause after a client was not allowed to list the members.
const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// The member that an attempt is sent to.
#[derive(Clone, Debug)]
pub(crate) struct CallTarget {
    pub(crate) slot: Arc<MemberSlot>,
    pub(crate) role: Role,
}

/// Why a member is tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// It leads the shard.
    Leader,
    /// A policy has placed the call.
    Balanced,
    /// It is the configured endpoint at this position.
    Configured(usize),
    /// It was discovered.
    Other,
}

/// The members that the calls of a client can go to.
pub(crate) struct Members<'a>(pub(crate) &'a Client);

impl Route for Members<'_> {
    type Target = CallTarget;

    fn load(target: &CallTarget) -> &Load {
        &target.slot.load
    }

    fn name(target: &CallTarget) -> &str {
        &target.slot.name
    }

    fn balancer(&self) -> &Balancer {
        &self.0.endpoints.balancer
    }

    fn all(&self) -> Vec<CallTarget> {
        self.0.targets(None)
    }

    fn is_balanced(&self, target: &CallTarget) -> bool {
        target.role == Role::Balanced
    }

    fn suspect(&self, target: &CallTarget) {
        self.0.avoid(target);
    }
}

impl Client {
    /// The members to try first for a call on a key.
    pub(crate) fn key_targets(&self, route: KeyRoute, needs_leader: bool) -> Vec<CallTarget> {
        let now = Instant::now();
        let policy = match self.policy {
            Some(policy) => policy,
            None if !needs_leader && !self.plain => Policy::default(),
            None => {
                let leader = route.leader.filter(|it| it.load.is_available(now));
                return Vec::from_iter(leader.map(|slot| CallTarget { slot, role: Role::Leader }));
            }
        };
        let holders = match route.holders.iter().any(|it| it.load.is_available(now)) {
            true => &route.holders,
            false => self.endpoints.configured(),
        };
        let order = self.endpoints.balancer.order(policy, holders, now).into_iter();
        order.map(|slot| CallTarget { slot, role: Role::Balanced }).collect()
    }

    /// All members, each once: `leader`, the preferred endpoint, and the others at random.
    pub(crate) fn targets(&self, leader: Option<Arc<MemberSlot>>) -> Vec<CallTarget> {
        let mut targets =
            Vec::from_iter(leader.map(|slot| CallTarget { slot, role: Role::Leader }));
        let endpoints = &self.endpoints;
        let mut rest = if self.plain { endpoints.configured().to_vec() } else { endpoints.all() };
        rest.retain(|slot| !targets.iter().any(|target| Arc::ptr_eq(&target.slot, slot)));
        if rest.len() > 1 {
            rest = endpoints.balancer.order(Policy::Random, &rest, Instant::now());
            let preferred = Some(endpoints.preferred());
            rest.sort_by_key(|it| endpoints.number_of(it) != preferred || !it.load.is_healthy());
            rest.sort_by_key(|it| (it.is_silent(), it.is_suspect() || !it.load.is_healthy()));
        }
        targets.extend(rest.into_iter().map(|slot| {
            let role = endpoints.number_of(&slot).map_or(Role::Other, Role::Configured);
            CallTarget { slot, role }
        }));
        targets
    }

    /// Directs later calls to other members.
    pub(crate) fn avoid(&self, target: &CallTarget) {
        match target.role {
            // The discovered members come first until it answers again.
            Role::Configured(_) if self.endpoints.len() == 1 => target.slot.set_silent(true),
            Role::Configured(number) => self.endpoints.avoid(number),
            // Of many calls that fail together, only the first has the map fetched again.
            Role::Leader if !target.slot.is_silent() => {
                target.slot.set_silent(true);
                self.context.shard_map.invalidate();
            }
            Role::Other => target.slot.set_suspect(true),
            Role::Leader | Role::Balanced => {}
        }
    }

    /// The best-effort route for a key, from the cache.
    pub(crate) fn route(&self, key: &[u8]) -> KeyRoute {
        self.cached_route(key).unwrap_or_default()
    }

    /// The route for a key, fetching the map if needed. Writes need the shard because sequence numbers are per shard.
    pub(crate) async fn resolve_route(&self, key: &[u8]) -> Result<KeyRoute, Error> {
        let route = match self.cached_route(key) {
            Some(route) => route,
            // The keyspace `default` has one shard.
            None if self.plain || self.context.name.is_none() => KeyRoute::default(),
            None => self.route_in(&*self.fetch_map().await?, key),
        };
        Ok(KeyRoute { shard: self.shard.map_or(route.shard, |it| it.number), ..route })
    }

    fn route_in(&self, map: &MemberMap, key: &[u8]) -> KeyRoute {
        KeyRoute::of(self.shard.map_or_else(|| map.shard(key), |it| map.numbered(it.number)))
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
        map.map(|map| self.route_in(&map, key))
    }

    /// Lists the members in the background if that is due. A client that only renews or watches must learn of new members too.
    pub(crate) fn maybe_discover(&self, lifetime: ClientLifetime) {
        if !self.plain && self.endpoints.claim_discovery(lifetime) {
            let client = self.clone();
            tokio::spawn(async move {
                // Each refusal is a line in the member's audit log.
                if let Err(Error::Rejected { .. } | Error::Login { .. }) = client.discover().await {
                    client.endpoints.postpone_discovery(REFUSED_PAUSE);
                }
            });
        }
    }

    async fn fetch_map(&self) -> Result<Arc<MemberMap>, Error> {
        let members = self.discover().await?;
        let member = |id| members.get(&id).cloned();
        let Some(name) = &self.context.name else {
            let leader = member(self.send(StatusRequest {}).await?.response.leader);
            let map = ShardMap::single(leader, members.into_values().collect());
            return Ok(self.context.shard_map.store(map));
        };
        // A shard works without a leader of the metadata. Only that knows for sure that a keyspace does not exist.
        let mut found = None;
        for serializable in [true, false] {
            let listed =
                self.send(ListKeyspacesRequest { serializable, lock_lifetimes: false }).await?;
            found = listed.keyspaces.into_iter().find(|it| it.name == *name);
            if found.is_some() {
                break;
            }
        }
        // If the keyspace does not exist, the call itself gets that error.
        Ok(self.context.shard_map.store(ShardMap::of(&found.unwrap_or_default(), member)))
    }

    /// The voting members by id. There are none behind a proxy: a call that went past it would lose its keyspace.
    async fn discover(&self) -> Result<BTreeMap<u64, Arc<MemberSlot>>, Error> {
        let list = |connection| async {
            let request = MemberListRequest { linearizable: false };
            ClusterClient::new(connection).member_list(request).await
        };
        let plan = self.plan(Repeat::SlowRead, &self.context.metadata);
        let (response, source) = self.run(plan, Vec::new(), &list).await?;
        let is_direct = !response.metadata().contains_key(PROXIED);
        let list = response.into_inner();
        let voters = list.members.iter().filter(|member| is_direct && !member.is_learner);
        let members: BTreeMap<_, _> = voters
            .filter_map(|it| {
                Some((it.id, self.endpoints.at(self.endpoints.choose_url(&it.client_urls)?)?))
            })
            .collect();
        // An address may be unreachable from outside the cluster, or its member may be down, so no call uses it until a
        // probe succeeds.
        for (id, slot) in members.iter().filter(|(_, slot)| slot.is_silent()) {
            let metadata = self.context.metadata.clone();
            tokio::spawn(probe(*id, Arc::clone(slot), metadata, self.timeouts.command));
        }
        self.endpoints.postpone_discovery(Duration::ZERO);
        // The member that answered may be configured under another address. With both addresses, a call would time out twice if it hangs.
        let is_configured = matches!(source.role, Role::Configured(_));
        let configured = list.header.map(|it| it.member_id).filter(|_| is_configured);
        let others = members.iter().filter(|(id, _)| Some(**id) != configured);
        self.endpoints.set_members(others.map(|(_, slot)| Arc::clone(slot)).collect());
        Ok(members)
    }
}

/// Marks the endpoint as responsive if member `id` answers there.
async fn probe(id: u64, slot: Arc<MemberSlot>, metadata: CallMetadata, wait_max: Duration) {
    let member = async {
        let channel = slot.channel().await.ok()?;
        match MaintenanceClient::new(metadata.on(channel)).status(StatusRequest {}).await {
            Ok(response) => Some(response.into_inner().header?.member_id),
            Err(status) => refusing_member(&status),
        }
    };
    slot.set_silent(timeout(wait_max, member).await != Ok(Some(id)));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every renewal waited for it first, until a lock was lost.
    #[tokio::test]
    async fn the_only_configured_endpoint_comes_last_after_it_has_failed() {
        let client = Client::new(["http://127.0.0.1:1"]).expect("an address");
        let other = client.endpoints.at("http://127.0.0.1:2").expect("an address");
        other.set_silent(false);
        client.endpoints.set_members(vec![other]);
        let roles = || Vec::from_iter(client.targets(None).into_iter().map(|it| it.role));
        assert_eq!(roles(), [Role::Configured(0), Role::Other]);
        client.avoid(&client.targets(None).remove(0));
        assert_eq!(roles(), [Role::Other, Role::Configured(0)]);
    }

    #[tokio::test]
    async fn a_discovered_member_comes_last_after_it_has_failed_and_is_not_forgotten() {
        let client = Client::new(["http://127.0.0.1:1"]).expect("an address");
        let others = ["http://127.0.0.1:2", "http://127.0.0.1:3"];
        let others = others.map(|url| client.endpoints.at(url).expect("an address"));
        others.iter().for_each(|it| it.set_silent(false));
        client.endpoints.set_members(others.to_vec());
        client.avoid(&CallTarget { slot: Arc::clone(&others[0]), role: Role::Other });
        for _ in 0..20 {
            assert!(Arc::ptr_eq(&client.targets(None)[2].slot, &others[0]));
        }
    }
}
