//! Log file maintenance, kept off the write path: preallocates the next segment, advances the log start, recycles or
//! removes obsolete segment files, and writes the durable position.
//!
//! Creating or removing a large file is slow, and every commit would wait for it if the writer did it. These tasks run
//! beside the writes, one at a time (I39). A segment is recycled or removed only after a log start beyond it is
//! durable; otherwise recovery would take the missing file for lost data.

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

/// Beside a write of this size, the file system's own records for a sync cost little, and prewriting a segment is waste.
const LARGE_WRITE_BYTES: usize = 64 << 10;

/// The segment files outside the log, and the task in progress.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    /// The size of the next segment's file, if it exists.
    next: Option<u64>,
    /// A file below the log start that will be recycled.
    spare: Option<RetiredSegment>,
    /// Files below the log start that will be removed.
    stale: Vec<RetiredSegment>,
    /// The data key has changed, so `next` and `spare` must not be used: a recycled file keeps its old records.
    is_outdated: bool,
    /// There was no space for the next segment's file.
    disk_full: bool,
    /// A moving average over the log's last writes.
    mean_write_bytes: usize,
    pub(crate) position: DurablePosition,
    /// I39: at most one job is under way.
    task: Option<MaintenanceTask>,
}

#[derive(Debug)]
enum MaintenanceTask {
    /// Creates or recycles the next segment's file. `next` and `spare` are restored if the disk is full.
    Prepare { size: u64, next: Option<u64>, spare: Option<RetiredSegment> },
    /// Writes a new log start. Until that completes, the segments below it still belong to the log.
    Raise(LogStart),
    /// Files below the log start, of so many bytes, are removed.
    Remove(u64),
    /// The durable position is written.
    Position,
}

impl Maintenance {
    /// Starts from what recovery found: the size of the next segment's file, the files below the log start, and the
    /// durable position.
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

    /// The size of the next segment's file, if it exists and no task is changing it.
    pub(crate) const fn next(&self) -> Option<u64> {
        if self.is_outdated { None } else { self.next }
    }

    pub(crate) const fn on_new_key(&mut self) {
        self.is_outdated = true;
    }

    /// Bytes of the files that are about to be removed.
    pub(crate) fn obsolete_bytes(&self) -> u64 {
        let removing = if let Some(MaintenanceTask::Remove(bytes)) = self.task { bytes } else { 0 };
        let spare = self.spare.iter().filter(|_| self.is_outdated);
        self.stale.iter().chain(spare).map(|it| it.size.max(1)).sum::<u64>() + removing
    }

    /// The log took the next segment's file.
    pub(crate) const fn opened(&mut self) {
        self.next = None;
    }

    pub(crate) const fn on_written(&mut self, bytes: usize) {
        self.mean_write_bytes = self.mean_write_bytes - self.mean_write_bytes / 64 + bytes / 64;
    }

    pub(crate) const fn is_busy(&self) -> bool {
        self.task.is_some()
    }

    /// Whether the last attempt to prepare the next segment failed because the disk was full.
    pub(crate) const fn is_disk_full(&self) -> bool {
        self.disk_full
    }

    /// Starts the next task. Preparing the next segment comes first, because the log may be waiting for it, unless
    /// space must be freed. `number` and `needed` are that segment's number and minimum size.
    pub(crate) fn begin(
        &mut self,
        options: &Options,
        segment_index: &mut SegmentIndex,
        number: u64,
        needed: u64,
        durable: Lsn,
    ) -> Option<Vec<DiskOp>> {
        if core::mem::take(&mut self.is_outdated)
            && base::mutant!(SegmentRecycledAfterRotation, true, false)
        {
            self.next = None;
            self.stale.extend(self.spare.take());
        }
        let lacks = self.next.is_none_or(|size| size < needed);
        if lacks && !self.disk_full {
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
        lacks.then(|| vec![self.prepare(options, number, needed)])
    }

    /// Removes all stale files with one sync, because preparing the next segment has to wait for this task.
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
            None => base::invariant!(I39, false, "nothing was under way beside the log"),
        }
    }

    /// Rolls back a task that failed because the disk was full, so that it can be retried. Removal needs no space.
    pub(crate) fn roll_back(&mut self) {
        match self.task.take() {
            Some(MaintenanceTask::Prepare { next, spare, .. }) => {
                self.next = next;
                self.spare = spare;
                self.disk_full = true;
            }
            Some(MaintenanceTask::Raise(_)) => {}
            Some(MaintenanceTask::Remove(_) | MaintenanceTask::Position) | None => {
                base::invariant!(I39, false, "nothing needed room")
            }
        }
    }

    /// Keeps one file of the standard size for recycling and marks the others for removal.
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
