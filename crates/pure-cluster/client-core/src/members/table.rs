//! Holds the member table shared by all calls of a client, and orders its members.
//!
//! A configured address is never removed. A discovered address receives calls only after a probe
//! has verified it. A member that fails moves down the order but stays in it, because it may be the
//! only remaining route to the cluster.

use super::balancer::{Balancer, Candidate, ExtraAttempts};
use super::cache::DiscoveryCache;
use super::load::{Load, LoadReport};
use super::member::{ChosenAs, Link, MemberEntry, MemberKey, MemberState, Target};
use super::policy::Policy;
use super::shards::ShardChoice;
use super::v1::Recall;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::{Time, mutant};
use core::time::Duration;

/// How long to avoid opening watches on a member that had no leader. The member would accept the
/// watch and then deliver nothing for several seconds.
const LEADERLESS_MEMORY: Duration = Duration::from_secs(5);

/// The role of a client, which determines how it routes and retries calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Profile {
    /// The client makes calls for its own process, which may exit after a single call. It sticks to
    /// one endpoint, times out slow attempts itself, and keeps retrying during an election.
    Library {
        /// The timeout for one call.
        timeout: Duration,
        /// The timeout for opening a connection.
        dial: Duration,
    },
    /// The client forwards the calls of other clients, whose deadlines it does not know. It
    /// balances calls, hedges slow attempts, and returns the error once every member has rejected a
    /// call.
    Proxy,
}

/// A client's view of the members and shards of a cluster.
#[derive(Debug)]
pub struct Members<L> {
    pub(crate) profile: Profile,
    pub(crate) policy: Option<Policy>,
    pub(crate) entries: BTreeMap<MemberKey, MemberEntry<L>>,
    /// The number of configured addresses. They have the lowest keys.
    pub(crate) configured: usize,
    pub(super) next_key: MemberKey,
    /// The voters from the last member list, keyed by ID. The value is `None` if the voter has no
    /// usable address.
    pub(crate) listed: BTreeMap<u64, Option<MemberKey>>,
    /// The advertised address of a member that is configured under a different address. If a round
    /// included both, a call would time out twice when that member hangs.
    pub(super) alias: Option<MemberKey>,
    /// The member to use for calls that are not routed by shard or policy. It only changes on
    /// failure, so a dead member costs one failed attempt in total rather than one per call.
    preferred: Option<MemberKey>,
    pub(crate) balancer: Balancer,
    pub(crate) cache: DiscoveryCache,
    pub(super) recall: Recall,
    /// When a server last responded to the agent's heartbeat, even if it rejected it.
    pub heard_at: Option<Time>,
}

impl<L: Link> Members<L> {
    /// Creates the table from the configured endpoints. Given the same seed and events, it makes
    /// the same choices.
    #[must_use]
    pub fn new(
        now: Time,
        endpoints: Vec<L>,
        profile: Profile,
        policy: Option<Policy>,
        seed: u64,
    ) -> Self {
        let entries =
            endpoints.into_iter().map(|link| MemberEntry::new(link, MemberState::Serving));
        let entries: BTreeMap<_, _> = (0..).map(MemberKey).zip(entries).collect();
        Self {
            profile,
            policy,
            configured: entries.len(),
            next_key: MemberKey(entries.len()),
            entries,
            listed: BTreeMap::new(),
            alias: None,
            // All agents of a cluster have the same server list, so they must not all start with
            // the first server.
            preferred: (profile != Profile::Proxy).then_some(MemberKey(0)),
            balancer: Balancer::new(seed),
            cache: DiscoveryCache::new(now),
            recall: Recall::default(),
            heard_at: None,
        }
    }

    /// Returns the links of all members that are eligible for calls.
    pub fn links(&self) -> impl Iterator<Item = &Arc<L>> {
        self.trusted().map(|it| &it.link)
    }

    /// Returns the URL and statistics of each member that is eligible for calls.
    pub fn reports(&self) -> impl Iterator<Item = (&str, LoadReport)> {
        self.trusted().map(|it| (it.link.url(), it.load.report()))
    }

    /// Returns the retry and hedging counters.
    #[must_use]
    pub const fn extra_attempts(&self) -> ExtraAttempts {
        self.balancer.extra
    }

    /// Returns the index of a shard in its keyspace, or `None` if the shard map has not been
    /// fetched yet.
    #[must_use]
    pub fn shard_number(&self, keyspace: &[u8], shard: ShardChoice<'_>) -> Option<usize> {
        Some(self.cache.map(keyspace)?.number(shard))
    }

    /// Records that a stream from this member has broken.
    pub fn on_stream_broken(&mut self, key: MemberKey) {
        self.set_state(key, MemberState::Failing);
    }

    /// Records that this member ended a watch because it had no leader.
    pub fn on_leaderless(&mut self, now: Time, key: MemberKey) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.leaderless_until = now + LEADERLESS_MEMORY;
        }
    }

    /// Returns true if a majority of the members recently ended a watch because they had no leader.
    #[must_use]
    pub fn has_lost_leader(&self, now: Time) -> bool {
        2 * self.trusted().filter(|it| now < it.leaderless_until).count() > self.trusted().count()
    }

    /// Returns true if this member recently had no leader while most other members did have one.
    #[must_use]
    pub fn is_cut_off(&self, now: Time, key: MemberKey) -> bool {
        self.entries.get(&key).is_some_and(|it| now < it.leaderless_until)
            && !self.has_lost_leader(now)
    }

    fn trusted(&self) -> impl Iterator<Item = &MemberEntry<L>> {
        self.entries.values().filter(|it| it.is_trusted())
    }

    pub(crate) const fn is_configured(&self, key: MemberKey) -> bool {
        key.0 < self.configured
    }

    /// Returns true if more than one member is eligible for calls.
    pub(crate) fn has_choice(&self) -> bool {
        self.entries.iter().filter(|(key, it)| it.is_trusted() && Some(**key) != self.alias).count()
            > 1
    }

    /// Returns the member's load, or `None` if discovery has removed the member. This can happen
    /// during an attempt.
    pub(crate) fn load(&mut self, key: MemberKey) -> Option<&mut Load> {
        self.entries.get_mut(&key).map(|it| &mut it.load)
    }

    pub(crate) fn is_healthy(&self, key: MemberKey) -> bool {
        self.entries.get(&key).is_some_and(|it| it.load.is_healthy())
    }

    pub(crate) fn is_available(&self, now: Time, key: MemberKey) -> bool {
        self.entries.get(&key).is_some_and(|it| it.is_trusted() && it.load.is_available(now))
    }

    /// Updates the state of a trusted address after an attempt. Only a probe can make an address
    /// trusted.
    pub(crate) fn set_state(&mut self, key: MemberKey, state: MemberState) {
        if let Some(entry) = self.entries.get_mut(&key).filter(|it| it.is_trusted()) {
            entry.state = state;
        }
    }

    /// Makes a member that has responded the preferred one. The client library only ever prefers
    /// the endpoints that its user configured.
    pub(crate) fn prefer(&mut self, key: MemberKey) {
        if self.profile == Profile::Proxy || self.is_configured(key) {
            self.preferred = Some(key);
        }
    }

    /// Returns the trusted members that match `wanted`, in the order chosen by `policy`.
    pub(crate) fn order(
        &mut self,
        now: Time,
        policy: Policy,
        reason: ChosenAs,
        wanted: impl Fn(MemberKey, MemberState) -> bool,
    ) -> Vec<Target<L>> {
        let mut candidates = Vec::with_capacity(self.entries.len());
        for (key, entry) in &mut self.entries {
            if entry.is_trusted() && wanted(*key, entry.state) {
                candidates
                    .push(Candidate::new(entry.target(*key, reason), entry.load.consider(now)));
            }
        }
        self.balancer.order(policy, candidates)
    }

    /// Returns the members sorted by state, with the preferred member first. Ties are broken at
    /// random, so that clients with the same endpoint list spread out over the surviving members.
    pub(crate) fn sticky_order(&mut self, now: Time, is_plain: bool) -> Vec<Target<L>> {
        let end = if is_plain { MemberKey(self.configured) } else { self.next_key };
        let alias = self.alias;
        let mut order = self
            .order(now, Policy::Random, ChosenAs::Any, |key, _| key < end && Some(key) != alias);
        if self.profile != Profile::Proxy {
            order.sort_by_key(|it| !self.is_configured(it.key));
        }
        order.sort_by_key(|it| Some(it.key) != self.preferred);
        order.sort_by_key(|it| !self.is_healthy(it.key));
        if mutant!(HungEndpointStaysFirst, true, self.configured > 1) {
            order.sort_by_key(|it| self.entries.get(&it.key).map(|entry| entry.state));
        }
        order
    }
}
