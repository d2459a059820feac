//! Decides which segments the log still needs, by tracking each group's records per segment and how far checkpoints
//! cover them.
//!
//! All groups of a lane share the log, so the checkpoint of one group does not make a segment obsolete: another group
//! may have its only copy of an entry there. Segments are discarded oldest first, and only when each of their entries
//! is released, truncated or written again. Their newest votes move into the floor file, which records where the log
//! starts. That start never moves back (I100), and summarises only durable records (I101).

use crate::format::log_start::{GroupSummary, LogStart};
use crate::format::record::{Record, RecordKind};
use crate::format::segment::{RetiredSegment, SegmentHead};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use base::cipher::KeyId;
use base::{GroupId, Incarnation, Index, Lsn, invariant};
use bytes::Bytes;
use core::ops::RangeInclusive;

/// The segments of the log, oldest first; records go to the last.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentIndex {
    /// The log start that is on disk.
    log_start: LogStart,
    segments: VecDeque<LiveSegment>,
    /// Checkpoints hold the entries up to here.
    released: BTreeMap<GroupId, Index>,
    /// Releases that take effect once the log is durable up to an LSN. I150: the entry at the index of an installed
    /// checkpoint is kept until the restore record is durable, because only that entry shows that the entries after
    /// it are invalid.
    releasing: BTreeMap<GroupId, Vec<PendingRelease>>,
    /// The first and the last of the records that replace all unreleased entries of a group, until they are durable.
    replacing: BTreeMap<GroupId, RangeInclusive<Lsn>>,
    /// The latest incarnation of each replica, to which `released` refers.
    incarnations: BTreeMap<GroupId, Incarnation>,
    /// Deleted groups, each with the last LSN at the time of deletion. They are left out of the next log start, and
    /// removed from this map once no segment has a record of them.
    deleted: BTreeMap<GroupId, Lsn>,
    /// Caches that no segment can be discarded, until something changes.
    settled: bool,
}

/// A release up to `index` that waits until the log is durable up to `last`.
#[derive(Clone, Copy, Debug)]
struct PendingRelease {
    last: Lsn,
    index: Index,
}

#[derive(Clone, Debug)]
struct LiveSegment {
    head: SegmentHead,
    groups: BTreeMap<GroupId, GroupUsage>,
}

/// A summary of one group's records in one segment.
#[derive(Clone, Debug)]
struct GroupUsage {
    summary: GroupSummary,
    /// The highest index of an entry.
    highest: Option<Index>,
    /// Entries in older segments are invalid from here on.
    voids: Option<Index>,
    /// Whether the group's incarnation changes in this segment. Comparing incarnations cannot tell, because a replica that is
    /// discarded and created again returns to its former one.
    starts_incarnation: bool,
}

/// The effect of newer segments on the entries of an older one.
#[derive(Clone, Copy)]
struct Invalidation {
    incarnation: Incarnation,
    voids: Option<Index>,
}

impl SegmentIndex {
    pub(crate) fn new(log_start: LogStart) -> Self {
        let of = |(group, summary): (&GroupId, &GroupSummary)| (*group, summary.released);
        let released = log_start.groups.iter().map(of).collect();
        let incarnation =
            |(group, summary): (&GroupId, &GroupSummary)| (*group, summary.incarnation);
        let incarnations = log_start.groups.iter().map(incarnation).collect();
        Self { log_start, released, incarnations, ..Self::default() }
    }

    pub(crate) const fn log_start(&self) -> &LogStart {
        &self.log_start
    }

    /// Bytes of all segments' files.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.segments.iter().map(|live| live.head.size).sum()
    }

    /// Bytes of the segments under other keys.
    pub(crate) fn bytes_not_under(&self, key: KeyId) -> u64 {
        self.segments.iter().filter(|live| live.head.key != key).map(|live| live.head.size).sum()
    }

    /// The groups with unreleased entries in those segments, once for each.
    pub(crate) fn groups_not_under(&self, key: KeyId) -> impl Iterator<Item = GroupId> {
        let usages = self
            .segments
            .iter()
            .filter(move |live| live.head.key != key)
            .flat_map(|live| &live.groups);
        usages
            .filter(|(group, usage)| usage.highest > Some(self.released_of(**group)))
            .map(|(group, _)| *group)
    }

    /// Adds a new active segment.
    pub(crate) fn open(&mut self, head: &SegmentHead) {
        self.settled = false;
        self.segments.push_back(LiveSegment { head: *head, groups: BTreeMap::new() });
    }

    /// Accounts for a record in the active segment.
    pub(crate) fn note(&mut self, record: &Record) {
        if record.kind.is_watermark() {
            return;
        }
        let incarnation = self.incarnations.insert(record.group, record.incarnation);
        let has_changed = incarnation.is_some_and(|incarnation| incarnation != record.incarnation);
        if has_changed {
            self.settled = false;
            self.released.remove(&record.group);
            self.releasing.remove(&record.group);
            self.replacing.remove(&record.group);
        }
        if let Some(live) = self.segments.back_mut() {
            let fresh = || GroupUsage::new(record, None);
            let usage = live.groups.entry(record.group).or_insert_with(fresh);
            usage.note(record);
            usage.starts_incarnation |= has_changed;
        }
    }

    /// Allows the entries of `group` up to `index` to be discarded. The released index never decreases.
    pub(crate) fn release(&mut self, group: GroupId, index: Index) {
        let released = self.released.entry(group).or_default();
        self.settled &= index <= *released;
        *released = index.max(*released);
    }

    /// Like [`Self::release`], once the log is durable up to `last`.
    pub(crate) fn release_behind(&mut self, group: GroupId, index: Index, last: Lsn) {
        self.releasing.entry(group).or_default().push(PendingRelease { last, index });
    }

    /// Whether a segment before the active one has unreleased entries of `group`.
    pub(crate) fn holds_back(&self, group: GroupId) -> bool {
        let mut usages = self.segments.iter().rev().skip(1).filter_map(|it| it.groups.get(&group));
        !self.replacing.contains_key(&group)
            && usages.any(|it| it.highest > Some(self.released_of(group)))
    }

    /// Bytes of the segments from the first with an unreleased entry of `group` on.
    pub(crate) fn bytes_kept_by(&self, group: GroupId) -> u64 {
        let released = Some(self.released_of(group));
        let is_free =
            |live: &&LiveSegment| live.groups.get(&group).is_none_or(|it| it.highest <= released);
        self.segments.iter().skip_while(is_free).map(|live| live.head.size).sum()
    }

    /// Once these `records` are durable, the segments before them are not needed for the unreleased entries of `group`.
    pub(crate) fn replace(&mut self, group: GroupId, records: RangeInclusive<Lsn>) {
        self.replacing.insert(group, records);
    }

    fn apply_due_replacements(&mut self, durable: Lsn) {
        let (due, waiting): (BTreeMap<_, _>, _) = core::mem::take(&mut self.replacing)
            .into_iter()
            .partition(|(_, it)| *it.end() <= durable);
        self.replacing = waiting;
        for (group, records) in due {
            let released = Some(self.released_of(group));
            let begun = self.segments.iter().filter(|it| it.head.first <= *records.start()).count();
            let before = self.segments.iter_mut().take(begun.saturating_sub(1));
            for usage in before.filter_map(|it| it.groups.get_mut(&group)) {
                usage.highest = usage.highest.min(released);
            }
            self.settled = false;
        }
    }

    /// Releases all current entries of a group that has no checkpoint on this node. Later entries may be needed.
    pub(crate) fn release_held(&mut self, group: GroupId) {
        let mut highest = None;
        for usage in self.segments.iter().rev().filter_map(|live| live.groups.get(&group)) {
            highest = highest.max(usage.highest);
            // The indexes of an earlier replica would release entries that the newest one has yet to write.
            if usage.starts_incarnation {
                break;
            }
        }
        highest.into_iter().for_each(|index| self.release(group, index));
    }

    /// Marks `group` as permanently deleted: it has no record after `last`, and its earlier ones are not needed.
    pub(crate) fn delete(&mut self, group: GroupId, last: Lsn) {
        self.deleted.insert(group, last);
        self.settled = false;
    }

    fn apply_due_releases(&mut self, durable: Lsn) {
        for (group, pending) in core::mem::take(&mut self.releasing) {
            for PendingRelease { last, index } in pending {
                if last <= durable {
                    self.release(group, index);
                    self.settled = false;
                } else {
                    self.release_behind(group, index, last);
                }
            }
        }
    }

    /// Returns a higher log start if the oldest segments are not needed. A segment's truncations and votes count only
    /// once the next segment is open, because then they are durable.
    pub(crate) fn next_log_start(&mut self, durable: Lsn) -> Option<LogStart> {
        self.apply_due_releases(durable);
        self.apply_due_replacements(durable);
        if self.settled {
            return None;
        }
        let count = self.unneeded();
        self.settled = count == 0;
        let head = self.segments.get(count).filter(|_| count > 0)?.head;
        invariant!(
            I100,
            head.number > self.log_start.number,
            "the log begins later, never earlier"
        );
        invariant!(I101, head.first.prev() <= durable, "what the floor sums up is durable");
        let mut groups = self.log_start.groups.clone();
        for live in self.segments.iter().take(count) {
            for (group, usage) in &live.groups {
                let gone = usage.highest.unwrap_or_default().min(self.released_of(*group));
                let later = GroupSummary { released: gone, ..usage.summary.clone() };
                if usage.starts_incarnation {
                    groups.remove(group);
                }
                groups.entry(*group).or_insert_with(|| later.clone()).add(&later);
            }
        }
        let is_deleted = |group: &GroupId| self.deleted.contains_key(group);
        groups.retain(|group, _| !is_deleted(group));
        let SegmentHead { number, generation, first, prev_hash, .. } = head;
        Some(LogStart { number, generation, first, prev_hash, durable, groups })
    }

    /// Adopts a log start that has become durable, and returns the segments below it.
    pub(crate) fn raise(&mut self, log_start: LogStart, key: KeyId) -> Vec<RetiredSegment> {
        let below = |live: &&LiveSegment| live.head.number < log_start.number;
        let retired = |live: &LiveSegment| RetiredSegment {
            number: live.head.number,
            size: live.head.size,
            is_reusable: live.head.key == key,
        };
        let gone = self.segments.iter().filter(below).map(retired).collect();
        self.segments.retain(|live| live.head.number >= log_start.number);
        self.log_start = log_start;
        self.settled = false;
        self.forget_deleted();
        gone
    }

    /// Forgets the deleted groups that no longer appear in the log start or in any segment.
    fn forget_deleted(&mut self) {
        let Self { log_start, segments, released, incarnations, deleted, .. } = self;
        deleted.retain(|group, last| {
            let stays = *last > log_start.durable
                || log_start.groups.contains_key(group)
                || segments.iter().any(|live| live.groups.contains_key(group));
            if !stays {
                released.remove(group);
                incarnations.remove(group);
            }
            stays
        });
    }

    /// How many of the oldest segments hold no entry that is needed.
    fn unneeded(&self) -> usize {
        let mut later: BTreeMap<GroupId, Invalidation> = BTreeMap::new();
        let mut unneeded = 0;
        for live in self.segments.iter().rev().skip(1) {
            let needed = live.groups.iter().any(|(group, usage)| {
                let released = self.released_of(*group);
                usage.highest_valid(later.get(group)).is_some_and(|highest| highest > released)
            });
            unneeded = if needed { 0 } else { unneeded + 1 };
            for (group, usage) in &live.groups {
                let newest = later.get(group).copied();
                later.insert(*group, usage.and_later(newest));
            }
        }
        unneeded
    }

    fn released_of(&self, group: GroupId) -> Index {
        if self.deleted.contains_key(&group) {
            return Index(u64::MAX);
        }
        let released = self.released.get(&group).copied().unwrap_or_default();
        // I150: no later checkpoint may release the entry at an installed one before its restore record is durable.
        let pending = self.releasing.get(&group).into_iter().flatten();
        pending.map(|it| it.index.prev()).fold(released, Index::min)
    }
}

impl GroupUsage {
    const fn new(record: &Record, voids: Option<Index>) -> Self {
        let summary = GroupSummary::new(record.incarnation, record.era);
        Self { summary, highest: None, voids, starts_incarnation: false }
    }

    fn note(&mut self, record: &Record) {
        if self.summary.incarnation != record.incarnation {
            *self = Self::new(record, Some(Index::ZERO));
        }
        self.summary.era = record.era;
        match record.kind {
            RecordKind::Entry { index, cut, .. } => {
                self.highest = self.highest.max(Some(index));
                if cut {
                    self.void(index);
                }
            }
            RecordKind::Slot { index, .. } => self.highest = self.highest.max(Some(index)),
            RecordKind::Vote { ballot } => {
                self.summary.vote = Some((ballot, Bytes::copy_from_slice(&record.body)));
            }
            RecordKind::Restore { index, ballot, keep } => {
                self.summary.base = Some((index, ballot));
                if base::mutant!(RestoreReleasesKeptLog, !keep, true) {
                    self.void(Index::ZERO);
                }
            }
            RecordKind::Cut { index } => self.void(index),
            // `Again` has no effect without the slot records that it refers to, and those are older.
            RecordKind::Again { .. } | RecordKind::Watermark | RecordKind::Committed { .. } => {}
        }
    }

    fn void(&mut self, from: Index) {
        self.voids = Some(self.voids.map_or(from, |voids| voids.min(from)));
    }

    /// The highest index of an entry that newer segments have not invalidated.
    fn highest_valid(&self, later: Option<&Invalidation>) -> Option<Index> {
        let Some(later) = later else { return self.highest };
        if later.incarnation != self.summary.incarnation || later.voids == Some(Index::ZERO) {
            return None;
        }
        let bound = later.voids.map_or(Index(u64::MAX), Index::prev);
        self.highest.map(|highest| highest.min(bound))
    }

    /// The combined effect of this segment and the newer ones on older segments.
    fn and_later(&self, later: Option<Invalidation>) -> Invalidation {
        let incarnation = self.summary.incarnation;
        match later {
            None => Invalidation { incarnation, voids: self.voids },
            // A newer incarnation invalidates all older entries.
            Some(later) if later.incarnation != incarnation => {
                Invalidation { incarnation: later.incarnation, voids: Some(Index::ZERO) }
            }
            Some(later) => {
                let voids = match (later.voids, self.voids) {
                    (Some(one), Some(other)) => Some(one.min(other)),
                    (one, other) => one.or(other),
                };
                Invalidation { incarnation, voids }
            }
        }
    }
}
