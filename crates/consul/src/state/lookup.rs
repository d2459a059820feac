//! Finds nodes, services and checks by their names, for the modules whose rows depend on them.

use super::table::Table;
use crate::catalog::{Check, Service};
use crate::key;
use crate::response::Refusal;
use alloc::format;
use alloc::string::String;

/// The name of a node as it was registered.
pub(super) fn require_node(table: &Table, name: &str) -> Result<String, Refusal> {
    let node = table.get(&key::node(name)).and_then(|row| row.node());
    node.map(|it| it.name.clone())
        .ok_or_else(|| Refusal::Conflict(format!("Missing node registration: {name}")))
}

pub(super) fn check<'a>(table: &'a Table, node: &str, id: &str) -> Option<&'a Check> {
    table.get(&key::on_node(key::CHECKS, node, id))?.check()
}

pub(super) fn service<'a>(table: &'a Table, node: &str, id: &str) -> Option<&'a Service> {
    table.get(&key::on_node(key::SERVICES, node, id))?.service()
}
