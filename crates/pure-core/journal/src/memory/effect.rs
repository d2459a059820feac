//! Applies disk operations to in-memory files, either completely or one sector at a time.

use super::content::FileContent;
use crate::disk::DiskOp;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use core::slice;

/// The size of a sector in bytes. A sector is the unit that the disk writes atomically.
pub const SECTOR_BYTES: u64 = 512;

/// File contents, by file name.
pub(super) type FileMap = BTreeMap<String, FileContent>;

/// The effect of a power loss on one sector of an unsynced operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SectorFate {
    /// The sector keeps its old contents.
    Lost,
    /// The new contents reached the disk.
    Kept,
    /// The range that was being written is filled with zeros.
    Zeroed,
}

/// Applies `op` completely.
pub(super) fn keep(files: &mut FileMap, op: &DiskOp) {
    let DiskOp::Write { file, offset, parts } = op else {
        return apply(files, op, &mut |_| SectorFate::Kept);
    };
    let Some(content) = files.get_mut(file) else { return };
    let mut at = *offset as usize;
    for part in parts {
        content.put(at, part);
        at += part.len();
    }
}

/// Applies `op` partially, calling `fate` to decide what happens to each sector.
pub(super) fn apply(files: &mut FileMap, op: &DiskOp, fate: &mut dyn FnMut(u64) -> SectorFate) {
    match op {
        DiskOp::List { .. } | DiskOp::Measure | DiskOp::Read { .. } => {}
        DiskOp::Create { file, size, .. } => match fate(0) {
            SectorFate::Lost => {}
            SectorFate::Kept => drop(files.insert(file.clone(), FileContent::zeros(*size))),
            SectorFate::Zeroed => drop(files.insert(file.clone(), FileContent::zeros(*size / 2))),
        },
        DiskOp::Replace { file, content } => {
            if fate(0) == SectorFate::Kept {
                files.insert(file.clone(), FileContent::Shared(content.clone()));
            }
        }
        DiskOp::CreateAll { files: new } => {
            for ((file, content), place) in new.iter().zip(0..) {
                if fate(place) == SectorFate::Kept {
                    files.insert(file.clone(), FileContent::Shared(content.clone()));
                }
            }
        }
        DiskOp::Write { file, offset, parts } => {
            if let Some(content) = files.get_mut(file) {
                write(content, *offset, &parts.concat(), fate);
            }
        }
        DiskOp::Remove { files: gone } => {
            for (file, place) in gone.iter().zip(0..) {
                if fate(place) == SectorFate::Kept {
                    files.remove(file);
                }
            }
        }
        DiskOp::Rename { from, to } => {
            if fate(0) == SectorFate::Kept
                && let Some(bytes) = files.remove(from)
            {
                files.insert(to.clone(), bytes);
            }
        }
    }
}

fn write(file: &mut FileContent, offset: u64, new: &[u8], fate: &mut dyn FnMut(u64) -> SectorFate) {
    let first = offset / SECTOR_BYTES;
    let mut at = 0;
    while at < new.len() {
        let place = offset + at as u64;
        let sector = place / SECTOR_BYTES;
        let left = ((sector + 1) * SECTOR_BYTES - place) as usize;
        let piece = new.get(at..new.len().min(at + left)).unwrap_or_default();
        match fate(sector - first) {
            SectorFate::Lost => {}
            SectorFate::Kept => file.put(place as usize, piece),
            SectorFate::Zeroed => file.put(place as usize, &vec![0; piece.len()]),
        }
        at += piece.len();
    }
}

/// Returns the names of the files that `op` modifies.
pub(super) fn names(op: &DiskOp) -> impl Iterator<Item = &String> {
    let (some, other): (&[String], _) = match op {
        DiskOp::List { .. } | DiskOp::Measure | DiskOp::Read { .. } | DiskOp::CreateAll { .. } => {
            (&[], None)
        }
        DiskOp::Create { file, .. } | DiskOp::Write { file, .. } | DiskOp::Replace { file, .. } => {
            (slice::from_ref(file), None)
        }
        DiskOp::Remove { files } => (files, None),
        DiskOp::Rename { from, to } => (slice::from_ref(from), Some(to)),
    };
    let new = if let DiskOp::CreateAll { files } = op { files.as_slice() } else { &[] };
    some.iter().chain(other).chain(new.iter().map(|(file, _)| file))
}

/// Copies the state of every file that `op` modifies from `others` to `files`.
pub(super) fn align(files: &mut FileMap, others: &mut FileMap, op: &DiskOp) {
    for name in names(op) {
        match others.get_mut(name) {
            Some(content) => {
                content.share();
                files.insert(name.clone(), content.clone());
            }
            None => drop(files.remove(name)),
        }
    }
}
