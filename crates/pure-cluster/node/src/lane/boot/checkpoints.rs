//! Loads the newest usable checkpoint of every group in a data directory.

use super::error::BootError;
use crate::disk::restore::{Restored, restore};
use alloc::collections::BTreeMap;
use base::GroupId;
use journal::checkpoint;
use journal::disk::Disk;
use journal::keyring::Keyring;
use journal::record::Owner;

/// Restores the state of every group from its checkpoints.
pub(super) fn restore_all(
    disk: &mut dyn Disk,
    owner: &Owner,
    keys: &Keyring,
) -> Result<BTreeMap<GroupId, Restored>, BootError> {
    let mut found = checkpoint::find(disk, owner, keys).map_err(BootError::Checkpoint)?;
    let mut states = BTreeMap::new();
    // These two groups exist even without a checkpoint. All others get one when they are created.
    found.entry(GroupId::METADATA).or_default();
    found.entry(GroupId::DEFAULT).or_default();
    for (group, found) in found {
        states.insert(group, restore(disk, owner, group, found)?);
    }
    Ok(states)
}
