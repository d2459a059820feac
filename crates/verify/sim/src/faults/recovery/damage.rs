//! Damages logs, and computes how much of each group's committed history is still readable
//! afterwards.
//!
//! This computation shares no logic with the recovery code. It decodes the records before damaging
//! the log, compares their bytes afterwards, and matches the intact records against the entries
//! that the cluster has applied.

use super::client::{Client, Positions};
use crate::record::name;
use crate::world::World;
use base::{GroupId, Index};
use journal::checkpoint::{Slot, manifest_name};
use journal::memory::{EntryHeader, LogExtent, MemoryDisk};
use std::collections::{BTreeMap, BTreeSet};

/// The committed entries that are still intact in one node's log.
#[derive(Debug, Default)]
pub(super) struct IntactEntries {
    /// The entries before the first damaged record.
    prefix: BTreeSet<(GroupId, Index)>,
    /// The entries after the last damaged record.
    suffix: BTreeSet<(GroupId, Index)>,
}

/// Returns the intact committed entries in a stopped node's log. If `damages` is true, it damages
/// the log first.
pub(super) fn inspect(
    client: &mut Client,
    world: &mut World,
    node: usize,
    damages: bool,
) -> IntactEntries {
    let before = world.hosts.at_mut(node).disk.memory().clone();
    let extents = before.pieces(0);
    if damages {
        let what = damage_log(client, world, node, &extents);
        client.log(world, &format!("damage the log of {}: {what}", name(node)));
    }
    let after = world.hosts.at_mut(node).disk.memory().clone();
    let is_changed = |extent: &LogExtent| {
        let bytes = |disk| MemoryDisk::content(disk, &extent.file)?.get(extent.begin..extent.end);
        bytes(&before) != bytes(&after)
    };
    let (heads, records): (Vec<_>, Vec<_>) = extents.iter().partition(|it| it.begin == 0);
    // A deleted replica leaves entries in the shared log, which recovery does not use.
    let has_replica = |group: GroupId| {
        let has_manifest = |slot| before.content(&manifest_name(group, slot)).is_some();
        group <= GroupId::DEFAULT || Slot::ALL.into_iter().any(has_manifest)
    };
    let mut intact = IntactEntries::default();
    let mut is_after_damage = false;
    for record in records {
        if is_changed(record) || heads.iter().any(|it| it.file == record.file && is_changed(it)) {
            is_after_damage = true;
            intact.suffix.clear();
        } else if let Some(entry) =
            record.entry.filter(|it| is_committed(world, *it) && has_replica(it.group))
        {
            let part = if is_after_damage { &mut intact.suffix } else { &mut intact.prefix };
            part.insert((entry.group, entry.index));
        }
    }
    if before.content(FLOOR) != after.content(FLOOR) {
        // Without the floor file, recovery cannot tell whether earlier records are missing.
        intact.suffix = core::mem::take(&mut intact.prefix);
    }
    intact
}

/// The floor file, which records where the log starts.
const FLOOR: &str = "wal-0.floor";

/// Corrupts records that are known to be durable, so that the node detects the damage at startup.
fn damage_log(
    client: &mut Client,
    world: &mut World,
    node: usize,
    extents: &[LogExtent],
) -> String {
    let prng = &mut client.prng;
    let host = world.hosts.at_mut(node);
    world.counts.corrupted_logs += 1;
    let random = match prng.below(4) {
        0 => host.checkpoints.lose_tail(&mut host.disk, prng),
        1 | 2 => host.checkpoints.corrupt_log(&mut host.disk, prng),
        _ => None,
    };
    if let Some(what) = random {
        return what;
    }
    let durable = host.disk.memory().durable_position(0).unwrap_or_default();
    let last = extents.iter().rfind(|it| it.lsn <= durable && it.entry.is_some());
    host.checkpoints.lost_data = true;
    if let Some(extent) = last {
        host.disk.memory().rot(&extent.file, extent.begin as u64 + 20, 1);
        return format!("the last entry, in record {}", extent.lsn);
    }
    // All entries are covered by checkpoints, so the log must have a floor file.
    assert!(host.disk.memory().rot(FLOOR, 20, 1));
    FLOOR.into()
}

/// Corrupts the manifest of a group's newest checkpoint on a node that will not start again.
pub(super) fn damage_checkpoint(
    client: &mut Client,
    world: &mut World,
    node: usize,
    group: GroupId,
) {
    if let Some((index, slot)) = newest_checkpoint(world, node, group) {
        world.hosts.at_mut(node).disk.memory().rot(&manifest_name(group, slot), 20, 1);
        client.log(
            world,
            &format!("damage the checkpoint of {group} at entry {index} on {}", name(node)),
        );
    }
}

fn newest_checkpoint(world: &mut World, node: usize, group: GroupId) -> Option<(Index, Slot)> {
    let host = world.hosts.at_mut(node);
    let keys = host.options.master_keys.as_ref();
    let disk = host.disk.memory();
    let index_in = |slot| Some((disk.checkpoint(keys, group, slot)?.1.index, slot));
    Slot::ALL.into_iter().filter_map(index_in).max()
}

/// Returns the last committed index of `group` that can be restored from the newest checkpoint on
/// these nodes plus any one of their logs.
pub(super) fn readable_index(
    world: &mut World,
    logs: &BTreeMap<usize, IntactEntries>,
    group: GroupId,
) -> Index {
    let checkpoints = logs.keys().filter_map(|node| newest_checkpoint(world, *node, group));
    let checkpoint = checkpoints.map(|(index, _)| index).max().unwrap_or_default();
    let mut readable = checkpoint;
    for IntactEntries { prefix, suffix } in logs.values() {
        // Records after the damage only count if they overlap the checkpoint, which proves that
        // there is no gap.
        let suffix = suffix.contains(&(group, checkpoint)).then_some(suffix);
        for entries in [prefix].into_iter().chain(suffix) {
            let mut last = checkpoint;
            while entries.contains(&(group, last.next())) {
                last = last.next();
            }
            readable = readable.max(last);
        }
    }
    readable
}

/// Returns the [`readable_index`] of each group.
pub(super) fn readable(
    world: &mut World,
    logs: &BTreeMap<usize, IntactEntries>,
    groups: &[GroupId],
) -> Positions {
    groups.iter().map(|group| (*group, readable_index(world, logs, *group))).collect()
}

/// Returns true if the cluster has committed this entry.
fn is_committed(world: &World, header: EntryHeader) -> bool {
    let log = world.invariants.logs.of(header.group);
    let Some(committed) = log.get(header.index.prev().0 as usize) else { return false };
    if header.is_inherited {
        committed.entry.ballot < header.accepted && committed.entry.log_time == header.log_time
    } else {
        committed.entry.ballot == header.accepted
    }
}
