//! Validates received entries against the local log before they are appended.

use crate::entry::{Entry, EntryKind, Place};
use crate::log::Log;
use crate::members::Members;
use alloc::vec::Vec;
use base::Index;

/// Drops the entries up to the base of `log` (usually none): they are committed, hence already known. Returns `None`
/// if the message contradicts the base.
pub(crate) fn after_base(
    log: &Log,
    prev: Place,
    mut entries: Vec<Entry>,
) -> Option<(Place, Vec<Entry>)> {
    let base = log.base();
    if prev.index >= base.index {
        return Some((prev, entries));
    }
    let at_base = entries.iter().find(|entry| entry.index == base.index);
    if at_base.is_some_and(|entry| entry.ballot != base.ballot) {
        return None;
    }
    entries.retain(|entry| entry.index > base.index);
    Some((base, entries))
}

/// Rejects a sequence of entries that no correct leader would send, before any of it is appended. No entry may have a
/// round after `round`, or differ from `log` up to `held`.
pub(crate) fn check_entries(
    log: &Log,
    held: Index,
    round: u64,
    prev: Place,
    entries: &[Entry],
) -> Result<(), &'static str> {
    let mut before = prev;
    let mut log_time = log.log_time_at(prev.index).unwrap_or(0);
    for entry in entries {
        if entry.index != before.index.next() || entry.ballot < before.ballot {
            return Err("entries out of order");
        }
        if entry.ballot.round > round || entry.log_time < log_time {
            return Err("an entry from the future or the past");
        }
        if entry.kind == EntryKind::Members && Members::decode(&entry.body).is_err() {
            return Err("names no members");
        }
        let mine = log.entry(entry.index);
        let known = mine.filter(|mine| mine.ballot == entry.ballot);
        if mine.is_some() && known.is_none() && entry.index <= held {
            return Err("contradicts a committed or matched entry");
        }
        before = Place { ballot: entry.ballot, index: entry.index };
        log_time = known.map_or(entry.log_time, |mine| mine.log_time);
    }
    Ok(())
}

/// A run of entries from another replica's log.
pub(crate) struct PulledEntries {
    /// The position before the entries.
    pub(crate) prev: Place,
    /// Where that log ends.
    pub(crate) last: Place,
    pub(crate) entries: Vec<Entry>,
}
