//! Reads the data directory of a stopped node, for use by offline tools.

use super::checkpoints::restore_all;
use super::error::BootError;
use super::log::{LogOpener, OnDamage};
use crate::disk::restore::{Restored, restore};
use crate::disk::stable::readable::ReadableLog;
use crate::replica::log::state::LogState;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::cipher::MasterKeys;
use base::{GroupId, Incarnation};
use consensus::kind::ProtocolKind;
use journal::checkpoint::ValueFiles;
use journal::disk::Disk;
use journal::record::Owner;
use journal::recover::RecoverError;
use journal::recover::overflow::MemoryLimit;

/// The contents of a stopped node's data directory.
#[derive(Debug)]
pub struct StoredGroups {
    /// Each group's newest intact checkpoint, and the readable parts of its live and quarantined
    /// logs.
    pub groups: BTreeMap<GroupId, (Restored, Vec<ReadableLog>)>,
    /// The replicas that have a log but no checkpoint files, and may therefore have been removed.
    /// Logs that were restarted for a repair are excluded.
    pub orphans: BTreeSet<(GroupId, Incarnation)>,
    /// The files that hold large values. See [`crate::job::read_values`].
    pub value_files: ValueFiles,
    /// A description of the damage, if the node may be missing entries that it acknowledged.
    pub damage: Option<String>,
    /// The checkpoints and log files that could not be used, with the reason for each.
    pub ignored: Vec<String>,
}

/// Reads all groups from a data directory. Like a normal startup, this may write to `disk`.
///
/// # Errors
///
/// Fails if a disk operation fails, if the keys are wrong, or if the files belong to another node
/// or a newer version. Damage is reported in the result, not as an error.
pub fn read_groups(
    disk: &mut dyn Disk,
    owner: Owner,
    master_keys: Option<&MasterKeys>,
    protocol: ProtocolKind,
    segment_bytes: u64,
) -> Result<StoredGroups, BootError> {
    let keys = journal::keys::read(disk, master_keys).map_err(BootError::Keys)?;
    let mut states = restore_all(disk, &owner, &keys)?;
    let on_damage = OnDamage::Skip;
    let limit = &MemoryLimit::NONE;
    let opener =
        LogOpener { keys: &keys, protocol, segment_bytes, must_exist: true, on_damage, limit };
    // Read the fragments first, because opening the log erases anything that looks like a torn
    // write.
    let (mut logs, mut ignored) = opener.readable_logs(disk, owner, &states)?;
    let damage = match opener.read(disk, owner, &mut states) {
        Ok(log) => {
            log.repairing.into_iter().chain(log.skipped).reduce(|all, it| format!("{all}; {it}"))
        }
        Err(why @ BootError::Recover(RecoverError::Forged { .. })) => Some(why.to_string()),
        Err(why) => {
            let loss = why.loss().ok_or(why)?;
            // If the node stopped while quarantining its log, the marker describes the original
            // damage.
            Some(journal::quarantine::marked(disk).map_err(BootError::Disk)?.unwrap_or(loss))
        }
    };
    ignored.extend(states.values().flat_map(|it| it.damaged.clone()));
    let mut orphans = BTreeSet::new();
    for (group, logs) in &logs {
        if !states.contains_key(group) && logs.iter().any(|it| it.last().is_some()) {
            for log in logs {
                let state = LogState::decode(*group, log.incarnation, owner.incarnation);
                if matches!(state, LogState::Assigned(_)) {
                    orphans.insert((*group, log.incarnation));
                }
            }
            states.insert(*group, restore(disk, &owner, *group, Vec::new())?);
        }
    }
    let with_logs = |(group, state)| (group, (state, logs.remove(&group).unwrap_or_default()));
    let groups = states.into_iter().map(with_logs).collect();
    Ok(StoredGroups {
        groups,
        orphans,
        value_files: ValueFiles::new(owner, &keys),
        damage,
        ignored,
    })
}
