//! Injects the leader failures of figure 8 in the Raft paper: a leader replicates an entry of an old term, and fails
//! before it replicates one of its own.

use crate::hardware::net::Cut;
use crate::world::World;

/// Where the plan stands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Figure8Phase {
    /// The first leader writes alone.
    Alone,
    /// The second one was cut off as well; the first is back.
    Back(usize),
}

/// A figure 8 sequence in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Figure8 {
    first: usize,
    cut: u64,
    phase: Figure8Phase,
}

impl Figure8 {
    /// A new leader is cut off, with everything that is written at it.
    pub(crate) fn begin(first: usize, world: &mut World) -> Self {
        Self { first, cut: world.faults().cut(Cut::Isolate(first)), phase: Figure8Phase::Alone }
    }

    /// Handles a new leader and returns whether the last step is due.
    pub(crate) fn on_leader(&mut self, node: usize, world: &mut World) -> bool {
        match self.phase {
            Figure8Phase::Alone if node != self.first => {
                world.faults().mend(self.cut);
                self.cut = world.faults().cut(Cut::Isolate(node));
                self.phase = Figure8Phase::Back(node);
                false
            }
            Figure8Phase::Alone => false,
            Figure8Phase::Back(second) => node == self.first && node != second,
        }
    }

    /// The first leader falls again, the second one comes back.
    pub(crate) fn turn(&mut self, world: &mut World) {
        world.faults().mend(self.cut);
        self.cut = world.faults().cut(Cut::Isolate(self.first));
    }

    /// Ends the partition.
    pub(crate) fn end(self, world: &mut World) {
        world.faults().mend(self.cut);
    }
}
