//! Keeps the committed entries that wait for their keyspace's turn. The log may evict them meanwhile.
//!
//! A keyspace applies only a budget of work in each turn, so commits can run ahead of the state, and no entry may be
//! lost in between (I75). The queue is bounded: a leader refuses new commands when it is half full, and entries are
//! applied whatever the budget when it is full.

use alloc::collections::VecDeque;
use base::limits::UNAPPLIED_BYTES_MAX;
use base::{Ballot, Index, Time};
use consensus::entry::Entry;
use core::time::Duration;

/// Consecutive entries, from the one after the applied index on.
#[derive(Default, Debug)]
pub(crate) struct Unapplied {
    /// Each with the node's time at which it began to wait.
    entries: VecDeque<(Entry, Time)>,
    bytes: usize,
    /// When the first entry that was taken in this turn began to wait.
    taken_since: Option<Time>,
}

impl Unapplied {
    pub(crate) fn push(&mut self, entry: Entry, now: Time) {
        self.bytes += entry.cost();
        self.entries.push_back((entry, now));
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
        Some(entry)
    }

    pub(crate) fn last_index(&self) -> Option<Index> {
        self.entries.back().map(|(entry, _)| entry.index)
    }

    /// Whether entries must be applied whatever the budget, because they take too much memory.
    pub(crate) const fn is_full(&self) -> bool {
        self.bytes > UNAPPLIED_BYTES_MAX
    }

    /// Whether a leader must add no further entries, so that those in flight cannot fill it.
    pub(crate) const fn is_half_full(&self) -> bool {
        self.bytes >= UNAPPLIED_BYTES_MAX / 2
    }

    /// Whether they take too much memory to yield to other keyspaces.
    pub(crate) const fn is_quarter_full(&self) -> bool {
        self.bytes >= UNAPPLIED_BYTES_MAX / 4
    }

    /// How long the oldest one has waited.
    pub(crate) fn delay(&self, now: Time) -> Duration {
        self.entries.front().map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }

    /// The [`Self::delay`] that the reads of this turn have had. Call it once in each turn.
    pub(crate) fn take_delay_of_turn(&mut self, now: Time) -> Duration {
        self.taken_since.take().map_or(self.delay(now), |since| now.since(since))
    }

    /// Whether one of them was proposed before this ballot.
    pub(crate) fn has_older(&self, ballot: Ballot) -> bool {
        self.entries.iter().any(|(entry, _)| entry.ballot < ballot)
    }
}
