//! Converts a group's recovered WAL records into the *stable state* from which its protocol
//! restarts: the vote, the commit index, and the entries after the checkpoint.
//!
//! A normal startup requires a complete log. The [`readable`] module extracts what it can from a
//! damaged log, which is only allowed during disaster recovery.

pub mod readable;

use crate::state::describe_group;
use alloc::format;
use alloc::string::String;
use base::{GroupId, Index};
use consensus::contract::Stable;
use consensus::entry::{Entry, EntryKind};
use consensus::kind::ProtocolKind;
use journal::history::GroupRecovered;

/// The reason why a log entry cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryFault {
    /// An earlier entry is missing. The log is damaged, and may be quarantined and repaired.
    Gap,
    /// The entry was written by a newer release. The log is intact and must not be quarantined.
    UnknownKind,
}

impl EntryFault {
    pub(crate) fn describe(self, group: GroupId, index: Index, damaged: &[String]) -> String {
        let why = match self {
            Self::Gap => "an earlier entry is missing",
            Self::UnknownKind => "the entry has an unknown type and was written by a newer version",
        };
        let label = if damaged.is_empty() { "" } else { "; damaged checkpoints: " };
        format!(
            "failed to read the log of {} at index {}: {why}{label}{}",
            describe_group(group),
            index.0,
            damaged.join("; ")
        )
    }
}

/// An entry that cannot be used.
#[derive(Debug)]
pub(crate) struct BadEntry {
    pub(crate) index: Index,
    pub(crate) why: EntryFault,
}

/// Returns the index after which a group's log is complete.
pub(crate) fn base_of(found: &GroupRecovered) -> Index {
    found.base.map_or(Index::ZERO, |(index, _)| index).max(found.released)
}

/// Fills an empty stable state with the recovered vote, the commit index, and the entries after its
/// base index.
pub(crate) fn with_log(
    mut stable: Stable,
    kind: ProtocolKind,
    found: GroupRecovered,
) -> Result<Stable, BadEntry> {
    let base = stable.base.index;
    stable.vote = found.vote.map(|(_, body)| body);
    stable.committed = found.committed;
    stable.entries.reserve_exact(found.entries.len());
    for (index, entry) in found.entries {
        if index <= base {
            continue;
        }
        if kind.has_gaps() {
            stable.accepted.push(entry.accepted);
        } else if index.0 != base.0 + stable.entries.len() as u64 + 1 {
            return Err(BadEntry { index, why: EntryFault::Gap });
        }
        let kind = EntryKind::from_u8(entry.entry_kind)
            .ok_or(BadEntry { index, why: EntryFault::UnknownKind })?;
        let ballot = entry.ballot;
        let log_time = entry.log_time;
        stable.entries.push(Entry { index, ballot, kind, log_time, body: entry.body });
    }
    Ok(stable)
}
