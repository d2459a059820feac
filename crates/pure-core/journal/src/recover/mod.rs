//! Crash recovery: replays a lane's log, finds its end, and distinguishes a torn write from damage.
//!
//! Replay reads records until it reaches one that is invalid. There are two possible explanations
//! for such a record, and they call for opposite responses:
//!
//! - It is part of a *torn write*: the node crashed while writing it. The write never completed, so
//!   no vote or acknowledgement depended on it. It is safe to discard, and the node should restart
//!   without help.
//! - It is *damaged*: it was synced, and the disk lost or changed it later. Other nodes may be
//!   relying on it, so discarding it silently could lose committed entries.
//!
//! A checksum cannot tell these cases apart. Neither can the presence of valid records later in the
//! file, because a disk may persist the sectors of one write in any order.
//!
//! # The durable watermark
//!
//! The log has only one write in flight at a time, and every record states the highest LSN that was
//! durable when the record was written. Later records thus vouch for earlier writes. The *durable
//! watermark* is the highest LSN that is proven to have been durable by any of the following:
//!
//! - a valid record header at any offset, including those after the invalid record;
//! - a segment header, which is written only when all earlier records are durable;
//! - the durable position file, which is separate from the log and so survives the loss of the
//!   log's tail.
//!
//! If the first invalid record is above the watermark, it is a torn write. Otherwise, it is
//! damaged.
//!
//! # Example
//!
//! This log was written in three batches:
//!
//! ```text
//!            write 1     write 2       write 3
//! LSN       |  1   2  |  3   4   5  |  6   7  |
//! durable   |  0   0  |  2   2   2  |  5   5  |
//! ```
//!
//! Suppose that record 6 is invalid. Record 7 puts the watermark at 5, so nothing shows that write
//! 3 ever completed. [`recover()`] zeroes the remains of that write, including record 7, and the
//! log resumes at LSN 6.
//!
//! Suppose instead that record 4 is invalid. Records 6 and 7 prove that everything up to LSN 5 was
//! durable. [`recover()`] leaves the files unchanged and returns [`RecoverError::Damage`] for
//! records 4 to 5. The node then quarantines the log and is repaired from its peers, as described
//! in [`crate::quarantine`].
//!
//! # Limits
//!
//! The most recent write has no later record to vouch for it. The log closes this gap by appending
//! a watermark record once it has been idle for a short time (100 ms, or longer on a slow disk). If
//! the node crashes before that and the same write is also damaged, the damage is mistaken for a
//! torn write.
//!
//! A data directory that was replaced with an older copy of itself is internally consistent, so
//! recovery accepts it. Only the node's peers can detect such a rollback.
//!
//! May use `disk`, `format` and `wal`.

mod cut;
mod error;
mod files;
pub mod fragments;
pub mod history;
mod lost_tail;
pub mod overflow;
pub mod salvage;
mod window;

use crate::disk::{Disk, DiskOp};
use crate::format::keyring::DataKey;
use crate::format::log_start;
use crate::format::log_start::LogStart;
use crate::format::record::{DecodedRecord, Owner, decode};
use crate::format::reserved::FileError;
use crate::format::segment;
use crate::format::segment::{HEAD_BYTES, RetiredSegment, SegmentHead};
use crate::recover::cut::cut;
use crate::recover::files::{LogEnd, SegmentFile, list_and_sync};
use crate::recover::history::{GroupRecovered, RecoveredEntry, Replay, Spilled};
use crate::recover::lost_tail::find_missing;
use crate::recover::overflow::{MemoryLimit, Overflow};
use crate::recover::window::WindowReader;
use crate::wal::durable_position::DurablePosition;
use crate::wal::maintenance::Maintenance;
use crate::wal::options::Options;
use crate::wal::{InitialState, Segment, Wal, Watermark};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use base::{GroupId, Index, Lsn, Time, sometimes};
use bytes::Bytes;

pub use error::RecoverError;

/// The result of a successful recovery.
#[derive(Debug)]
pub struct Recovered {
    /// The log, ready for appends. All records in it are durable.
    pub wal: Wal,
    /// The recovered state of each group.
    pub groups: BTreeMap<GroupId, GroupRecovered>,
    /// Statistics for operators and tests.
    pub report: RecoveryReport,
}

/// Statistics about a recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecoveryReport {
    /// The number of segments that were replayed.
    pub segments: u64,
    /// The number of records that were replayed.
    pub records: u64,
    /// The durable watermark: the highest LSN that a record or segment header proves to be durable.
    pub watermark: Lsn,
    /// The number of bytes zeroed after the end of the log.
    pub cut_bytes: u64,
    /// True if there was no log, and a new one was created.
    pub fresh: bool,
    /// The number of the log's first segment.
    pub log_start: u64,
}

/// Replays a lane's log, erases any torn write at its end, and returns the log ready for appends.
///
/// `checkpointed` gives each group's checkpoint index. Entries below that index are verified but
/// not returned.
///
/// # Errors
///
/// Fails if the log is damaged, belongs to another node, or cannot be read; see [`RecoverError`]. A
/// torn write never causes an error.
pub fn recover(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &BTreeMap<GroupId, Index>,
) -> Result<Recovered, RecoverError> {
    recover_within(disk, options, checkpointed, &MemoryLimit::NONE)
}

/// Like [`recover()`], but leaves out committed entries if they exceed `limit`. See [`overflow`].
///
/// # Errors
///
/// Fails for the same reasons as [`recover()`].
pub fn recover_within(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &BTreeMap<GroupId, Index>,
    limit: &MemoryLimit,
) -> Result<Recovered, RecoverError> {
    let ReplayedLog { history, end, below, later } =
        replay_log(disk, options, checkpointed, Overflow::new(limit, &mut |_, _, _, _| ()))?;
    let position = DurablePosition::read(disk, options)?;
    let vouched = base::mutant!(DurablePositionIgnored, position, None).unwrap_or_default().stored;
    if let Some(missing) = find_missing(disk, options, &history, vouched, end.as_ref(), &later)?
        && base::mutant!(CorruptionTakenForTornWrite, true, false)
    {
        return Err(missing);
    }
    if end.is_none() && later.is_empty() && options.must_exist {
        return Err(RecoverError::Gone);
    }
    let position = position.map_or_else(|| DurablePosition::create(disk, options), Ok)?;
    match end {
        Some(end) => {
            let retired = |file: SegmentFile| RetiredSegment {
                number: file.number,
                size: file.size,
                is_reusable: !options.keys.is_rotating(),
            };
            let below = below.into_iter().map(retired).collect();
            let next = later.iter().find(|file| file.number == end.segment.number + 1);
            let maintenance =
                Maintenance::new(options, next.map(|file| file.size), below, position);
            finish(disk, options, history, &end, maintenance)
        }
        None => begin(disk, options, history),
    }
}

/// Reads the log again, and calls `visit` in log order for each entry in the `wanted` ranges. The
/// ranges must come from a call to [`recover_within`] with the same arguments.
///
/// # Errors
///
/// Fails if the log cannot be read. If it has been damaged since it was recovered, this may also
/// succeed without visiting every entry.
pub fn read_spilled(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &BTreeMap<GroupId, Index>,
    limit: &MemoryLimit,
    wanted: &BTreeMap<GroupId, Spilled>,
    mut visit: impl FnMut(&mut dyn Disk, GroupId, Index, RecoveredEntry),
) -> Result<(), RecoverError> {
    let mut sink = |disk: &mut dyn Disk, group, spilled: Spilled, entry| {
        if wanted.get(&group).is_some_and(|it| it.start == spilled.start) {
            visit(disk, group, spilled.last, entry);
        }
    };
    replay_log(disk, options, checkpointed, Overflow::new(limit, &mut sink)).map(drop)
}

/// The result of replaying all segments that continue the log.
struct ReplayedLog {
    history: Replay,
    end: Option<LogEnd>,
    /// The files before the start of the log, and after its end.
    below: Vec<SegmentFile>,
    later: Vec<SegmentFile>,
}

fn replay_log(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &BTreeMap<GroupId, Index>,
    mut overflow: Overflow<'_>,
) -> Result<ReplayedLog, RecoverError> {
    let synced = list_and_sync(disk, options.lane)?;
    let log_start =
        synced.log_start.as_ref().map(|content| read_log_start(content, options)).transpose()?;
    let log_start = log_start.unwrap_or_default();
    let (below, mut files): (Vec<SegmentFile>, Vec<SegmentFile>) =
        synced.segments.into_iter().partition(|file| file.number < log_start.number);
    let mut history = Replay::new(log_start, checkpointed);
    let mut end: Option<LogEnd> = None;
    let mut read = 0;
    while let Some(file) = files.get(read)
        && let Some(head) = next_head(disk, file, options, end.as_ref(), &history)?
    {
        end = Some(replay(disk, file, &head, options, &mut history, &mut overflow)?);
        read += 1;
    }
    Ok(ReplayedLog { history, end, below, later: files.split_off(read) })
}

fn read_log_start(content: &Bytes, options: &Options) -> Result<LogStart, RecoverError> {
    let file = log_start::file_name(options.lane);
    match log_start::decode(content) {
        Ok((owner, lane, log_start)) => {
            check_owner(&file, &owner, lane, options)?;
            Ok(log_start)
        }
        Err(FileError::Newer { what, got }) => {
            Err(RecoverError::Newer { file, offset: 0, what, got })
        }
        Err(FileError::Bad(why)) => Err(RecoverError::LogStart { file, why }),
    }
}

/// Returns the header of `file` if that segment continues the log replayed so far.
fn next_head(
    disk: &mut dyn Disk,
    file: &SegmentFile,
    options: &Options,
    end: Option<&LogEnd>,
    history: &Replay,
) -> Result<Option<SegmentHead>, RecoverError> {
    let head = match segment::decode(&disk.read(&file.name, HEAD_BYTES as u64)?) {
        Ok(head) => head,
        Err(FileError::Newer { what, got }) => {
            return Err(RecoverError::Newer { file: file.name.clone(), offset: 0, what, got });
        }
        Err(FileError::Bad(_)) => return Ok(None),
    };
    let log_start = history.segment_index.log_start();
    if head.number >= log_start.number {
        check_owner(&file.name, &head.owner, head.lane, options)?;
        key_of(file, &head, options)?;
    }
    let (number, generation) = end.map_or((log_start.number, log_start.generation), |end| {
        (end.segment.number + 1, end.segment.seal.generation() + 1)
    });
    let fits = file.number == number
        && head.number == number
        && head.generation == generation
        && head.first == history.tail.lsn.next()
        && head.prev_hash == history.tail.hash;
    Ok(fits.then_some(head))
}

fn key_of<'a>(
    file: &SegmentFile,
    head: &SegmentHead,
    options: &'a Options,
) -> Result<&'a DataKey, RecoverError> {
    options
        .keys
        .find(head.key)
        .ok_or_else(|| RecoverError::Key { file: file.name.clone(), key: head.key })
}

fn check_owner(
    file: &str,
    owner: &Owner,
    lane: u16,
    options: &Options,
) -> Result<(), RecoverError> {
    let lanes = (options.lane != lane).then_some(("lane", options.lane.into(), lane.into()));
    match options.owner.differs(owner).or(lanes) {
        None => Ok(()),
        Some((what, expected, got)) => Err(RecoverError::Foreign {
            file: String::from(file),
            what,
            expected,
            got,
            owner: *owner,
        }),
    }
}

fn replay(
    disk: &mut dyn Disk,
    file: &SegmentFile,
    head: &SegmentHead,
    options: &Options,
    history: &mut Replay,
    overflow: &mut Overflow<'_>,
) -> Result<LogEnd, RecoverError> {
    let size = file.size.min(head.size);
    let mut segment = Segment::new(head, key_of(file, head, options)?);
    history.recorded = history.recorded.max(head.first.prev());
    history.segment_index.open(head);
    let mut records = WindowReader::new(disk, &file.name, size);
    let on_entry =
        |disk: &mut dyn Disk, history: &mut Replay, bytes| overflow.on_entry(disk, history, bytes);
    segment.offset = history.replay(&mut records, &segment, HEAD_BYTES, on_entry)? as u64;
    Ok(LogEnd { file: file.name.clone(), size, segment })
}

/// Erases any torn write and returns the recovered log.
fn finish(
    disk: &mut dyn Disk,
    options: &Options,
    history: Replay,
    end: &LogEnd,
    maintenance: Maintenance,
) -> Result<Recovered, RecoverError> {
    let offset = end.segment.offset as usize;
    let rest = WindowReader::new(disk, &end.file, end.size).from(offset)?;
    let cut_bytes = cut(disk, &end.file, &rest, offset, &end.segment.seal)?;
    if cut_bytes > 0 {
        match decode(&rest, &end.segment.seal) {
            DecodedRecord::Nothing => sometimes!(StaleTail),
            _ => sometimes!(TornTail),
        }
    }
    let log_start = history.segment_index.log_start();
    let report = RecoveryReport {
        segments: end.segment.number - log_start.number + 1,
        records: history.tail.lsn.next().0 - log_start.first.0,
        watermark: history.recorded,
        cut_bytes,
        fresh: false,
        log_start: log_start.number,
    };
    Ok(recovered(options, history, end.segment.clone(), maintenance, report))
}

fn first_head(options: &Options) -> SegmentHead {
    SegmentHead {
        owner: options.owner,
        lane: options.lane,
        number: 1,
        generation: 1,
        size: options.segment_bytes.max(HEAD_BYTES as u64),
        first: Lsn(1),
        prev_hash: 0,
        key: options.keys.current().id(),
    }
}

/// Creates a new log. Used if there is no log yet, or if the header of its first segment was never
/// written.
fn begin(
    disk: &mut dyn Disk,
    options: &Options,
    mut history: Replay,
) -> Result<Recovered, RecoverError> {
    let head = first_head(options);
    let file = segment::file_name(head.lane, head.number);
    disk.sync(DiskOp::Create { file: file.clone(), size: head.size, prewritten: true })?;
    disk.sync(DiskOp::Write { file, offset: 0, parts: vec![segment::encode(&head)] })?;
    let report =
        RecoveryReport { fresh: true, segments: 1, log_start: 1, ..RecoveryReport::default() };
    history.segment_index.open(&head);
    let segment = Segment::new(&head, options.keys.current());
    Ok(recovered(options, history, segment, Maintenance::default(), report))
}

fn recovered(
    options: &Options,
    history: Replay,
    segment: Segment,
    mut maintenance: Maintenance,
    report: RecoveryReport,
) -> Recovered {
    let Replay { tail, recorded, last_data, groups, segment_index, .. } = history;
    // The replayed records are durable now, but the log may not contain a watermark that says so.
    let due = (last_data > recorded).then_some(Time::ZERO);
    maintenance.position.wanted = last_data;
    let watermark = Watermark { last_data, recorded, due };
    let wal = Wal::new(
        options.clone(),
        InitialState { segment, segment_index, maintenance, tail, watermark },
    );
    Recovered { wal, groups, report }
}
