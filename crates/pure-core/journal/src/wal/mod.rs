//! The write-ahead log of a lane. It orders the writes of all groups in the lane, and syncs them in
//! batches.
//!
//! # Writing
//!
//! [`Wal`] is a state machine that performs no I/O. The caller appends records, performs the disk
//! operations that the log returns, and reports their results. Records that are appended while a
//! write is in flight are batched into the next write (group commit):
//!
//! ```text
//! call          returns                             durable LSN
//! append(a)     LSN 1                               0
//! next_op()     write and sync [a]                  0
//! append(b)     LSN 2                               0
//! append(c)     LSN 3                               0
//! next_op()     None, because a write is in flight  0
//! on_done()     LSN 1                               1
//! next_op()     write and sync [b, c]               1
//! on_done()     LSN 3                               3
//! ```
//!
//! The caller must hold back any message that depends on a record, such as a vote or an
//! acknowledgement, until [`Wal::durable`] has reached that record's LSN.
//!
//! Each record also stores the durable LSN at the time it was written: 0 for `a`, and 1 for `b` and
//! `c`. This is what allows [recovery](mod@crate::recover) to distinguish a torn write from damage.
//!
//! # Segments
//!
//! The log is stored in preallocated files called [segments](crate::segment). When a checkpoint
//! makes a group's entries unnecessary, the caller passes their index to [`Wal::release`]. The
//! oldest segment is retired once no group needs any of its entries. Its votes are first saved in
//! the *floor file*, which also records where the log now starts. The segment file is then recycled
//! or removed.
//!
//! Slow file operations like these are kept off the write path. They run as a separate stream of
//! maintenance tasks; see [`Wal::next_maintenance`].
//!
//! # Invariants
//!
//! - LSNs start at 1 and have no gaps, even across restarts (I30).
//! - The durable LSN never decreases and never exceeds the last appended LSN (I32).
//! - At most one log operation is in flight, so all earlier writes are durable when a write starts
//!   (I33).
//! - A segment header is written only when all earlier records are durable (I37).
//! - The start of the log never moves backwards (I100).
//!
//! An I/O error stops the log permanently, because the contents of the file are unknown after a
//! failed write or sync. The only exception is a maintenance task that finds the disk full, which
//! can be retried.
//!
//! May use `disk` and `format`.

pub(crate) mod buffer;
pub(crate) mod durable_position;
pub(crate) mod maintenance;
pub(crate) mod options;
pub(crate) mod segment_index;

use crate::disk::{DiskDone, DiskError, DiskOp};
use crate::format::keyring::{DataKey, Keyring};
use crate::format::record::{ORIGIN_BYTES, Record, RecordCipher, RecordKind, Seal};
use crate::format::segment;
use crate::format::segment::{HEAD_BYTES, SegmentHead};
use crate::wal::buffer::{Buffer, Tail, WriteBatch};
use crate::wal::maintenance::Maintenance;
pub use crate::wal::options::Options;
use crate::wal::segment_index::SegmentIndex;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use base::cipher::KeyId;
use base::limits::{DISK_OP_BYTES_MAX, ENTRY_BYTES_MAX, WATERMARK_DELAY};
use base::time::earliest;
use base::{GroupId, Incarnation, Index, Lsn, Time, invariant, sometimes};
use core::time::Duration;

/// The maximum time that an idle log waits before writing a watermark record, regardless of disk
/// latency.
const WATERMARK_DELAY_MAX: Duration = Duration::from_secs(10);

/// How often the durable position file is updated under continuous writes.
const POSITION_INTERVAL: Duration = Duration::from_secs(1);

/// The write-ahead log of a lane. It is created by [`crate::recover::recover`]. See the [module
/// documentation](self) for an overview.
#[derive(Debug)]
pub struct Wal {
    options: Options,
    segment: Segment,
    /// The file name of the active segment.
    file: String,
    segment_index: SegmentIndex,
    maintenance: Maintenance,
    /// The LSN of the last appended record. The k-th record has LSN k (I30).
    last: Lsn,
    /// The LSN of the last durable record. It never decreases, and `durable <= tail.lsn <= last`
    /// (I32).
    durable: Lsn,
    tail: Tail,
    buffer: Buffer,
    /// The log operation in flight. There is at most one (I33).
    in_flight: Option<InFlightOp>,
    /// The start time of the last write, and the duration of the last completed write.
    write_started: Time,
    write_latency: Duration,
    watermark: Watermark,
    /// The last time an update of the durable position file was requested.
    position_moved: Time,
    commits: PendingCommits,
    failed: Option<DiskError>,
}

/// The active segment.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) size: u64,
    /// The byte offset of the next write. `HEAD_BYTES <= offset <= size` (I34).
    pub(crate) offset: u64,
    pub(crate) seal: Seal,
    key: KeyId,
    pub(crate) cipher: Option<Arc<RecordCipher>>,
}

impl Segment {
    /// Creates an empty segment from its header. `key` must be the key that the header refers to.
    pub(crate) fn new(head: &SegmentHead, key: &DataKey) -> Self {
        let cipher =
            key.secret().map(|it| RecordCipher::new(it, head.lane, head.generation).into());
        let seal = Seal::new(&head.owner, head.lane, head.generation);
        Self {
            number: head.number,
            size: head.size,
            offset: HEAD_BYTES as u64,
            seal,
            key: head.key,
            cipher,
        }
    }

    const fn free_bytes(&self) -> usize {
        self.size.saturating_sub(self.offset) as usize
    }
}

/// A log operation that has been handed to the caller and has not completed yet.
#[derive(Debug)]
enum InFlightOp {
    /// The header of the next segment is being written.
    Open(SegmentHead, DataKey),
    /// Records are being written. The batch's `parts` were moved into the disk operation.
    Write(WriteBatch),
}

/// The state that recovery passes to a new [`Wal`].
pub(crate) struct InitialState {
    pub(crate) segment: Segment,
    pub(crate) segment_index: SegmentIndex,
    pub(crate) maintenance: Maintenance,
    pub(crate) tail: Tail,
    pub(crate) watermark: Watermark,
}

/// Tracks whether the durable watermark on disk covers all durable records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Watermark {
    /// The LSN of the last durable record that is not a watermark record.
    pub(crate) last_data: Lsn,
    /// The highest durable LSN that is stated by a record or segment header on disk.
    pub(crate) recorded: Lsn,
    /// The time at which an idle log should write a watermark record to cover `last_data`.
    pub(crate) due: Option<Time>,
}

/// Commit indexes that have not been written to the log yet.
#[derive(Debug, Default)]
struct PendingCommits {
    unwritten: BTreeMap<GroupId, (Incarnation, Index)>,
    /// The time at which to write separate records for them, unless a new entry includes them
    /// first.
    due: Option<Time>,
}

impl PendingCommits {
    /// Drops the group's pending commit index if `record` includes it.
    fn on_record(&mut self, record: &Record) {
        let carried = (record.incarnation, record.kind.committed());
        if self.unwritten.get(&record.group).is_some_and(|known| *known == carried) {
            self.unwritten.remove(&record.group);
            self.due = self.due.filter(|_| !self.unwritten.is_empty());
        }
    }

    fn take(&mut self) -> Vec<Record> {
        self.due = None;
        let unwritten = core::mem::take(&mut self.unwritten).into_iter();
        let record = |(group, (incarnation, index))| {
            let kind = RecordKind::Committed { index };
            Record { group, incarnation, kind, ..Record::watermark() }
        };
        unwritten.map(record).collect()
    }
}

impl Wal {
    /// Creates the log from its recovered state, in which all records are durable.
    pub(crate) fn new(options: Options, initial: InitialState) -> Self {
        let InitialState { segment, segment_index, maintenance, tail, watermark } = initial;
        Self {
            file: segment::file_name(options.lane, segment.number),
            buffer: Buffer::new(options.keys.master().is_some()),
            options: Options { keys: options.keys.without_former(), ..options },
            segment,
            segment_index,
            maintenance,
            last: tail.lsn,
            durable: tail.lsn,
            tail,
            in_flight: None,
            write_started: Time::ZERO,
            write_latency: Duration::ZERO,
            watermark,
            position_moved: Time::ZERO,
            commits: PendingCommits::default(),
            failed: None,
        }
    }

    /// Buffers a record for writing and returns its LSN, which is one higher than the previous
    /// [`Self::last_lsn`].
    pub fn append(&mut self, record: Record) -> Lsn {
        invariant!(I35, record.body.len() <= ENTRY_BYTES_MAX + ORIGIN_BYTES);
        self.last = self.last.next();
        self.commits.on_record(&record);
        self.buffer.push(record);
        self.last
    }

    /// Records that this replica's entries are committed up to `index`.
    ///
    /// The commit index is normally stored with the group's next entry. If no entry is appended
    /// soon, the log writes a separate record for it.
    pub fn committed(&mut self, now: Time, group: GroupId, incarnation: Incarnation, index: Index) {
        self.commits.unwritten.insert(group, (incarnation, index));
        let due = now + self.watermark_delay();
        self.commits.due.get_or_insert(due);
    }

    /// Returns how long an idle log waits before writing a watermark record.
    ///
    /// New records have to queue behind that write, so the delay grows with the disk latency.
    /// Otherwise, on a slow disk, every step of an election would have to wait for a watermark.
    fn watermark_delay(&self) -> Duration {
        (self.write_latency * 8).clamp(WATERMARK_DELAY, WATERMARK_DELAY_MAX)
    }

    /// Returns the LSN of the last appended record, which may not be durable yet. Do not cache the
    /// result, because [`Self::next_op`] can append watermark records.
    #[must_use]
    pub const fn last_lsn(&self) -> Lsn {
        self.last
    }

    /// Returns the durable LSN. All records up to and including it will survive a power loss.
    #[must_use]
    pub const fn durable(&self) -> Lsn {
        self.durable
    }

    /// Returns the size in bytes of the records that are not durable yet. The caller uses this to
    /// limit the size of the buffer.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        let in_flight_bytes = match &self.in_flight {
            Some(InFlightOp::Write(batch)) => batch.bytes,
            _ => 0,
        };
        self.buffer.bytes() + in_flight_bytes
    }

    /// Returns true if a log operation is in flight.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Returns the standard segment size in bytes.
    #[must_use]
    pub const fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes
    }

    /// Returns the data key that the node uses for all new files.
    #[must_use]
    pub const fn key(&self) -> &DataKey {
        self.options.keys.current()
    }

    /// Switches to a new keyring after a key rotation. The keyring must already be durable. If the
    /// data key has changed, the log starts a new segment.
    pub fn set_keys(&mut self, keys: &Keyring) {
        if keys.current() != self.key() {
            self.maintenance.on_new_key();
        }
        self.options.keys = keys.without_former();
    }

    /// Returns the size in bytes of the log files that may still contain data under a former key.
    /// The result only reaches zero once all such files have been durably removed.
    #[must_use]
    pub fn former_key_bytes(&self) -> u64 {
        self.segment_index.bytes_not_under(self.key().id()) + self.maintenance.obsolete_bytes()
    }

    /// Returns the groups that must write a checkpoint before the segments under former keys can be
    /// retired.
    pub fn groups_under_former_keys(&self) -> impl Iterator<Item = GroupId> {
        self.segment_index.groups_not_under(self.key().id())
    }

    /// Returns the error that stopped the log, if any.
    #[must_use]
    pub const fn failed(&self) -> Option<&DiskError> {
        self.failed.as_ref()
    }

    /// Allows the log to discard the entries of `group` up to `index`, which must be covered by a
    /// retained checkpoint. The released index never decreases.
    pub fn release(&mut self, group: GroupId, index: Index) {
        self.segment_index.release(group, index);
    }

    /// Like [`Self::release`], but takes effect only when everything appended so far is durable.
    ///
    /// This is used when installing a checkpoint from another node. The
    /// [`RecordKind::Restore`] record for that
    /// checkpoint determines whether the remaining entries are valid, so the entry at `index` is
    /// kept until the record is durable.
    pub fn release_when_durable(&mut self, group: GroupId, index: Index) {
        self.segment_index.release_when_durable(group, index, self.last);
    }

    /// Returns true if unreleased entries of `group` prevent a full segment from being retired.
    #[must_use]
    pub fn is_held_back_by(&self, group: GroupId) -> bool {
        self.segment_index.holds_back(group)
    }

    /// Returns the total size in bytes of the segments that must be kept for `group`: the first one
    /// with an unreleased entry, and all later ones.
    #[must_use]
    pub fn bytes_kept_by(&self, group: GroupId) -> u64 {
        self.segment_index.bytes_kept_by(group)
    }

    /// Appends copies of a group's entries, so that the segments that hold the originals can be
    /// retired. `records` must contain all of the group's valid, unreleased entries.
    pub fn append_again(&mut self, group: GroupId, records: impl Iterator<Item = Record>) {
        let first = self.last.next();
        records.for_each(|record| _ = self.append(record));
        self.segment_index.replace(group, first..=self.last);
    }

    /// Releases all current entries of a group that has no checkpoint on this node.
    pub fn release_held(&mut self, group: GroupId) {
        self.segment_index.release_held(group);
    }

    /// Releases all records of a group that has been permanently deleted. Its checkpoints must
    /// already have been removed.
    pub fn delete(&mut self, group: GroupId) {
        self.segment_index.delete(group, self.last);
    }

    /// Starts the next maintenance task and returns its operations, which must be performed in
    /// order. Returns `None` if there is nothing to do, or if a task is already in progress.
    ///
    /// The caller reports the result to [`Self::on_maintenance`], and can keep calling
    /// [`Self::next_op`] in the meantime.
    pub fn next_maintenance(&mut self) -> Option<Vec<DiskOp>> {
        if self.failed.is_some() || self.maintenance.is_busy() || self.is_opening() {
            return None;
        }
        let number = self.segment.number + 1;
        let needed = self.next_segment_needs();
        self.maintenance.begin(&self.options, &mut self.segment_index, number, needed, self.durable)
    }

    /// Handles the result of a maintenance task. If the disk was full, the caller can retry with
    /// [`Self::next_maintenance`], preferably after a delay. Any other error stops the log.
    pub fn on_maintenance(&mut self, done: Result<(), DiskError>) {
        match done {
            Ok(()) => self.maintenance.end(&self.options, &mut self.segment_index),
            Err(error) if error.full => {
                sometimes!(SegmentNoSpace);
                self.maintenance.roll_back();
            }
            Err(error) => self.failed = self.failed.take().or(Some(error)),
        }
    }

    /// Returns true if writes are blocked until maintenance has prepared the next segment.
    #[must_use]
    pub fn waits_for_segment(&self) -> bool {
        let needs = self.next_segment_needs();
        self.in_flight.is_none()
            && needs > HEAD_BYTES as u64
            && self.maintenance.next().is_none_or(|size| size < needs)
    }

    /// Returns true if the last attempt to prepare the next segment failed because the disk was
    /// full.
    #[must_use]
    pub const fn is_disk_full(&self) -> bool {
        self.maintenance.is_disk_full()
    }

    /// Returns the number of bytes that can be appended before another segment file has to be
    /// allocated.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        let next = self.maintenance.next().map_or(0, |size| size.saturating_sub(HEAD_BYTES as u64));
        let free_bytes = self.segment.free_bytes() as u64 + next;
        free_bytes.saturating_sub(self.pending_bytes() as u64)
    }

    /// Returns the total size of the log's segments in bytes.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.segment_index.stored_bytes()
    }

    /// Returns the time at which [`Self::next_op`] should be called even if nothing has been
    /// appended, or `None` if there is no such deadline.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let idle = self.failed.is_none() && self.in_flight.is_none() && self.last == self.durable;
        earliest(self.watermark.due, self.commits.due).filter(|_| idle)
    }

    /// Appends any watermark and commit index records that are due. They are only read by recovery.
    fn append_watermarks(&mut self, now: Time) {
        let idle = self.deadline().is_some_and(|due| due <= now);
        if !idle && self.commits.due.is_none_or(|due| due > now) {
            return;
        }
        let mut records = self.commits.take();
        if idle {
            sometimes!(WatermarkWritten);
            self.watermark.due = None;
            // Every record contains the durable LSN, so a separate watermark is only needed if
            // there is no other record.
            if records.is_empty() {
                records.push(Record::watermark());
            }
        }
        for record in records {
            self.append(record);
        }
    }

    /// Returns the next disk operation, or `None` if there is nothing to write or an operation is
    /// already in flight. The caller reports the result to [`Self::on_done`].
    pub fn next_op(&mut self, now: Time) -> Option<DiskOp> {
        if self.failed.is_some() || self.in_flight.is_some() {
            return None;
        }
        self.append_watermarks(now);
        if self.segment.key != self.key().id() {
            let open = self.open_next();
            // Once encryption is enabled, keep writing to an unencrypted segment only if the disk
            // is too full to create a new one.
            if open.is_some() || self.segment.key == KeyId::PLAIN && !self.is_disk_full() {
                return open;
            }
        }
        match self.buffer.next_bytes() {
            None => None,
            Some(bytes) if bytes > self.segment.free_bytes() => self.open_next(),
            Some(_) => Some(self.write(now)),
        }
    }

    /// Handles the result of an operation and returns the durable LSN. An error stops the log
    /// permanently.
    pub fn on_done(&mut self, now: Time, done: DiskDone) -> Result<Lsn, DiskError> {
        let in_flight = self.in_flight.take();
        match (done, in_flight) {
            (DiskDone::Failed(error), _) => {
                self.failed = Some(error.clone());
                return Err(error);
            }
            (DiskDone::Synced, Some(InFlightOp::Open(head, key))) => self.on_opened(&head, &key),
            (DiskDone::Synced, Some(InFlightOp::Write(batch))) => self.on_written(now, &batch),
            (done, in_flight) => {
                invariant!(I33, false, "unexpected result {done:?} for operation {in_flight:?}")
            }
        }
        Ok(self.durable)
    }

    fn on_opened(&mut self, head: &SegmentHead, key: &DataKey) {
        sometimes!(SegmentOpened);
        self.segment = Segment::new(head, key);
        self.file = segment::file_name(head.lane, head.number);
        self.segment_index.open(head);
        self.maintenance.opened();
        self.watermark.recorded = self.watermark.recorded.max(head.first.prev());
    }

    fn on_written(&mut self, now: Time, batch: &WriteBatch) {
        let is_first = self.segment.offset == HEAD_BYTES as u64;
        self.segment.offset += batch.bytes as u64;
        self.maintenance.on_written(batch.bytes);
        self.write_latency = now.since(self.write_started);
        invariant!(I34, self.segment.offset <= self.segment.size);
        invariant!(I32, self.durable < batch.last);
        invariant!(I32, batch.last <= self.last);
        self.durable = batch.last;
        let due = now + self.watermark_delay();
        let watermark = &mut self.watermark;
        watermark.recorded = watermark.recorded.max(batch.durable);
        watermark.last_data = batch.last_data.unwrap_or(watermark.last_data);
        watermark.due = (watermark.last_data > watermark.recorded).then_some(due);
        // A batch that contains only watermark records means that writes have paused.
        let has_paused = batch.last_data.is_none();
        if is_first || has_paused || now.since(self.position_moved) >= POSITION_INTERVAL {
            self.maintenance.position.wanted = watermark.last_data;
            self.position_moved = now;
        }
    }

    /// Returns a final operation that updates the durable position file before shutdown, or `None`
    /// if the disk has failed.
    ///
    /// The operation may be queued behind one that is still in flight, and its result does not need
    /// to be reported to [`Self::on_done`].
    pub fn close(&mut self) -> Option<DiskOp> {
        let position = &mut self.maintenance.position;
        position.wanted = self.watermark.last_data;
        self.failed.is_none().then(|| position.write(&self.options))
    }

    /// Starts a write of as many buffered records as fit in the segment and in one operation.
    fn write(&mut self, now: Time) -> DiskOp {
        invariant!(I33, self.in_flight.is_none() && self.durable == self.tail.lsn);
        invariant!(I34, self.segment.offset >= HEAD_BYTES as u64);
        self.write_started = now;
        let free_bytes = self.segment.free_bytes();
        let seal = &self.segment.seal;
        let cipher = self.segment.cipher.as_deref();
        let note = &mut |record: &Record| self.segment_index.note(record);
        let buffer = &mut self.buffer;
        let tail = &mut self.tail;
        let mut batch =
            WriteBatch::fill(buffer, tail, self.durable, seal, cipher, free_bytes, note);
        invariant!(I34, batch.bytes <= free_bytes);
        invariant!(I36, batch.bytes <= DISK_OP_BYTES_MAX);
        invariant!(I30, self.buffer.bytes() > 0 || self.tail.lsn == self.last);
        let parts = core::mem::take(&mut batch.parts);
        self.in_flight = Some(InFlightOp::Write(batch));
        DiskOp::Write { file: self.file.clone(), offset: self.segment.offset, parts }
    }

    const fn is_opening(&self) -> bool {
        matches!(self.in_flight, Some(InFlightOp::Open(..)))
    }

    /// Returns the minimum size of the next segment: its header, plus the next record if that does
    /// not fit in the active segment.
    fn next_segment_needs(&self) -> u64 {
        let waits = self.buffer.next_bytes().filter(|bytes| *bytes > self.segment.free_bytes());
        HEAD_BYTES as u64 + waits.unwrap_or_default() as u64
    }

    /// Opens the next segment if maintenance has prepared its file. The file is not created here,
    /// because that is slow and would delay writes that still fit in the active segment.
    fn open_next(&mut self) -> Option<DiskOp> {
        let needs = self.next_segment_needs();
        self.maintenance.next().filter(|size| *size >= needs).map(|size| self.write_head(size))
    }

    /// Writes the segment header in a separate operation, before any record. A segment that has
    /// records but no valid header is therefore always damaged, never torn.
    fn write_head(&mut self, size: u64) -> DiskOp {
        invariant!(I37, self.durable == self.tail.lsn);
        let head = SegmentHead {
            owner: self.options.owner,
            lane: self.options.lane,
            number: self.segment.number + 1,
            generation: self.segment.seal.generation() + 1,
            size,
            first: self.tail.lsn.next(),
            prev_hash: self.tail.hash,
            key: self.key().id(),
        };
        self.in_flight = Some(InFlightOp::Open(head, self.key().clone()));
        let file = segment::file_name(head.lane, head.number);
        DiskOp::Write { file, offset: 0, parts: vec![segment::encode(&head)] }
    }
}
