//! Queues the checkpoint chunk reads that peers have requested.
//!
//! Only a few chunks are read at a time, and none for a peer whose connection is backed up. The
//! remaining requests wait in this queue, so their chunks use no memory yet and the peers do not
//! have to retry.

use crate::job::Load;
use alloc::collections::VecDeque;
use base::NodeId;
use base::limits::{LOADS_MAX, LOADS_WAITING_MAX};

/// The running and queued chunk reads.
#[derive(Debug, Default)]
pub(crate) struct Loads {
    reading: usize,
    waiting: VecDeque<Load>,
}

impl Loads {
    /// Queues a chunk read. Returns false if the queue is full.
    pub(crate) fn add(&mut self, load: Load) -> bool {
        let same = |it: &Load| (it.to, it.group, it.id) == (load.to, load.group, load.id);
        if self.waiting.iter().any(same) {
            return true;
        }
        let fits = self.waiting.len() < LOADS_WAITING_MAX;
        if fits {
            self.waiting.push_back(load);
        }
        fits
    }

    /// Starts the next read for a peer whose connection has capacity.
    pub(crate) fn next(&mut self, takes: impl Fn(NodeId) -> bool) -> Option<Load> {
        if self.reading >= LOADS_MAX {
            return None;
        }
        let at = self.waiting.iter().position(|it| takes(it.to))?;
        self.reading += 1;
        self.waiting.remove(at)
    }

    /// Records a finished read.
    pub(crate) const fn on_read(&mut self) {
        self.reading = self.reading.saturating_sub(1);
    }

    /// Drops a peer's queued reads. The peer will request them again.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.waiting.retain(|it| it.to != node);
    }
}
