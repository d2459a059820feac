//! The job that measures disk usage, after optionally creating or deleting the reserve file.

use super::outcome::Outcome;
use alloc::collections::VecDeque;
use journal::disk::{DiskOp, DiskUsage};

/// A disk usage measurement in progress.
#[derive(Clone, Debug)]
pub(crate) struct Measurement {
    ops: VecDeque<DiskOp>,
    pub(super) usage: Option<DiskUsage>,
}

impl Measurement {
    pub(crate) fn after(change: Option<DiskOp>) -> Self {
        Self { ops: change.into_iter().chain([DiskOp::Measure]).collect(), usage: None }
    }

    pub(super) fn next(&mut self) -> Option<DiskOp> {
        self.ops.pop_front()
    }

    pub(super) fn finish(self) -> Outcome {
        Outcome::Measured(self.usage)
    }
}
