//! Iterates over the members once. The full order is computed lazily, only if the first choice is
//! not enough.

use super::plan::{CallPlan, Placement, Repeat};
use crate::members::member::{ChosenAs, Link, MemberKey, MemberState, Target};
use crate::members::policy::Policy;
use crate::members::shards::{ShardMap, ShardMembers};
use crate::members::table::{Members, Profile};
use alloc::{string::String, sync::Arc, vec::Vec};
use base::Time;

/// The routing information for one call.
#[derive(Debug)]
pub(super) struct CallRoute {
    /// The shard map at the start of the call.
    pub(super) map: Option<Arc<ShardMap>>,
    shard: usize,
    pub(super) is_plain: bool,
    /// Whether members are ordered by state. If false, the policy orders them by load.
    pub(super) is_sticky: bool,
    /// Whether to record the latency of attempts that follow this order.
    is_balanced: bool,
    /// Whether an ejected member keeps its place in the order. If false, it is tried last.
    allows_trials: bool,
}

/// One pass over the members.
#[derive(Debug)]
pub(super) struct Round<L> {
    pub(super) route: CallRoute,
    /// The members in three sections: failed attempts, attempts in flight (oldest first), and
    /// members not tried yet.
    targets: Vec<Target<L>>,
    ended: usize,
    started: usize,
    /// Whether `targets` contains all members.
    is_complete: bool,
    pub(super) failures: RoundFailures,
}

/// A summary of the failed attempts in one round.
#[derive(Debug, Default)]
pub(super) struct RoundFailures {
    /// The error for each unreachable member.
    pub(super) unreachable: Vec<String>,
    pub(super) has_tls_failure: bool,
    pub(super) was_declined: bool,
    /// Whether any attempt may have taken effect.
    pub(super) was_lost: bool,
}

impl CallRoute {
    fn shard(&self) -> Option<&ShardMembers> {
        self.map.as_ref()?.shards.get(self.shard)
    }

    pub(super) fn holders(&self) -> &[MemberKey] {
        self.shard().map_or(&[], |it| &it.holders)
    }

    /// Returns the members to try first.
    fn first<L: Link>(
        &self,
        now: Time,
        plan: &CallPlan<'_>,
        members: &mut Members<L>,
    ) -> Vec<Target<L>> {
        let policy = match (plan.placement, members.policy) {
            (Placement::Sticky, _) => return Vec::new(),
            (Placement::Leader, _) | (Placement::Strong, None) => {
                return Vec::from_iter(self.leader(now, plan.repeat, members));
            }
            (_, policy) if !self.is_sticky || self.is_plain && policy.is_none() => {
                return Vec::new();
            }
            (_, policy) => policy.unwrap_or_default(),
        };
        // A holder that has failed is skipped until it passes the probe that follows the next
        // member listing.
        let is_serving_holder =
            |key, state| state == MemberState::Serving && self.holders().contains(&key);
        let has_holder = members.entries.iter().any(|(key, entry)| {
            is_serving_holder(*key, entry.state) && entry.load.is_available(now)
        });
        let configured = MemberKey(members.configured);
        let wanted =
            |key, state| if has_holder { is_serving_holder(key, state) } else { key < configured };
        members.order(now, policy, ChosenAs::Balanced, wanted)
    }

    fn leader<L: Link>(
        &self,
        now: Time,
        repeat: Repeat,
        members: &Members<L>,
    ) -> Option<Target<L>> {
        let key = self.shard()?.leader.filter(|key| members.is_available(now, *key))?;
        let entry = members.entries.get(&key)?;
        // The client library's idle connection to the leader may be dead. Do not risk a call on it
        // that cannot be retried.
        let is_usable =
            !self.is_sticky || repeat.is_idempotent() && entry.state == MemberState::Serving;
        let is_measured = !self.is_sticky && repeat == Repeat::WeakRead;
        let reason = if is_measured { ChosenAs::Balanced } else { ChosenAs::Leader };
        is_usable.then(|| entry.target(key, reason))
    }

    /// Returns all members in the order in which a round tries them.
    fn all<L: Link>(&self, now: Time, members: &mut Members<L>) -> Vec<Target<L>> {
        if self.is_sticky {
            return members.sticky_order(now, self.is_plain);
        }
        let reason = if self.is_balanced { ChosenAs::Balanced } else { ChosenAs::Any };
        let policy = members.policy.unwrap_or_default();
        let holders = self.holders();
        let mut order = members.order(now, policy, reason, |key, _| holders.contains(&key));
        if order.len() < members.entries.len() {
            let policy = if order.is_empty() { policy } else { Policy::Random };
            order.extend(members.order(now, policy, reason, |key, _| !holders.contains(&key)));
            order.sort_by_key(|it| !members.is_available(now, it.key));
        }
        order
    }
}

impl<L: Link> Round<L> {
    pub(super) fn new(now: Time, plan: &CallPlan<'_>, members: &mut Members<L>) -> Self {
        let map = if plan.is_plain { None } else { members.cache.map(plan.keyspace).cloned() };
        let mut route = CallRoute {
            shard: map.as_ref().map_or(0, |it| it.number(plan.shard)),
            map,
            is_plain: plan.is_plain,
            is_sticky: members.profile != Profile::Proxy || plan.placement == Placement::Sticky,
            is_balanced: plan.repeat == Repeat::WeakRead,
            allows_trials: plan.repeat.fails_over_quickly(),
        };
        let mut targets = route.first(now, plan, members);
        route.is_balanced |= plan.placement == Placement::Strong && targets.is_empty();
        targets.retain(|it| route.allows_trials || members.is_healthy(it.key));
        let failures = RoundFailures::default();
        Self { route, targets, ended: 0, started: 0, is_complete: false, failures }
    }

    /// Starts the next round, leaving out the members that still have an attempt in flight.
    pub(super) fn restart(&mut self) {
        self.targets = self.in_flight().to_vec();
        self.ended = 0;
        self.started = self.targets.len();
        self.is_complete = false;
        self.failures = RoundFailures::default();
    }

    /// Starts the next round, in which `last` is tried last.
    pub(super) fn restart_with_last(
        &mut self,
        now: Time,
        last: MemberKey,
        members: &mut Members<L>,
    ) {
        self.restart();
        self.peek(now, members);
        self.targets.split_at_mut(self.started).1.sort_by_key(|it| it.key == last);
    }

    /// Returns the member to try next, if any.
    pub(super) fn peek(&mut self, now: Time, members: &mut Members<L>) -> Option<&Target<L>> {
        if self.started == self.targets.len() && !self.is_complete {
            self.is_complete = true;
            let mut rest = self.route.all(now, members);
            rest.retain(|it| !self.targets.iter().any(|tried| tried.key == it.key));
            if !self.route.allows_trials && !self.route.is_sticky {
                rest.sort_by_key(|it| !members.is_healthy(it.key));
            }
            // Reuse the vector returned by `all`, so that a call without a first choice allocates
            // only once.
            rest.splice(..0, self.targets.drain(..));
            self.targets = rest;
        }
        self.targets.get(self.started)
    }

    /// Returns the next member and marks its attempt as in flight.
    pub(super) fn start(&mut self, now: Time, members: &mut Members<L>) -> Option<Target<L>> {
        let target = self.peek(now, members)?.clone();
        self.started += 1;
        Some(target)
    }

    /// Records that the attempt on this member has ended.
    pub(super) fn end(&mut self, key: MemberKey) {
        let position = self.ended + self.older_than(key).count();
        assert!(
            position < self.started,
            "an attempt must end exactly once, and before its call ends"
        );
        if let Some(moved) = self.targets.get_mut(self.ended..=position) {
            moved.rotate_right(1);
            self.ended += 1;
        }
    }

    pub(super) fn in_flight(&self) -> &[Target<L>] {
        self.targets.get(self.ended..self.started).unwrap_or_default()
    }

    /// Returns the attempts in flight that started before the attempt on this member.
    pub(super) fn older_than(&self, key: MemberKey) -> impl Iterator<Item = &Target<L>> {
        self.in_flight().iter().take_while(move |it| it.key != key)
    }

    /// Returns true if there was no member to try, for example on an agent that has not joined a
    /// cluster yet.
    pub(super) const fn has_no_members(&self) -> bool {
        self.is_complete && self.targets.is_empty()
    }

    /// Returns true if every member was tried and none of them received the request.
    pub(super) const fn all_unreachable(&self) -> bool {
        self.is_complete && self.failures.unreachable.len() == self.targets.len()
    }
}
