//! Converts what the log holds of a group into the stable state of its protocol. `readable` does the same for a
//! damaged log, which only a recovery may use.

pub mod readable;

use alloc::format;
use alloc::string::String;
use base::{GroupId, Index};
use consensus::contract::Stable;
use consensus::entry::{Entry, EntryKind};
use consensus::kind::ProtocolKind;
use journal::history::GroupRecovered;

/// Why an entry of the log cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryFault {
    /// An earlier entry is lost, so the log may be quarantined and repaired.
    Gap,
    /// A newer release wrote it. The log is intact and must stay.
    UnknownKind,
}

impl EntryFault {
    pub(crate) fn describe(self, group: GroupId, index: Index, damaged: &[String]) -> String {
        let why = match self {
            Self::Gap => "an entry before it is missing",
            Self::UnknownKind => "its kind is unknown; a newer version wrote it",
        };
        let label = if damaged.is_empty() { "" } else { "; damaged checkpoints: " };
        format!("the log of {group} at {index}: {why}{label}{}", damaged.join("; "))
    }
}

/// An entry that cannot be used.
#[derive(Debug)]
pub(crate) struct BadEntry {
    pub(crate) index: Index,
    pub(crate) why: EntryFault,
}

/// The index after which a group's log is complete.
pub(crate) fn base_of(found: &GroupRecovered) -> Index {
    found.base.map_or(Index::ZERO, |(index, _)| index).max(found.released)
}

/// Adds the vote, the commit index and the entries after its base to a state that has none.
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
