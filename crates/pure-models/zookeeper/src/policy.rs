//! What a node does for a keyspace by itself: as the leader it deletes znodes that are due.

use crate::request::Command;
use crate::state::Data;
use base::Time;
use model::Limits;
use model::machine::Machine;
use model::quota::Space;

/// The unreplicated state of a keyspace on one node.
#[derive(Debug)]
pub struct Policy {
    /// The newest log time, and the node time at which it was first seen. Only entries advance log time.
    seen: (u64, Time),
    /// Whether some znode will become due.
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
