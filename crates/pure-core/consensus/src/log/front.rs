//! Advances the base of the in-memory log, by evicting entries or restoring a checkpoint.

use super::Log;
use crate::contract::{Outbox, Retention, Write};
use crate::entry::Place;
use crate::members::Members;
use base::{Index, Lsn, invariant, mutant};

impl Log {
    /// Returns the position immediately before the first entry in memory.
    #[must_use]
    pub const fn base(&self) -> Place {
        self.base
    }

    /// Returns the index of the first entry in memory. If the log is empty, this is the index that
    /// the next entry will get.
    #[must_use]
    pub const fn first(&self) -> Index {
        self.base.index.next()
    }

    /// Returns the highest index that can be evicted given a checkpoint at `upto`, while keeping a
    /// tail of entries for slow followers. The result never exceeds the commit index or the durable
    /// index.
    #[must_use]
    pub fn evictable(&self, upto: Index, keep: Retention) -> Index {
        let mut end = upto.min(self.commit).min(self.durable);
        if self.held_bytes <= keep.bytes {
            // The whole log fits within the byte limit, so only the entry count matters.
            let least = end.0.saturating_sub(keep.entries as u64);
            return end.min(self.base.index.max(Index(least)));
        }
        let mut count = 0;
        let mut bytes = 0;
        while let Some(entry) = self.entry(end) {
            count += 1;
            bytes += entry.cost();
            if count > keep.entries || bytes > keep.bytes {
                break;
            }
            end = end.prev();
        }
        end
    }

    /// Returns the index up to which entries must be evicted so that at most `most` bytes remain,
    /// not counting the backlog. The result never exceeds the commit index or the durable index.
    #[must_use]
    pub fn evictable_over(&self, most: usize) -> Index {
        let end = self.commit.min(self.durable);
        let mut upto = self.backlog_end();
        let mut held = self.held_bytes - self.backlog_bytes;
        let entries = self.entries.iter().skip(self.backlog_entries);
        for entry in entries.take_while(|entry| entry.index <= end) {
            if held <= most {
                break;
            }
            held -= entry.cost();
            upto = entry.index;
        }
        upto
    }

    /// Returns the memory used by the committed entries, in bytes.
    #[must_use]
    pub const fn committed_bytes(&self) -> usize {
        self.held_bytes - self.uncommitted_bytes
    }

    /// Returns the size in bytes of the backlog: the entries that are kept only because a lagging
    /// member still needs them.
    #[must_use]
    pub const fn backlog_bytes(&self) -> usize {
        self.backlog_bytes
    }

    /// Adds the committed entries up to `upto` to the backlog.
    pub fn extend_backlog(&mut self, upto: Index) {
        let entries = self.entries.iter().skip(self.backlog_entries);
        for entry in entries.take_while(|entry| entry.index <= upto.min(self.commit)) {
            self.backlog_entries += 1;
            self.backlog_bytes += entry.cost();
        }
    }

    const fn backlog_end(&self) -> Index {
        Index(self.base.index.0 + self.backlog_entries as u64)
    }

    /// Evicts the entries up to and including `upto`. Returns true if any were evicted.
    pub fn forget(&mut self, upto: Index) -> bool {
        let Some(place) = self.place(upto).filter(|place| place.index > self.base.index) else {
            return false;
        };
        invariant!(
            I28,
            upto <= self.commit,
            "cannot evict up to {upto}, commit index is {}",
            self.commit
        );
        let log_time = self.log_time_at(upto).unwrap_or_default();
        self.advance_base(place, log_time);
        true
    }

    /// Returns true if a checkpoint at `place` can be restored. It must be above the commit index,
    /// and the log must either contain `place` or be less up to date.
    #[must_use]
    pub fn takes(&self, place: Place) -> bool {
        place.index > self.commit && (self.holds(place) || place > self.last())
    }

    /// Replaces the log up to `place` with a local checkpoint that the protocol has accepted. Later
    /// entries are kept only if the log contains `place`. Returns the LSN of the restore record.
    pub fn restore(
        &mut self,
        place: Place,
        log_time: u64,
        members: Members,
        out: &mut Outbox,
    ) -> Lsn {
        let keep = mutant!(RestoreKeepsLog, self.holds(place), true);
        if keep {
            self.uncommitted_bytes -= self.bytes(self.commit, place.index);
            self.advance_base(place, log_time);
        } else {
            self.reset_to(place, log_time, members);
        }
        self.commit = place.index;
        self.unreported_commit = None;
        self.write_restore(keep, out)
    }

    /// Replaces the whole log with a checkpoint above the commit index, and returns the LSN of the
    /// restore record. This is for Multi-Paxos, which keeps its uncommitted entries separately.
    pub fn skip_to(
        &mut self,
        place: Place,
        log_time: u64,
        members: Members,
        out: &mut Outbox,
    ) -> Lsn {
        invariant!(
            I136,
            place.index > self.commit,
            "checkpoint at {place} is not above commit index {}",
            self.commit
        );
        self.reset_to(place, log_time, members);
        self.commit = place.index;
        self.unreported_commit = None;
        self.write_restore(true, out)
    }

    /// Writes the restore record if a crash prevented it from being written, so that the discarded
    /// entries do not reappear after the next restart.
    pub fn write_pending_restore(&mut self, out: &mut Outbox) {
        if core::mem::take(&mut self.restore_unwritten)
            && mutant!(RestoreKeepsStaleEntries, true, false)
        {
            self.write_restore(false, out);
        }
    }

    fn write_restore(&mut self, keep: bool, out: &mut Outbox) -> Lsn {
        let lsn = out.write(Write::Restore { place: self.base, keep });
        self.writes.push_back((lsn, self.last().index));
        lsn
    }

    fn holds(&self, place: Place) -> bool {
        self.place(place.index) == Some(place)
    }

    /// Moves the base to `place`, keeping the entries after it.
    fn advance_base(&mut self, place: Place, log_time: u64) {
        let gone = self.offset(place.index.next()).unwrap_or(0).min(self.entries.len());
        let gone_bytes: usize = self.entries.drain(..gone).map(|entry| entry.cost()).sum();
        self.held_bytes -= gone_bytes;
        self.backlog_entries = self.backlog_entries.saturating_sub(gone);
        self.backlog_bytes = self.backlog_bytes.saturating_sub(gone_bytes);
        // Release unused capacity, which can be large after a restart or after a follower was down
        // for a long time.
        if self.entries.capacity() / 4 > self.entries.len() {
            self.entries.shrink_to(self.entries.len() * 2);
        }
        self.roster.advance_base(place.index);
        self.runs.retain(|(first, _)| *first > place.index);
        if let Some(front) = self.entries.front()
            && self.runs.first().is_none_or(|(first, _)| *first > front.index)
        {
            self.runs.insert(0, (front.index, front.ballot));
        }
        self.base = place;
        self.base_log_time = log_time;
        self.refresh_last();
    }

    /// Discards all entries and moves the base to `place`. The durable index is capped at `place`,
    /// since the checkpoint covers everything up to there.
    fn reset_to(&mut self, place: Place, log_time: u64, members: Members) {
        self.roster.reset_to(members);
        self.entries.clear();
        self.runs.clear();
        self.writes.clear();
        self.uncommitted_bytes = 0;
        self.held_bytes = 0;
        self.backlog_entries = 0;
        self.backlog_bytes = 0;
        self.durable = self.durable.min(place.index);
        self.base = place;
        self.base_log_time = log_time;
        self.refresh_last();
    }
}
