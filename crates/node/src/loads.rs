//! The queue for reading checkpoint chunks for other nodes.
//!
//! Only a few chunks are read at one time, and none for a node whose connection has no room. The
//! other requests wait here, so the chunks take no memory yet, and no node needs to ask again.

use crate::job::Load;
use alloc::collections::VecDeque;
use base::NodeId;
use base::limits::{LOADS_MAX, LOADS_WAITING_MAX};

/// What is read for others, and what is to be.
#[derive(Debug, Default)]
pub(crate) struct Loads {
    reading: usize,
    waiting: VecDeque<Load>,
}

impl Loads {
    /// Somebody wants a chunk. Says whether that is taken: not if too many wait.
    pub(crate) fn add(&mut self, load: Load) -> bool {
        let same =
            |it: &Load| (it.to, it.group, it.chunk.id) == (load.to, load.group, load.chunk.id);
        if self.waiting.iter().any(same) {
            return true;
        }
        let room = self.waiting.len() < LOADS_WAITING_MAX;
        if room {
            self.waiting.push_back(load);
        }
        room
    }

    /// The next that is to be read, of those whose node can take more.
    pub(crate) fn next(&mut self, takes: impl Fn(NodeId) -> bool) -> Option<Load> {
        if self.reading >= LOADS_MAX {
            return None;
        }
        let at = self.waiting.iter().position(|it| takes(it.to))?;
        self.reading += 1;
        self.waiting.remove(at)
    }

    /// One was read.
    pub(crate) const fn on_read(&mut self) {
        self.reading = self.reading.saturating_sub(1);
    }

    /// What this node wants it will ask for again.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.waiting.retain(|it| it.to != node);
    }
}
