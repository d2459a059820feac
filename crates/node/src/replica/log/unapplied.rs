//! Keeps the committed entries that wait for their keyspace's turn. The log may evict them meanwhile.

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
}

impl Unapplied {
    pub(crate) fn push(&mut self, entry: Entry, now: Time) {
        self.bytes += entry.cost();
        self.entries.push_back((entry, now));
    }

    pub(crate) fn pop(&mut self) -> Option<Entry> {
        let (entry, _) = self.entries.pop_front()?;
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

    /// How long the oldest one has waited.
    pub(crate) fn delay(&self, now: Time) -> Duration {
        self.entries.front().map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }

    /// Whether one of them was proposed before this ballot.
    pub(crate) fn has_older(&self, ballot: Ballot) -> bool {
        self.entries.iter().any(|(entry, _)| entry.ballot < ballot)
    }
}
