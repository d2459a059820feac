//! Formats log positions and entries for traces.

use base::Ballot;
use consensus::entry::{Entry, EntryKind, Place};

/// An entry: where it stands and what it is for.
#[must_use]
pub fn entry(entry: &Entry) -> String {
    let place = at(Place { ballot: entry.ballot, index: entry.index });
    match entry.kind {
        EntryKind::Open => format!("{place} (opening)"),
        EntryKind::Members => format!("{place} (members)"),
        EntryKind::NoOp => format!("{place} (no-op)"),
        EntryKind::Command => {
            format!("{place} (command {})", entry.body.first().copied().unwrap_or_default())
        }
    }
}

/// Entries, in order.
#[must_use]
pub fn entries(entries: &[Entry]) -> String {
    let all: Vec<String> = entries.iter().map(entry).collect();
    if all.is_empty() { "nothing".to_owned() } else { all.join(", ") }
}

/// A place of a log.
#[must_use]
pub fn at(place: Place) -> String {
    match place.ballot {
        Ballot::ZERO => "the start".to_owned(),
        ballot => format!("{} of term {}", place.index, ballot.round),
    }
}

/// An answer.
#[must_use]
pub const fn yes(granted: bool) -> &'static str {
    if granted { "yes" } else { "no" }
}
