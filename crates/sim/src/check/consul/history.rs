//! What Consul's callers have received and believed, and what their blocking queries have waited for.

use base::{Revision, Time};
use core::time::Duration;

/// The history of all callers.
#[derive(Clone, Default, Debug)]
pub struct History {
    /// The acknowledged renewals and heartbeats.
    pub renewals: Vec<Renewal>,
    /// Whenever a caller believed that it held a lock.
    pub holds: Vec<LockHold>,
    /// The queries that got a result, in the order of their replies.
    pub polls: Vec<Poll>,
    /// The waits that a change has ended, and those that still go on.
    pub waits: Vec<Wait>,
}

/// An acknowledged request that has started or restarted the TTL of a session or a check.
#[derive(Clone, Debug)]
pub struct Renewal {
    /// The id of the session or the check.
    pub id: String,
    /// Earlier expiries do not count: a heartbeat revives a check. It is zero for a session.
    pub from: Time,
    /// The start of the request plus the lifetime, on the fastest clock.
    pub until: Time,
}

/// A time in which a caller believed that it held a lock.
#[derive(Clone, Debug)]
pub struct LockHold {
    /// The number of the lock.
    pub lock: usize,
    /// When the caller learned that it had the lock.
    pub from: Time,
    /// When it began to give up the lock, or stopped trusting its session.
    pub until: Time,
    /// The session's lock delay on the fastest clock; zero if the caller released the lock.
    pub delay: Duration,
}

/// A query with its result.
#[derive(Clone, Debug)]
pub struct Poll {
    /// The place of its path in [`super::Log::versions`].
    pub resource: usize,
    /// The index that it carried; zero if it did not block.
    pub known: Revision,
    /// Whether it allowed a stale result.
    pub is_stale: bool,
    /// When it was sent.
    pub sent: Time,
    /// How long it was to be held.
    pub wait: Duration,
    /// When its reply came.
    pub answered: Time,
    /// `X-Consul-Index`.
    pub index: Revision,
    /// See [`super::content_of`].
    pub content: u64,
    /// Its node had read the caller's result, and so could compare later ones with it.
    pub could_compare: bool,
}

/// One wait of a blocking query for a change.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// As in [`Poll`].
    pub resource: usize,
    /// As in [`Poll`].
    pub known: Revision,
    /// The revision of the state that did not end the query.
    pub after: Revision,
    /// The first change that its watch reported; `None` if it still waits at the end of the run.
    pub woken_by: Option<Revision>,
}
