//! Builds the keys of the table. The parts of a key are separated by zero bytes, so only the last
//! part may contain one.
//!
//! As in DNS, node and service names are case-insensitive.

use alloc::string::String;
use bytes::Bytes;
use core::fmt::{Display, Write};

pub(crate) const PAIRS: &str = "key/";
pub(crate) const NODES: &str = "node/";
pub(crate) const SERVICES: &str = "service/";
pub(crate) const CHECKS: &str = "check/";
pub(crate) const SESSIONS: &str = "session/";
pub(crate) const EVENTS: &str = "event/";
pub(crate) const TOKENS: &str = "token/";
pub(crate) const POLICIES: &str = "policy/";
pub(crate) const ROLES: &str = "role/";
/// The key of the default policy row, which is created when ACLs are bootstrapped.
pub(crate) const DEFAULT_POLICY: &str = "default-policy";
pub(crate) const AGENTS: &str = "agent/";
pub(crate) const BOOT_IDS: &str = "boot/";
/// The prefix for keys that are under a lock delay.
pub(crate) const DELAYS: &str = "delay/";
/// The prefixes of the links to alive agents and to suspect agents.
pub(crate) const ALIVE: &str = "alive/";
pub(crate) const SUSPECT: &str = "suspect/";
/// The prefix of the links to deleted rows, ordered from oldest to newest.
pub(crate) const TOMBSTONES: &str = "tombstone/";

/// Something other than a key-value pair that a blocking query can wait on. Each topic has a row
/// that is rewritten whenever the topic changes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Topic<'a> {
    Nodes,
    Services,
    Checks,
    Sessions,
    Events,
    Acl,
    Agents,
    Node(&'a str),
    Service(&'a str),
}

impl Topic<'_> {
    pub(crate) fn key(self) -> Bytes {
        match self {
            Self::Nodes => "topic/nodes".into(),
            Self::Services => "topic/services".into(),
            Self::Checks => "topic/checks".into(),
            Self::Sessions => "topic/sessions".into(),
            Self::Events => "topic/events".into(),
            Self::Acl => "topic/acl".into(),
            Self::Agents => "topic/agents".into(),
            Self::Node(name) => of("topic/node/", name.to_ascii_lowercase()),
            Self::Service(name) => of("topic/service/", name.to_ascii_lowercase()),
        }
    }
}

pub(crate) fn of(table: &str, name: impl Display) -> Bytes {
    // Format into a preallocated buffer and copy it, which is cheaper than growing and shrinking a
    // string.
    let mut key = String::with_capacity(128);
    let _ = write!(key, "{table}{name}");
    Bytes::copy_from_slice(key.as_bytes())
}

pub(crate) fn pair(key: &str) -> Bytes {
    [PAIRS.as_bytes(), key.as_bytes()].concat().into()
}

pub(crate) fn node(name: &str) -> Bytes {
    of(NODES, name.to_ascii_lowercase())
}

pub(crate) fn agent(node: &str) -> Bytes {
    of(AGENTS, node.to_ascii_lowercase())
}

pub(crate) fn boot_id(node: &str) -> Bytes {
    of(BOOT_IDS, node.to_ascii_lowercase())
}

/// Returns the key of a service or check on a node. With an empty ID, returns the prefix for all of
/// them.
pub(crate) fn on_node(table: &str, node: &str, id: impl Display) -> Bytes {
    of(table, format_args!("{}\0{id}", node.to_ascii_lowercase()))
}

/// Returns the prefix of the links to a service's instances.
pub(crate) fn instances(name: &str) -> Bytes {
    on_node("instance/", name, "")
}

/// Returns the prefix of the links to a service's checks, or to the node-level checks if
/// `service_id` is empty.
pub(crate) fn checks_of(node: &str, service_id: &str) -> Bytes {
    on_node("checks-of/", node, format_args!("{service_id}\0"))
}

/// Returns the prefix of the links to the sessions that depend on a check, or on the node itself if
/// `check_id` is empty.
pub(crate) fn sessions_of(node: &str, check_id: &str) -> Bytes {
    on_node("sessions-of/", node, format_args!("{check_id}\0"))
}

/// Returns the prefix of the links to the pairs locked by a session.
pub(crate) fn held_by(session: impl Display) -> Bytes {
    of("held-by/", session)
}

/// Returns the prefix of the links to the rows that use a timer.
pub(crate) fn timed_by(timer: i64) -> Bytes {
    of("timer/", format_args!("{timer:016x}"))
}

/// Returns the prefix of the link to the token with the given secret hash.
pub(crate) fn secret(hash: &[u8]) -> Bytes {
    [b"secret/", hash].concat().into()
}

/// Returns the prefix of the links to the rows deleted at the given revision.
pub(crate) fn tombstones(revision: u64) -> Bytes {
    of(TOMBSTONES, format_args!("{revision:016x}"))
}

/// Returns an exclusive upper bound for the keys that start with `prefix`. This relies on keys
/// being text, which never contains the byte 255.
pub(crate) fn end_of(prefix: &[u8]) -> Bytes {
    [prefix, &[u8::MAX]].concat().into()
}
