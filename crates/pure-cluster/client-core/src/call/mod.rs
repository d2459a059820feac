//! Decides whether, where and when to retry or hedge a call, and tracks whether a write may have
//! been applied. Uses `members`.
//!
//! A write without a sequence number is never resent after an attempt that may have been applied,
//! and a later rejection never hides such an attempt from the caller. A member that hangs must not
//! consume the entire timeout of a call that another member could serve.

pub(crate) mod failure;
pub(crate) mod outage;
pub(crate) mod plan;
mod round;
#[cfg(test)]
mod tests;

use crate::members::balancer::{Balancer, LEADER_TIMEOUT};
use crate::members::member::{ChosenAs, Link, MemberKey, MemberState, Target};
use crate::members::table::{Members, Profile};
use alloc::{format, string::String};
use base::{Time, mutant};
use core::time::Duration;
use failure::{AttemptError, CallFailure, Failure};
use plan::{CallPlan, Repeat};
use proto::cause::{CallEffect, Cause};
use round::Round;

/// The delay between two rounds over the members, to avoid flooding the cluster during an election.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// How long a call without a deadline keeps starting new rounds.
pub const RETRY_TIME: Duration = Duration::from_secs(10);

/// How long an urgent call waits for a response before it is also sent to another member, and the
/// limit on its concurrent attempts.
const URGENT_TIMEOUT: Duration = Duration::from_millis(400);
const URGENT_ATTEMPTS_MAX: usize = 3;

/// One attempt of a call. The driver passes it back together with its result, unless the call has
/// already ended.
#[derive(Debug)]
pub struct Attempt<L> {
    /// The member to send the request to.
    pub target: Target<L>,
    /// The time at which the driver abandons the attempt and reports [`Failure::Unsent`] or
    /// [`Failure::Unresponsive`]. `None` means no time limit.
    pub until: Option<Time>,
    begun: Time,
}

/// An input to a [`Call`].
#[derive(Debug)]
pub enum CallEvent<'a, L, E> {
    /// The deadline has been reached.
    Tick,
    /// An attempt succeeded. This ends the call.
    Served(&'a Attempt<L>),
    /// An attempt failed.
    Failed(&'a Attempt<L>, Failure<E>),
    /// The caller cancelled the call. Without this event, its attempts would count toward the
    /// members' load forever.
    Cancelled,
}

/// An action for the driver of a [`Call`] to perform.
#[derive(Debug)]
pub enum CallAction<L, E> {
    /// Start this attempt, in addition to any that are in flight.
    Send(Attempt<L>),
    /// Cancel the attempts in flight, and return this failure to the caller.
    Fail(CallFailure<E>),
}

/// A scheduled attempt.
#[derive(Clone, Copy, Debug)]
struct NextAttempt {
    at: Time,
    is_hedge: bool,
}

/// The state machine for one call, which may take several attempts.
#[derive(Debug)]
pub struct Call<L, E> {
    repeat: Repeat,
    /// The deadline of the call. Proxy calls have none.
    ends_at: Option<Time>,
    timeout: Option<Duration>,
    begun: Time,
    round: Round<L>,
    next: Option<NextAttempt>,
    failed: u32,
    /// The error to report.
    error: Option<E>,
    /// The last member that may have applied the write. If set, `error` came from this member.
    applied_at: Option<String>,
}

impl<L: Link, E: AttemptError> Call<L, E> {
    /// Starts a call. Its first tick is due immediately.
    pub fn new(now: Time, plan: &CallPlan<'_>, members: &mut Members<L>) -> Self {
        members.balancer.begin_call();
        let ends_at = match members.profile {
            Profile::Library { timeout, .. } if !plan.repeat.is_one_round() => {
                plan.deadline.or(Some(now + plan.timeout.unwrap_or(timeout)))
            }
            _ => None,
        };
        Self {
            repeat: plan.repeat,
            ends_at,
            timeout: plan.timeout,
            begun: now,
            round: Round::new(now, plan, members),
            next: Some(NextAttempt { at: now, is_hedge: false }),
            failed: 0,
            error: None,
            applied_at: None,
        }
    }

    /// Returns the time of the next tick, if one is needed.
    pub fn deadline(&self) -> Option<Time> {
        self.next.map(|next| next.at)
    }

    /// Returns true if the call has ended and accepts no more events.
    pub fn has_ended(&self) -> bool {
        self.next.is_none() && self.round.in_flight().is_empty()
    }

    /// Processes an event. An event results in at most one action, so no output buffer is needed.
    pub fn step(
        &mut self,
        now: Time,
        event: CallEvent<'_, L, E>,
        members: &mut Members<L>,
    ) -> Option<CallAction<L, E>> {
        let result = match event {
            CallEvent::Tick => Ok(()),
            CallEvent::Failed(attempt, why) => self.on_failure(now, &attempt.target, why, members),
            CallEvent::Served(attempt) => {
                self.on_success(now, attempt, members);
                self.end(members);
                return None;
            }
            CallEvent::Cancelled => {
                self.end(members);
                return None;
            }
        };
        if let Err(failure) = result {
            self.end(members);
            return Some(CallAction::Fail(failure));
        }
        match self.maybe_start(now, members) {
            Some(attempt) => Some(CallAction::Send(attempt)),
            None => self.has_ended().then(|| CallAction::Fail(self.give_up())),
        }
    }

    fn maybe_start(&mut self, now: Time, members: &mut Members<L>) -> Option<Attempt<L>> {
        let next = self.next.take_if(|next| next.at <= now)?;
        let may_start = !next.is_hedge || self.may_hedge(now, members);
        let target = if may_start { self.round.start(now, members) } else { None };
        let delay = self.hedge_delay(now, members);
        self.next = delay.map(|delay| NextAttempt { at: now + delay, is_hedge: true });
        let target = target?;
        assert!(
            self.repeat.is_idempotent()
                || self.applied_at.is_none() && self.round.in_flight().len() == 1,
            "a write without a sequence number must not be applied twice"
        );
        if self.repeat.is_load()
            && let Some(load) = members.load(target.key)
        {
            load.begin();
        }
        Some(Attempt { until: self.attempt_end(now, &target, members), target, begun: now })
    }

    /// Returns the time at which the client library abandons an attempt, so that the other members
    /// get their share of the call's timeout.
    fn attempt_end(
        &mut self,
        now: Time,
        target: &Target<L>,
        members: &mut Members<L>,
    ) -> Option<Time> {
        let Profile::Library { timeout, dial } = members.profile else { return None };
        let timeout = self.timeout.unwrap_or(timeout);
        let has_choice =
            members.configured > 1 || !self.round.route.is_plain && members.has_choice();
        let Some(ends_at) = self.ends_at else {
            // A paused member accepts the connection but never responds. The last member gets more
            // time, since it may just be slow.
            let is_last = self.round.peek(now, members).is_none();
            return has_choice.then_some(now + if is_last { timeout.max(dial) } else { dial });
        };
        let share = timeout / u32::try_from(members.configured).unwrap_or(1);
        let share = match target.reason {
            _ if !self.repeat.is_idempotent() => return Some(ends_at),
            ChosenAs::Leader => share.min(LEADER_TIMEOUT),
            _ if has_choice => mutant!(SoleEndpointGetsAllTime, share.min(timeout / 2), share),
            _ => share,
        };
        Some(ends_at.min(now + share))
    }

    fn end(&mut self, members: &mut Members<L>) {
        self.next = None;
        while let Some(target) = self.round.in_flight().first() {
            self.end_attempt(target.key, members);
        }
    }

    fn end_attempt(&mut self, key: MemberKey, members: &mut Members<L>) {
        self.round.end(key);
        if self.repeat.is_load()
            && let Some(load) = members.load(key)
        {
            load.end();
        }
    }

    /// Records the response that ends the call. Older attempts that are still in flight count as
    /// failures.
    fn on_success(&self, now: Time, attempt: &Attempt<L>, members: &mut Members<L>) {
        let Target { key, reason, .. } = attempt.target;
        if !self.repeat.is_one_round()
            && let Some(load) = members.load(key)
        {
            load.succeed((reason == ChosenAs::Balanced).then(|| now - attempt.begun), now);
        }
        // A weak read also succeeds on a partitioned member, so it does not show that the member is
        // serving.
        if self.round.route.is_sticky && reason == ChosenAs::Any {
            members.set_state(key, MemberState::Serving);
            members.prefer(key);
        }
        for overtaken in self.round.older_than(key) {
            self.count_failure(now, overtaken.key, members);
            // The client library hedges only weak reads, and does so early enough that a healthy
            // leader may lose the race.
            if members.profile == Profile::Proxy {
                self.avoid(overtaken, MemberState::Unresponsive, members);
            }
        }
    }

    /// Records a failed attempt. Returns an error if this failure ends the call.
    fn on_failure(
        &mut self,
        now: Time,
        target: &Target<L>,
        failure: Failure<E>,
        members: &mut Members<L>,
    ) -> Result<(), CallFailure<E>> {
        self.end_attempt(target.key, members);
        // A request that was never sent put no load on the member, so the retry is not charged to
        // the budget.
        let is_unsent = matches!(failure, Failure::Unsent(_) | Failure::Handshake(_));
        // A member that cannot open a stream or complete a login must not remain the preferred
        // member.
        let is_stuck = matches!(&failure, Failure::Declined(error)
            if self.repeat == Repeat::Stream || error.cause().effect() == CallEffect::Unknown);
        if failure.is_members_fault() || is_stuck && self.round.route.is_sticky {
            let is_unresponsive = is_unsent || matches!(failure, Failure::Unresponsive);
            let state =
                if is_unresponsive { MemberState::Unresponsive } else { MemberState::Failing };
            self.count_failure(now, target.key, members);
            self.avoid(target, state, members);
        }
        let name = target.link.url();
        let failures = &mut self.round.failures;
        failures.has_tls_failure |= matches!(failure, Failure::Handshake(_));
        match failure {
            Failure::Final(error) => {
                if let Some(load) = members.load(target.key) {
                    load.succeed(None, now);
                }
                return Err(self.conclude(error));
            }
            Failure::Unsent(why) | Failure::Handshake(why) => {
                failures.unreachable.push(format!("{name}: {why}"))
            }
            Failure::Declined(error) | Failure::Unknown(error) if self.repeat == Repeat::Stream => {
                failures.unreachable.push(format!("{name}: {}", error.text()));
            }
            Failure::Unresponsive if self.repeat == Repeat::Stream => {
                failures.unreachable.push(format!("{name}: timed out waiting for a response"));
            }
            Failure::Declined(error) if self.repeat != Repeat::IfUnsent => {
                failures.was_declined = true;
                if self.applied_at.is_none() {
                    self.remember(error);
                }
            }
            Failure::Declined(error) | Failure::Unknown(error) => self.on_lost(name, error)?,
            // The last attempt of a read is usually cut short by the deadline. Do not let that
            // timeout hide why the earlier attempts failed.
            Failure::Unresponsive if !self.repeat.is_write() && self.error.is_some() => {
                failures.was_lost = true
            }
            Failure::Unresponsive => {
                self.on_lost(name, E::silence(format!("{name} did not respond in time")))?
            }
            Failure::Interrupted(error) => {
                self.begun = now;
                self.failed = 0;
                self.round.restart_with_last(now, target.key, members);
                self.on_lost(name, error)?;
            }
        }
        let at = self.retry_time(now, is_unsent || self.repeat.is_one_round(), members);
        self.next = at.map(|at| NextAttempt { at, is_hedge: false });
        Ok(())
    }

    /// Records an attempt that may have taken effect.
    fn on_lost(&mut self, member: &str, error: E) -> Result<(), CallFailure<E>> {
        self.round.failures.was_lost = true;
        self.applied_at = self.repeat.is_write().then(|| member.into());
        if !self.repeat.is_idempotent() {
            return Err(self.conclude(error));
        }
        self.remember(error);
        Ok(())
    }

    /// Stores the error to report. A "consistency not met" error takes precedence over any other
    /// error that follows it.
    fn remember(&mut self, error: E) {
        let is_not_met = |error: &E| error.cause() == Cause::ConsistencyNotMet;
        if is_not_met(&error) || !self.error.as_ref().is_some_and(is_not_met) {
            self.error = Some(error);
        }
    }

    fn count_failure(&self, now: Time, key: MemberKey, members: &mut Members<L>) {
        if !self.repeat.is_one_round()
            && let Some(load) = members.load(key)
        {
            load.fail(now);
        }
    }

    /// Steers later calls to other members, and marks the shard map for a refresh if the leader may
    /// have changed.
    fn avoid(&self, target: &Target<L>, state: MemberState, members: &mut Members<L>) {
        let route = &self.round.route;
        // A successful balanced call does not reset a member's state, and only listed members are
        // probed. Any other member would never recover.
        let can_recover =
            target.reason != ChosenAs::Balanced || route.holders().contains(&target.key);
        if route.is_sticky && can_recover {
            members.set_state(target.key, state);
        }
        if let Some(map) = &route.map
            && (!route.is_sticky || target.reason == ChosenAs::Leader)
        {
            members.cache.suspect(map);
        }
    }

    /// Returns the start time of the next attempt after a failure, or `None` if the call should not
    /// be retried.
    fn retry_time(&mut self, now: Time, is_free: bool, members: &mut Members<L>) -> Option<Time> {
        self.failed += u32::from(!is_free);
        let mut pause = Duration::ZERO;
        if self.round.peek(now, members).is_none() {
            if !self.has_another_round(now) {
                return None;
            }
            self.round.restart();
            pause = ROUND_PAUSE;
        }
        if !is_free && let Some(backoff) = members.balancer.backoff(self.failed) {
            members.balancer.extra.throttled += 1;
            pause = backoff;
        }
        members.balancer.extra.retries += 1;
        Some(now + pause).filter(|at| self.ends_at.is_none_or(|end| *at < end))
    }

    fn has_another_round(&self, now: Time) -> bool {
        if !self.repeat.is_idempotent() || self.repeat.is_one_round() {
            return false;
        }
        let failures = &self.round.failures;
        let is_uncertain = failures.was_lost || self.applied_at.is_some();
        if self.ends_at.is_none() {
            return is_uncertain && now < self.begun + RETRY_TIME;
        }
        // The member that declined the write may be restarting.
        is_uncertain || failures.was_declined || self.repeat.is_write() && self.error.is_some()
    }

    /// Returns how long to wait for the attempts in flight before starting a hedged attempt, or
    /// `None` if the call is not hedged.
    fn hedge_delay(&mut self, now: Time, members: &mut Members<L>) -> Option<Duration> {
        let newest = self.round.in_flight().last()?.key;
        match self.repeat {
            Repeat::Numbered | Repeat::Read if self.ends_at.is_none() => Some(LEADER_TIMEOUT),
            Repeat::Urgent => Some(URGENT_TIMEOUT),
            // A plain client does not balance calls unless it has a policy.
            Repeat::WeakRead if !self.round.route.is_plain || members.policy.is_some() => {
                let next = self.round.peek(now, members)?.key;
                let mut latency = |key| members.load(key)?.report().latency;
                Some(Balancer::hedge_delay(latency(next).or_else(|| latency(newest))))
            }
            _ => None,
        }
    }

    fn may_hedge(&mut self, now: Time, members: &mut Members<L>) -> bool {
        if self.round.peek(now, members).is_none() {
            return false;
        }
        let late = self.round.in_flight();
        if self.repeat == Repeat::Urgent {
            // The caller may give up before any attempt finishes, and its next call must start on a
            // different member.
            for target in late {
                self.avoid(target, MemberState::Unresponsive, members);
            }
            return late.len() < URGENT_ATTEMPTS_MAX;
        }
        // Hedging away from ejected members is not charged to the retry budget.
        let is_free = late.iter().all(|it| !members.is_healthy(it.key));
        let is_allowed = is_free || members.balancer.try_spend();
        members.balancer.extra.hedges += u64::from(is_allowed);
        members.balancer.extra.throttled += u64::from(!is_allowed);
        is_allowed
    }

    fn give_up(&mut self) -> CallFailure<E> {
        let is_unreachable = self.applied_at.is_none() && self.round.all_unreachable();
        match self.error.take() {
            Some(error) if !is_unreachable => self.conclude(error),
            _ if self.round.has_no_members() => CallFailure::Unreachable {
                tried: "no known servers".into(),
                has_tls_failure: false,
            },
            _ => CallFailure::Unreachable {
                tried: self.round.failures.unreachable.join("; "),
                has_tls_failure: self.round.failures.has_tls_failure,
            },
        }
    }

    /// Builds the final failure. The error of one attempt does not rule out that an earlier or
    /// concurrent attempt applied the write.
    fn conclude(&mut self, status: E) -> CallFailure<E> {
        let pending = self.round.in_flight().first().filter(|_| self.repeat.is_write());
        match self.applied_at.take().or_else(|| pending.map(|it| it.link.url().into())) {
            Some(member) => CallFailure::Unknown { member, status },
            None => CallFailure::Rejected(status),
        }
    }
}
