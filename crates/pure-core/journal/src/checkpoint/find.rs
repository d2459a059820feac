//! Finds the checkpoints in a data directory, and the files that are no longer part of any
//! checkpoint.
//!
//! A checkpoint exists only if its manifest does. Manifests are written after their chunks and
//! deleted before them, so a crash can leave chunks without a manifest, but a manifest with a
//! missing chunk always indicates damage.
//!
//! The caller may skip a damaged checkpoint. However, a manifest that is forged, belongs to another
//! node or was written by a newer release prevents the node from starting, because a repair would
//! discard data that may be intact.

use super::chunk::ID_DIGITS;
use super::contents::{Chunk, Contents};
use super::manifest::{self, Manifest, manifest_name, manifest_of};
use super::slot::{Slot, SlotFiles};
use super::values::{self, ValueFiles};
use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::REJOIN;
use crate::format::keyring::{DataKey, Keyring};
use crate::format::record::Owner;
use crate::format::reserved::FileError;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::cipher::KeyId;
use base::codec::CodecError;
use base::limits::DISK_FILE_BYTES_MAX;
use base::{GroupId, Index};
use core::cmp::Reverse;

/// The name prefix of all checkpoint files.
const PREFIX: &str = "state-";

/// The maximum number of files to remove in one disk operation.
const REMOVED_AT_ONCE: usize = 256;

/// A checkpoint found on disk. Its chunk files have only been checked for existence and length.
/// Their contents are verified when they are read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FoundCheckpoint {
    /// A usable checkpoint.
    Good {
        /// The slot that holds the checkpoint.
        slot: Slot,
        /// The data key that the checkpoint's files are encrypted with.
        key: DataKey,
        /// See [`SlotFiles::installed`].
        installed: Option<Index>,
        /// The checkpoint's log position and chunks.
        contents: Contents,
    },
    /// A checkpoint that cannot be used.
    Damaged {
        /// The slot that holds the checkpoint.
        slot: Slot,
        /// The name of the damaged file, which is either the manifest or one of its chunks.
        file: String,
        /// The defect that was found in the file.
        why: FileDefect,
    },
}

/// A defect in one of a checkpoint's files.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FileDefect {
    /// The manifest is malformed or fails its checksum.
    #[error("the file is damaged ({0})")]
    Manifest(CodecError),
    /// The group in the manifest differs from the group in its file name.
    #[error("the file belongs to a different group than its name indicates")]
    Misnamed,
    /// The manifest is encrypted with a key that is not in the node's keyring, so the two files
    /// date from different times.
    #[error("the file is encrypted with the unknown data key {0}")]
    Key(KeyId),
    /// The chunk file is missing.
    #[error("the file is missing")]
    Missing,
    /// The manifest lists a large-value chunk for which there is no file of the expected length.
    #[error("a chunk that holds large values is missing")]
    ValuesMissing,
    /// The chunk file has the wrong length.
    #[error("the file has {got} bytes, expected {expected}")]
    Length {
        /// The expected length in bytes.
        expected: u64,
        /// The actual length in bytes.
        got: u64,
    },
}

/// An error that makes all checkpoints in a directory unusable. The checkpoints are left unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CheckpointError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A manifest belongs to another cluster, node or incarnation.
    #[error(
        "{file} belongs to another data directory: its {what} is {got}, expected {expected}; \
         start this member with its own data directory"
    )]
    Foreign {
        /// The file name of the manifest.
        file: String,
        /// The field that differs: `cluster id`, `node id` or `incarnation`.
        what: &'static str,
        /// The expected value.
        expected: u64,
        /// The value in the file.
        got: u64,
    },
    /// A manifest has a valid checksum but fails authentication.
    #[error(
        "{0} failed authentication and may have been tampered with; restore the file, or \
         {REJOIN}"
    )]
    Forged(String),
    /// A manifest was written by a newer release.
    #[error(
        "{file} was written by a newer version ({what} {got}); start that version or a later one"
    )]
    Newer {
        /// The file name of the manifest.
        file: String,
        /// The name of the unsupported field.
        what: &'static str,
        /// The value of that field.
        got: u64,
    },
}

fn name_prefix(group: GroupId) -> String {
    format!("{PREFIX}{}-", group.0)
}

/// Parses the name of a manifest or chunk file and returns its group. Returns `None` for any other
/// file.
pub(crate) fn group_of(name: &str) -> Option<GroupId> {
    manifest_of(name)
        .or_else(|| chunk_of(name))
        .map(|(group, _)| group)
        .or_else(|| group_of_values(name))
}

/// Parses the name of a large-value chunk file and returns its group. Returns `None` for any other
/// file.
#[must_use]
pub fn group_of_values(name: &str) -> Option<GroupId> {
    let (start, rest) = name.split_once("-values-")?;
    let (group, copy) = chunk_of(&format!("{start}-{rest}"))?;
    name.starts_with(&values::name_prefix(group, copy)).then_some(group)
}

/// Parses the name of a chunk file and returns its group and slot.
pub(crate) fn chunk_of(name: &str) -> Option<(GroupId, Slot)> {
    let (place, id) = name.strip_suffix(".chunk")?.rsplit_once('-')?;
    let is_id =
        id.len() == ID_DIGITS && id.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    manifest_of(&format!("{place}.manifest")).filter(|_| is_id)
}

/// Returns the operation that lists a group's checkpoint files.
#[must_use]
pub fn list(group: GroupId) -> DiskOp {
    DiskOp::List { begins: name_prefix(group) }
}

/// Returns the operation that lists the checkpoint files of all groups.
#[must_use]
pub fn list_all() -> DiskOp {
    DiskOp::List { begins: PREFIX.into() }
}

/// Returns the operations that remove all checkpoints of the given groups.
///
/// Manifests are removed first, so that a crash never leaves a manifest without its chunks. Files
/// are removed in batches, which keeps the number of operations low for many small groups, and lets
/// other work run while a large group is being removed.
#[must_use]
pub fn forget(files: &[(String, u64)], groups: &BTreeSet<GroupId>) -> Vec<DiskOp> {
    let names = files.iter().map(|(name, _)| name);
    let gone = names.filter(|name| group_of(name).is_some_and(|group| groups.contains(&group)));
    let (manifests, chunks): (Vec<String>, Vec<String>) =
        gone.cloned().partition(|name| manifest_of(name).is_some());
    [&manifests, &chunks].into_iter().flat_map(|all| remove(all)).collect()
}

/// Returns the operations that remove a group's chunks, or nothing if the group has a manifest.
/// `files` is the result of [`list`].
#[must_use]
pub fn discard(files: &[(String, u64)], group: GroupId) -> Vec<DiskOp> {
    let has_manifest = files.iter().any(|(name, _)| manifest_of(name).is_some());
    if has_manifest { Vec::new() } else { forget(files, &[group].into()) }
}

/// Returns the operations that remove the given files in batches, with one sync per batch.
pub fn remove(files: &[String]) -> impl Iterator<Item = DiskOp> {
    files.chunks(REMOVED_AT_ONCE).map(|files| DiskOp::Remove { files: files.to_vec() })
}

/// Returns the checkpoints of each group, newest first. Damaged checkpoints are sorted to the
/// front, because their index is unknown.
///
/// Also removes any chunks that were left behind by a crash while a shard was being created or
/// deleted.
pub fn find(
    disk: &mut dyn Disk,
    owner: &Owner,
    keys: &Keyring,
) -> Result<BTreeMap<GroupId, Vec<FoundCheckpoint>>, CheckpointError> {
    let files = disk.list()?;
    let manifests: Vec<(GroupId, Slot)> =
        files.iter().filter_map(|(name, _)| manifest_of(name)).collect();
    for op in forget(&files, &orphans(&files, &manifests)) {
        disk.sync(op)?;
    }

    let mut found: BTreeMap<GroupId, Vec<FoundCheckpoint>> = BTreeMap::new();
    for (group, slot) in manifests {
        let one = check_slot(disk, owner, keys, group, slot, &files)?;
        found.entry(group).or_default().push(one);
    }
    let values = ValueFiles::new(*owner, keys);
    for (group, all) in &mut found {
        // A node can start with large values missing and fetch them from its peers. It only does so
        // if no complete checkpoint is available.
        let is_missing = |one: &FoundCheckpoint| match one {
            FoundCheckpoint::Good { slot, contents, .. } => {
                contents.values.iter().any(|it| !values.has(&files, *group, *it)).then_some(*slot)
            }
            FoundCheckpoint::Damaged { .. } => None,
        };
        if all
            .iter()
            .any(|it| matches!(it, FoundCheckpoint::Good { .. }) && is_missing(it).is_none())
        {
            for one in all.iter_mut() {
                if let Some(slot) = is_missing(one) {
                    *one = FoundCheckpoint::Damaged {
                        slot,
                        file: manifest_name(*group, slot),
                        why: FileDefect::ValuesMissing,
                    };
                }
            }
        }
        all.sort_by_key(|one| Reverse(one.index()));
    }
    Ok(found)
}

/// Returns the shards that have chunks but no manifest.
///
/// The metadata group and the default group remove such chunks when they write their next
/// checkpoint. These shards may never write another one, so their chunks would stay forever.
fn orphans(files: &[(String, u64)], manifests: &[(GroupId, Slot)]) -> BTreeSet<GroupId> {
    let known: BTreeSet<GroupId> = manifests.iter().map(|(group, _)| *group).collect();
    let groups = files.iter().filter_map(|(name, _)| group_of(name));
    groups.filter(|group| *group > GroupId::DEFAULT && !known.contains(group)).collect()
}

impl FoundCheckpoint {
    /// Returns the checkpoint's index, or the maximum index if the checkpoint is damaged.
    const fn index(&self) -> Index {
        match self {
            Self::Good { contents, .. } => contents.index,
            Self::Damaged { .. } => Index(u64::MAX),
        }
    }
}

fn check_slot(
    disk: &mut dyn Disk,
    owner: &Owner,
    keys: &Keyring,
    group: GroupId,
    slot: Slot,
    listing: &[(String, u64)],
) -> Result<FoundCheckpoint, CheckpointError> {
    let file = manifest_name(group, slot);
    // Sync before reading, because a process that crashed may have left the file only in the page
    // cache.
    disk.sync(DiskOp::Write { file: file.clone(), offset: 0, parts: Vec::new() })?;
    let content = disk.read(&file, DISK_FILE_BYTES_MAX as u64 + 1)?;
    let (file_owner, manifest) = match manifest::decode(&content, keys) {
        Ok(decoded) => decoded,
        Err(FileError::Newer { what, got }) => {
            return Err(CheckpointError::Newer { file, what, got });
        }
        Err(FileError::Bad(why)) => {
            return Ok(FoundCheckpoint::Damaged { slot, file, why: FileDefect::Manifest(why) });
        }
    };
    if let Some((what, expected, got)) = owner.differs(&file_owner) {
        return Err(CheckpointError::Foreign { file, what, expected, got });
    }
    let (files, contents) = match manifest {
        Manifest::Readable { key, installed, contents } => {
            (SlotFiles { owner: *owner, group, slot, key, installed }, contents)
        }
        Manifest::UnknownKey(key) => {
            return Ok(FoundCheckpoint::Damaged { slot, file, why: FileDefect::Key(key) });
        }
        Manifest::Forged => return Err(CheckpointError::Forged(file)),
    };
    if contents.group != group {
        return Ok(FoundCheckpoint::Damaged { slot, file, why: FileDefect::Misnamed });
    }
    let wrong = contents.chunks.iter().find_map(|chunk| wrong_file(&files, chunk, listing));
    Ok(match wrong {
        None => {
            FoundCheckpoint::Good { slot, key: files.key, installed: files.installed, contents }
        }
        Some((file, why)) => FoundCheckpoint::Damaged { slot, file, why },
    })
}

fn wrong_file(
    files: &SlotFiles,
    chunk: &Chunk,
    listing: &[(String, u64)],
) -> Option<(String, FileDefect)> {
    let file = files.chunk_name(chunk.id);
    let expected = files.file_bytes(chunk);
    let found = listing.binary_search_by(|(name, _)| name.cmp(&file)).ok();
    match found.and_then(|at| listing.get(at)).map(|(_, bytes)| bytes) {
        None => Some((file, FileDefect::Missing)),
        Some(got) if *got != expected => Some((file, FileDefect::Length { expected, got: *got })),
        Some(_) => None,
    }
}

impl SlotFiles {
    /// Returns the obsolete chunk files in this slot: those that are not listed in `chunks`, or
    /// that use a different key.
    #[must_use]
    pub fn leftovers(&self, files: &[(String, u64)], chunks: &[Chunk]) -> Vec<String> {
        let needed: BTreeSet<String> =
            chunks.iter().map(|chunk| self.chunk_name(chunk.id)).collect();
        let begins = format!("state-{}-{}-", self.group.0, self.slot.letter());
        let begins = base::mutant!(CleanupRemovesBothCheckpoints, begins, name_prefix(self.group));
        let ours = |name: &str| name.starts_with(&begins) && chunk_of(name).is_some();
        let names = files.iter().map(|(name, _)| name);
        names.filter(|name| ours(name) && !needed.contains(*name)).cloned().collect()
    }
}
