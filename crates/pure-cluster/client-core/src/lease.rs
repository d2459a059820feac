//! Decides when a lease is renewed, and when its holder must take it for lost.
//!
//! A holder must never count on a lease for longer than the cluster keeps it. All times therefore count from a request:
//! the cluster starts counting later.

use crate::call::outage::RETRY_PAUSE;
use base::Time;
use core::time::Duration;

/// Renewals per TTL. All but one may be lost.
const RENEWALS: u32 = 3;

/// The period for which a lease is certainly valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseValidity {
    /// The TTL that the cluster has granted.
    pub length: Duration,
    /// Its end.
    pub until: Time,
}

/// What happens to a [`Renewal`].
#[derive(Clone, Copy, Debug)]
pub enum RenewalEvent {
    /// Its deadline has come.
    Tick,
    /// The call has returned this TTL in seconds, which is 0 if the lease is gone.
    Renewed(i64),
    /// The call has failed.
    Failed,
}

/// What the driver of a [`Renewal`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RenewalAction {
    /// Renew the lease, by a call.
    Renew,
    /// Wait for the next event.
    Wait,
    /// Tell the holder that the lease has expired, or may have.
    Lost,
}

/// Keeps one lease alive.
#[derive(Debug)]
pub struct Renewal {
    /// What the holder may count on.
    pub validity: LeaseValidity,
    requested_at: Time,
    /// `None` while a call is under way.
    next_at: Option<Time>,
}

impl Renewal {
    /// For a lease that was requested at this time, and granted for so many seconds.
    #[must_use]
    pub fn new(requested_at: Time, seconds: i64) -> Self {
        let length = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        let validity = LeaseValidity { length, until: requested_at + length };
        Self { validity, requested_at, next_at: Some(requested_at + length / RENEWALS) }
    }

    /// When it needs a tick, also during a call.
    #[must_use]
    pub fn deadline(&self) -> Time {
        self.next_at.map_or(self.validity.until, |at| at.min(self.validity.until))
    }

    /// Takes one event.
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

    /// The pause began with the response, so two slow renewals in a row lost a lock.
    #[test]
    fn the_next_renewal_counts_from_the_request() {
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
