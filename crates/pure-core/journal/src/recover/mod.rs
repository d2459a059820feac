//! Log recovery: replays a lane's files, finds the end of the log, and distinguishes a torn write from corruption.
//!
//! The durable watermark is the highest `durable` of any valid record or segment head, at any offset, or the
//! durable position, which has a file of its own. A record missing at or below it is corruption: recovery reports it
//! and changes nothing. Invalid data above it was never known to be durable: it is a torn write and is erased before
//! the log resumes.
//!
//! May use `disk`, `format` and `wal`.

mod cut;
mod error;
mod files;
pub mod fragments;
pub mod history;
mod lost_tail;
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
use crate::recover::history::{GroupRecovered, Replay};
use crate::recover::lost_tail::find_missing;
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

/// What recovery found.
#[derive(Debug)]
pub struct Recovered {
    /// The log, ready for appends. Everything in it is durable.
    pub wal: Wal,
    /// The recovered state of each group.
    pub groups: BTreeMap<GroupId, GroupRecovered>,
    /// Statistics for operators and tests.
    pub report: RecoveryReport,
}

/// What recovery did.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecoveryReport {
    /// Segments that were read.
    pub segments: u64,
    /// Records in them.
    pub records: u64,
    /// The durable watermark: the highest LSN that a record or segment head proves durable.
    pub watermark: Lsn,
    /// The number of bytes zeroed after the end of the log.
    pub cut_bytes: u64,
    /// Whether a new log was created.
    pub fresh: bool,
    /// The number of the segment that the log begins with.
    pub log_start: u64,
}

/// Replays a lane's log, erases a torn tail, and returns the log ready for appends. A torn write never causes an
/// error. `checkpointed` has each group's checkpoint index: entries below it are read but not returned.
pub fn recover(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &BTreeMap<GroupId, Index>,
) -> Result<Recovered, RecoverError> {
    let synced = list_and_sync(disk, options.lane)?;
    let log_start =
        synced.log_start.as_ref().map(|content| read_log_start(content, options)).transpose()?;
    let log_start = log_start.unwrap_or_default();
    let (below, files): (Vec<SegmentFile>, Vec<SegmentFile>) =
        synced.segments.into_iter().partition(|file| file.number < log_start.number);
    let mut history = Replay::new(log_start, checkpointed);
    let mut end: Option<LogEnd> = None;
    let mut read = 0;
    while let Some(file) = files.get(read)
        && let Some(head) = next_head(disk, file, options, end.as_ref(), &history)?
    {
        end = Some(replay(disk, file, &head, options, &mut history)?);
        read += 1;
    }
    let later = files.get(read..).unwrap_or_default();
    let position = DurablePosition::read(disk, options)?;
    let vouched = base::mutant!(DurablePositionIgnored, position, None).unwrap_or_default().stored;
    if let Some(missing) = find_missing(disk, options, &history, vouched, end.as_ref(), later)?
        && base::mutant!(CorruptionTakenForTornWrite, true, false)
    {
        return Err(missing);
    }
    if end.is_none() && files.is_empty() && options.must_exist {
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

/// The head of `file`, if that segment continues the log.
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
) -> Result<LogEnd, RecoverError> {
    let size = file.size.min(head.size);
    let mut segment = Segment::new(head, key_of(file, head, options)?);
    history.recorded = history.recorded.max(head.first.prev());
    history.segment_index.open(head);
    let mut records = WindowReader::new(disk, &file.name, size);
    segment.offset = history.replay(&mut records, &segment, HEAD_BYTES)? as u64;
    Ok(LogEnd { file: file.name.clone(), size, segment })
}

/// Erases a torn tail and returns the log.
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

/// Creates a log if there was none, or if its first head was never written.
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
    // The replayed records are durable, but no watermark on disk may record that yet.
    let due = (last_data > recorded).then_some(Time::ZERO);
    maintenance.position.wanted = last_data;
    let watermark = Watermark { last_data, recorded, due };
    let wal = Wal::new(
        options.clone(),
        InitialState { segment, segment_index, maintenance, tail, watermark },
    );
    Recovered { wal, groups, report }
}
