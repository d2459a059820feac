//! Keeps the session of a connection alive while its client is, and keeps the client from trusting it for too long.
//!
//! A client trusts its session for two thirds of the timeout after the last bytes that it received. The leader keeps the
//! session for a whole timeout after a renewal. So the node sends only within one third of the timeout after it began a
//! successful renewal. Then the client gives up first, even if it never learns that its connection was closed.

use super::queue::RETRY_PAUSE;
use any_model::Query;
use any_model::connection::HeldSession;
use base::{Time, mutant};
use core::time::Duration;

/// A client that was heard is renewed after a sixth of its timeout, or after this time if that is shorter.
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The session of a connection.
#[derive(Debug)]
pub(super) struct SessionKeeper {
    session: HeldSession,
    /// When the last successful renewal began.
    confirmed: Time,
    /// When the running renewal began.
    renewing: Option<Time>,
    /// When the next renewal may begin.
    next: Time,
    /// The client has sent something since the last renewal began.
    is_heard: bool,
}

impl SessionKeeper {
    /// `confirmed`: when the write began that gave the session to the connection.
    pub(super) fn new(session: HeldSession, confirmed: Time) -> Self {
        let mut keeper = Self {
            session,
            confirmed,
            renewing: Some(confirmed),
            next: confirmed,
            is_heard: false,
        };
        keeper.on_renewed();
        keeper
    }

    pub(super) const fn on_heard(&mut self) {
        self.is_heard = true;
    }

    pub(super) fn may_send(&self, now: Time) -> bool {
        mutant!(SentWithoutConfirmedSession, now < self.confirmed + self.session.timeout / 3, true)
    }

    /// When the connection must be closed.
    pub(super) fn end(&self) -> Time {
        self.confirmed + self.session.timeout * 2 / 3
    }

    pub(super) fn deadline(&self) -> Time {
        if self.is_heard && self.renewing.is_none() {
            self.next.min(self.end())
        } else {
            self.end()
        }
    }

    /// The renewal to send, if one is due.
    pub(super) fn start_renewal(&mut self, now: Time) -> Option<Query> {
        (self.is_heard && self.renewing.is_none() && self.next <= now).then(|| {
            self.renewing = Some(now);
            self.is_heard = false;
            self.session.renewal.clone()
        })
    }

    pub(super) fn on_renewed(&mut self) {
        self.confirmed = self.renewing.take().unwrap_or(self.confirmed);
        self.next = self.confirmed + (self.session.timeout / 6).min(RENEWAL_INTERVAL_MAX);
    }

    pub(super) fn on_renewal_failed(&mut self, now: Time) {
        self.renewing = None;
        self.is_heard = true;
        self.next = now + RETRY_PAUSE;
    }
}
