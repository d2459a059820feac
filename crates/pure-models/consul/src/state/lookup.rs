//! Helpers that look up nodes, services and checks by name, shared by the modules whose rows depend
//! on them.

use super::table::Table;
use crate::catalog::{Check, Health, NODE_CHECK, Service};
use crate::key;
use crate::presence::{Liveness, Presence};
use crate::response::Rejection;
use alloc::format;
use alloc::string::String;

/// Returns a node's name as it was registered, or an error if the node does not exist.
pub(super) fn require_node(table: &Table, name: &str) -> Result<String, Rejection> {
    let node = table.get(&key::node(name)).and_then(|row| row.node());
    node.map(|it| it.name.clone())
        .ok_or_else(|| Rejection::Conflict(format!("Missing node registration: {name}")))
}

pub(super) fn check<'a>(table: &'a Table, node: &str, id: &str) -> Option<&'a Check> {
    table.get(&key::on_node(key::CHECKS, node, id))?.check()
}

pub(super) fn service<'a>(table: &'a Table, node: &str, id: &str) -> Option<&'a Service> {
    table.get(&key::on_node(key::SERVICES, node, id))?.service()
}

pub(super) fn presence<'a>(table: &'a Table, node: &str) -> Option<&'a Presence> {
    table.get(&key::agent(node))?.presence()
}

/// Returns true if sessions that depend on this check remain valid. An unresponsive agent's check
/// becomes critical right away, but its sessions only end once the agent has failed.
pub(super) fn keeps_sessions(table: &Table, check: &Check) -> bool {
    let is_unresponsive =
        || presence(table, &check.node).is_some_and(|it| it.liveness == Liveness::Unresponsive);
    check.status != Health::Critical || check.id == NODE_CHECK && is_unresponsive()
}
