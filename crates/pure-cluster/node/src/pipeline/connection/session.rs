//! Keeps a connection's session alive while the client is active, and ensures that the client never
//! trusts an expired session.
//!
//! A ZooKeeper client assumes that its session is valid for two thirds of the session timeout after
//! it last received data. The leader keeps the session for a full timeout after each renewal. The
//! node therefore sends data only during the first third of the timeout after it started a
//! successful renewal:
//!
//! ```text
//!   renewal starts        1/3                   2/3                   timeout
//!   |---------------------|---------------------|---------------------|
//!   | the node may send   | the client may still trust its session    | may expire
//! ```
//!
//! This way the client always gives up before the session can expire, even if it never learns that
//! its connection was closed.

use super::queue::RETRY_PAUSE;
use any_model::Query;
use any_model::connection::HeldSession;
use base::{Time, mutant};
use core::time::Duration;

/// The maximum interval between renewals. An active client's session is renewed after a sixth of
/// its timeout or after this interval, whichever is shorter.
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Tracks and renews a connection's session.
#[derive(Debug)]
pub(super) struct SessionKeeper {
    session: HeldSession,
    /// When the last successful renewal started.
    confirmed: Time,
    /// When the renewal in progress started, if there is one.
    renewing: Option<Time>,
    /// The earliest time at which the next renewal may start.
    next: Time,
    /// Whether the client has sent anything since the last renewal started.
    is_heard: bool,
}

impl SessionKeeper {
    /// Starts tracking a session. `confirmed` is the start time of the write that attached the
    /// session to this connection.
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

    /// Returns the time at which the connection must be closed unless the session is renewed.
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

    /// Returns the renewal query to send, if one is due.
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
