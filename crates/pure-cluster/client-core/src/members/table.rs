//! Holds the members that all calls of a client share, and orders them.
//!
//! A configured address is never forgotten. A discovered one gets calls only after a probe has verified it. A member
//! that fails comes later in the order but stays in it, because it may be the last way to the cluster.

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

/// For how long a member that had no leader gets no new watch. It would take one, and stay silent for seconds.
const LEADERLESS_MEMORY: Duration = Duration::from_secs(5);

/// Whose calls a client makes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Profile {
    /// Those of its own program, which may exit after one. It stays with one endpoint, ends late attempts itself, and
    /// goes on through an election.
    Library {
        /// The time for one call.
        timeout: Duration,
        /// The time for a connection.
        dial: Duration,
    },
    /// Those of others, whose deadlines it does not know. It spreads calls, hedges late attempts, and passes on a round
    /// of refusals.
    Proxy,
}

/// The members and the shards of one cluster, as one client knows them.
#[derive(Debug)]
pub struct Members<L> {
    pub(crate) profile: Profile,
    pub(crate) policy: Option<Policy>,
    pub(crate) entries: BTreeMap<MemberKey, MemberEntry<L>>,
    /// The number of configured addresses. They have the lowest keys.
    pub(crate) configured: usize,
    pub(super) next_key: MemberKey,
    /// The voters of the last listing by id, each with its address if that is usable.
    pub(crate) listed: BTreeMap<u64, Option<MemberKey>>,
    /// The advertised address of a member that is configured under another one. With both in a round, a call would time
    /// out twice if that member hangs.
    pub(super) alias: Option<MemberKey>,
    /// The member for calls that no shard or policy places. It changes only on failure, so a dead member costs one
    /// attempt instead of one for each call.
    preferred: Option<MemberKey>,
    pub(crate) balancer: Balancer,
    pub(crate) cache: DiscoveryCache,
    pub(super) recall: Recall,
    /// When a server has last answered an agent's heartbeat, also with a refusal.
    pub heard_at: Option<Time>,
}

impl<L: Link> Members<L> {
    /// The same seed and the same events give the same choices.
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
            // The agents of a cluster have the same list, and must spread over it.
            preferred: (profile != Profile::Proxy).then_some(MemberKey(0)),
            balancer: Balancer::new(seed),
            cache: DiscoveryCache::new(now),
            recall: Recall::default(),
            heard_at: None,
        }
    }

    /// Every member that may get calls.
    pub fn links(&self) -> impl Iterator<Item = &Arc<L>> {
        self.trusted().map(|it| &it.link)
    }

    /// The figures of those members, by their URLs.
    pub fn reports(&self) -> impl Iterator<Item = (&str, LoadReport)> {
        self.trusted().map(|it| (it.link.url(), it.load.report()))
    }

    /// The attempts so far beyond the first of each call.
    #[must_use]
    pub const fn extra_attempts(&self) -> ExtraAttempts {
        self.balancer.extra
    }

    /// The position of a shard in its keyspace; `None` while the keyspace has no map.
    #[must_use]
    pub fn shard_number(&self, keyspace: &[u8], shard: ShardChoice<'_>) -> Option<usize> {
        Some(self.cache.map(keyspace)?.number(shard))
    }

    /// Records that a stream from this member has broken.
    pub fn on_stream_broken(&mut self, key: MemberKey) {
        self.set_state(key, MemberState::Failing);
    }

    /// Records that this member has ended a watch because it had no leader.
    pub fn on_leaderless(&mut self, now: Time, key: MemberKey) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.leaderless_until = now + LEADERLESS_MEMORY;
        }
    }

    /// Whether most members have recently ended a watch because they had no leader.
    #[must_use]
    pub fn has_lost_leader(&self, now: Time) -> bool {
        2 * self.trusted().filter(|it| now < it.leaderless_until).count() > self.trusted().count()
    }

    /// Whether this member has recently had no leader, unlike most others.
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

    /// Whether a call has more than one member to go to.
    pub(crate) fn has_choice(&self) -> bool {
        self.entries.iter().filter(|(key, it)| it.is_trusted() && Some(**key) != self.alias).count()
            > 1
    }

    /// `None` if a listing has removed the member, which may happen during an attempt.
    pub(crate) fn load(&mut self, key: MemberKey) -> Option<&mut Load> {
        self.entries.get_mut(&key).map(|it| &mut it.load)
    }

    pub(crate) fn is_healthy(&self, key: MemberKey) -> bool {
        self.entries.get(&key).is_some_and(|it| it.load.is_healthy())
    }

    pub(crate) fn is_available(&self, now: Time, key: MemberKey) -> bool {
        self.entries.get(&key).is_some_and(|it| it.is_trusted() && it.load.is_available(now))
    }

    /// Records the result of an attempt. Only a probe can make an address trusted.
    pub(crate) fn set_state(&mut self, key: MemberKey, state: MemberState) {
        if let Some(entry) = self.entries.get_mut(&key).filter(|it| it.is_trusted()) {
            entry.state = state;
        }
    }

    /// Stays with a member that has responded. A library returns to the endpoints that its user has named.
    pub(crate) fn prefer(&mut self, key: MemberKey) {
        if self.profile == Profile::Proxy || self.is_configured(key) {
            self.preferred = Some(key);
        }
    }

    /// The trusted members that are `wanted`, as the policy orders them.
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

    /// The members by their state, the preferred one first. Equal ones are in random order, so that clients with the
    /// same list spread over the survivors.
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
