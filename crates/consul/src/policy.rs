//! What a node does for a keyspace by itself: it enforces the quota.

use crate::request::Command;
use crate::state::Data;
use model::Limits;
use model::contract::Command as _;
use model::machine::Machine;

/// The unreplicated state of a keyspace on one node.
#[derive(Debug)]
pub struct Policy {
    quota: Option<u64>,
}

impl model::machine::Policy<Data> for Policy {
    fn new(limits: Limits) -> Self {
        Self { quota: limits.quota }
    }

    /// The last write may exceed the quota by its own size.
    fn has_space(&mut self, machine: &Machine<Data>, command: &Command) -> bool {
        command.needs_no_space() || self.quota.is_none_or(|quota| machine.summary().bytes < quota)
    }
}
