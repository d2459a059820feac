//! Reads large values, using the first copy of the chunk in which each value is intact. Adjacent
//! values are read together.
//!
//! A single bad sector fails the entire read, but must not make the neighboring values unreadable.
//! If a combined read fails on every copy, its values are therefore retried individually. If the
//! first copy fails, the chunk is reported to the scrubber.

use super::chunks::listed;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::Range;
use journal::checkpoint::{ChunkFile, ValueFiles};
use journal::disk::{Disk, DiskDone, DiskOp};
use model::value::{LoadedBytes, LoadedValue, ValueChunk, ValueHandle, ValueLocation, ValueNeeds};

/// The maximum gap between two values that are read together, in bytes.
const GAP_BYTES_MAX: usize = 32 << 10;

/// The result of reading one value.
#[derive(Clone, Debug)]
pub(crate) struct ReadValue {
    /// The position of the value in the job's input.
    pub(crate) number: usize,
    /// The value, or `None` if it could not be read from any copy.
    pub(crate) loaded: Option<LoadedValue>,
    /// The value's chunk, if the value could not be read from the first copy.
    pub(crate) suspect: Option<Arc<ValueChunk>>,
}

#[derive(Clone, Debug)]
struct WantedRange {
    number: usize,
    value: ValueHandle,
    range: Range<usize>,
}

/// A run of nearby values in one chunk, ordered by offset.
#[derive(Clone, Debug)]
struct ReadRun {
    chunk: Arc<ValueChunk>,
    values: Vec<WantedRange>,
    /// The number of copies that have been tried.
    tried: usize,
}

impl ReadRun {
    fn range(&self) -> Range<usize> {
        let start = self.values.first().map_or(0, |it| it.range.start);
        start..self.values.last().map_or(start, |it| it.range.end)
    }
}

/// An attempt to read a run from one copy of its chunk.
#[derive(Clone, Debug)]
struct ReadAttempt {
    run: ReadRun,
    file: ChunkFile,
    ops: VecDeque<DiskOp>,
    results: Vec<Bytes>,
}

/// A job that reads a set of large values.
#[derive(Clone, Debug)]
pub(crate) struct ValueReads {
    files: ValueFiles,
    count: LoadedBytes,
    runs: VecDeque<ReadRun>,
    attempt: Option<ReadAttempt>,
    done: Vec<ReadValue>,
}

impl ValueReads {
    pub(crate) fn new(
        files: ValueFiles,
        count: LoadedBytes,
        values: impl Iterator<Item = ValueHandle>,
    ) -> Self {
        let mut reads =
            Self { files, count, runs: VecDeque::new(), attempt: None, done: Vec::new() };
        let mut values: Vec<_> = values.enumerate().collect();
        values.sort_by_cached_key(|(_, value)| value.place().map(|it| (it.chunk.id, it.offset)));
        values.into_iter().for_each(|(number, value)| reads.add(number, value));
        reads
    }

    fn add(&mut self, number: usize, value: ValueHandle) {
        // Other threads can change the handle, so the order matters. Check the location first: a
        // value that loses its location stays in memory afterwards. If neither is set, the value
        // has just been stored, so check the location again.
        let place = value.place();
        let loaded = value.loaded();
        let Some(ValueLocation { chunk, offset }) =
            place.or_else(|| value.place()).filter(|_| loaded.is_none())
        else {
            let loaded = loaded.or_else(|| value.loaded());
            base::invariant!(I197, loaded.is_some(), "{value:?} is neither in memory nor on disk");
            return self.done.push(ReadValue { number, loaded, suspect: None });
        };
        let wanted = WantedRange { number, range: value.range_at(offset), value };
        let follows = |run: &&mut ReadRun| {
            let gap = wanted.range.start.checked_sub(run.range().end);
            Arc::ptr_eq(&run.chunk, &chunk) && gap.is_some_and(|it| it <= GAP_BYTES_MAX)
        };
        match self.runs.back_mut().filter(follows) {
            Some(run) => run.values.push(wanted),
            None => self.runs.push_back(ReadRun { chunk, values: Vec::from([wanted]), tried: 0 }),
        }
    }

    pub(crate) fn next(&mut self) -> Option<DiskOp> {
        while self.attempt.is_none() {
            let run = self.runs.pop_front()?;
            match self.files.all(run.chunk.group, listed(&run.chunk)).nth(run.tried) {
                Some(file) => {
                    let ops = file.read_part(&run.range()).into();
                    self.attempt = Some(ReadAttempt { run, file, ops, results: Vec::new() });
                }
                // A single bad sector fails the entire read, so retry each value separately.
                None if run.values.len() > 1 => {
                    let alone = |it| ReadRun {
                        chunk: Arc::clone(&run.chunk),
                        values: Vec::from([it]),
                        tried: 0,
                    };
                    self.runs.extend(run.values.into_iter().map(alone));
                }
                None => {
                    let failed = |it: &WantedRange| ReadValue {
                        number: it.number,
                        loaded: None,
                        suspect: Some(Arc::clone(&run.chunk)),
                    };
                    self.done.extend(run.values.iter().map(failed));
                }
            }
        }
        self.attempt.as_mut()?.ops.pop_front()
    }

    /// Handles the result of a read. `bytes` is empty if the read failed.
    pub(crate) fn on_read(&mut self, bytes: Bytes) {
        self.attempt.iter_mut().for_each(|it| it.results.push(bytes.clone()));
        let Some(ReadAttempt { mut run, file, results, .. }) =
            self.attempt.take_if(|it| it.ops.is_empty() || bytes.is_empty())
        else {
            return;
        };
        let whole = run.range();
        let plain = file.open_part(&whole, &results).unwrap_or_default();
        run.values.retain(|WantedRange { number, value, range }| {
            let bytes = plain.get(range.start - whole.start..range.end - whole.start);
            let Some(loaded) = bytes.and_then(|it| value.load(it, &self.count)) else {
                return true;
            };
            let suspect = (run.tried > 0).then(|| Arc::clone(&run.chunk));
            self.done.push(ReadValue { number: *number, loaded: Some(loaded), suspect });
            false
        });
        if !run.values.is_empty() {
            self.runs.push_front(ReadRun { tried: run.tried + 1, ..run });
        }
    }

    /// Returns the result for each value, in no particular order.
    pub(crate) fn finish(self) -> Vec<ReadValue> {
        self.done
    }
}

/// Synchronously reads the missing values in `needs`, for tools that do not run a lane. The values
/// stay in memory until the result is dropped. Returns `None` if any value is unreadable.
pub fn read_values(
    disk: &mut dyn Disk,
    files: &ValueFiles,
    mut needs: ValueNeeds,
) -> Option<ValueNeeds> {
    let mut reads = ValueReads::new(files.clone(), LoadedBytes::default(), needs.missing.drain(..));
    while let Some(op) = reads.next() {
        reads.on_read(if let DiskDone::Read(bytes) = disk.perform(op) {
            bytes
        } else {
            Bytes::new()
        });
    }
    for read in reads.finish() {
        needs.held.push(read.loaded?);
    }
    Some(needs)
}
