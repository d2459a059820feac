//! What the log and the leader know about the time of a session.

use crate::digest::digest;
use crate::request::transfer::{ItemHome, PageBuilder, TransferCursor, TransferItem};

/// The wildcard id that selects the keys of all sessions. No session has this id.
pub const ALL_SESSIONS: i64 = 0;

/// The timing of a session according to the log. Most renewals are not logged: only the leader knows them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionTime {
    /// The session's id.
    pub id: i64,
    /// The time to live in milliseconds. 0 marks a reference to a session that another shard owns and expires.
    pub ttl_ms: u64,
    /// The log time at which the TTL started: that of the grant or of a renewal entry.
    pub since: u64,
    /// Whether no leader has renewed the session after `since`. Renewing a fixed session requires a log entry first.
    pub fixed: bool,
}

/// A request that only the leader can answer: it renews a session or reads its remaining time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionQuery {
    /// The session's id.
    pub id: i64,
    /// Whether to restart the TTL.
    pub renew: bool,
}

/// The leader's response to a [`SessionQuery`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SessionStatus {
    /// The granted TTL in milliseconds; 0 if the session does not exist.
    pub ttl_ms: u64,
    /// The remaining TTL in milliseconds.
    pub remaining_ms: u64,
}

impl SessionTime {
    /// A reference to a session that another shard owns.
    #[must_use]
    pub const fn reference(id: i64) -> Self {
        Self { id, ttl_ms: 0, since: 0, fixed: false }
    }

    /// The deadline in log time, ignoring unlogged renewals.
    #[must_use]
    pub const fn end(&self) -> u64 {
        self.since.saturating_add(self.ttl_ms)
    }

    /// Adds this session to a page of an export. Returns false if the page is full.
    pub fn export(&self, page: &mut PageBuilder) -> bool {
        let item = |_: &mut _| TransferItem::of(ItemHome::Session(self.id), self);
        page.add(0, || TransferCursor::Session(self.id), item)
    }

    pub(super) fn digest(&self) -> u64 {
        digest(&[self.id.cast_unsigned(), self.ttl_ms, self.since, self.fixed.into()])
    }
}

base::record!(SessionTime { id, ttl_ms, since, fixed });
base::record!(SessionQuery { id, renew });
base::record!(SessionStatus { ttl_ms, remaining_ms });
