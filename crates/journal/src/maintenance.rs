//! Log file maintenance, kept off the write path: preallocates the next segment, advances the floor, and recycles or
//! removes obsolete segment files.

use crate::disk::DiskOp;
use crate::floor::{self, Floor};
use crate::options::Options;
use crate::segment::{self, Loose};
use crate::segment_index::SegmentIndex;
use alloc::vec;
use alloc::vec::Vec;
use base::{Lsn, sometimes};

/// The segment files outside the log, and the task in progress.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    /// The size of the next segment's file, if it exists.
    next: Option<u64>,
    /// A file below the floor that will be recycled.
    spare: Option<Loose>,
    /// Files below the floor that will be removed.
    stale: Vec<Loose>,
    /// There was no space for the next segment's file.
    short: bool,
    /// I39: at most one job is under way.
    job: Option<Job>,
}

#[derive(Debug)]
enum Job {
    /// Creates or recycles the next segment's file. `next` and `spare` are restored if the disk is full.
    Prepare { size: u64, next: Option<u64>, spare: Option<Loose> },
    /// Writes a new floor. Until that completes, the segments below it still belong to the log.
    Raise(Floor),
    /// Files below the floor are removed.
    Remove,
}

impl Maintenance {
    /// Starts from what recovery found: the size of the next segment's file, and the files below the floor.
    pub(crate) fn new(options: &Options, next: Option<u64>, below: Vec<Loose>) -> Self {
        let next = next.filter(|size| *size >= options.segment_bytes);
        let mut maintenance = Self { next, ..Self::default() };
        maintenance.set_aside(options, below);
        maintenance
    }

    /// The size of the next segment's file, if it exists and no task is changing it.
    pub(crate) const fn next(&self) -> Option<u64> {
        self.next
    }

    /// The log took the next segment's file.
    pub(crate) const fn opened(&mut self) {
        self.next = None;
    }

    pub(crate) const fn is_busy(&self) -> bool {
        self.job.is_some()
    }

    /// Whether the last attempt to prepare the next segment failed because the disk was full.
    pub(crate) const fn is_short(&self) -> bool {
        self.short
    }

    /// Starts the next task. Preparing the next segment comes first, because the log may be waiting for it, unless
    /// space must be freed. `number` and `needed` are that segment's number and minimum size.
    pub(crate) fn begin(
        &mut self,
        options: &Options,
        segment_index: &mut SegmentIndex,
        (number, needed): (u64, u64),
        durable: Lsn,
    ) -> Option<Vec<DiskOp>> {
        let lacks = self.next.is_none_or(|size| size < needed);
        if lacks && !self.short {
            return Some(vec![self.prepare(options, number, needed)]);
        }
        if self.short && !self.stale.is_empty() {
            return Some(vec![self.remove(options)]);
        }
        if let Some(floor) = segment_index.rise(durable) {
            let file = floor::file_name(options.lane);
            let content = floor::encode(&options.owner, options.lane, &floor);
            self.job = Some(Job::Raise(floor));
            return Some(vec![DiskOp::Replace { file, content }]);
        }
        if !self.stale.is_empty() {
            return Some(vec![self.remove(options)]);
        }
        lacks.then(|| vec![self.prepare(options, number, needed)])
    }

    /// Removes all stale files with one sync, because preparing the next segment has to wait for this task.
    fn remove(&mut self, options: &Options) -> DiskOp {
        self.job = Some(Job::Remove);
        let stale = core::mem::take(&mut self.stale).into_iter();
        DiskOp::Remove { files: stale.map(|it| name(options, it.number)).collect() }
    }

    fn prepare(&mut self, options: &Options, number: u64, needed: u64) -> DiskOp {
        let next = self.next.take();
        let to = name(options, number);
        if let Some(spare) = self.spare.take_if(|spare| spare.size >= needed) {
            sometimes!(SegmentReused);
            self.job = Some(Job::Prepare { size: spare.size, next, spare: Some(spare) });
            return DiskOp::Rename { from: name(options, spare.number), to };
        }
        let size = needed.max(options.segment_bytes);
        self.job = Some(Job::Prepare { size, next, spare: None });
        DiskOp::Create { file: to, size }
    }

    /// Completes the current task.
    pub(crate) fn end(&mut self, options: &Options, segment_index: &mut SegmentIndex) {
        match self.job.take() {
            Some(Job::Prepare { size, .. }) => (self.next, self.short) = (Some(size), false),
            Some(Job::Raise(floor)) => {
                sometimes!(SegmentRetired);
                let below = segment_index.raise(floor);
                self.set_aside(options, below);
            }
            Some(Job::Remove) => {}
            None => base::invariant!(I39, false, "nothing was under way beside the log"),
        }
    }

    /// Rolls back a task that failed because the disk was full, so that it can be retried. Removal needs no space.
    pub(crate) fn give_up(&mut self) {
        match self.job.take() {
            Some(Job::Prepare { next, spare, .. }) => {
                (self.next, self.spare, self.short) = (next, spare, true);
            }
            Some(Job::Raise(_)) => {}
            Some(Job::Remove) | None => base::invariant!(I39, false, "nothing needed room"),
        }
    }

    /// Keeps one file of the standard size for recycling and marks the others for removal.
    fn set_aside(&mut self, options: &Options, below: Vec<Loose>) {
        for loose in below {
            if self.spare.is_none() && loose.size == options.segment_bytes {
                self.spare = Some(loose);
            } else {
                self.stale.push(loose);
            }
        }
    }
}

fn name(options: &Options, number: u64) -> alloc::string::String {
    segment::file_name(options.lane, number)
}
