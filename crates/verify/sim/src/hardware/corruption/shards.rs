//! Destroys all checkpoints of a shard at once.
//!
//! Unlike the metadata group and `default`, such a shard leaves no record of its data model or
//! members on the disk. The risk is that the node mistakes it for a new, empty replica.

use super::Checkpoints;
use crate::hardware::disk::SimDisk;
use crate::record::describe;
use base::GroupId;
use base::prng::Prng;
use journal::checkpoint::{Slot, manifest_name};
use journal::disk::{Disk, DiskOp};

impl Checkpoints {
    /// Injects [`super::Corruption::ShardsMissing`] and returns the affected shards.
    pub(crate) fn move_shards_away(
        &mut self,
        disk: &mut SimDisk,
        prng: &mut Prng,
    ) -> Option<String> {
        let shards = choose_shards(disk, prng)?;
        for group in &shards {
            let prefix = format!("state-{}-", group.0);
            let mut files = Vec::new();
            for (name, content) in disk.memory().contents() {
                if name.starts_with(&prefix) {
                    files.push((name.to_owned(), content.to_vec()));
                }
            }
            for (name, _) in &files {
                disk.memory().sync(DiskOp::remove(name)).ok()?;
            }
            self.moved_away.insert(*group, files);
            self.groups.remove(group);
        }
        Some(describe::list(&shards))
    }

    /// Restores moved checkpoint files, as the operator's guide recommends for a node that stopped
    /// because of `group`. It restores every shard that has no files and for which `is_assigned`
    /// returns true. Returns false if the files of `group` were never moved away.
    pub(crate) fn put_back(
        &mut self,
        disk: &mut SimDisk,
        group: GroupId,
        is_assigned: impl Fn(GroupId) -> bool,
    ) -> bool {
        if !self.moved_away.contains_key(&group) {
            return false;
        }
        let present = disk.held().checkpoints;
        for (shard, files) in core::mem::take(&mut self.moved_away) {
            if !present.contains(&shard) && is_assigned(shard) {
                for (name, content) in files {
                    disk.memory().put(&name, &content);
                }
            }
        }
        true
    }

    /// Injects [`super::Corruption::Shards`] and returns the affected shards.
    pub(crate) fn corrupt_shards(&mut self, disk: &mut SimDisk, prng: &mut Prng) -> Option<String> {
        let shards = choose_shards(disk, prng)?;
        for group in &shards {
            for slot in Slot::ALL {
                let manifest = manifest_name(*group, slot);
                if let Some(length) = disk.memory().content(&manifest).map(<[u8]>::len) {
                    disk.memory().rot(&manifest, prng.below(length as u64), 1 << prng.below(8));
                }
            }
            self.groups.remove(group);
        }
        self.lost_data = true;
        Some(describe::list(&shards))
    }
}

/// Chooses either one or all of the shards that have an intact checkpoint on the disk.
fn choose_shards(disk: &SimDisk, prng: &mut Prng) -> Option<Vec<GroupId>> {
    let mut shards = Vec::from_iter(disk.held().checkpoints);
    shards.retain(|group| *group > GroupId::DEFAULT && disk.has_manifest(*group));
    let one = *prng.pick(&shards)?;
    Some(if prng.chance(1, 2) { vec![one] } else { shards })
}
