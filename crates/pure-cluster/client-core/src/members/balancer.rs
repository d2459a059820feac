//! Orders members by a policy, and keeps the budget for retries and hedged attempts.

use super::load::Standing;
use super::policy::Policy;
use alloc::vec::Vec;
use base::prng::Prng;
use core::time::Duration;

/// How long a call waits for a shard's leader before it also tries other members, which know the current leader.
pub(crate) const LEADER_PATIENCE: Duration = Duration::from_millis(500);

/// A weak read is hedged after this many times the latency of the next member, and no sooner than [`HEDGE_DELAY_MIN`]
/// (Dean and Barroso, "The Tail at Scale", 2013).
const HEDGE_FACTOR: u32 = 4;
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(25);

/// Each call earns one credit, and each extra attempt costs this many.
const RETRY_CREDITS: u32 = 10;
const CREDITS_MAX: u32 = 256 * RETRY_CREDITS;

/// A retry beyond the budget waits for a random time in this range.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_millis(300);

/// Latencies count as equal unless one exceeds twice the other by this much. Otherwise noise would decide.
const LATENCY_TOLERANCE: Duration = Duration::from_millis(1);

/// Balances the calls of one client or proxy.
#[derive(Debug)]
pub(crate) struct Balancer {
    prng: Prng,
    /// Counts the choices of round robin.
    turn: usize,
    credits: u32,
    pub(crate) extra: ExtraAttempts,
}

/// Counts the attempts beyond the first of each call, for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExtraAttempts {
    /// Those that followed a failed one.
    pub retries: u64,
    /// Those that ran beside a late one.
    pub hedges: u64,
    /// Those that the budget has delayed.
    pub throttled: u64,
}

/// A member in one choice.
pub(super) struct Candidate<M> {
    member: M,
    standing: Standing,
    is_admitted: bool,
}

impl<M> Candidate<M> {
    pub(super) const fn new(member: M, standing: Standing) -> Self {
        Self { member, standing, is_admitted: false }
    }
}

impl Balancer {
    pub(super) fn new(seed: u64) -> Self {
        let mut prng = Prng::new(seed);
        let turn = prng.below(1 << 16) as usize;
        Self { prng, turn, credits: CREDITS_MAX, extra: ExtraAttempts::default() }
    }

    /// The order in which a call tries members: the policy's choice, then the others at random, so that a failover
    /// spreads over the survivors. Ejected members come last.
    pub(super) fn order<M>(&mut self, policy: Policy, mut all: Vec<Candidate<M>>) -> Vec<M> {
        for candidate in &mut all {
            candidate.is_admitted = self.prng.chance(candidate.standing.percent, 100);
        }
        all.sort_by_key(|it| (!it.is_admitted, it.standing.percent == 0));
        let admitted = all.iter().filter(|it| it.is_admitted).count();
        let (admitted, others) = all.split_at_mut(admitted);
        self.arrange(policy, admitted);
        self.shuffle(others);
        others.sort_by_key(|it| it.standing.percent == 0);
        all.into_iter().map(|it| it.member).collect()
    }

    /// How long a weak read waits before it is also sent to a member with this latency.
    pub(crate) fn hedge_delay(latency: Option<Duration>) -> Duration {
        latency.map_or(LEADER_PATIENCE, |it| (it * HEDGE_FACTOR).max(HEDGE_DELAY_MIN))
    }

    /// Records a new call, which adds a tenth of an attempt to the budget.
    pub(crate) fn begin_call(&mut self) {
        self.credits = (self.credits + 1).min(CREDITS_MAX);
    }

    /// Takes one attempt from the budget, if it has one.
    pub(crate) fn try_spend(&mut self) -> bool {
        self.credits.checked_sub(RETRY_CREDITS).map(|left| self.credits = left).is_some()
    }

    /// How long a call must wait for its next attempt after `failed` ones. Its first retry is free, because one dead
    /// member fails all calls in flight at once. Beyond the budget a call is slowed down, and ends at its deadline.
    pub(crate) fn backoff(&mut self, failed: u32) -> Option<Duration> {
        (failed > 1 && !self.try_spend()).then(|| self.prng.span(BACKOFF_MIN, BACKOFF_MAX))
    }

    /// Moves the policy's choice to the front.
    fn arrange<M>(&mut self, policy: Policy, all: &mut [Candidate<M>]) {
        if policy == Policy::RoundRobin && !all.is_empty() {
            self.turn = self.turn.wrapping_add(1);
            all.swap(0, self.turn % all.len());
            return self.shuffle(all.split_at_mut(1).1);
        }
        self.shuffle(all);
        match (policy, all) {
            (Policy::LeastOutstanding, all) => all.sort_by_key(|it| it.standing.outstanding),
            (Policy::Nearest, all) => all.sort_by_key(|it| it.standing.latency),
            (Policy::TwoChoices, [first, second, ..])
                if is_better(second.standing, first.standing) =>
            {
                core::mem::swap(first, second);
            }
            _ => {}
        }
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.prng.below(last as u64 + 1) as usize);
        }
    }
}

/// Compares the expected wait: latency times the calls in flight, including the new one.
fn is_better(one: Standing, other: Standing) -> bool {
    let low = one.latency.min(other.latency);
    let high = one.latency.max(other.latency);
    if high <= low * 2 + LATENCY_TOLERANCE {
        return one.outstanding < other.outstanding;
    }
    one.latency * (one.outstanding + 1) < other.latency * (other.outstanding + 1)
}
