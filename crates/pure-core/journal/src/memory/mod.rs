//! An in-memory data directory that can simulate power loss and disk faults.
//!
//! Synced data always survives a power loss, while each unsynced sector may be lost, kept or
//! zeroed. Operations are started and finished in separate steps, so that a simulation can crash in
//! between. As with a page cache, a write is visible to readers as soon as it has started. Only
//! [`MemoryDisk::crash`] reveals whether it had been synced.
//!
//! May use every other module. It is only used by tests and the simulator.

mod cipher;
mod content;
mod effect;
mod pieces;
mod torn_write;

use crate::checkpoint;
use crate::checkpoint::{Contents, Manifest, Slot, SlotFiles};
use crate::disk::{Disk, DiskDone, DiskError, DiskOp, DiskUsage, RESERVE_FILE};
use crate::format::keyring::{self, Keyring};
use crate::wal::durable_position;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use base::GroupId;
use base::cipher::MasterKeys;
use base::prng::Prng;
use bytes::Bytes;
pub use cipher::TestCipher;
use content::FileContent;
use effect::{FileMap, align, apply, keep, names};
pub use effect::{SECTOR_BYTES, SectorFate};
pub use pieces::{EntryHeader, LogExtent};
use torn_write::TornWrite;

/// Identifies an operation that has been started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OpId(u64);

/// Counts the unsynced in-place writes that were affected by a power loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CrashLosses {
    /// The number of writes that were lost completely.
    pub lost: u64,
    /// The number of writes that survived only in part.
    pub torn: u64,
}

/// An in-memory data directory.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    /// The files as seen by readers. A file with no unsynced operations is the same as in `stable`.
    seen: FileMap,
    /// The files as they are guaranteed to survive a power loss.
    stable: FileMap,
    /// Unsynced operations, oldest first.
    unsynced: Vec<(OpId, DiskOp)>,
    /// Operations that did not fit on the disk when they were started.
    rejected: Vec<(OpId, DiskOp)>,
    /// The limit on the total size of all files.
    capacity: Option<u64>,
    last_op_id: u64,
}

impl MemoryDisk {
    /// Creates an empty directory.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts an operation. Its effect is visible to readers immediately, but is not durable yet.
    pub fn begin(&mut self, op: DiskOp) -> OpId {
        self.last_op_id += 1;
        let op_id = OpId(self.last_op_id);
        if self.fits(&op) {
            keep(&mut self.seen, &op);
            self.unsynced.push((op_id, op));
        } else {
            self.rejected.push((op_id, op));
        }
        op_id
    }

    /// Limits the total size of all files. An operation that would exceed it fails with
    /// [`DiskError::full`] and changes nothing. Replacing a file needs space for both versions.
    pub const fn limit(&mut self, capacity: Option<u64>) {
        self.capacity = capacity;
    }

    /// Returns true if the disk has a capacity limit.
    #[must_use]
    pub const fn is_limited(&self) -> bool {
        self.capacity.is_some()
    }

    /// Returns the total size of all files in bytes.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.seen.values().map(|content| content.bytes().len() as u64).sum()
    }

    /// Returns the disk's space usage, or `None` if it has no capacity limit.
    #[must_use]
    pub fn usage(&self) -> Option<DiskUsage> {
        let size = self.capacity?;
        let reserve = self.content(RESERVE_FILE).map_or(0, |it| it.len() as u64);
        Some(DiskUsage { size, free: size.saturating_sub(self.used()), reserve })
    }

    /// Returns the number of files.
    #[must_use]
    pub fn files(&self) -> usize {
        self.seen.len()
    }

    fn fits(&self, op: &DiskOp) -> bool {
        let needed = match op {
            DiskOp::Create { size, .. } => *size,
            DiskOp::Replace { content, .. } => content.len() as u64,
            DiskOp::CreateAll { files } => files.iter().map(|(_, it)| it.len() as u64).sum(),
            _ => return true,
        };
        self.capacity.is_none_or(|capacity| self.used() + needed <= capacity)
    }

    /// Completes an operation and syncs its file, which also makes earlier operations on that file
    /// durable. Fails if the operation was started before a crash.
    pub fn finish(&mut self, op_id: OpId) -> DiskDone {
        if let Some((_, op)) = self.rejected.extract_if(.., |(it, _)| *it == op_id).next() {
            let what = describe(&op);
            let why = "the disk is full".into();
            return DiskDone::Failed(DiskError { what, why, full: true });
        }
        let Some(op) = self.take(op_id) else { return lost_op_id() };
        match &op {
            DiskOp::List { begins } => DiskDone::Listed(self.sizes(begins)),
            DiskOp::Measure => DiskDone::Measured(self.usage()),
            DiskOp::Read { file, offset, length } => self.read_at(file, *offset, *length),
            // A write goes to the open file, even if the file has been renamed in the meantime.
            DiskOp::Write { file, .. } => {
                self.sync(file, op_id);
                if self.stable.contains_key(file) { self.settle(&op) } else { no_file(file) }
            }
            DiskOp::Create { file, .. } | DiskOp::Replace { file, .. } => {
                self.sync(file, op_id);
                self.settle(&op)
            }
            DiskOp::CreateAll { .. } | DiskOp::Remove { .. } => {
                names(&op).for_each(|file| self.sync(file, op_id));
                self.settle(&op)
            }
            // This is a stronger guarantee than a real disk gives, where the contents need a
            // separate sync.
            DiskOp::Rename { from, to } => {
                self.sync(from, op_id);
                self.sync(to, op_id);
                if self.stable.contains_key(from) { self.settle(&op) } else { no_file(from) }
            }
        }
    }

    fn settle(&mut self, op: &DiskOp) -> DiskDone {
        keep(&mut self.stable, op);
        DiskDone::Synced
    }

    /// Simulates a new process opening the directory. As on a real disk, this first syncs
    /// everything that the previous process left behind.
    pub fn reopen(&mut self) {
        for (_, op) in &core::mem::take(&mut self.unsynced) {
            align(&mut self.stable, &mut self.seen, op);
        }
        // Share the buffers, because the new process is about to read its log.
        self.seen.values_mut().for_each(FileContent::share);
        self.rejected.clear();
    }

    /// Fails an operation. Its data stays unsynced, so a crash may keep or lose it.
    pub fn fail(&mut self, op_id: OpId, why: &str) -> DiskDone {
        let begun = self.unsynced.iter().chain(&self.rejected);
        let what = match begun.rev().find(|(other, _)| *other == op_id) {
            Some((_, op)) => describe(op),
            None => return lost_op_id(),
        };
        DiskDone::Failed(DiskError { what, why: why.into(), full: false })
    }

    /// Returns the operations that a crash could still undo, oldest first.
    pub fn unsynced(&self) -> impl Iterator<Item = &DiskOp> {
        self.unsynced.iter().map(|(_, op)| op)
    }

    /// Simulates a power loss, using `prng` to decide how much of each unsynced operation survives.
    /// Operations that were in flight can no longer be finished.
    pub fn crash(&mut self, prng: &mut Prng) -> CrashLosses {
        let mut modes: Vec<(usize, TornWrite)> = Vec::new();
        // For each in-place write, count the sectors that survived and those that did not.
        let writes = |(_, op): &(OpId, DiskOp)| matches!(op, DiskOp::Write { .. });
        let mut sectors: Vec<Option<(u64, u64)>> =
            self.unsynced.iter().map(|it| writes(it).then_some((0, 0))).collect();
        self.crash_with(&mut |op, sector| {
            if modes.last().is_none_or(|(last, _)| *last != op) {
                modes.push((op, TornWrite::draw(prng)));
            }
            let fate = modes
                .last()
                .map_or(SectorFate::Lost, |(_, torn_write)| torn_write.fate(sector, prng));
            if let Some(Some((has, is_missing))) = sectors.get_mut(op) {
                *if fate == SectorFate::Kept { has } else { is_missing } += 1;
            }
            fate
        });
        let writes = sectors.into_iter().flatten();
        writes.fold(CrashLosses::default(), |losses, (has, is_missing)| CrashLosses {
            lost: losses.lost + u64::from(has == 0 && is_missing > 0),
            torn: losses.torn + u64::from(has > 0 && is_missing > 0),
        })
    }

    /// Simulates a power loss, calling `fate(operation, sector)` for each sector of each unsynced
    /// operation. Both numbers start at 0.
    ///
    /// `Replace`, `Rename` and `Create` count as a single sector. A `Create` that is `Zeroed`
    /// leaves a file of half the requested size. For `CreateAll` and `Remove`, each file counts as
    /// one sector.
    pub fn crash_with(&mut self, fate: &mut dyn FnMut(usize, u64) -> SectorFate) {
        let unsynced = core::mem::take(&mut self.unsynced);
        for (place, (_, op)) in unsynced.iter().enumerate() {
            apply(&mut self.stable, op, &mut |sector| fate(place, sector));
        }
        unsynced.iter().for_each(|(_, op)| align(&mut self.seen, &mut self.stable, op));
        self.rejected.clear();
    }

    /// Simulates a misdirected write by durably overwriting `to` with the contents of `from`.
    /// Returns true if this changed `to`.
    pub fn misplace(&mut self, from: &str, to: &str) -> bool {
        let content = |file: &str| self.seen.get(file).map(FileContent::bytes);
        let (Some(new), Some(old)) = (content(from), content(to)) else { return false };
        if new == old {
            return false;
        }
        let new = new.to_vec();
        self.put(to, &new);
        true
    }

    /// Simulates bit rot by durably flipping the bits in `mask` in one byte. Returns false if the
    /// byte does not exist.
    pub fn rot(&mut self, file: &str, offset: u64, mask: u8) -> bool {
        let flip = |files: &mut FileMap| {
            let content = files.get_mut(file).map(FileContent::own);
            let byte = content.and_then(|bytes| bytes.get_mut(offset as usize));
            byte.map(|byte| *byte ^= mask).is_some()
        };
        flip(&mut self.seen) | flip(&mut self.stable)
    }

    /// Returns the locations of all segment headers and records in a lane's log.
    #[must_use]
    pub fn pieces(&self, lane: u16) -> Vec<LogExtent> {
        pieces::pieces(&self.seen, lane)
    }

    /// Returns the LSN in a lane's durable position file, or `None` if the file is unreadable.
    #[must_use]
    pub fn durable_position(&self, lane: u16) -> Option<base::Lsn> {
        let content = self.seen.get(&durable_position::file_name(lane))?;
        durable_position::position_in(&content.read(0, usize::MAX))
    }

    /// Returns the groups that have checkpoint files.
    #[must_use]
    pub fn groups_with_checkpoints(&self) -> BTreeSet<GroupId> {
        self.seen.keys().filter_map(|name| checkpoint::group_of(name)).collect()
    }

    /// Returns the checkpoint in a slot, or `None` if its manifest is unreadable.
    #[must_use]
    pub fn checkpoint(
        &self,
        master: Option<&MasterKeys>,
        group: GroupId,
        slot: Slot,
    ) -> Option<(SlotFiles, Contents)> {
        let keys = self
            .content(keyring::FILE)
            .map(|file| Keyring::decode(file, master))
            .transpose()
            .ok()?;
        let keys = keys.map(|it| it.keys).unwrap_or_default();
        let manifest = self.seen.get(&checkpoint::manifest_name(group, slot))?.read(0, usize::MAX);
        match checkpoint::decode_manifest(&manifest, &keys).ok()? {
            (owner, Manifest::Readable { key, installed, contents }) => {
                Some((SlotFiles { owner, group, slot, key, installed }, contents))
            }
            _ => None,
        }
    }

    /// Returns the names and contents of all files, including unsynced changes.
    pub fn contents(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.seen.iter().map(|(name, content)| (name.as_str(), content.bytes()))
    }

    /// Returns the groups listed in a lane's floor file.
    #[must_use]
    pub fn groups_in_log_start(&self, lane: u16) -> BTreeSet<GroupId> {
        pieces::groups_in_log_start(&self.seen, lane)
    }

    /// Returns the contents of a file, including unsynced changes.
    #[must_use]
    pub fn content(&self, file: &str) -> Option<&[u8]> {
        self.seen.get(file).map(FileContent::bytes)
    }

    /// Durably replaces the contents of a file.
    pub fn put(&mut self, file: &str, content: &[u8]) {
        let content = FileContent::Own(content.to_vec());
        self.seen.insert(file.into(), content.clone());
        self.stable.insert(file.into(), content);
    }

    fn take(&mut self, op_id: OpId) -> Option<DiskOp> {
        let place = self.unsynced.iter().position(|(other, _)| *other == op_id)?;
        Some(self.unsynced.remove(place).1)
    }

    /// Makes all operations on `file` that were started before `op_id` durable.
    fn sync(&mut self, file: &str, op_id: OpId) {
        let (synced, rest): (Vec<_>, Vec<_>) = core::mem::take(&mut self.unsynced)
            .into_iter()
            .partition(|(other, op)| *other < op_id && names(op).any(|name| name == file));
        for (_, op) in &synced {
            keep(&mut self.stable, op);
        }
        self.unsynced = rest;
    }

    fn sizes(&self, begins: &str) -> Vec<(String, u64)> {
        let size = |content: &FileContent| content.bytes().len() as u64;
        let named = self.seen.iter().filter(|(name, _)| name.starts_with(begins));
        named.map(|(name, content)| (name.clone(), size(content))).collect()
    }

    fn read_at(&self, file: &str, offset: u64, length: usize) -> DiskDone {
        let Some(content) = self.seen.get(file) else { return DiskDone::Read(Bytes::new()) };
        let start = offset as usize;
        DiskDone::Read(content.read(start, start.saturating_add(length)))
    }
}

impl Disk for MemoryDisk {
    fn perform(&mut self, op: DiskOp) -> DiskDone {
        let op_id = self.begin(op);
        self.finish(op_id)
    }
}

fn describe(op: &DiskOp) -> String {
    let (verb, file) = match op {
        DiskOp::List { begins } => ("list", begins.as_str()),
        DiskOp::Measure => ("measure", "the disk"),
        DiskOp::Read { file, .. } => ("read", file.as_str()),
        DiskOp::Create { file, .. } => ("create", file.as_str()),
        DiskOp::Write { file, .. } => ("write", file.as_str()),
        DiskOp::Replace { file, .. } => ("replace", file.as_str()),
        DiskOp::CreateAll { files } => ("create", files.first().map_or("", |it| it.0.as_str())),
        DiskOp::Remove { files } => ("remove", files.first().map_or("", String::as_str)),
        DiskOp::Rename { from, .. } => ("rename", from.as_str()),
    };
    alloc::format!("{verb} {file}")
}

fn no_file(file: &str) -> DiskDone {
    DiskDone::Failed(DiskError { what: file.into(), why: "no such file".into(), full: false })
}

fn lost_op_id() -> DiskDone {
    let why = "the operation was started before a crash".into();
    DiskDone::Failed(DiskError { what: "finish".into(), why, full: false })
}

#[cfg(test)]
mod tests;
