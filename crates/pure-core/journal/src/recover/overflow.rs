//! Keeps the entries that recovery holds in memory within a limit.
//!
//! The log holds every entry since each group's checkpoint. With many groups, that can be far more
//! than the node's memory, although a running node only keeps the newest entries. Recovery
//! therefore *spills* the entries that are known to be committed whenever it reaches the limit.
//!
//! Whether a spilled entry may be applied is only known at the end of the log, since a later record
//! can replace the whole replica. A caller therefore reads a long log twice:
//!
//! 1. [`recover_within`](super::recover_within) discards the spilled entries, and describes them as
//!    a [`Spilled`] range for each group.
//! 2. [`read_spilled`](super::read_spilled) repeats the same steps, and passes the entries of those
//!    ranges to the caller, who applies them.

use crate::disk::Disk;
use crate::recover::history::{GroupRecovered, RecoveredEntry};
use alloc::collections::{BTreeMap, BTreeSet};
use base::{GroupId, Index, Lsn};

/// The memory that a recovered entry uses in addition to its body, in bytes.
const ENTRY_COST: u64 = 192;

/// The limit on the entries that recovery keeps in memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemoryLimit {
    /// The size of the entries at which the committed ones are spilled, in bytes.
    pub bytes: u64,
    /// The groups whose entries are never spilled.
    pub exempt: BTreeSet<GroupId>,
}

impl MemoryLimit {
    /// Keeps all entries in memory.
    pub const NONE: Self = Self { bytes: u64::MAX, exempt: BTreeSet::new() };
}

/// The committed entries of a group that were not kept in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spilled {
    /// The index of the first entry.
    pub first: Index,
    /// The index of the last entry.
    pub last: Index,
    /// False if an entry in between is missing, or if a later record has discarded one.
    pub is_complete: bool,
    /// The LSN of the first entry, which distinguishes this range from those of earlier replicas.
    pub(super) start: Lsn,
}

/// Receives a spilled entry, and the range that it has extended.
pub(super) type Sink<'a> = &'a mut dyn FnMut(&mut dyn Disk, GroupId, Spilled, RecoveredEntry);

/// Tracks the memory used by the entries of all groups during a replay.
pub(super) struct Overflow<'a> {
    limit: &'a MemoryLimit,
    /// The size of the entries that have been read since the last spill.
    added: u64,
    sink: Sink<'a>,
}

impl<'a> Overflow<'a> {
    pub(super) fn new(limit: &'a MemoryLimit, sink: Sink<'a>) -> Self {
        Self { limit, added: 0, sink }
    }

    /// Counts an entry that is kept in memory. Returns true if it is time to spill.
    pub(super) const fn on_entry(&mut self, body_bytes: usize) -> bool {
        self.added += ENTRY_COST + body_bytes as u64;
        self.added > self.limit.bytes
    }

    /// Spills the committed entries after each group's checkpoint. The entry at the checkpoint's
    /// index stays, because it shows whether the log continues from the checkpoint.
    pub(super) fn spill(
        &mut self,
        disk: &mut dyn Disk,
        groups: &mut BTreeMap<GroupId, GroupRecovered>,
        checkpointed: &BTreeMap<GroupId, Index>,
    ) {
        self.added = 0;
        for (group, state) in groups.iter_mut().filter(|it| !self.limit.exempt.contains(it.0)) {
            let checkpoint = checkpointed.get(group).copied().unwrap_or_default();
            if state.committed <= checkpoint {
                continue;
            }
            let committed = checkpoint.next()..=state.committed;
            for (index, entry) in state.entries.extract_if(committed, |_, _| true) {
                let spilled = match state.spilled {
                    // Multi-Paxos can accept a chosen entry again.
                    Some(it) if (it.first..=it.last).contains(&index) => continue,
                    Some(it) => Spilled {
                        last: index.max(it.last),
                        is_complete: it.is_complete && index == it.last.next(),
                        ..it
                    },
                    None => {
                        Spilled { first: index, last: index, is_complete: true, start: entry.lsn }
                    }
                };
                state.spilled = Some(spilled);
                (self.sink)(disk, *group, spilled, entry);
            }
        }
    }
}
