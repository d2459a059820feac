//! What Consul's callers have received and believed, and what their blocking queries have waited for.

use base::{Revision, Time};
use core::net::Ipv4Addr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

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
    /// The answers to DNS questions for the service.
    pub answers: Vec<DnsAnswer>,
    /// The tokens whose creation was acknowledged, by their numbers.
    pub tokens: BTreeMap<u64, TokenLife>,
    /// The writes with those tokens that succeeded or were refused.
    pub token_uses: Vec<TokenUse>,
    /// The boot of its host in which each session was requested, by the session's name. Boots are numbered in order.
    pub session_boots: BTreeMap<String, u128>,
    /// The heartbeats that were accepted after their agent had stopped.
    pub late_heartbeats: Vec<LateHeartbeat>,
}

/// A heartbeat that was accepted after its agent had stopped.
#[derive(Clone, Debug)]
pub struct LateHeartbeat {
    /// The name of its node.
    pub node: String,
    /// When its agent stopped.
    pub agent_stopped: Time,
    /// The revision of its response.
    pub revision: Revision,
}

/// The answer to a question for the addresses of the service.
#[derive(Clone, Debug)]
pub struct DnsAnswer {
    /// The revision of the state that the node has read; `None` if the read failed.
    pub revision: Option<Revision>,
    /// The response code (RFC 1035, section 4.1.1).
    pub code: u8,
    /// The A records.
    pub addresses: BTreeSet<Ipv4Addr>,
}

/// What the creator of a token knows of its end.
#[derive(Clone, Copy, Debug)]
pub struct TokenLife {
    /// Its expiry, by the wall clock of the node that made it.
    pub expires_ms: u64,
    /// The state has it before this: the start of its creation plus its TTL on the fastest clock, or that of a deletion.
    pub stored_until: Time,
    /// When its deletion was first acknowledged.
    pub deleted: Option<Time>,
}

/// A write with a token.
#[derive(Clone, Copy, Debug)]
pub struct TokenUse {
    /// The number of the token.
    pub token: u64,
    /// When the write was sent.
    pub sent: Time,
    /// When its reply came.
    pub answered: Time,
    /// The wall clock of its node when it was sent.
    pub wall_ms: u64,
    /// The node had not applied the bootstrap of ACLs yet, and so left the token to the state alone.
    pub is_unchecked: bool,
    /// Whether it got status 403.
    pub is_refused: bool,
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
    /// It has the outputs of checks, and differs from the result that its node compared it with.
    pub may_have_new_output: bool,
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
