//! The write-ahead log of one lane. It orders the writes of all the lane's groups and syncs them in batches.
//!
//! The log has at most one disk operation in flight, so all earlier writes are durable when an operation begins. The
//! `durable` field of a record and the head of a segment attest to that. Slow work on other files runs separately as
//! maintenance, one task at a time.
//!
//! This folder is the write path. May use `disk` and `format`.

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

/// The longest that an idle lane delays its watermark record, however slow the disk is.
const WATERMARK_DELAY_MAX: Duration = Duration::from_secs(10);

/// How often the durable position is written while writes do not pause.
const POSITION_INTERVAL: Duration = Duration::from_secs(1);

/// The log of one lane. Made by [`crate::recover::recover`].
#[derive(Debug)]
pub struct Wal {
    options: Options,
    segment: Segment,
    /// The name of its file.
    file: String,
    segment_index: SegmentIndex,
    maintenance: Maintenance,
    /// The newest record that was appended. I30: the k-th append is LSN k.
    last: Lsn,
    /// I32: `durable <= tail.lsn <= last`, and `durable` never goes back.
    durable: Lsn,
    tail: Tail,
    buffer: Buffer,
    /// I33: at most one operation is under way.
    in_flight: Option<InFlightOp>,
    /// The start time of the last write, and the duration of the last completed write.
    write_started: Time,
    write_latency: Duration,
    watermark: Watermark,
    /// When the durable position was last asked to move.
    position_moved: Time,
    commits: PendingCommits,
    failed: Option<DiskError>,
}

/// The active segment.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) size: u64,
    /// Where the next write goes. I34: `HEAD_BYTES <= offset <= size`.
    pub(crate) offset: u64,
    pub(crate) seal: Seal,
    key: KeyId,
    pub(crate) cipher: Option<Arc<RecordCipher>>,
}

impl Segment {
    /// The segment that `head` begins, without a record. `key` is the one that it names.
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

/// The operation that is under way.
#[derive(Debug)]
enum InFlightOp {
    /// The next segment's head is written.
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
    /// The highest durable LSN of a record other than a watermark record.
    pub(crate) last_data: Lsn,
    /// The highest `durable` that a durable record or head carries.
    pub(crate) recorded: Lsn,
    /// When an idle lane writes a watermark record that covers `last_data`.
    pub(crate) due: Option<Time>,
}

/// Commit indexes that no record carries yet.
#[derive(Debug, Default)]
struct PendingCommits {
    unwritten: BTreeMap<GroupId, (Incarnation, Index)>,
    /// When to write dedicated records for them.
    due: Option<Time>,
}

impl PendingCommits {
    /// Drops a pending commit index if `record` carries it.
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
    /// The log as recovery found it: everything in it is durable.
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

    /// Queues a record and returns its LSN, which is always one more than [`Self::last_lsn`].
    pub fn append(&mut self, record: Record) -> Lsn {
        invariant!(I35, record.body.len() <= ENTRY_BYTES_MAX + ORIGIN_BYTES);
        self.last = self.last.next();
        self.commits.on_record(&record);
        self.buffer.push(record);
        self.last
    }

    /// Notes that the entries that this replica appended are committed up to `index`. The group's next entry carries
    /// the commit index; if none comes soon, the log appends a dedicated record.
    pub fn committed(&mut self, now: Time, group: GroupId, incarnation: Incarnation, index: Index) {
        self.commits.unwritten.insert(group, (incarnation, index));
        let due = now + self.watermark_delay();
        self.commits.due.get_or_insert(due);
    }

    /// How long an idle lane delays watermark records. It grows with disk latency, because new records queue behind
    /// that write: on a slow disk, every step of an election would.
    fn watermark_delay(&self) -> Duration {
        (self.write_latency * 8).clamp(WATERMARK_DELAY, WATERMARK_DELAY_MAX)
    }

    /// The LSN of the newest record, durable or not. Do not cache it: [`Self::next_op`] appends watermark records.
    #[must_use]
    pub const fn last_lsn(&self) -> Lsn {
        self.last
    }

    /// Everything up to here survives a power loss.
    #[must_use]
    pub const fn durable(&self) -> Lsn {
        self.durable
    }

    /// Record bytes that are not durable yet: the caller's bound on the buffer.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        let in_flight_bytes = match &self.in_flight {
            Some(InFlightOp::Write(batch)) => batch.bytes,
            _ => 0,
        };
        self.buffer.bytes() + in_flight_bytes
    }

    /// Whether an operation is under way.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    /// The usual size of a segment.
    #[must_use]
    pub const fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes
    }

    /// The key of everything that the node writes.
    #[must_use]
    pub const fn key(&self) -> &DataKey {
        self.options.keys.current()
    }

    /// Takes the keys after a rotation, which must be durable. A new data key begins a new segment.
    pub fn set_keys(&mut self, keys: &Keyring) {
        if keys.current() != self.key() {
            self.maintenance.on_new_key();
        }
        self.options.keys = keys.without_former();
    }

    /// Bytes of the log's files that may hold something under another key than the current one. It is not zero before all of
    /// those files are durably gone.
    #[must_use]
    pub fn former_key_bytes(&self) -> u64 {
        self.segment_index.bytes_not_under(self.key().id()) + self.maintenance.obsolete_bytes()
    }

    /// The groups whose entries keep a segment under another key than the current one, until they write checkpoints.
    pub fn groups_under_former_keys(&self) -> impl Iterator<Item = GroupId> {
        self.segment_index.groups_not_under(self.key().id())
    }

    /// The error that stopped the log permanently, if any.
    #[must_use]
    pub const fn failed(&self) -> Option<&DiskError> {
        self.failed.as_ref()
    }

    /// Allows the log to discard the entries of `group` up to `index`, which a retained checkpoint covers. The
    /// released index never decreases.
    pub fn release(&mut self, group: GroupId, index: Index) {
        self.segment_index.release(group, index);
    }

    /// Like [`Self::release`], once everything appended so far is durable. Used for a checkpoint from another node,
    /// whose [`RecordKind::Restore`](crate::format::record::RecordKind::Restore) decides whether the remaining entries are
    /// valid. Until then, no release discards the entry at `index`.
    pub fn release_behind(&mut self, group: GroupId, index: Index) {
        self.segment_index.release_behind(group, index, self.last);
    }

    /// Whether unreleased entries of `group` keep a full segment.
    #[must_use]
    pub fn is_held_back_by(&self, group: GroupId) -> bool {
        self.segment_index.holds_back(group)
    }

    /// Bytes of the segments from the first with an unreleased entry of `group` on.
    #[must_use]
    pub fn bytes_kept_by(&self, group: GroupId) -> u64 {
        self.segment_index.bytes_kept_by(group)
    }

    /// Appends copies of all valid entries of `group` that are not released, so that the segments with the originals can go.
    pub fn append_again(&mut self, group: GroupId, records: impl Iterator<Item = Record>) {
        let first = self.last.next();
        records.for_each(|record| _ = self.append(record));
        self.segment_index.replace(group, first..=self.last);
    }

    /// Releases all current entries of a group that has no checkpoint on this node.
    pub fn release_held(&mut self, group: GroupId) {
        self.segment_index.release_held(group);
    }

    /// Forgets a permanently deleted group whose checkpoints have been removed.
    pub fn delete(&mut self, group: GroupId) {
        self.segment_index.delete(group, self.last);
    }

    /// Returns the operations of the next maintenance task, in order, unless one is in progress. The caller reports
    /// the result to [`Self::on_maintenance`] and may call [`Self::next_op`] meanwhile.
    pub fn next_maintenance(&mut self) -> Option<Vec<DiskOp>> {
        if self.failed.is_some() || self.maintenance.is_busy() || self.is_opening() {
            return None;
        }
        let number = self.segment.number + 1;
        let needed = self.next_segment_needs();
        self.maintenance.begin(&self.options, &mut self.segment_index, number, needed, self.durable)
    }

    /// Handles the result of a maintenance task. An error stops the log, unless the disk was full: then the caller
    /// may retry [`Self::next_maintenance`], preferably after a delay.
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

    /// Whether records wait for the segment that [`Self::next_maintenance`] makes.
    #[must_use]
    pub fn waits_for_segment(&self) -> bool {
        let needs = self.next_segment_needs();
        self.in_flight.is_none()
            && needs > HEAD_BYTES as u64
            && self.maintenance.next().is_none_or(|size| size < needs)
    }

    /// Whether the last attempt to prepare the next segment failed because the disk was full.
    #[must_use]
    pub const fn is_disk_full(&self) -> bool {
        self.maintenance.is_disk_full()
    }

    /// Bytes that can still be appended before another segment must be made.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        let next = self.maintenance.next().map_or(0, |size| size.saturating_sub(HEAD_BYTES as u64));
        let free_bytes = self.segment.free_bytes() as u64 + next;
        free_bytes.saturating_sub(self.pending_bytes() as u64)
    }

    /// Bytes of the files that the log consists of.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.segment_index.stored_bytes()
    }

    /// When [`Self::next_op`] has something to do even if nothing is appended.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let idle = self.failed.is_none() && self.in_flight.is_none() && self.last == self.durable;
        earliest(self.watermark.due, self.commits.due).filter(|_| idle)
    }

    /// Appends the watermark and commit records that are due. Only recovery uses them.
    fn append_watermarks(&mut self, now: Time) {
        let idle = self.deadline().is_some_and(|due| due <= now);
        if !idle && self.commits.due.is_none_or(|due| due > now) {
            return;
        }
        let mut records = self.commits.take();
        if idle {
            sometimes!(WatermarkWritten);
            self.watermark.due = None;
            // Every record carries the watermark.
            if records.is_empty() {
                records.push(Record::watermark());
            }
        }
        for record in records {
            self.append(record);
        }
    }

    /// Returns the next operation, unless one is in flight. The caller reports the result to [`Self::on_done`].
    pub fn next_op(&mut self, now: Time) -> Option<DiskOp> {
        if self.failed.is_some() || self.in_flight.is_some() {
            return None;
        }
        self.append_watermarks(now);
        if self.segment.key != self.key().id() {
            let open = self.open_next();
            // Once there is a key, only a full disk makes the log write plaintext.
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

    /// Handles the result of an operation and returns the durable LSN. An error stops the log permanently.
    pub fn on_done(&mut self, now: Time, done: DiskDone) -> Result<Lsn, DiskError> {
        let in_flight = self.in_flight.take();
        match (done, in_flight) {
            (DiskDone::Failed(error), _) => {
                self.failed = Some(error.clone());
                return Err(error);
            }
            (DiskDone::Synced, Some(InFlightOp::Open(head, key))) => self.on_opened(&head, &key),
            (DiskDone::Synced, Some(InFlightOp::Write(batch))) => self.on_written(now, &batch),
            (done, in_flight) => invariant!(I33, false, "{done:?} does not answer {in_flight:?}"),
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
        // A batch without data shows that writes have paused.
        let has_paused = batch.last_data.is_none();
        if is_first || has_paused || now.since(self.position_moved) >= POSITION_INTERVAL {
            self.maintenance.position.wanted = watermark.last_data;
            self.position_moved = now;
        }
    }

    /// The last operation before a stop: it stores the durable position, and needs no [`Self::on_done`]. It may follow
    /// an operation that is in flight. `None` if the disk has failed.
    pub fn close(&mut self) -> Option<DiskOp> {
        let position = &mut self.maintenance.position;
        position.wanted = self.watermark.last_data;
        self.failed.is_none().then(|| position.write(&self.options))
    }

    /// Writes as many buffered records as fit into the segment and into one operation.
    fn write(&mut self, now: Time) -> DiskOp {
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

    /// The minimum size of the next segment: a head, plus the record that does not fit into the active segment.
    fn next_segment_needs(&self) -> u64 {
        let waits = self.buffer.next_bytes().filter(|bytes| *bytes > self.segment.free_bytes());
        HEAD_BYTES as u64 + waits.unwrap_or_default() as u64
    }

    /// Opens the next segment if maintenance has prepared its file. Creating the file here would be slow and would
    /// delay writes that still fit.
    fn open_next(&mut self) -> Option<DiskOp> {
        let needs = self.next_segment_needs();
        self.maintenance.next().filter(|size| *size >= needs).map(|size| self.write_head(size))
    }

    /// Writes the head in its own operation before the first record, so a segment with records but no head is always
    /// corrupt, never torn.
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
