//! Background maintenance for a ZooKeeper keyspace. The leader deletes znodes that have expired.

use crate::request::Command;
use crate::state::Data;
use base::Time;
use model::Limits;
use model::machine::Machine;
use model::quota::Space;

/// The node-local maintenance state of a keyspace. It is not replicated.
#[derive(Debug)]
pub struct Policy {
    /// The latest log time, and the node time at which it was first observed. Log time only
    /// advances with new entries, so it is extrapolated from here.
    seen: (u64, Time),
    /// Whether any znode is scheduled for deletion.
    waits: bool,
}

impl model::machine::Policy<Data> for Policy {
    fn new(_: Limits) -> Self {
        Self { seen: (0, Time::ZERO), waits: false }
    }

    fn housekeeping(
        &mut self,
        machine: &Machine<Data>,
        _: &Space,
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
