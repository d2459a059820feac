//! The interface through which any thread can run a turn of the lane.

use crate::error::ServerError;
use crate::lane::item::InboxItem;
use base::Time;
use std::collections::VecDeque;
use std::fmt;

/// A lane and its driver, as seen by the thread that runs them.
pub(crate) trait EventLoop: Send {
    /// Runs one turn with all items in `batch` and performs its actions. An inline turn does no costly work.
    fn turn(
        &mut self,
        execution: Execution,
        batch: &mut VecDeque<InboxItem>,
    ) -> Result<LoopControl, ServerError>;

    /// The latest time at which the next turn must run.
    fn deadline(&self) -> Option<Time>;

    /// Whether enough is in flight that further items can be expected to batch.
    fn is_under_load(&self) -> bool;
}

// With `Debug` as a supertrait, this crate would compile the formatting of a node's whole state.
impl fmt::Debug for dyn EventLoop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EventLoop")
    }
}

/// Whether the event loop continues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LoopControl {
    Turn,
    Stop,
}

/// Whether the thread that submits work may also run it if the event loop is idle. That saves waking the lane's
/// thread, but costs the caller the time of a turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Execution {
    /// The calling thread has nothing more urgent to do.
    Inline,
    /// The calling thread holds a lock, has a lower priority than the lane, or is busy.
    Deferred,
}
