//! Applies the entries that did not fit in memory when the log was opened.
//!
//! A running node evicts the entries that it has applied, so its log can be far larger than its
//! memory. Recovery leaves out such entries (see [`journal::recover::overflow`]), and this module
//! reads them again and applies them one at a time. The replica then starts as if it had a
//! checkpoint at the last of them, and had evicted everything before it.

use super::error::BootError;
use super::log::{LogOpener, OpenedLog};
use crate::disk::restore::Restored;
use crate::job::read_values;
use alloc::collections::{BTreeMap, BTreeSet};
use base::limits::SWEEP_SLICE_MAX;
use base::{GroupId, Index};
use consensus::entry::{Entry, EntryKind};
use consensus::members::Members;
use journal::checkpoint::ValueFiles;
use journal::disk::Disk;
use journal::history::RecoveredEntry;
use journal::recover::read_spilled;

/// Applies the spilled entries, and moves the start of each group's log past them.
///
/// Returns the groups for which that failed, for example because an entry needs a value that only a
/// peer still has. Their states are unusable. The caller must start over and keep their entries in
/// memory, so that the running replica can deal with the cause.
pub(super) fn apply_spilled(
    disk: &mut dyn Disk,
    opener: LogOpener<'_>,
    log: &mut OpenedLog,
    states: &mut BTreeMap<GroupId, Restored>,
    large_value_bytes: usize,
) -> Result<BTreeSet<GroupId>, BootError> {
    let OpenedLog { spilled, limit, stables, owner, .. } = log;
    if spilled.is_empty() {
        return Ok(BTreeSet::new());
    }
    base::sometimes!(LogReplayedInPieces);
    let checkpointed = states.iter().map(|(group, it)| (*group, it.place.index)).collect();
    let services = states.values_mut().filter_map(|it| it.machine.service_mut());
    services.for_each(|it| it.set_large_value_bytes(large_value_bytes));
    let files = ValueFiles::new(*owner, opener.keys);
    let visit = |disk: &mut dyn Disk, group, index: Index, entry| {
        if let Some(state) = states.get_mut(&group).filter(|it| it.place.index.next() == index) {
            apply(disk, &files, state, index, entry);
        }
    };
    read_spilled(disk, &opener.options(*owner), &checkpointed, limit, spilled, visit)
        .map_err(BootError::Recover)?;
    let mut failed = BTreeSet::new();
    for (group, Restored { place, log_time, .. }) in states.iter() {
        let Some((spilled, stable)) = spilled.get(group).zip(stables.get_mut(group)) else {
            continue;
        };
        (stable.base, stable.base_log_time) = (*place, *log_time);
        failed.extend((place.index != spilled.last).then_some(*group));
    }
    Ok(failed)
}

/// Applies the next entry. If that is impossible, the state's position does not advance.
fn apply(
    disk: &mut dyn Disk,
    files: &ValueFiles,
    state: &mut Restored,
    index: Index,
    RecoveredEntry { ballot, entry_kind, log_time, body, .. }: RecoveredEntry,
) -> Option<()> {
    let kind = EntryKind::from_u8(entry_kind)?;
    // Multi-Paxos raises the log time of a chosen entry to that of its predecessor.
    let entry = Entry { index, ballot, kind, log_time: log_time.max(state.log_time), body };
    if kind == EntryKind::Members {
        state.members = Some(Members::decode(&entry.body).ok()?);
    }
    // Loading a value can reveal that the entry needs further values.
    let mut _loaded;
    let mut needs = state.machine.needs(&entry, &|| false);
    while !needs.is_met() {
        let loaded = read_values(disk, files, needs)?;
        needs = state.machine.needs(&entry, &|| false);
        _loaded = loaded;
    }
    let large_before = state.machine.large_values().bytes;
    state.machine.apply(&entry, &|| false).ok()?;
    let added = state.machine.large_values().bytes.saturating_sub(large_before);
    state.stored.on_entry(entry.body.len());
    if needs.bytes() > 0 {
        state.stored.on_values_copied(added.saturating_sub(entry.body.len() as u64));
    }
    if let Some(service) = state.machine.service_mut().filter(|it| !it.is_swept()) {
        while service.sweep(SWEEP_SLICE_MAX) {}
    }
    state.place = entry.place(state.place.ballot);
    state.log_time = entry.log_time;
    Some(())
}
