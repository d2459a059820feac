//! Replays the log to compute each group's latest vote and its latest entry at each index.
//!
//! The log is append-only, so it still contains entries that a later leader has replaced. Replay
//! applies the records in LSN order, including truncations and restores. For example:
//!
//! ```text
//! LSN  group  record                        entries of the group afterwards
//!  1     1    entry 1, term 1               1
//!  2     1    entry 2, term 1               1 2
//!  3     1    entry 3, term 1               1 2 3
//!  4     2    entry 1, term 4               1
//!  5     1    vote, term 2                  1 2 3
//!  6     1    entry 2, term 2, with `cut`   1 2'
//! ```
//!
//! When a replica gets a new incarnation, everything that the previous incarnation wrote is
//! discarded.
//!
//! A recycled file also contains records from its earlier use. Replay therefore accepts a record
//! only if it has the next LSN and contains the hash of the previous record.

use crate::disk::Disk;
use crate::format::log_start::{GroupSummary, LogStart};
use crate::format::record::{DecodedRecord, Record, RecordKind, RecordLink, decode};
use crate::format::slot;
use crate::recover::error::RecoverError;
use crate::recover::window::WindowReader;
use crate::wal::Segment;
use crate::wal::buffer::Tail;
use crate::wal::segment_index::SegmentIndex;
use alloc::collections::BTreeMap;
use base::{Ballot, Era, GroupId, Incarnation, Index, Lsn};
use bytes::Bytes;

/// An entry read from the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredEntry {
    /// The ballot under which the entry was first proposed.
    pub ballot: Ballot,
    /// The ballot under which the entry was last accepted. It differs from `ballot` only under
    /// Multi-Paxos.
    pub accepted: Ballot,
    /// The entry kind, as numbered by the protocol.
    pub entry_kind: u8,
    /// The leader's clock when the entry was proposed.
    pub log_time: u64,
    /// The group's era at the time the entry was written.
    pub era: Era,
    /// The payload, opaque to the log.
    pub body: Bytes,
    /// The LSN of the record that holds the entry.
    pub lsn: Lsn,
}

/// The committed entries of a group that were not kept in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spilled {
    /// The index of the first entry.
    pub first: Index,
    /// The index of the last entry.
    pub last: Index,
    /// False if an entry in between is missing, or if a later record has discarded one.
    pub is_complete: bool,
    /// The LSN of the first entry, which distinguishes this range from those of earlier replicas.
    pub(super) start: Lsn,
}

/// The recovered log state of one group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupRecovered {
    /// The replica's incarnation. Records of earlier incarnations are discarded.
    pub incarnation: Incarnation,
    /// The era of the newest record.
    pub era: Era,
    /// The ballot and encoded body of the latest vote or promise.
    pub vote: Option<(Ballot, Bytes)>,
    /// The index and ballot just before the start of the group's log, from the latest
    /// [`RecordKind::Restore`].
    pub base: Option<(Index, Ballot)>,
    /// The index up to which entries have been discarded. The group needs a checkpoint at this
    /// index or later.
    pub released: Index,
    /// The lowest and highest index of the entries that were skipped because a checkpoint covers
    /// them.
    pub below: Option<(Index, Index)>,
    /// The index up to which the entries in this log are known to be committed.
    pub committed: Index,
    /// The latest entry at each index, starting at the checkpoint index. There may be gaps, whose
    /// meaning depends on the protocol.
    pub entries: BTreeMap<Index, RecoveredEntry>,
    /// The entries that are missing from `entries` because of the memory limit.
    pub spilled: Option<Spilled>,
}

impl GroupRecovered {
    /// Returns the lowest index of any entry in the log, including skipped entries.
    #[must_use]
    pub fn first(&self) -> Option<Index> {
        self.below.map(|(first, _)| first).or_else(|| self.entries.keys().next().copied())
    }

    /// Discards the entries at `index` and above.
    fn cut(&mut self, index: Index) {
        self.entries.split_off(&index);
        self.spilled.take_if(|it| it.first >= index);
        self.spilled.iter_mut().for_each(|it| it.is_complete &= it.last < index);
        let below = self.below.filter(|(first, _)| *first < index);
        self.below = below.map(|(first, last)| (first, last.min(index.prev())));
    }

    /// Discards the entries up to `index` if `keep` is set, and all entries otherwise.
    fn restore(&mut self, index: Index, ballot: Ballot, keep: bool) {
        self.base = Some((index, ballot));
        if !keep {
            self.cut(Index::ZERO);
            return;
        }
        self.entries = self.entries.split_off(&index);
        self.entries.remove(&index);
        self.spilled.take_if(|it| it.last <= index);
        self.spilled.iter_mut().for_each(|it| it.is_complete &= it.first > index);
        let below = self.below.filter(|(_, last)| *last > index);
        self.below = below.map(|(first, last)| (first.max(index.next()), last));
    }

    /// Stores an entry, unless it is below the checkpoint index `checkpointed`.
    fn put(&mut self, index: Index, entry: RecoveredEntry, checkpointed: Option<&Index>) {
        if checkpointed.is_some_and(|checkpointed| index < *checkpointed) {
            return self.skip(index);
        }
        self.entries.insert(index, RecoveredEntry { body: own_copy(&entry.body), ..entry });
    }

    /// Updates the accepted ballot of a range of entries. Skipped entries are not affected.
    fn accept_again(&mut self, first: Index, last: Index, accepted: Ballot) {
        if first <= last {
            self.entries.range_mut(first..=last).for_each(|(_, entry)| entry.accepted = accepted);
        }
    }

    fn skip(&mut self, index: Index) {
        let (first, last) = self.below.unwrap_or((index, index));
        self.below = Some((first.min(index), last.max(index)));
    }
}

impl From<&GroupSummary> for GroupRecovered {
    fn from(summary: &GroupSummary) -> Self {
        let GroupSummary { incarnation, era, vote, base, released } = summary.clone();
        Self { incarnation, era, vote, base, released, ..Self::default() }
    }
}

/// The state accumulated by replaying the log up to some position.
#[derive(Debug)]
pub(crate) struct Replay {
    /// The last replayed record.
    pub(crate) tail: Tail,
    /// The highest durable LSN stated by any record or segment header.
    pub(crate) recorded: Lsn,
    /// The LSN of the last record that is not a watermark record.
    pub(crate) last_data: Lsn,
    pub(crate) groups: BTreeMap<GroupId, GroupRecovered>,
    /// Tracks the contents of each segment.
    pub(crate) segment_index: SegmentIndex,
    /// Each group's checkpoint index. Entries below it are not returned.
    pub(super) checkpointed: BTreeMap<GroupId, Index>,
}

impl Replay {
    /// Creates the state for replaying from `log_start`.
    pub(crate) fn new(log_start: LogStart, checkpointed: &BTreeMap<GroupId, Index>) -> Self {
        let of = |(group, summary): (&GroupId, &GroupSummary)| (*group, summary.into());
        Self {
            tail: Tail { lsn: log_start.first.prev(), hash: log_start.prev_hash },
            recorded: log_start.durable,
            last_data: Lsn::ZERO,
            groups: log_start.groups.iter().map(of).collect(),
            checkpointed: checkpointed.clone(),
            segment_index: SegmentIndex::new(log_start),
        }
    }

    /// Replays the records in a file, starting at `offset`, until one is invalid or does not
    /// continue the hash chain. Returns the offset after the last record that was replayed.
    /// `on_entry` is called with the body size of each entry that is kept in memory.
    pub(super) fn replay(
        &mut self,
        window: &mut WindowReader<'_>,
        Segment { seal, cipher, .. }: &Segment,
        mut offset: usize,
        mut on_entry: impl FnMut(&mut dyn Disk, &mut Self, usize),
    ) -> Result<usize, RecoverError> {
        loop {
            // A record may fail to decode just because it extends past the window, so retry with
            // more data.
            let mut decoded = decode(&window.rest(offset), seal);
            if !matches!(decoded, DecodedRecord::Good { .. }) {
                decoded = decode(&window.read_some(offset)?, seal);
            }
            if !matches!(decoded, DecodedRecord::Good { .. }) {
                decoded = decode(&window.from(offset)?, seal);
            }
            match decoded {
                DecodedRecord::Good { link, mut record, hash, stored } if self.follows(&link) => {
                    if let Some(cipher) = cipher {
                        let Some(plain) = cipher.decrypt(&window.rest(offset), &record.body) else {
                            let file = window.file.clone();
                            return Err(RecoverError::Forged { file, offset: offset as u64 });
                        };
                        record.body = plain;
                    }
                    self.tail = Tail { lsn: link.lsn, hash };
                    let kept_bytes =
                        is_kept(&self.checkpointed, &record).then_some(record.body.len());
                    self.add(link, record);
                    if let Some(bytes) = kept_bytes {
                        on_entry(window.disk, self, bytes);
                    }
                    offset += stored;
                }
                DecodedRecord::Unknown { what, got } => {
                    let file = window.file.clone();
                    return Err(RecoverError::Newer { file, offset: offset as u64, what, got });
                }
                _ => return Ok(offset),
            }
        }
    }

    fn follows(&self, link: &RecordLink) -> bool {
        link.lsn == self.tail.lsn.next()
            && link.prev_hash == self.tail.hash
            && link.durable < link.lsn
    }

    fn add(&mut self, link: RecordLink, record: Record) {
        self.recorded = self.recorded.max(link.durable);
        self.segment_index.note(&record);
        if !record.kind.is_watermark() {
            self.last_data = link.lsn;
        }
        apply_record(&mut self.groups, &self.checkpointed, link.lsn, record);
    }
}

/// Returns true if the record is an entry that no checkpoint covers.
pub(super) fn is_kept(checkpointed: &BTreeMap<GroupId, Index>, record: &Record) -> bool {
    let (RecordKind::Entry { index, .. } | RecordKind::Slot { index, .. }) = record.kind else {
        return false;
    };
    checkpointed.get(&record.group).is_none_or(|it| index >= *it)
}

/// Applies the record at `lsn` to the state of its group. Entries below the group's checkpoint
/// index are skipped.
pub(super) fn apply_record(
    groups: &mut BTreeMap<GroupId, GroupRecovered>,
    checkpointed: &BTreeMap<GroupId, Index>,
    lsn: Lsn,
    record: Record,
) {
    let Record { group, incarnation, era, kind, body } = record;
    if kind.is_watermark() {
        let of_it = groups.get_mut(&group).filter(|it| it.incarnation == incarnation);
        if let Some(state) = of_it {
            state.committed = state.committed.max(kind.committed());
        }
        return;
    }
    let fresh = || GroupRecovered { incarnation, era, ..GroupRecovered::default() };
    let state = groups.entry(group).or_insert_with(fresh);
    if state.incarnation != incarnation {
        *state = fresh();
    }
    state.era = era;
    state.committed = state.committed.max(kind.committed());
    match kind {
        RecordKind::Entry { index, ballot, entry_kind, log_time, cut, .. } => {
            if cut {
                state.cut(index);
            }
            let accepted = ballot;
            let entry = RecoveredEntry { ballot, accepted, entry_kind, log_time, era, body, lsn };
            state.put(index, entry, checkpointed.get(&group));
        }
        RecordKind::Slot { index, accepted, entry_kind, log_time, inherited, .. } => {
            let (ballot, body) =
                if inherited { slot::split_original_ballot(&body) } else { (accepted, body) };
            let entry = RecoveredEntry { ballot, accepted, entry_kind, log_time, era, body, lsn };
            state.put(index, entry, checkpointed.get(&group));
        }
        RecordKind::Again { first, last, accepted, .. } => {
            state.accept_again(first, last, accepted);
        }
        RecordKind::Vote { ballot } => state.vote = Some((ballot, own_copy(&body))),
        RecordKind::Restore { index, ballot, keep } => state.restore(index, ballot, keep),
        RecordKind::Cut { index } => state.cut(index),
        RecordKind::Watermark | RecordKind::Committed { .. } => {}
    }
}

/// Copies a body, because a slice would keep the whole segment in memory.
fn own_copy(body: &Bytes) -> Bytes {
    Bytes::copy_from_slice(body)
}
