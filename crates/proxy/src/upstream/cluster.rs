//! Knows the members and the shards of the cluster, and orders the members for a call.

use super::head::Head;
use super::identity::{Followed, Shown, Survey};
use super::member::{Member, Traffic};
use crate::bounds::{DIAL_TIMEOUT, SHARD_MAPS_MAX, TOKENS_MAX};
use crate::config::{Config, ConfigError};
use crate::metrics::Metrics;
use client::Policy;
use client::balance::{Balancer, ShardMap};
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{FuturesUnordered, StreamExt};
use http::HeaderValue;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tls::Security;
use tokio::time::timeout;
use tracing::warn;

/// How often a shard map is fetched while calls succeed, and after one has failed.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(200);

/// The pause after a caller was not allowed to fetch a shard map.
pub(super) const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// How often an auth token in use is shown to every member.
const TOKEN_INTERVAL: Duration = Duration::from_secs(30);

/// The cluster behind the proxy.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) balancer: Balancer,
    pub(crate) metrics: Metrics,
    pub(crate) followed: Arc<Followed>,
    policy: Option<Policy>,
    security: Option<Arc<Security>>,
    configured: Vec<Arc<Member>>,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// The members that were discovered, and not configured.
    others: Vec<Arc<Member>>,
    /// By the keyspace's name.
    maps: HashMap<Option<HeaderValue>, CachedMap>,
    /// When each auth token, by its hash, was last used at every member.
    tokens: HashMap<u64, Instant>,
}

#[derive(Debug)]
struct CachedMap {
    map: Option<Arc<ShardMap<Member>>>,
    requested_at: Instant,
    is_suspect: bool,
}

/// Which member a call prefers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Placement {
    /// The leader of its shard.
    Leader,
    /// The leader, unless a policy is configured.
    Strong,
    /// The policy's choice among the members that hold its shard.
    Spread,
}

impl Cluster {
    pub(crate) fn new(config: &Config) -> Result<Arc<Self>, ConfigError> {
        let followed = Arc::<Followed>::default();
        let member = |url: &String| {
            let member = Member::new(url, config.upstream_tls.clone(), &followed);
            let member = member.ok_or_else(|| ConfigError::BadEndpoint(url.clone()))?;
            member.is_verified.store(true, Relaxed);
            Ok(Arc::new(member))
        };
        let configured = config.endpoints.iter().map(member).collect::<Result<Vec<_>, _>>()?;
        if configured.is_empty() {
            return Err(ConfigError::NoEndpoint);
        }
        let cluster = Arc::new(Self {
            followed,
            balancer: Balancer::default(),
            metrics: Metrics::default(),
            policy: config.policy,
            security: config.upstream_tls.clone(),
            configured,
            known: Mutex::default(),
        });
        _ = cluster.followed.cluster.set(Arc::<Self>::downgrade(&cluster));
        Ok(cluster)
    }

    /// Whether it is reached with TLS.
    pub(crate) fn is_secure(&self) -> bool {
        self.configured.iter().any(|it| it.is_secure())
    }

    /// Every member that may get calls.
    pub(crate) fn members(&self) -> Vec<Arc<Member>> {
        let known = self.known();
        self.configured.iter().chain(&known.others).filter(is_verified).cloned().collect()
    }

    /// Those members, and the addresses that are not verified.
    fn addresses(&self) -> Vec<Arc<Member>> {
        self.configured.iter().chain(&self.known().others).cloned().collect()
    }

    fn is_configured(&self, member: &Arc<Member>) -> bool {
        self.configured.iter().any(|it| Arc::ptr_eq(it, member))
    }

    /// The position of the shard of `key` in its keyspace; 0 while that is not known.
    pub(crate) fn shard_number(&self, head: &Head, key: &[u8]) -> usize {
        self.map(head).and_then(|map| Some(map.shard(key)?.number)).unwrap_or_default()
    }

    /// The leader for a call that prefers it, if it is known and not ejected.
    pub(crate) fn leader(
        &self,
        head: &Head,
        key: &[u8],
        placement: Placement,
    ) -> Option<Arc<Member>> {
        if placement == Placement::Spread || placement == Placement::Strong && self.policy.is_some()
        {
            return None;
        }
        let leader = self.map(head)?.shard(key)?.leader.clone();
        leader.filter(|it| is_verified(&it) && it.load.is_available(Instant::now()))
    }

    /// All members by the policy, beginning with those that hold the shard of `key`.
    pub(crate) fn order(&self, head: &Head, key: &[u8]) -> Vec<Arc<Member>> {
        let policy = self.policy.unwrap_or_default();
        let now = Instant::now();
        let map = self.map(head);
        let holders = map.as_ref().and_then(|map| map.shard(key)).map_or(&[][..], |it| &it.holders);
        let mut order = self.balancer.order(policy, holders.iter().filter(is_verified), now);
        let mut rest = self.members();
        rest.retain(|it| !order.iter().any(|holder| Arc::ptr_eq(holder, it)));
        if !rest.is_empty() {
            let policy = if order.is_empty() { policy } else { Policy::Random };
            order.extend(self.balancer.order(policy, &rest, now));
            order.sort_by_key(|it| !it.load.is_available(now));
        }
        order
    }

    /// Whether the caller should fetch the shard map of the call's keyspace.
    pub(super) fn claim_refresh(&self, head: &Head) -> bool {
        let name = head.keyspace().cloned();
        let now = Instant::now();
        let maps = &mut self.known().maps;
        if let Some(cached) = maps.get_mut(&name) {
            let is_urgent = cached.is_suspect || cached.map.is_none();
            let interval = if is_urgent { REFRESH_INTERVAL_MIN } else { REFRESH_INTERVAL };
            let is_due = now >= cached.requested_at + interval;
            if is_due {
                cached.requested_at = now;
                cached.is_suspect = false;
            }
            return is_due;
        }
        if maps.len() >= SHARD_MAPS_MAX {
            maps.clear();
        }
        maps.insert(name, CachedMap { map: None, requested_at: now, is_suspect: false });
        true
    }

    /// Whether calls have succeeded with this keyspace, and with this auth token if there is one.
    pub(super) fn has_served(&self, head: &Head) -> bool {
        let Known { maps, tokens, .. } = &*self.known();
        maps.contains_key(&head.keyspace().cloned())
            && head
                .token()
                .is_none_or(|token| tokens.contains_key(&tokens.hasher().hash_one(token)))
    }

    /// Whether the caller should use this auth token at every member.
    pub(super) fn claim_extension(&self, token: &HeaderValue) -> bool {
        let tokens = &mut self.known().tokens;
        let now = Instant::now();
        let key = tokens.hasher().hash_one(token);
        if tokens.len() >= TOKENS_MAX && !tokens.contains_key(&key) {
            tokens.retain(|_, extended| now < *extended + TOKEN_INTERVAL);
            if tokens.len() >= TOKENS_MAX / 2 {
                tokens.clear();
            }
        }
        let extended = tokens.entry(key).or_insert(now);
        let is_due = now >= *extended + TOKEN_INTERVAL;
        if is_due {
            *extended = now;
        }
        is_due
    }

    /// Whether most members have recently ended a watch because they had no leader.
    pub(crate) fn has_lost_leader(&self) -> bool {
        let members = self.members();
        2 * members.iter().filter(|it| it.was_leaderless()).count() > members.len()
    }

    /// Has the shard map fetched again soon, because a leader may have changed.
    pub(super) fn suspect_map(&self, head: &Head) {
        if let Some(cached) = self.known().maps.get_mut(&head.keyspace().cloned()) {
            cached.is_suspect = true;
        }
    }

    /// Has the shard map not fetched for a while.
    pub(super) fn postpone_refresh(&self, head: &Head) {
        if let Some(cached) = self.known().maps.get_mut(&head.keyspace().cloned()) {
            cached.requested_at = Instant::now() + REFUSED_PAUSE;
        }
    }

    pub(super) fn store_map(&self, head: &Head, map: ShardMap<Member>) {
        if let Some(cached) = self.known().maps.get_mut(&head.keyspace().cloned()) {
            cached.map = Some(Arc::new(map));
        }
    }

    /// Replaces the discovered members by those with these ids and client URLs. A proxy that was configured for TLS
    /// uses no URL without it.
    pub(crate) fn set_members<'a>(
        &self,
        listed: impl Iterator<Item = (u64, &'a [String])>,
    ) -> HashMap<u64, Arc<Member>> {
        let scheme = if self.is_secure() { "https://" } else { "http://" };
        let mut known = self.known();
        let resolve = |urls: &[String]| {
            let mut all = self.configured.iter().chain(&known.others);
            let found = all.find(|it| urls.iter().any(|url| url.trim_end_matches('/') == it.url()));
            found.cloned().or_else(|| {
                let url = urls.iter().find(|url| url.starts_with(scheme))?;
                Member::new(url, self.security.clone(), &self.followed).map(Arc::new)
            })
        };
        let members: HashMap<_, _> =
            listed.filter_map(|(id, urls)| Some((id, resolve(urls)?))).collect();
        known.others = members.values().filter(|it| !self.is_configured(it)).cloned().collect();
        members
    }

    fn map(&self, head: &Head) -> Option<Arc<ShardMap<Member>>> {
        self.known().maps.get(&head.keyspace().cloned())?.map.clone()
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Survey for Cluster {
    fn survey(&self) -> BoxFuture<'_, ()> {
        Box::pin(survey(self))
    }
}

async fn survey(cluster: &Cluster) {
    let Some(former) = cluster.followed.identity.get() else { return };
    let mut asked = FuturesUnordered::new();
    for member in cluster.addresses() {
        asked.push(async move {
            let ask = async {
                let connection = member.pooled(Traffic::Own).await.ok()?;
                connection.ask_identity().await.then_some(connection)
            };
            let connection = timeout(DIAL_TIMEOUT, ask).await.ok().flatten();
            (member, connection)
        });
    }
    let mut shown = Shown { configured_count: cluster.configured.len(), ..Shown::default() };
    while let Some((member, connection)) = asked.next().await {
        let identity = connection.as_ref().and_then(|it| it.identity.get());
        if identity == Some(former) {
            // A server that an agent only remembers may be the only way to its cluster.
            member.is_verified.store(true, Relaxed);
            shown.has_former = true;
            if cluster.configured.len() < 3 {
                return;
            }
        }
        if cluster.is_configured(&member) {
            shown.configured.extend(connection.map(|_| identity));
        } else if member.is_verified.load(Relaxed) || member.is_remembered.load(Relaxed) {
            shown.discovered.push(identity);
        }
    }
    let next = shown.successor_of(former);
    if next.is_none() {
        let asked = cluster.configured.iter().map(|it| it.serves_without_identity());
        let serves = FuturesUnordered::from_iter(asked).any(ready);
        if timeout(DIAL_TIMEOUT, serves).await != Ok(true) {
            return;
        }
    }
    if next != Some(former) {
        warn!(%former, ?next, "another cluster has taken the place of the servers; following it");
        cluster.followed.identity.set(next);
    }
}

fn is_verified(member: &&Arc<Member>) -> bool {
    member.is_verified.load(Relaxed)
}
