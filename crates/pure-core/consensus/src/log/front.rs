//! Advances the base of the in-memory log, by evicting entries or restoring a checkpoint.

use super::Log;
use crate::contract::{Outbox, Retention, Write};
use crate::entry::Place;
use crate::members::Members;
use base::{Index, Lsn, invariant, mutant};

impl Log {
    /// The place right before the first entry in memory.
    #[must_use]
    pub const fn base(&self) -> Place {
        self.base
    }

    /// The index that the first entry in memory has, or would have.
    #[must_use]
    pub const fn first(&self) -> Index {
        self.base.index.next()
    }

    /// The last index that a checkpoint at `upto` makes evictable, keeping a tail for slow followers. Never above the
    /// commit or durable index.
    #[must_use]
    pub fn evictable(&self, upto: Index, keep: Retention) -> Index {
        let mut end = upto.min(self.commit).min(self.durable);
        if self.held_bytes <= keep.bytes {
            // The byte limit is met, so only the count matters.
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

    /// The index up to which to evict so that at most `most` bytes remain beside the backlog. Never above the commit
    /// or durable index.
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

    /// The memory of the entries that stay only for members that lack them.
    #[must_use]
    pub const fn backlog_bytes(&self) -> usize {
        self.backlog_bytes
    }

    /// Counts the committed entries up to `upto` as the backlog.
    pub fn extend_backlog(&mut self, upto: Index) {
        let entries = self.entries.iter_mut().skip(self.backlog_entries);
        for entry in entries.take_while(|entry| entry.index <= upto.min(self.commit)) {
            // The body may be a slice of a frame or a segment with the entries of other groups, which it would keep in memory.
            entry.body = bytes::Bytes::copy_from_slice(&entry.body);
            self.backlog_entries += 1;
            self.backlog_bytes += entry.cost();
        }
    }

    const fn backlog_end(&self) -> Index {
        Index(self.base.index.0 + self.backlog_entries as u64)
    }

    /// Evicts the entries up to `upto` and returns whether there were any.
    pub fn forget(&mut self, upto: Index) -> bool {
        let Some(place) = self.place(upto).filter(|place| place.index > self.base.index) else {
            return false;
        };
        invariant!(I28, upto <= self.commit, "trimmed to {upto}, committed up to {}", self.commit);
        let log_time = self.log_time_at(upto).unwrap_or_default();
        self.advance_base(place, log_time);
        true
    }

    /// Whether a checkpoint at `place` is above the commit index and compatible with this log: the log contains it or
    /// is older.
    #[must_use]
    pub fn takes(&self, place: Place) -> bool {
        place.index > self.commit && (self.holds(place) || place > self.last())
    }

    /// Replaces the log up to `place` with a local checkpoint that the protocol accepts. Returns the LSN of the
    /// write.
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

    /// Replaces the whole log with a checkpoint above the commit index. The caller manages entries after `place`.
    pub fn skip_to(
        &mut self,
        place: Place,
        log_time: u64,
        members: Members,
        out: &mut Outbox,
    ) -> Lsn {
        invariant!(I136, place.index > self.commit, "{place:?}, committed up to {}", self.commit);
        self.reset_to(place, log_time, members);
        self.commit = place.index;
        self.unreported_commit = None;
        self.write_restore(true, out)
    }

    /// Writes the restore record that a crash prevented, so that stale entries stay discarded.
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

    /// Moves the base to `place` and keeps the entries after it.
    fn advance_base(&mut self, place: Place, log_time: u64) {
        let gone = self.offset(place.index.next()).unwrap_or(0).min(self.entries.len());
        let gone_bytes: usize = self.entries.drain(..gone).map(|entry| entry.cost()).sum();
        self.held_bytes -= gone_bytes;
        self.backlog_entries = self.backlog_entries.saturating_sub(gone);
        self.backlog_bytes = self.backlog_bytes.saturating_sub(gone_bytes);
        // After a restart or a follower's long absence, most of the capacity is unused.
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

    /// Discards all entries. What was durable up to `place` remains so, in the checkpoint.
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
