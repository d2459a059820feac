//! Orders members according to a load-balancing policy, and tracks the budget for retries and
//! hedged attempts.

use super::load::LoadSnapshot;
use super::policy::Policy;
use alloc::vec::Vec;
use base::prng::Prng;
use core::time::Duration;

/// How long a call waits for the leader of its shard before it also tries other members, which can
/// forward it to the current leader.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// A weak read is hedged after this multiple of the next member's latency, but no sooner than
/// [`HEDGE_DELAY_MIN`] (Dean and Barroso, "The Tail at Scale", 2013).
const HEDGE_FACTOR: u32 = 4;
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(25);

/// The cost of an extra attempt in credits. Each call earns one credit.
const RETRY_CREDITS: u32 = 10;
const CREDITS_MAX: u32 = 256 * RETRY_CREDITS;

/// Once the budget is exhausted, a retry waits for a random time in this range.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_millis(300);

/// Two latencies are considered equal unless one is more than twice the other plus this tolerance.
/// This keeps noise from driving the choice.
const LATENCY_TOLERANCE: Duration = Duration::from_millis(1);

/// The load balancer of one client or proxy.
#[derive(Debug)]
pub(crate) struct Balancer {
    prng: Prng,
    /// The round-robin counter.
    turn: usize,
    credits: u32,
    pub(crate) extra: ExtraAttempts,
}

/// Metrics on the attempts made after the first attempt of each call.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExtraAttempts {
    /// The number of attempts made after a failed attempt.
    pub retries: u64,
    /// The number of attempts started while a slow attempt was still in flight.
    pub hedges: u64,
    /// The number of attempts delayed by the retry budget.
    pub throttled: u64,
}

/// A member that is being considered for a call.
pub(super) struct Candidate<M> {
    member: M,
    standing: LoadSnapshot,
    is_admitted: bool,
}

impl<M> Candidate<M> {
    pub(super) const fn new(member: M, standing: LoadSnapshot) -> Self {
        Self { member, standing, is_admitted: false }
    }
}

impl Balancer {
    pub(super) fn new(seed: u64) -> Self {
        let mut prng = Prng::new(seed);
        let turn = prng.below(1 << 16) as usize;
        Self { prng, turn, credits: CREDITS_MAX, extra: ExtraAttempts::default() }
    }

    /// Returns the order in which a call tries the members. The policy's choice comes first. The
    /// rest are shuffled, so that a failover spreads the load over the surviving members. Ejected
    /// members come last.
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

    /// Returns how long a weak read waits before it is hedged to a member with the given latency.
    pub(crate) fn hedge_delay(latency: Option<Duration>) -> Duration {
        latency.map_or(LEADER_TIMEOUT, |it| (it * HEDGE_FACTOR).max(HEDGE_DELAY_MIN))
    }

    /// Records a new call, which adds a tenth of an attempt to the budget.
    pub(crate) fn begin_call(&mut self) {
        self.credits = (self.credits + 1).min(CREDITS_MAX);
    }

    /// Charges one attempt to the budget. Returns false if the budget is exhausted.
    pub(crate) fn try_spend(&mut self) -> bool {
        self.credits.checked_sub(RETRY_CREDITS).map(|left| self.credits = left).is_some()
    }

    /// Returns the backoff before the next attempt of a call that has failed `failed` times, if
    /// any.
    ///
    /// The first retry is free, because a single dead member fails all calls in flight at once.
    /// When the budget is exhausted, calls are only slowed down, and keep retrying until their
    /// deadline.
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

/// Returns true if `one` has the shorter expected wait, estimated as its latency times its calls in
/// flight, including the new call.
fn is_better(one: LoadSnapshot, other: LoadSnapshot) -> bool {
    let low = one.latency.min(other.latency);
    let high = one.latency.max(other.latency);
    if high <= low * 2 + LATENCY_TOLERANCE {
        return one.outstanding < other.outstanding;
    }
    one.latency * (one.outstanding + 1) < other.latency * (other.outstanding + 1)
}
