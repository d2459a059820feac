//! Injects the leader failures from figure 8 of the Raft paper, in which a leader replicates an
//! entry from an old term and then fails before replicating an entry from its own term.

use crate::hardware::net::Cut;
use crate::world::World;

/// The current phase of the sequence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Figure8Phase {
    /// The first leader is isolated, and appends entries that it cannot replicate.
    Alone,
    /// The second leader is isolated, and the first is reconnected.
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
    /// Starts the sequence by isolating a newly elected leader.
    pub(crate) fn begin(first: usize, world: &mut World) -> Self {
        Self { first, cut: world.faults().cut(Cut::Isolate(first)), phase: Figure8Phase::Alone }
    }

    /// Handles the election of a new leader. Returns true if it is time to call [`Self::turn`].
    pub(crate) fn on_leader(&mut self, node: usize, world: &mut World) -> bool {
        match self.phase {
            Figure8Phase::Alone if node != self.first => {
                world.faults().heal_one(self.cut);
                self.cut = world.faults().cut(Cut::Isolate(node));
                self.phase = Figure8Phase::Back(node);
                false
            }
            Figure8Phase::Alone => false,
            Figure8Phase::Back(second) => node == self.first && node != second,
        }
    }

    /// Isolates the first leader again, and reconnects the second.
    pub(crate) fn turn(&mut self, world: &mut World) {
        world.faults().heal_one(self.cut);
        self.cut = world.faults().cut(Cut::Isolate(self.first));
    }

    /// Ends the partition.
    pub(crate) fn end(self, world: &mut World) {
        world.faults().heal_one(self.cut);
    }
}
