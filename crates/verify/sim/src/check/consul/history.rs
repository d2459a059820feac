//! The history of the Consul clients: their responses, the locks that they believed they held, and
//! their blocking queries.

use base::{Revision, Time};
use core::fmt;
use core::net::Ipv4Addr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// The history of all Consul clients.
#[derive(Clone, Default, Debug)]
pub struct History {
    /// The acknowledged renewals and heartbeats.
    pub renewals: Vec<Renewal>,
    /// The periods during which a client believed that it held a lock.
    pub holds: Vec<LockHold>,
    /// The queries that returned a result, in response order.
    pub polls: Vec<Poll>,
    /// The blocking query waits that were ended by a change, and those that are still in progress.
    pub waits: Vec<Wait>,
    /// The answers to DNS queries for the service.
    pub answers: Vec<DnsAnswer>,
    /// The tokens whose creation was acknowledged, keyed by token number.
    pub tokens: BTreeMap<u64, TokenLife>,
    /// The writes with those tokens that succeeded or were rejected.
    pub token_uses: Vec<TokenUse>,
    /// For each session name, the boot of the host during which the session was requested. Boots
    /// are numbered in order.
    pub session_boots: BTreeMap<String, u128>,
    /// The heartbeats that were accepted after their agent had stopped.
    pub late_heartbeats: Vec<LateHeartbeat>,
}

/// A heartbeat that was accepted after its agent had stopped.
#[derive(Clone, Debug)]
pub struct LateHeartbeat {
    /// The name of the agent's node.
    pub node: String,
    /// The time when the agent stopped.
    pub agent_stopped: Time,
    /// The revision in the heartbeat's response.
    pub revision: Revision,
}

/// The answer to a DNS query for the service's addresses.
#[derive(Clone, Debug)]
pub struct DnsAnswer {
    /// The revision that the node read, or `None` if the read failed.
    pub revision: Option<Revision>,
    /// The response code (RFC 1035, section 4.1.1).
    pub code: u8,
    /// The A records.
    pub addresses: BTreeSet<Ipv4Addr>,
}

/// The lifetime of a token, as known to the client that created it.
#[derive(Clone, Copy, Debug)]
pub struct TokenLife {
    /// The expiry time in milliseconds, on the wall clock of the node that created the token.
    pub expires_ms: u64,
    /// The token is guaranteed to exist until this time. It is the start of the create request plus
    /// the TTL on the fastest clock, or the start of a delete request.
    pub stored_until: Time,
    /// The time when a deletion of the token was first acknowledged.
    pub deleted: Option<Time>,
}

/// A write that used a token.
#[derive(Clone, Copy, Debug)]
pub struct TokenUse {
    /// The number of the token.
    pub token: u64,
    /// The time when the write was sent.
    pub sent: Time,
    /// The time when the response arrived.
    pub responded: Time,
    /// The wall clock of the receiving node when the write was sent, in milliseconds.
    pub wall_ms: u64,
    /// Whether the node had not applied the ACL bootstrap yet, so that only the state machine
    /// checked the token.
    pub is_unchecked: bool,
    /// Whether the write was rejected with status 403.
    pub is_rejected: bool,
}

/// An acknowledged request that started or reset the TTL of a session or check.
#[derive(Clone, Debug)]
pub struct Renewal {
    /// The ID of the session or check.
    pub id: String,
    /// Expiries before this time are ignored, because a heartbeat revives an expired check. It is
    /// zero for a session.
    pub from: Time,
    /// The earliest allowed expiry: the start of the request plus the lifetime, measured on the
    /// fastest clock.
    pub until: Time,
}

/// A period during which a client believed that it held a lock.
#[derive(Clone, Debug)]
pub struct LockHold {
    /// The number of the lock.
    pub lock: usize,
    /// The time when the client learned that it had acquired the lock.
    pub from: Time,
    /// The time when the client started to release the lock, or stopped trusting its session.
    pub until: Time,
    /// The session's lock delay, measured on the fastest clock. It is zero if the client released
    /// the lock.
    pub delay: Duration,
}

/// A query and its result.
#[derive(Clone, Debug)]
pub struct Poll {
    /// The index of the queried path in [`super::Log::versions`].
    pub resource: usize,
    /// The `index` parameter of the query, or zero for a non-blocking query.
    pub known: Revision,
    /// Whether the query allowed a stale result.
    pub is_stale: bool,
    /// The time when the query was sent.
    pub sent: Time,
    /// The maximum time that the query was allowed to block.
    pub wait: Duration,
    /// The time when the response arrived.
    pub responded: Time,
    /// The `X-Consul-Index` header of the response.
    pub index: Revision,
    /// The hash of the result. See [`super::content_of`].
    pub content: u64,
    /// Whether the node had read the client's previous result, and could therefore compare later
    /// results with it.
    pub could_compare: bool,
    /// Whether the result includes check outputs, and differs from the result that the node
    /// compared it with.
    pub may_have_new_output: bool,
}

/// A period during which a blocking query waited for a change.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// See [`Poll::resource`].
    pub resource: usize,
    /// See [`Poll::known`].
    pub known: Revision,
    /// The last revision that the query read before it started to wait.
    pub after: Revision,
    /// The revision of the first change that its watch reported, or `None` if the query was still
    /// waiting at the end of the run.
    pub woken_by: Option<Revision>,
}

impl fmt::Display for Poll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource, known, sent, responded, index, .. } = self;
        let mode = if self.is_stale { "stale" } else { "consistent" };
        write!(f, "a {mode} query for resource {resource} with index {}, sent at {sent}", known.0)?;
        write!(f, ", returned index {} at {responded}", index.0)
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource, known, after, woken_by } = self;
        write!(f, "a query for resource {resource} with index {}", known.0)?;
        write!(f, " blocked at revision {}", after.0)?;
        match woken_by {
            Some(revision) => write!(f, " until revision {}", revision.0),
            None => f.write_str(" and never woke up"),
        }
    }
}
