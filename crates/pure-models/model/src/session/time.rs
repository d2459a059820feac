//! Session timing information, as recorded in the log and as reported by the leader.

use crate::digest::digest;
use crate::request::transfer::{Fingerprint, ItemHome, PageBuilder, TransferCursor, TransferItem};

/// A wildcard ID that selects the keys of all sessions. It is never assigned to a session.
pub const ALL_SESSIONS: i64 = 0;

/// The timing of a session as recorded in the log. Most renewals are not logged and are only known
/// to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionTime {
    /// The session ID.
    pub id: i64,
    /// The TTL in milliseconds, or 0 for a reference to a session that is owned and expired by
    /// another shard.
    pub ttl_ms: u64,
    /// The log time at which the TTL started, which is the time of the grant or of the last logged
    /// renewal.
    pub since: u64,
    /// Set if no leader has renewed the session after `since`. Renewing a fixed session requires a
    /// log entry.
    pub fixed: bool,
}

/// A request to renew a session or read its remaining TTL. Only the leader can serve it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionQuery {
    /// The session ID.
    pub id: i64,
    /// Whether to restart the TTL.
    pub renew: bool,
}

/// The leader's response to a [`SessionQuery`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SessionStatus {
    /// The granted TTL in milliseconds, or 0 if the session does not exist.
    pub ttl_ms: u64,
    /// The remaining TTL in milliseconds.
    pub remaining_ms: u64,
}

impl SessionTime {
    /// Creates a reference to a session owned by another shard.
    #[must_use]
    pub const fn reference(id: i64) -> Self {
        Self { id, ttl_ms: 0, since: 0, fixed: false }
    }

    /// Returns the deadline in log time, ignoring unlogged renewals.
    #[must_use]
    pub const fn end(&self) -> u64 {
        self.since.saturating_add(self.ttl_ms)
    }

    /// Adds this session to an export page. Returns false if the page is full.
    pub fn export(&self, page: &mut PageBuilder) -> bool {
        let item = |_: &mut _| TransferItem::of(ItemHome::Session(self.id), self);
        page.add(0, || TransferCursor::Session(self.id), item)
    }

    /// Returns the session's part of its shard's fingerprint. A reference has none.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        if self.ttl_ms == 0 {
            return Fingerprint::default();
        }
        Fingerprint { items: 1, sum: digest(&[self.id.cast_unsigned(), self.ttl_ms]) }
    }

    pub(super) fn digest(&self) -> u64 {
        digest(&[self.id.cast_unsigned(), self.ttl_ms, self.since, self.fixed.into()])
    }
}

base::record!(SessionTime { id, ttl_ms, since, fixed });
base::record!(SessionQuery { id, renew });
base::record!(SessionStatus { ttl_ms, remaining_ms });
