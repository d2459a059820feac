//! The keys of the table. A zero byte separates the parts of a key, so no part but the last may contain one.
//!
//! Names of nodes and services are compared without regard to case, as in DNS.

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
/// The key of one row, which exists from the bootstrap of ACLs on.
pub(crate) const DEFAULT_POLICY: &str = "default-policy";
pub(crate) const AGENTS: &str = "agent/";
pub(crate) const BOOT_IDS: &str = "boot/";
/// The keys under a lock delay.
pub(crate) const DELAYS: &str = "delay/";
/// Links to the agents that are alive, and to those that are suspect.
pub(crate) const ALIVE: &str = "alive/";
pub(crate) const SUSPECT: &str = "suspect/";
/// Links to the deleted rows, oldest first.
pub(crate) const TOMBSTONES: &str = "tombstone/";

/// What a blocking query can wait for, beside pairs. Each topic has a row that is written whenever it changes.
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
    // Growing a string and shrinking it again costs more than the copy.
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

/// The row of a node's service or check. With an empty id, the prefix of all of them.
pub(crate) fn on_node(table: &str, node: &str, id: impl Display) -> Bytes {
    of(table, format_args!("{}\0{id}", node.to_ascii_lowercase()))
}

/// The prefix of the links to the instances of a service.
pub(crate) fn instances(name: &str) -> Bytes {
    on_node("instance/", name, "")
}

/// The prefix of the links to the checks of a service, or with an empty id to those of the node itself.
pub(crate) fn checks_of(node: &str, service_id: &str) -> Bytes {
    on_node("checks-of/", node, format_args!("{service_id}\0"))
}

/// The prefix of the links to the sessions that depend on a check, or with an empty id on the node itself.
pub(crate) fn sessions_of(node: &str, check_id: &str) -> Bytes {
    on_node("sessions-of/", node, format_args!("{check_id}\0"))
}

/// The prefix of the links to the pairs that a session holds.
pub(crate) fn held_by(session: impl Display) -> Bytes {
    of("held-by/", session)
}

/// The prefix of the links to the rows that a timer belongs to.
pub(crate) fn timed_by(timer: i64) -> Bytes {
    of("timer/", format_args!("{timer:016x}"))
}

/// The prefix of the link to the token with this hash of its secret.
pub(crate) fn secret(hash: &[u8]) -> Bytes {
    [b"secret/", hash].concat().into()
}

/// The prefix of the links to the rows that were deleted at this revision.
pub(crate) fn tombstones(revision: u64) -> Bytes {
    of(TOMBSTONES, format_args!("{revision:016x}"))
}

/// The first key that does not begin with `prefix`, which is text and so has no byte 255.
pub(crate) fn end_of(prefix: &[u8]) -> Bytes {
    [prefix, &[u8::MAX]].concat().into()
}
