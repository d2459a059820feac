//! What a node does for a keyspace by itself: it enforces the quota, and as the leader deletes znodes that are due.

use crate::request::Command;
use crate::state::{Data, ZNODE_COST};
use base::{NodeId, Time};
use model::Limits;
use model::contract::Command as _;
use model::machine::Machine;

/// The unreplicated state of a keyspace on one node.
#[derive(Debug)]
pub struct Policy {
    quota: Option<u64>,
    /// The newest log time, and the node time at which it was first seen. Only entries advance log time.
    seen: (u64, Time),
    /// Whether some znode will become due.
    waits: bool,
}

impl model::machine::Policy<Data> for Policy {
    fn new(limits: Limits) -> Self {
        Self { quota: limits.quota, seen: (0, Time::ZERO), waits: false }
    }

    fn has_space(&mut self, machine: &Machine<Data>, command: &Command) -> bool {
        let cost = || command.ops().map(|op| (ZNODE_COST + op.stored_bytes()) as u64).sum::<u64>();
        command.needs_no_space()
            || self.quota.is_none_or(|quota| machine.summary().bytes + cost() <= quota)
    }

    fn housekeeping(
        &mut self,
        machine: &Machine<Data>,
        _: NodeId,
        leads: bool,
        now: Time,
    ) -> Option<Command> {
        if self.seen.0 != machine.log_time() {
            self.seen = (machine.log_time(), now);
        }
        let due = machine.cleaning_due().filter(|_| leads);
        self.waits = due.is_some();
        (due? <= self.seen.0 + now.millis_since(self.seen.1)).then_some(Command::Clean)
    }

    fn is_idle(&self) -> bool {
        !self.waits
    }
}
