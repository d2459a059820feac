//! Determines which segments the log still needs, by tracking each group's records per segment and
//! how far its checkpoints cover them.
//!
//! All groups in a lane share the log, so one group's checkpoint is not enough to make a segment
//! obsolete. Another group may have its only copy of an entry in that segment.
//!
//! Segments are discarded oldest first, and only when all of their entries have been released,
//! truncated or rewritten. The latest votes in them are saved in the floor file, which records
//! where the log starts. The log start never moves backwards (I100), and the floor file summarizes
//! only durable records (I101).

use crate::format::log_start::{GroupSummary, LogStart};
use crate::format::record::{Record, RecordKind};
use crate::format::segment::{RetiredSegment, SegmentHead};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use base::cipher::KeyId;
use base::{GroupId, Incarnation, Index, Lsn, invariant};
use bytes::Bytes;
use core::ops::RangeInclusive;

/// The segments of the log, oldest first. New records are added to the last segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentIndex {
    /// The log start that is currently on disk.
    log_start: LogStart,
    segments: VecDeque<LiveSegment>,
    /// For each group, the index up to which its entries are covered by checkpoints.
    released: BTreeMap<GroupId, Index>,
    /// Releases that take effect once the log is durable up to a given LSN.
    ///
    /// The entry at the index of an installed checkpoint is kept until the restore record is
    /// durable, because until then it is the only evidence that the entries after it are invalid
    /// (I150).
    releasing: BTreeMap<GroupId, Vec<PendingRelease>>,
    /// For each group whose unreleased entries are being rewritten, the LSN range of the new
    /// copies. Removed once the copies are durable.
    replacing: BTreeMap<GroupId, RangeInclusive<Lsn>>,
    /// The latest incarnation of each replica. The indexes in `released` apply to this incarnation.
    incarnations: BTreeMap<GroupId, Incarnation>,
    /// The deleted groups, each with the last LSN at the time of deletion. They are left out of the
    /// next floor file, and are removed from this map once no segment contains any of their
    /// records.
    deleted: BTreeMap<GroupId, Lsn>,
    /// True if the last check found no segment to discard, and nothing has changed since.
    settled: bool,
}

/// A release up to `index` that takes effect when the log is durable up to `last`.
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
    /// The highest index of the group's entries in this segment.
    highest: Option<Index>,
    /// The index from which this segment invalidates the group's entries in older segments.
    voids: Option<Index>,
    /// True if the group's incarnation changes in this segment. This cannot be inferred by
    /// comparing incarnations, because a replica that is discarded and recreated returns to its
    /// previous incarnation.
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

    /// Returns the total size of all segment files in bytes.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.segments.iter().map(|live| live.head.size).sum()
    }

    /// Returns the total size in bytes of the segments that do not use `key`.
    pub(crate) fn bytes_not_under(&self, key: KeyId) -> u64 {
        self.segments.iter().filter(|live| live.head.key != key).map(|live| live.head.size).sum()
    }

    /// Returns the groups that have unreleased entries in segments that do not use `key`. A group
    /// is returned once per segment.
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

    /// Records that `record` was written to the active segment.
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

    /// Allows the entries of `group` up to `index` to be discarded. The released index never
    /// decreases.
    pub(crate) fn release(&mut self, group: GroupId, index: Index) {
        let released = self.released.entry(group).or_default();
        self.settled &= index <= *released;
        *released = index.max(*released);
    }

    /// Like [`Self::release`], but takes effect once the log is durable up to `last`.
    pub(crate) fn release_when_durable(&mut self, group: GroupId, index: Index, last: Lsn) {
        self.releasing.entry(group).or_default().push(PendingRelease { last, index });
    }

    /// Returns true if any segment other than the active one contains unreleased entries of
    /// `group`.
    pub(crate) fn holds_back(&self, group: GroupId) -> bool {
        let mut usages = self.segments.iter().rev().skip(1).filter_map(|it| it.groups.get(&group));
        !self.replacing.contains_key(&group)
            && usages.any(|it| it.highest > Some(self.released_of(group)))
    }

    /// Returns the total size in bytes of the first segment with an unreleased entry of `group` and
    /// all later segments.
    pub(crate) fn bytes_kept_by(&self, group: GroupId) -> u64 {
        let released = Some(self.released_of(group));
        let is_free =
            |live: &&LiveSegment| live.groups.get(&group).is_none_or(|it| it.highest <= released);
        self.segments.iter().skip_while(is_free).map(|live| live.head.size).sum()
    }

    /// Records that the unreleased entries of `group` have been rewritten at the given LSNs. Once
    /// those are durable, the group no longer needs the earlier segments.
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

    /// Releases all current entries of a group that has no checkpoint on this node. Entries that
    /// are appended later are not released.
    pub(crate) fn release_held(&mut self, group: GroupId) {
        let mut highest = None;
        for usage in self.segments.iter().rev().filter_map(|live| live.groups.get(&group)) {
            highest = highest.max(usage.highest);
            // Ignore earlier incarnations. Their indexes could be high enough to release entries
            // that the current replica has not written yet.
            if usage.starts_incarnation {
                break;
            }
        }
        highest.into_iter().for_each(|index| self.release(group, index));
    }

    /// Marks `group` as permanently deleted. It will have no records after `last`, and its earlier
    /// records are no longer needed.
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
                    self.release_when_durable(group, index, last);
                }
            }
        }
    }

    /// Returns a new log start if the oldest segments are no longer needed.
    ///
    /// The truncations and votes in a segment are only taken into account after the next segment
    /// has been opened, which guarantees that they are durable.
    pub(crate) fn next_log_start(&mut self, durable: Lsn) -> Option<LogStart> {
        self.apply_due_releases(durable);
        self.apply_due_replacements(durable);
        if self.settled {
            return None;
        }
        let count = self.unneeded();
        self.settled = count == 0;
        let head = self.segments.get(count).filter(|_| count > 0)?.head;
        invariant!(I100, head.number > self.log_start.number, "the log start must move forward");
        invariant!(
            I101,
            head.first.prev() <= durable,
            "the floor file must only cover durable records"
        );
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

    /// Advances the log start after the new floor file has become durable, and returns the segments
    /// before it.
    pub(crate) fn raise(&mut self, log_start: LogStart, key: KeyId) -> Vec<RetiredSegment> {
        invariant!(I100, log_start.number > self.log_start.number);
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

    /// Returns the number of segments at the start of the log that contain no needed entries.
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
        // A later checkpoint must not release the entry at the index of an installed checkpoint
        // until the restore record is durable (I150).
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
            // An `Again` record only modifies older slot records, so it never keeps a segment alive
            // on its own.
            RecordKind::Again { .. } | RecordKind::Watermark | RecordKind::Committed { .. } => {}
        }
    }

    fn void(&mut self, from: Index) {
        self.voids = Some(self.voids.map_or(from, |voids| voids.min(from)));
    }

    /// Returns the highest index among the entries that have not been invalidated by newer
    /// segments.
    fn highest_valid(&self, later: Option<&Invalidation>) -> Option<Index> {
        let Some(later) = later else { return self.highest };
        if later.incarnation != self.summary.incarnation || later.voids == Some(Index::ZERO) {
            return None;
        }
        let bound = later.voids.map_or(Index(u64::MAX), Index::prev);
        self.highest.map(|highest| highest.min(bound))
    }

    /// Returns the combined effect of this segment and all newer segments on older ones.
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
