//! The interface through which any thread can run a turn of the lane.

use crate::error::ServerError;
use crate::lane::item::InboxItem;
use base::Time;
use std::collections::VecDeque;
use std::fmt;

/// The interface of a lane and its driver, used by whichever thread runs them.
pub(crate) trait EventLoop: Send {
    /// Runs one turn with all items in `batch`, and performs the resulting actions. An inline turn
    /// defers expensive work.
    fn turn(
        &mut self,
        execution: Execution,
        batch: &mut VecDeque<InboxItem>,
    ) -> Result<LoopControl, ServerError>;

    /// Returns the time by which the next turn must run.
    fn deadline(&self) -> Option<Time>;

    /// Returns true if enough work is in flight that more items are likely to arrive and form a
    /// batch.
    fn is_under_load(&self) -> bool;
}

// Implemented manually, because a `Debug` supertrait would compile the formatting code for the
// entire node state into this crate.
impl fmt::Debug for dyn EventLoop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EventLoop")
    }
}

/// Indicates whether the event loop should continue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LoopControl {
    Turn,
    Stop,
}

/// Controls whether the thread that submits work may run the turn itself when the event loop is
/// idle. This avoids waking the lane thread, but blocks the caller for the duration of the turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Execution {
    /// The turn may run on the calling thread, which has nothing more urgent to do.
    Inline,
    /// The turn must run on the lane thread, because the calling thread holds a lock or is busy.
    Deferred,
}
