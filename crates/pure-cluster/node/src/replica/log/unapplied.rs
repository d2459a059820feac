//! Queues committed entries until they can be applied.
//!
//! Each keyspace has a limited work budget per turn, so the commit index can run ahead of the
//! applied index. The protocol may evict committed entries from its log in the meantime, so this
//! queue keeps its own copies (I75).
//!
//! The queue is bounded. When it is half full, a leader rejects new commands. When it is full,
//! entries are applied regardless of the budget.

use alloc::collections::VecDeque;
use base::limits::UNAPPLIED_BYTES_MAX;
use base::{Ballot, Index, Time};
use consensus::entry::Entry;
use core::time::Duration;

/// The number of entries for which an empty queue keeps memory.
const CAPACITY: usize = 16;

/// A queue of consecutive committed entries, starting right after the applied index.
#[derive(Default, Debug)]
pub(crate) struct Unapplied {
    /// The entries, each with the node time at which it was queued.
    entries: VecDeque<(Entry, Time)>,
    bytes: usize,
    /// The time at which the first entry that was dequeued in this turn had been queued.
    taken_since: Option<Time>,
}

impl Unapplied {
    pub(crate) fn push(&mut self, entry: Entry, now: Time) {
        base::invariant!(I75, self.last_index().is_none_or(|last| entry.index == last.next()));
        self.bytes += entry.cost();
        self.entries.push_back((entry, now));
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    pub(crate) fn first(&self) -> Option<&Entry> {
        self.entries.front().map(|(entry, _)| entry)
    }

    pub(super) fn get(&self, index: Index) -> Option<&Entry> {
        let position = index.0.checked_sub(self.first()?.index.0)?;
        self.entries.get(usize::try_from(position).ok()?).map(|(entry, _)| entry)
    }

    pub(crate) fn pop(&mut self) -> Option<Entry> {
        let (entry, since) = self.entries.pop_front()?;
        self.taken_since.get_or_insert(since);
        self.bytes -= entry.cost();
        if self.entries.is_empty() {
            self.entries.shrink_to(CAPACITY);
        }
        Some(entry)
    }

    pub(crate) fn last_index(&self) -> Option<Index> {
        self.entries.back().map(|(entry, _)| entry.index)
    }

    /// Returns true if the queue uses so much memory that entries must be applied regardless of the
    /// budget.
    pub(crate) const fn is_full(&self) -> bool {
        self.bytes > UNAPPLIED_BYTES_MAX
    }

    /// Returns true if a leader must stop proposing, so that the entries already in flight cannot
    /// fill the queue.
    pub(crate) const fn is_half_full(&self) -> bool {
        self.bytes >= UNAPPLIED_BYTES_MAX / 2
    }

    /// Returns true if the queue is too large for this keyspace to yield to other keyspaces.
    pub(crate) const fn is_quarter_full(&self) -> bool {
        self.bytes >= UNAPPLIED_BYTES_MAX / 4
    }

    /// Returns how long the oldest entry has been waiting.
    pub(crate) fn delay(&self, now: Time) -> Duration {
        self.entries.front().map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }

    /// Returns the [`Self::delay`] that reads experienced in this turn. Must be called once per
    /// turn.
    pub(crate) fn take_delay_of_turn(&mut self, now: Time) -> Duration {
        self.taken_since.take().map_or(self.delay(now), |since| now.since(since))
    }

    /// Returns true if any queued entry was proposed under a ballot lower than `ballot`.
    pub(crate) fn has_older(&self, ballot: Ballot) -> bool {
        self.entries.iter().any(|(entry, _)| entry.ballot < ballot)
    }
}
