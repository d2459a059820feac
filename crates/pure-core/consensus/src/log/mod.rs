//! Holds a group's log in memory, and tracks its durable and committed prefixes, which advance independently.
//!
//! ```text
//!   base             commit      durable        last
//!     |-----------------|-----------|-------------|
//!     never truncated        or the other way round
//! ```
//!
//! Entries up to `base` are not in memory. Either a checkpoint covers them, or they are on disk after one and all
//! members are known to have them.
//!
//! May use `contract`, `entry` and `members`.

pub(crate) mod chain;
mod front;

use crate::contract::{Input, Outbox, Write};
use crate::entry::{Entry, EntryKind, Place};
use crate::members::{Members, Roster, Viewer};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::limits::{CANDIDATE_LAG_BYTES_MAX, MESSAGE_ENTRIES_MAX};
use base::{Ballot, Index, Lsn, invariant, mutant};

/// The log of one replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Log {
    /// The position before `entries`, and its log time.
    base: Place,
    base_log_time: u64,
    /// Dense: the k-th has the index `base.index + 1 + k`.
    entries: VecDeque<Entry>,
    /// The position and log time of the last entry, or of the base. Cached because every step reads them.
    last: Place,
    log_time: u64,
    /// (first index, ballot) for each run of equal ballots, in order. Answers ballot lookups without reading entries.
    runs: Vec<(Index, Ballot)>,
    /// Pending writes: once the LSN is durable, the log is durable up to the index. Neither column decreases.
    writes: VecDeque<(Lsn, Index)>,
    durable: Index,
    commit: Index,
    uncommitted_bytes: usize,
    /// The memory used by all entries.
    held_bytes: usize,
    /// How many of the first entries stay only for members that lack them, and their part of `held_bytes`.
    backlog_entries: usize,
    backlog_bytes: usize,
    /// The stored entries are discarded, but the record for that is still to be written.
    restore_unwritten: bool,
    /// The commit index recovered from disk, until the first step reports it.
    unreported_commit: Option<Index>,
    /// The membership history in the log.
    roster: Roster,
}

impl Log {
    /// Builds the log from recovered entries, which are contiguous after `base`, ordered and durable (see `recover`).
    /// Everything up to `base` is committed.
    #[must_use]
    pub fn recovered(
        base: Place,
        log_time: u64,
        members: Members,
        restore_unwritten: bool,
        entries: Vec<Entry>,
    ) -> Self {
        let commit = base.index;
        let roster = Roster::new(members);
        let last = base;
        let base_log_time = log_time;
        let mut log = Self {
            base,
            base_log_time,
            last,
            log_time,
            commit,
            restore_unwritten,
            roster,
            ..Self::default()
        };
        log.entries.reserve_exact(entries.len());
        for entry in entries {
            log.push_next(entry);
        }
        log.durable = log.last().index;
        log
    }

    /// Restores the commit index found on disk, so that the state machine can apply entries without a leader.
    pub fn recover_commit(&mut self, commit: Index) {
        let commit = commit.min(self.last.index);
        if commit > self.commit {
            self.uncommitted_bytes -= self.bytes(self.commit, commit);
            self.commit = commit;
        }
        self.unreported_commit = Some(self.commit).filter(|commit| *commit > self.base.index);
    }

    /// Reports the recovered commit index in the first step, unless that step restores a checkpoint, which covers it.
    pub fn report_recovered_commit(&mut self, input: &Input, out: &mut Outbox) {
        if !matches!(input, Input::Restore { .. })
            && let Some(commit) = self.unreported_commit.take()
        {
            out.commit = Some(commit);
        }
    }

    /// Where the log ends.
    #[must_use]
    pub const fn last(&self) -> Place {
        self.last
    }

    /// Sets the replica from whose perspective memberships are read.
    pub fn view_as(&mut self, viewer: Viewer) {
        self.roster.view_as(viewer);
    }

    /// The membership history in the log.
    #[must_use]
    pub const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The log time of the last entry.
    #[must_use]
    pub const fn log_time(&self) -> u64 {
        self.log_time
    }

    /// The log time of the entry at `index`, if that is known.
    #[must_use]
    pub fn log_time_at(&self, index: Index) -> Option<u64> {
        if index == self.base.index {
            return Some(self.base_log_time);
        }
        self.entry(index).map(|entry| entry.log_time)
    }

    /// The commit index. commit <= last.
    #[must_use]
    pub const fn commit(&self) -> Index {
        self.commit
    }

    /// Everything up to here is on this node's disk. durable <= last.
    #[must_use]
    pub const fn durable(&self) -> Index {
        self.durable
    }

    /// The memory used by uncommitted entries.
    #[must_use]
    pub const fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    /// The entry at `index`, if it is in memory.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.offset(index)?)
    }

    /// The position at `index`, or `None` if it is past the end or below the base.
    #[must_use]
    pub fn place(&self, index: Index) -> Option<Place> {
        if index == self.base.index {
            return Some(self.base);
        }
        let entry = self.entry(index)?;
        let before =
            if entry.kind == EntryKind::NoOp { self.begun_before(index) } else { Ballot::ZERO };
        Some(entry.place(before))
    }

    /// The ballot of the nearest entry below `index` that is no no-op.
    fn begun_before(&self, index: Index) -> Ballot {
        let below = self.offset(index).unwrap_or(0).min(self.entries.len());
        let begun = self.entries.range(..below).rev().find(|it| it.kind != EntryKind::NoOp);
        begun.map_or(self.base.ballot, |entry| entry.ballot)
    }

    /// The last position at or before `near` whose ballot is not above `near`'s, or `None` if that is below the base.
    /// Two logs that apply this in turns find their common prefix in at most one step per ballot, rather than one per
    /// entry (Raft, end of 5.3).
    #[must_use]
    pub fn at_or_below(&self, near: Place) -> Option<Place> {
        let mut end = near.index.min(self.last().index);
        for (first, ballot) in self.runs.iter().rev() {
            if *first <= end {
                if *ballot <= near.ballot {
                    return Some(Place { ballot: *ballot, index: end });
                }
                end = first.prev();
            }
        }
        let base = self.base;
        (base.index <= near.index && base.ballot <= near.ballot).then_some(base)
    }

    /// Returns entries starting at `from`, within `count_max` and `bytes_max` but at least one, and the size of their
    /// bodies.
    #[must_use]
    pub fn batch(&self, from: Index, count_max: usize, bytes_max: usize) -> (Vec<Entry>, usize) {
        let start = self.offset(from).unwrap_or(self.entries.len());
        let (count, bytes) = fitting(self.entries.range(start..).take(count_max), bytes_max);
        // The number is known before anything is copied: one allocation, of the right size.
        (self.entries.range(start..start + count).cloned().collect(), bytes)
    }

    /// Whether the entries after `index` are more than a narrow link carries in the time of an election.
    pub(crate) fn has_much_after(&self, index: Index) -> bool {
        let (some, _) = self.batch(
            index.min(self.last.index).next(),
            MESSAGE_ENTRIES_MAX,
            CANDIDATE_LAG_BYTES_MAX,
        );
        some.last().is_some_and(|entry| entry.index < self.last.index)
    }

    /// Appends and writes `entry`. The same record truncates any entries at its index or above. Returns whether it
    /// truncated.
    pub fn put(&mut self, entry: Entry, out: &mut Outbox) -> bool {
        let cut = entry.index <= self.last.index;
        if cut {
            self.cut(entry.index);
        }
        let commit = self.commit;
        let lsn = out.write(Write::Entry { entry: entry.clone(), cut, committed: commit });
        self.writes.push_back((lsn, entry.index));
        self.push_next(entry);
        cut
    }

    /// Truncates the entries above `end` and returns whether there were any.
    pub fn cut_above(&mut self, end: Index, out: &mut Outbox) -> bool {
        let longer = self.last().index > end;
        if longer {
            let from = end.next();
            self.cut(from);
            let lsn = out.write(Write::Cut { from });
            self.writes.push_back((lsn, end));
        }
        longer
    }

    /// Appends a chosen entry, whatever the previous entry's ballot; `commit_to` reports it. Its log time is raised
    /// to that of the previous entry if necessary. Its write may not be durable yet.
    pub fn learn(&mut self, mut entry: Entry, pending: Option<Lsn>) {
        let index = entry.index;
        entry.log_time = entry.log_time.max(self.log_time);
        self.push(entry);
        let newest = self.writes.back().map(|(lsn, _)| *lsn);
        match newest.max(pending) {
            Some(lsn) => self.writes.push_back((lsn, index)),
            None => self.durable = index,
        }
    }

    /// Appends an entry of a leader's log, in which ballots never decrease.
    fn push_next(&mut self, entry: Entry) {
        let last = self.last();
        invariant!(I17, entry.ballot >= last.ballot, "{} after {}", entry.ballot, last.ballot);
        self.push(entry);
    }

    fn push(&mut self, entry: Entry) {
        let last = self.last;
        invariant!(I16, entry.index == last.index.next(), "{} after {}", entry.index, last.index);
        invariant!(
            I18,
            entry.log_time >= self.log_time,
            "{} after {}",
            entry.log_time,
            self.log_time
        );
        self.last = entry.place(last.ballot);
        self.log_time = entry.log_time;
        if self.runs.last().is_none_or(|(_, ballot)| *ballot != entry.ballot) {
            self.runs.push((entry.index, entry.ballot));
        }
        if entry.kind == EntryKind::Members {
            let members = Members::decode(&entry.body);
            invariant!(I147, members.is_ok(), "{} names no members", entry.index);
            members.into_iter().for_each(|members| self.roster.name(entry.index, members));
        }
        self.uncommitted_bytes += entry.cost();
        self.held_bytes += entry.cost();
        self.entries.push_back(entry);
    }

    /// The only function that truncates the log. It also updates all state derived from indexes.
    fn cut(&mut self, from: Index) {
        invariant!(I15, from > self.commit, "cut at {from}, committed up to {}", self.commit);
        let keep = from.prev();
        while self.entries.back().is_some_and(|entry| entry.index > keep) {
            let Some(entry) = self.entries.pop_back() else { break };
            self.uncommitted_bytes -= entry.cost();
            self.held_bytes -= entry.cost();
        }
        self.refresh_last();
        self.roster.cut(from);
        while self.runs.last().is_some_and(|(first, _)| *first > keep) {
            self.runs.pop();
        }
        for (_, index) in &mut self.writes {
            *index = keep.min(*index);
        }
        self.durable = mutant!(DurableIndexNotLowered, self.durable.min(keep), self.durable);
    }

    /// Recomputes `last` and `log_time`.
    fn refresh_last(&mut self) {
        let end = self.entries.back().map(|entry| (entry.index, entry.log_time));
        let (index, log_time) = end.unwrap_or((self.base.index, self.base_log_time));
        self.last = self.place(index).unwrap_or(self.base);
        self.log_time = log_time;
    }

    /// Every write up to `lsn` is durable.
    pub fn on_durable(&mut self, lsn: Lsn) {
        let done = self.writes.partition_point(|(written, _)| *written <= lsn);
        if let Some((_, index)) = self.writes.drain(..done).next_back() {
            self.durable = index;
        }
        invariant!(I19, self.durable <= self.last().index);
    }

    /// Renumbers LSNs relative to `zero`, which is durable.
    pub fn count_from(&mut self, zero: Lsn) {
        for (lsn, _) in &mut self.writes {
            *lsn = Lsn(lsn.0.saturating_sub(zero.0));
        }
    }

    /// The write after which the log is on disk up to `index`; zero if it is already.
    #[must_use]
    pub fn written(&self, index: Index) -> Lsn {
        if index <= self.durable {
            return Lsn::ZERO;
        }
        let pending = self.writes.partition_point(|(_, end)| *end < index);
        self.writes.get(pending).map_or(Lsn::ZERO, |(lsn, _)| *lsn)
    }

    /// Advances the commit index and returns whether it moved.
    pub fn commit_to(&mut self, index: Index, out: &mut Outbox) -> bool {
        invariant!(I14, index <= self.last().index, "{index} beyond {}", self.last().index);
        if index <= self.commit {
            return false;
        }
        self.uncommitted_bytes -= self.bytes(self.commit, index);
        self.commit = index;
        invariant!(
            I13,
            out.commit.is_none_or(|reported| reported < index),
            "{index} was already reported as committed"
        );
        out.commit = Some(index);
        true
    }

    /// The memory used by the entries in `(after, upto]`.
    #[must_use]
    pub fn bytes(&self, after: Index, upto: Index) -> usize {
        let from = self.offset(after.next()).unwrap_or(0);
        let until = self.offset(upto.next()).unwrap_or(0).min(self.entries.len());
        self.entries.range(from.min(until)..until).map(Entry::cost).sum()
    }

    fn offset(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.base.index.0 + 1)?).ok()
    }
}

/// Returns how many of `entries` fit into `bytes_max` (at least one), and the size of their bodies.
pub(crate) fn fitting<'a>(
    entries: impl Iterator<Item = &'a Entry>,
    bytes_max: usize,
) -> (usize, usize) {
    let mut count = 0;
    let mut bytes = 0;
    for entry in entries {
        if bytes > 0 && bytes + entry.body.len() > bytes_max {
            break;
        }
        count += 1;
        bytes += entry.body.len();
    }
    (count, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::EntryKind;
    use base::NodeId;
    use bytes::Bytes;

    fn entry(index: u64, term: u64) -> Entry {
        let ballot = Ballot::new(term, NodeId(1));
        let body = Bytes::from(vec![0; 10]);
        Entry { index: Index(index), ballot, kind: EntryKind::Command, log_time: index, body }
    }

    fn log(terms: &[u64]) -> (Log, Outbox) {
        let mut log = Log::default();
        let mut out = Outbox::default();
        for (index, term) in (1..).zip(terms) {
            log.put(entry(index, *term), &mut out);
        }
        (log, out)
    }

    fn place(index: u64, term: u64) -> Place {
        Place { ballot: Ballot::new(term, NodeId(1)), index: Index(index) }
    }

    /// A rewritten index is durable only by its own, newer serial.
    #[test]
    fn earlier_durable_lsn_does_not_cover_a_rewritten_index() {
        let (mut log, mut out) = log(&[1, 1, 1]);
        assert_eq!(log.written(Index(3)), Lsn(3));
        assert!(log.put(entry(2, 2), &mut out));
        log.on_durable(Lsn(3));
        assert_eq!((log.durable(), log.written(Index(2))), (Index(1), Lsn(4)));
        log.on_durable(Lsn(4));
        assert_eq!((log.durable(), log.written(Index(2))), (Index(2), Lsn::ZERO));
    }

    #[test]
    fn overwriting_an_entry_lowers_the_durable_index() {
        let (mut log, mut out) = log(&[1, 1, 1]);
        log.on_durable(Lsn(3));
        log.put(entry(2, 2), &mut out);
        assert_eq!((log.durable(), log.last()), (Index(1), place(2, 2)));
    }

    #[test]
    fn truncation_without_a_new_entry_emits_its_own_write() {
        let (mut log, mut out) = log(&[1, 1, 1]);
        log.on_durable(Lsn(2));
        assert!(!log.cut_above(Index(3), &mut out));
        assert!(log.cut_above(Index(1), &mut out));
        assert_eq!(out.writes.last(), Some(&Write::Cut { from: Index(2) }));
        assert_eq!((log.durable(), log.last()), (Index(1), place(1, 1)));
        log.put(entry(2, 2), &mut out);
        log.on_durable(Lsn(4));
        assert_eq!((log.durable(), log.written(Index(2))), (Index(1), Lsn(5)));
    }

    #[test]
    fn at_or_below_skips_all_entries_of_higher_ballots() {
        let (log, _) = log(&[1, 1, 2, 2, 5, 5]);
        assert_eq!(log.at_or_below(place(9, 4)), Some(place(4, 2)));
        assert_eq!(log.at_or_below(place(3, 9)), Some(place(3, 2)));
        assert_eq!(log.at_or_below(place(6, 1)), Some(place(2, 1)));
        assert_eq!(log.at_or_below(place(6, 0)), Some(Place::default()));
    }

    #[test]
    fn batch_respects_count_and_byte_limits_but_takes_an_oversized_entry() {
        let (log, _) = log(&[1, 1, 1, 1]);
        let sizes = |count, bytes| {
            let (entries, sum) = log.batch(Index(2), count, bytes);
            (entries.len(), sum)
        };
        assert_eq!(sizes(9, 99), (3, 30));
        assert_eq!(sizes(2, 99), (2, 20));
        assert_eq!(sizes(9, 25), (2, 20));
        assert_eq!(sizes(9, 5), (1, 10));
        assert_eq!(log.batch(Index(5), 9, 99), (vec![], 0));
    }

    #[test]
    fn uncommitted_bytes_track_appends_commits_and_truncation() {
        let (mut log, mut out) = log(&[1, 1, 1]);
        assert_eq!(log.uncommitted_bytes(), 3 * entry(1, 1).cost());
        assert!(log.commit_to(Index(1), &mut out));
        assert_eq!(log.uncommitted_bytes(), 2 * entry(1, 1).cost());
        log.put(entry(2, 2), &mut out);
        assert_eq!(log.uncommitted_bytes(), entry(1, 1).cost());
    }

    #[test]
    #[should_panic(expected = "invariant I15")]
    fn overwriting_a_committed_entry_panics() {
        let (mut log, mut out) = log(&[1, 1]);
        log.commit_to(Index(2), &mut out);
        log.put(entry(2, 2), &mut out);
    }
}
