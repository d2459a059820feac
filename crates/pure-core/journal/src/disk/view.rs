//! A copy-on-write view of a disk. Writes are kept in memory and discarded when the view is
//! dropped.
//!
//! Recovery normally writes to the disk to clean up after a crash. This view allows it to run on a
//! data directory that must not be modified.

use crate::disk::{Disk, DiskDone, DiskError, DiskOp};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;

/// A disk with an in-memory overlay of changes.
pub struct DiskView<'a> {
    below: &'a mut dyn Disk,
    /// The contents of the modified files. `None` marks a file that was removed.
    changed: BTreeMap<String, Option<Vec<u8>>>,
}

impl core::fmt::Debug for DiskView<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("DiskView").field("changed", &self.changed.len()).finish_non_exhaustive()
    }
}

impl<'a> DiskView<'a> {
    /// Creates a view of `below`.
    pub const fn new(below: &'a mut dyn Disk) -> Self {
        Self { below, changed: BTreeMap::new() }
    }

    fn attempt(&mut self, op: DiskOp) -> Result<DiskDone, DiskError> {
        match op {
            DiskOp::List { begins } => {
                let mut files: BTreeMap<String, u64> = self.below.list()?.into_iter().collect();
                for (file, now) in &self.changed {
                    match now {
                        Some(bytes) => drop(files.insert(file.clone(), bytes.len() as u64)),
                        None => drop(files.remove(file)),
                    }
                }
                files.retain(|name, _| name.starts_with(&begins));
                return Ok(DiskDone::Listed(files.into_iter().collect()));
            }
            DiskOp::Measure => return Ok(DiskDone::Measured(None)),
            DiskOp::Read { file, offset, length } => {
                let Some(now) = self.changed.get(&file) else {
                    return Ok(self.below.perform(DiskOp::Read { file, offset, length }));
                };
                let bytes = now.as_deref().unwrap_or_default();
                let from = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
                let to = from.saturating_add(length).min(bytes.len());
                let part = bytes.get(from..to).unwrap_or_default();
                return Ok(DiskDone::Read(Bytes::copy_from_slice(part)));
            }
            DiskOp::Create { file, size, .. } => {
                let size = usize::try_from(size).unwrap_or(usize::MAX);
                self.changed.insert(file, Some(vec![0; size]));
            }
            DiskOp::Replace { file, content } => {
                self.changed.insert(file, Some(content.to_vec()));
            }
            DiskOp::CreateAll { files } => {
                self.changed.extend(files.into_iter().map(|(file, it)| (file, Some(it.to_vec()))));
            }
            DiskOp::Write { file, offset, parts } => {
                let mut bytes = self.take(&file)?;
                let mut at = usize::try_from(offset).unwrap_or(usize::MAX);
                for part in parts {
                    let end = at.saturating_add(part.len());
                    if bytes.len() < end {
                        bytes.resize(end, 0);
                    }
                    bytes.get_mut(at..end).into_iter().for_each(|to| to.copy_from_slice(&part));
                    at = end;
                }
                self.changed.insert(file, Some(bytes));
            }
            DiskOp::Remove { files } => {
                self.changed.extend(files.into_iter().map(|file| (file, None)));
            }
            DiskOp::Rename { from, to } => {
                let bytes = self.take(&from)?;
                self.changed.insert(from, None);
                self.changed.insert(to, Some(bytes));
            }
        }
        Ok(DiskDone::Synced)
    }

    /// Removes the file's contents from the overlay and returns them, falling back to the
    /// underlying disk.
    fn take(&mut self, file: &str) -> Result<Vec<u8>, DiskError> {
        match self.changed.remove(file) {
            Some(now) => Ok(now.unwrap_or_default()),
            None => Ok(self.below.read(file, u64::MAX)?.to_vec()),
        }
    }
}

impl Disk for DiskView<'_> {
    fn perform(&mut self, op: DiskOp) -> DiskDone {
        self.attempt(op).unwrap_or_else(DiskDone::Failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryDisk;

    #[test]
    fn view_shows_its_writes_and_leaves_the_underlying_disk_unchanged() {
        let mut disk = MemoryDisk::new();
        let replace = |file: &str, content: &'static str| DiskOp::Replace {
            file: file.into(),
            content: content.into(),
        };
        for op in [replace("a", "old a"), replace("b", "old b"), replace("c", "old c")] {
            assert_eq!(disk.perform(op), DiskDone::Synced);
        }
        let before = disk.list();
        let mut disk_view = DiskView::new(&mut disk);
        let write =
            DiskOp::Write { file: "a".into(), offset: 4, parts: vec!["X".into(), "YZ".into()] };
        let rename = DiskOp::Rename { from: "b".into(), to: "d".into() };
        let ops = [write, rename, DiskOp::remove("c"), replace("e", "new")];
        for op in
            ops.into_iter().chain([DiskOp::Create { file: "f".into(), size: 2, prewritten: true }])
        {
            assert_eq!(disk_view.perform(op), DiskDone::Synced);
        }
        let files =
            [("a", 7), ("d", 5), ("e", 3), ("f", 2)].map(|(file, size)| (file.into(), size));
        assert_eq!(disk_view.list(), Ok(files.to_vec()));
        let read = |disk: &mut dyn Disk, file| disk.read(file, 100).map(|it| it.to_vec());
        assert_eq!(read(&mut disk_view, "a"), Ok(b"old XYZ".to_vec()));
        assert_eq!(read(&mut disk_view, "d"), Ok(b"old b".to_vec()));
        assert_eq!(read(&mut disk_view, "c"), Ok(Vec::new()));
        assert_eq!(disk.list(), before);
        assert_eq!(read(&mut disk, "a"), Ok(b"old a".to_vec()));
    }
}
