//! The state of the model, with one map for each kind of value.

use super::table::{Clock, OnNode, Table};
use crate::reference::timers::Timers;
use base::Revision;
use consul::{
    AclPolicy, AclRole, Check, DefaultPolicy, Event, Node, Pair, Presence, Rejection, Service,
    Session, Token, Uuid,
};
use std::collections::BTreeMap;

pub(super) const CONFLICT: Rejection = Rejection::Conflict(String::new());

/// The state of a Consul keyspace.
#[derive(Clone, Default, Debug)]
pub struct ConsulModel {
    pub(super) pairs: Table<String, Pair>,
    pub(super) sessions: Table<Uuid, Session>,
    /// The nodes, keyed by lowercase name.
    pub(super) nodes: Table<String, Node>,
    pub(super) services: Table<OnNode, Service>,
    pub(super) checks: Table<OnNode, Check>,
    pub(super) events: Table<Revision, Event>,
    pub(super) tokens: Table<Uuid, Token>,
    pub(super) policies: Table<Uuid, AclPolicy>,
    pub(super) roles: Table<Uuid, AclRole>,
    pub(super) default_policy: Table<(), DefaultPolicy>,
    /// The agents, keyed by lowercase node name.
    pub(super) agents: Table<String, Presence>,
    /// The boot IDs reported by the agents.
    pub(super) boot_ids: Table<String, Uuid>,
    /// The revision at which each node was last deleted, keyed by lowercase name.
    pub(super) deleted_nodes: BTreeMap<String, Revision>,
    /// The lock delay timer for each key.
    pub(super) delays: BTreeMap<String, i64>,
    pub(super) timers: Timers,
    pub(super) timers_started: i64,
    pub(super) log_time: u64,
    pub(super) clock: Clock,
}

pub(super) fn on_node(node: &str, id: &str) -> OnNode {
    (node.to_ascii_lowercase(), id.into())
}

pub(super) fn require(holds: bool, otherwise: Rejection) -> Result<(), Rejection> {
    if holds { Ok(()) } else { Err(otherwise) }
}
