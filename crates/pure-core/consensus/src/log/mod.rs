//! The in-memory part of a replica's log.
//!
//! The log tracks four indexes:
//!
//! ```text
//!    evicted |   committed    |     uncommitted      |
//!   ---------+----------------+----------+-----------+-->  index
//!           base            commit    durable       last
//! ```
//!
//! - `base` is the position before the first entry in memory. Earlier entries have been evicted,
//!   either because a checkpoint covers them, or because they are on disk and no member is known to
//!   need them.
//! - `commit` is the last entry known to be committed.
//! - `durable` is the last entry that has been synced to the local disk.
//! - `last` is the end of the log.
//!
//! `commit` and `durable` advance independently, and either can be ahead. For example, an entry is
//! committed before it is locally durable if two followers sync it before the leader does.
//!
//! # Invariants
//!
//! - Indexes are consecutive (I16), and log time never decreases (I18).
//! - Under Raft and Zab, ballots never decrease from one entry to the next (I17).
//! - The commit index never decreases (I13) and never exceeds `last` (I14).
//! - Committed entries are never truncated (I15), and only committed entries are evicted (I28).
//! - An index is durable only if the entry that is currently at that index has been synced (I19).
//!
//! Under Multi-Paxos, this log contains only chosen entries. Entries that are accepted but not yet
//! chosen can have gaps, and are stored separately.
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

/// A replica's in-memory log.
///
/// Methods that modify the log add the corresponding record to the outbox. The log remembers the
/// LSN of each record, so that it can translate a completed sync into a durable index:
///
/// ```text
///   operation                 LSN   terms in the log   durable index
///   put 1, 2, 3 in term 1     1-3   1 1 1              0
///   put 2 in term 2           4     1 2                0    truncates 2 and 3
///   on_durable(3)                   1 2                1    the new entry 2 is not synced
///   on_durable(4)                   1 2                2
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Log {
    /// The position before the first entry in `entries`.
    base: Place,
    base_log_time: u64,
    /// The entries, without gaps: `entries[k]` has the index `base.index + 1 + k`.
    entries: VecDeque<Entry>,
    /// The position of the last entry, or the base if there are no entries. This and `log_time` are
    /// cached because every step reads them.
    last: Place,
    log_time: u64,
    /// The first index and the ballot of each run of entries with the same ballot, in log order.
    /// This allows searching by ballot without scanning the entries.
    runs: Vec<(Index, Ballot)>,
    /// The writes that have not been synced yet. Once a write's LSN is durable, the log is durable
    /// up to its index. Both LSNs and indexes are in non-decreasing order.
    writes: VecDeque<(Lsn, Index)>,
    durable: Index,
    commit: Index,
    uncommitted_bytes: usize,
    /// The memory used by all entries, in bytes.
    held_bytes: usize,
    /// The number of entries at the front that are kept only for lagging members. `backlog_bytes`
    /// is their share of `held_bytes`.
    backlog_entries: usize,
    backlog_bytes: usize,
    /// True if a checkpoint has invalidated the entries on disk, but the restore record has not
    /// been written yet.
    restore_unwritten: bool,
    /// The commit index recovered from disk. Cleared when the first step reports it.
    unreported_commit: Option<Index>,
    /// The membership history recorded in the log.
    roster: Roster,
}

impl Log {
    /// Builds the log from the entries recovered from disk. The caller must have checked that they
    /// are ordered and contiguous after `base`. The entries are considered durable, and everything
    /// up to `base` is considered committed.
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

    /// Restores the commit index that was recorded on disk, so that the state machine can apply
    /// entries before a leader is elected.
    pub fn recover_commit(&mut self, commit: Index) {
        let commit = commit.min(self.last.index);
        if commit > self.commit {
            self.uncommitted_bytes -= self.bytes(self.commit, commit);
            self.commit = commit;
        }
        self.unreported_commit = Some(self.commit).filter(|commit| *commit > self.base.index);
    }

    /// Reports the recovered commit index, if it has not been reported yet. Does nothing if `input`
    /// restores a checkpoint, because the checkpoint covers those entries.
    pub fn report_recovered_commit(&mut self, input: &Input, out: &mut Outbox) {
        if !matches!(input, Input::Restore { .. })
            && let Some(commit) = self.unreported_commit.take()
        {
            out.commit = Some(commit);
        }
    }

    /// Returns the position of the last entry, or the base if the log is empty.
    #[must_use]
    pub const fn last(&self) -> Place {
        self.last
    }

    /// Sets the replica from whose point of view memberships are interpreted.
    pub fn view_as(&mut self, viewer: Viewer) {
        self.roster.view_as(viewer);
    }

    /// Returns the membership history recorded in the log.
    #[must_use]
    pub const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Returns the log time of the last entry.
    #[must_use]
    pub const fn log_time(&self) -> u64 {
        self.log_time
    }

    /// Returns the log time at `index`, or `None` if `index` is below the base or past the end.
    #[must_use]
    pub fn log_time_at(&self, index: Index) -> Option<u64> {
        if index == self.base.index {
            return Some(self.base_log_time);
        }
        self.entry(index).map(|entry| entry.log_time)
    }

    /// Returns the commit index, which never exceeds the last index (I14).
    #[must_use]
    pub const fn commit(&self) -> Index {
        self.commit
    }

    /// Returns the index up to which the log is on this node's disk. It never exceeds the last
    /// index (I19).
    #[must_use]
    pub const fn durable(&self) -> Index {
        self.durable
    }

    /// Returns the memory used by uncommitted entries, in bytes.
    #[must_use]
    pub const fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    /// Returns the entry at `index`, if it is in memory.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.offset(index)?)
    }

    /// Returns the position at `index`, or `None` if `index` is below the base or past the end.
    #[must_use]
    pub fn place(&self, index: Index) -> Option<Place> {
        if index == self.base.index {
            return Some(self.base);
        }
        let entry = self.entry(index)?;
        let before =
            if entry.kind == EntryKind::NoOp { self.ballot_before(index) } else { Ballot::ZERO };
        Some(entry.place(before))
    }

    /// Returns the ballot of the nearest entry below `index` that is not a no-op.
    fn ballot_before(&self, index: Index) -> Ballot {
        let below = self.offset(index).unwrap_or(0).min(self.entries.len());
        let begun = self.entries.range(..below).rev().find(|it| it.kind != EntryKind::NoOp);
        begun.map_or(self.base.ballot, |entry| entry.ballot)
    }

    /// Returns the last position whose index and ballot are both at most those of `near`, or `None`
    /// if that position is below the base.
    ///
    /// A leader and a follower call this alternately to find the point where their logs diverge.
    /// This takes at most one round trip per ballot, rather than one per entry (Raft, end of 5.3).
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

    /// Returns a batch of entries starting at `from`, and the total size of their bodies. The batch
    /// is limited by `count_max` and `bytes_max`, except that the first entry may exceed
    /// `bytes_max`.
    #[must_use]
    pub fn batch(&self, from: Index, count_max: usize, bytes_max: usize) -> (Vec<Entry>, usize) {
        let start = self.offset(from).unwrap_or(self.entries.len());
        let (count, bytes) = fitting(self.entries.range(start..).take(count_max), bytes_max);
        // Counting the entries first means that the vector is allocated only once.
        (self.entries.range(start..start + count).cloned().collect(), bytes)
    }

    /// Returns true if the entries after `index` are too large to transfer over a slow link during
    /// an election.
    pub(crate) fn has_large_suffix_after(&self, index: Index) -> bool {
        let (some, _) = self.batch(
            index.min(self.last.index).next(),
            MESSAGE_ENTRIES_MAX,
            CANDIDATE_LAG_BYTES_MAX,
        );
        some.last().is_some_and(|entry| entry.index < self.last.index)
    }

    /// Appends `entry` and adds its write to the outbox. Any existing entries at its index or above
    /// are truncated by the same record. Returns true if entries were truncated.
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

    /// Truncates the entries after `end`. Returns true if there were any.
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

    /// Appends an entry that Multi-Paxos has chosen, which may have a lower ballot than its
    /// predecessor. The entry's log time is raised to that of its predecessor if necessary.
    ///
    /// The entry has already been written, and `pending` is the LSN of that write if it is not
    /// durable yet. The caller must follow up with `commit_to`.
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

    /// Appends an entry that extends a leader's log, in which ballots never decrease.
    fn push_next(&mut self, entry: Entry) {
        let last = self.last();
        invariant!(
            I17,
            entry.ballot >= last.ballot,
            "ballot {} follows higher ballot {}",
            entry.ballot,
            last.ballot
        );
        self.push(entry);
    }

    fn push(&mut self, entry: Entry) {
        let last = self.last;
        invariant!(
            I16,
            entry.index == last.index.next(),
            "index {} does not follow {}",
            entry.index,
            last.index
        );
        invariant!(
            I18,
            entry.log_time >= self.log_time,
            "log time {} follows later time {}",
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
            invariant!(I147, members.is_ok(), "invalid membership entry at {}", entry.index);
            members.into_iter().for_each(|members| self.roster.name(entry.index, members));
        }
        self.uncommitted_bytes += entry.cost();
        self.held_bytes += entry.cost();
        self.entries.push_back(entry);
    }

    /// Truncates the entries at `from` and above, and updates all state that is derived from them.
    /// All truncation goes through this function.
    fn cut(&mut self, from: Index) {
        invariant!(
            I15,
            from > self.commit,
            "cannot truncate at {from}, commit index is {}",
            self.commit
        );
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

    /// Advances the durable index, given that all writes up to `lsn` have been synced.
    pub fn on_durable(&mut self, lsn: Lsn) {
        let done = self.writes.partition_point(|(written, _)| *written <= lsn);
        if let Some((_, index)) = self.writes.drain(..done).next_back() {
            self.durable = index;
        }
        invariant!(I19, self.durable <= self.last().index);
    }

    /// Renumbers the pending LSNs relative to `zero`, which must be durable.
    pub fn rebase_lsns(&mut self, zero: Lsn) {
        for (lsn, _) in &mut self.writes {
            *lsn = Lsn(lsn.0.saturating_sub(zero.0));
        }
    }

    /// Returns the LSN that must be synced for the log to be durable up to `index`, or zero if it
    /// already is.
    #[must_use]
    pub fn written(&self, index: Index) -> Lsn {
        if index <= self.durable {
            return Lsn::ZERO;
        }
        let pending = self.writes.partition_point(|(_, end)| *end < index);
        self.writes.get(pending).map_or(Lsn::ZERO, |(lsn, _)| *lsn)
    }

    /// Advances the commit index to `index` and reports it in the outbox. Returns true if the
    /// commit index changed.
    pub fn commit_to(&mut self, index: Index, out: &mut Outbox) -> bool {
        invariant!(
            I14,
            index <= self.last().index,
            "cannot commit {index}, last index is {}",
            self.last().index
        );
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

    /// Returns the memory used by the entries in `(after, upto]`, in bytes.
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

/// Returns how many of `entries` fit into `bytes_max`, and the total size of their bodies. The
/// first entry always counts, even if it is too large.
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

    /// An overwritten index becomes durable only when the LSN of the new entry is synced.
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
