//! Decides when to renew a lease, and when its holder must consider it lost.
//!
//! A holder must never rely on a lease for longer than the cluster keeps it. All times are
//! therefore measured from the moment the request was sent, which is always before the cluster
//! starts its own countdown.

use crate::call::outage::RETRY_PAUSE;
use base::Time;
use core::time::Duration;

/// The number of renewals per TTL. The lease survives as long as one of them succeeds.
const RENEWALS: u32 = 3;

/// The period during which a lease is guaranteed to be valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseValidity {
    /// The TTL granted by the cluster.
    pub length: Duration,
    /// The earliest time at which the lease may expire.
    pub until: Time,
}

/// An input to a [`Renewal`].
#[derive(Clone, Copy, Debug)]
pub enum RenewalEvent {
    /// The deadline has been reached.
    Tick,
    /// The keep-alive call returned this TTL in seconds. 0 means that the lease no longer exists.
    Renewed(i64),
    /// The keep-alive call failed.
    Failed,
}

/// An action for the driver of a [`Renewal`] to perform.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RenewalAction {
    /// Send a keep-alive call.
    Renew,
    /// Wait for the next event.
    Wait,
    /// Notify the holder that the lease has expired or may have expired.
    Lost,
}

/// A state machine that keeps one lease alive.
#[derive(Debug)]
pub struct Renewal {
    /// The period during which the holder can rely on the lease.
    pub validity: LeaseValidity,
    requested_at: Time,
    /// The time of the next renewal, or `None` while a call is in flight.
    next_at: Option<Time>,
}

impl Renewal {
    /// Creates the state machine for a lease that was requested at `requested_at` and granted with
    /// a TTL of `seconds`.
    #[must_use]
    pub fn new(requested_at: Time, seconds: i64) -> Self {
        let length = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        let validity = LeaseValidity { length, until: requested_at + length };
        Self { validity, requested_at, next_at: Some(requested_at + length / RENEWALS) }
    }

    /// Returns the time of the next tick. The tick is required even while a call is in flight.
    #[must_use]
    pub fn deadline(&self) -> Time {
        self.next_at.map_or(self.validity.until, |at| at.min(self.validity.until))
    }

    /// Processes an event and returns the next action.
    pub fn step(&mut self, now: Time, event: RenewalEvent) -> RenewalAction {
        match event {
            RenewalEvent::Tick => {}
            RenewalEvent::Renewed(..=0) => return RenewalAction::Lost,
            RenewalEvent::Renewed(seconds) => *self = Self::new(self.requested_at, seconds),
            RenewalEvent::Failed => self.next_at = Some(now + RETRY_PAUSE),
        }
        if now >= self.validity.until {
            return RenewalAction::Lost;
        }
        if self.next_at.take_if(|at| *at <= now).is_none() {
            return RenewalAction::Wait;
        }
        self.requested_at = now;
        RenewalAction::Renew
    }
}

#[cfg(test)]
mod tests {
    use super::{RenewalAction::*, RenewalEvent::*, *};

    fn at(ms: u64) -> Time {
        Time::ZERO + Duration::from_millis(ms)
    }

    /// Regression test: the renewal interval was measured from the response, so two consecutive
    /// slow renewals lost a lock.
    #[test]
    fn the_renewal_interval_is_measured_from_the_request() {
        let mut renewal = Renewal::new(at(0), 9);
        assert_eq!(renewal.step(at(3_000), Tick), Renew);
        assert_eq!(renewal.step(at(5_000), Renewed(9)), Wait);
        assert_eq!(renewal.deadline(), at(6_000));
        assert_eq!(renewal.step(at(6_000), Tick), Renew);
        assert_eq!(renewal.step(at(6_001), Renewed(0)), Lost);
    }

    #[test]
    fn the_loss_of_a_lease_is_reported_when_it_may_have_expired() {
        let mut renewal = Renewal::new(at(0), 9);
        assert_eq!(renewal.step(at(3_000), Tick), Renew);
        assert_eq!(renewal.step(at(8_900), Failed), Wait);
        assert_eq!(renewal.deadline(), at(9_000));
        assert_eq!(renewal.step(at(9_000), Tick), Lost);
    }
}
