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
use crate::recover::history::{RecoveredEntry, Replay, Spilled};
use alloc::collections::BTreeSet;
use base::GroupId;

/// The memory that a recovered entry uses in addition to its body, in bytes.
pub(super) const ENTRY_COST: u64 = 192;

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

    /// Counts an entry that is kept in memory. At the limit, spills the committed entries after each
    /// group's checkpoint. The entry at the checkpoint's index stays, because it shows whether the
    /// log continues from the checkpoint.
    pub(super) fn on_entry(&mut self, disk: &mut dyn Disk, replay: &mut Replay, body_bytes: usize) {
        self.added += ENTRY_COST + body_bytes as u64;
        if self.added <= self.limit.bytes {
            return;
        }
        let Replay { groups, checkpointed, .. } = replay;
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
