//! Background maintenance of the log's files. It preallocates the next segment, advances the log
//! start, recycles or removes obsolete segments, and updates the durable position file.
//!
//! Creating or removing a large file is slow, and doing it on the write path would delay every
//! commit. These tasks therefore run concurrently with log writes, one task at a time (I39).
//!
//! A segment is recycled or removed only after a floor file that points past it is durable.
//! Otherwise, recovery would mistake the missing segment for data loss.

use crate::disk::DiskOp;
use crate::format::log_start;
use crate::format::log_start::LogStart;
use crate::format::segment;
use crate::format::segment::RetiredSegment;
use crate::wal::durable_position::DurablePosition;
use crate::wal::options::Options;
use crate::wal::segment_index::SegmentIndex;
use alloc::vec;
use alloc::vec::Vec;
use base::{Lsn, sometimes};

/// The average write size above which new segments are not prefilled with zeros. For writes this
/// large, the cost of syncing file system metadata is negligible.
const LARGE_WRITE_BYTES: usize = 64 << 10;

/// Tracks the segment files that are not part of the log, and the maintenance task in progress.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    /// The size of the next segment's file, if it exists.
    next: Option<u64>,
    /// An obsolete segment that is kept for recycling.
    spare: Option<RetiredSegment>,
    /// Obsolete segments that are waiting to be removed.
    stale: Vec<RetiredSegment>,
    /// True if the data key has changed. `next` and `spare` must then not be used, because a
    /// recycled file still contains records under the old key.
    is_outdated: bool,
    /// True if there was not enough space to create the next segment.
    disk_full: bool,
    /// A moving average of the size of recent log writes.
    mean_write_bytes: usize,
    pub(crate) position: DurablePosition,
    /// The task in progress. There is at most one (I39).
    task: Option<MaintenanceTask>,
}

#[derive(Debug)]
enum MaintenanceTask {
    /// Creates or recycles the next segment's file. `next` and `spare` are restored if the disk is
    /// full.
    Prepare { size: u64, next: Option<u64>, spare: Option<RetiredSegment> },
    /// Writes a new log start. The segments before it remain part of the log until the write
    /// completes.
    Raise(LogStart),
    /// Removes obsolete segments with the given total size in bytes.
    Remove(u64),
    /// Updates the durable position file.
    Position,
}

impl Maintenance {
    /// Creates the maintenance state after recovery. `next` is the size of the next segment's file
    /// if it exists, and `below` lists the segments before the log start.
    pub(crate) fn new(
        options: &Options,
        next: Option<u64>,
        below: Vec<RetiredSegment>,
        position: DurablePosition,
    ) -> Self {
        let next =
            next.filter(|size| *size >= options.segment_bytes && !options.keys.is_rotating());
        let mut maintenance = Self { next, position, ..Self::default() };
        maintenance.retire(options, below);
        maintenance
    }

    /// Returns the size of the next segment's file if it is ready to be used.
    pub(crate) const fn next(&self) -> Option<u64> {
        if self.is_outdated { None } else { self.next }
    }

    pub(crate) const fn on_new_key(&mut self) {
        self.is_outdated = true;
    }

    /// Returns the total size in bytes of the files that are waiting to be removed.
    pub(crate) fn obsolete_bytes(&self) -> u64 {
        let removing = if let Some(MaintenanceTask::Remove(bytes)) = self.task { bytes } else { 0 };
        let spare = self.spare.iter().filter(|_| self.is_outdated);
        self.stale.iter().chain(spare).map(|it| it.size.max(1)).sum::<u64>() + removing
    }

    /// Records that the log has started using the next segment.
    pub(crate) const fn opened(&mut self) {
        self.next = None;
    }

    pub(crate) const fn on_written(&mut self, bytes: usize) {
        self.mean_write_bytes = self.mean_write_bytes - self.mean_write_bytes / 64 + bytes / 64;
    }

    pub(crate) const fn is_busy(&self) -> bool {
        self.task.is_some()
    }

    /// Returns true if the last attempt to prepare the next segment failed because the disk was
    /// full.
    pub(crate) const fn is_disk_full(&self) -> bool {
        self.disk_full
    }

    /// Starts the next task, if there is one. `number` and `needed` are the number and minimum size
    /// of the next segment.
    ///
    /// Preparing the next segment has the highest priority, because writes may be waiting for it.
    /// If the disk is full, freeing space comes first.
    pub(crate) fn begin(
        &mut self,
        options: &Options,
        segment_index: &mut SegmentIndex,
        number: u64,
        needed: u64,
        durable: Lsn,
    ) -> Option<Vec<DiskOp>> {
        base::invariant!(I39, self.task.is_none());
        if core::mem::take(&mut self.is_outdated)
            && base::mutant!(SegmentRecycledAfterRotation, true, false)
        {
            self.next = None;
            self.stale.extend(self.spare.take());
        }
        let is_missing = self.next.is_none_or(|size| size < needed);
        if is_missing && !self.disk_full {
            return Some(vec![self.prepare(options, number, needed)]);
        }
        if self.disk_full && !self.stale.is_empty() {
            return Some(vec![self.remove(options)]);
        }
        if let Some(log_start) = segment_index.next_log_start(durable) {
            let file = log_start::file_name(options.lane);
            let content = log_start::encode(&options.owner, options.lane, &log_start);
            self.task = Some(MaintenanceTask::Raise(log_start));
            return Some(vec![DiskOp::Replace { file, content }]);
        }
        if !self.stale.is_empty() {
            return Some(vec![self.remove(options)]);
        }
        if self.position.is_due() {
            self.task = Some(MaintenanceTask::Position);
            return Some(vec![self.position.write(options)]);
        }
        is_missing.then(|| vec![self.prepare(options, number, needed)])
    }

    /// Removes all obsolete files with a single sync, to minimize the delay before the next segment
    /// can be prepared.
    fn remove(&mut self, options: &Options) -> DiskOp {
        self.task = Some(MaintenanceTask::Remove(self.obsolete_bytes()));
        let stale = core::mem::take(&mut self.stale).into_iter();
        DiskOp::Remove { files: stale.map(|it| name(options, it.number)).collect() }
    }

    fn prepare(&mut self, options: &Options, number: u64, needed: u64) -> DiskOp {
        let next = self.next.take();
        let to = name(options, number);
        if let Some(spare) = self.spare.take_if(|spare| spare.size >= needed) {
            sometimes!(SegmentReused);
            self.task =
                Some(MaintenanceTask::Prepare { size: spare.size, next, spare: Some(spare) });
            return DiskOp::Rename { from: name(options, spare.number), to };
        }
        let size = needed.max(options.segment_bytes);
        self.task = Some(MaintenanceTask::Prepare { size, next, spare: None });
        DiskOp::Create { file: to, size, prewritten: self.mean_write_bytes < LARGE_WRITE_BYTES }
    }

    /// Completes the current task.
    pub(crate) fn end(&mut self, options: &Options, segment_index: &mut SegmentIndex) {
        match self.task.take() {
            Some(MaintenanceTask::Prepare { size, .. }) => {
                (self.next, self.disk_full) = (Some(size), false)
            }
            Some(MaintenanceTask::Raise(log_start)) => {
                sometimes!(SegmentRetired);
                let below = segment_index.raise(log_start, options.keys.current().id());
                self.retire(options, below);
            }
            Some(MaintenanceTask::Remove(_) | MaintenanceTask::Position) => {}
            None => base::invariant!(I39, false, "no maintenance task was in progress"),
        }
    }

    /// Rolls back a task that failed because the disk was full, so that it can be retried. Tasks
    /// that need no free space cannot fail this way.
    pub(crate) fn roll_back(&mut self) {
        match self.task.take() {
            Some(MaintenanceTask::Prepare { next, spare, .. }) => {
                self.next = next;
                self.spare = spare;
                self.disk_full = true;
            }
            Some(MaintenanceTask::Raise(_)) => {}
            Some(MaintenanceTask::Remove(_) | MaintenanceTask::Position) | None => {
                base::invariant!(I39, false, "no task that needs free space was in progress")
            }
        }
    }

    /// Keeps one file of the standard size for recycling, and marks the others for removal.
    fn retire(&mut self, options: &Options, below: Vec<RetiredSegment>) {
        for retired in below {
            let is_reusable =
                base::mutant!(SegmentRecycledAfterRotation, retired.is_reusable, true);
            if self.spare.is_none() && is_reusable && retired.size == options.segment_bytes {
                self.spare = Some(retired);
            } else {
                self.stale.push(retired);
            }
        }
    }
}

fn name(options: &Options, number: u64) -> alloc::string::String {
    segment::file_name(options.lane, number)
}
