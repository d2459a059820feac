//! Validates received entries against the local log before they are appended.

use crate::entry::{Entry, EntryKind, Place};
use crate::log::Log;
use crate::members::Members;
use alloc::vec::Vec;
use base::Index;

/// Skips any received entries at or below the base of `log`, since those are already committed.
/// Returns the remaining entries and the position before them, or `None` if the message conflicts
/// with the base.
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

/// Checks that a correct leader could have sent these entries, before any of them is appended. The
/// entries must be consecutive, must not have a round above `round`, and must match `log` up to the
/// index `held`.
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
            return Err("entries are out of order");
        }
        if entry.ballot.round > round || entry.log_time < log_time {
            return Err("entry has an invalid ballot or log time");
        }
        if entry.kind == EntryKind::Members && Members::decode(&entry.body).is_err() {
            return Err("membership entry is invalid");
        }
        let mine = log.entry(entry.index);
        let known = mine.filter(|mine| mine.ballot == entry.ballot);
        if mine.is_some() && known.is_none() && entry.index <= held {
            return Err("entry conflicts with a committed or matched entry");
        }
        before = Place { ballot: entry.ballot, index: entry.index };
        log_time = known.map_or(entry.log_time, |mine| mine.log_time);
    }
    Ok(())
}

/// A batch of entries fetched from another replica's log.
pub(crate) struct PulledEntries {
    /// The position immediately before `entries`.
    pub(crate) prev: Place,
    /// The end of the source replica's log.
    pub(crate) last: Place,
    pub(crate) entries: Vec<Entry>,
}
