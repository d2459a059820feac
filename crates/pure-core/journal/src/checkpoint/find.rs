//! Finds the checkpoints in a data directory, and the files that no checkpoint needs.
//!
//! A crash can leave chunks without a manifest, and a bad disk can leave a manifest without its chunks. Only a manifest
//! makes a checkpoint, so a removal deletes the manifests first, and a missing chunk means damage. The caller may pass
//! over a damaged checkpoint. But a manifest of another node or of a newer release, or a forged one, stops the start: a
//! repair would discard data that may be good.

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
use base::{ChunkId, GroupId, Index};
use core::cmp::Reverse;

/// The name prefix of all checkpoint files.
const PREFIX: &str = "state-";

/// Files that one operation removes.
const REMOVED_AT_ONCE: usize = 256;

/// A checkpoint found on disk. Only the existence and length of its chunks are checked here; their content is checked
/// when they are opened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FoundCheckpoint {
    /// A usable checkpoint.
    Good {
        /// Its slot.
        slot: Slot,
        /// The key of its files.
        key: DataKey,
        /// See [`SlotFiles::installed`].
        installed: Option<Index>,
        /// Its log position and chunks.
        contents: Contents,
    },
    /// An unusable checkpoint.
    Damaged {
        /// Its slot.
        slot: Slot,
        /// The file that is wrong: the manifest, or a chunk that it lists.
        file: String,
        /// What is wrong with it.
        why: FileDefect,
    },
}

/// What is wrong with a file of a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FileDefect {
    /// The manifest is malformed or corrupt.
    #[error("it is damaged ({0})")]
    Manifest(CodecError),
    /// The group in the manifest differs from the group in its file name.
    #[error("it is not what its name says")]
    Misnamed,
    /// The manifest names a key that the node does not have, so it is from another time.
    #[error("it is under the unknown data key {0}")]
    Key(KeyId),
    /// The chunk file is missing.
    #[error("it is not there")]
    Missing,
    /// The manifest lists a chunk of values that has no file of the right length.
    #[error("a chunk of its large values is missing")]
    ValuesMissing,
    /// The chunk file has the wrong length.
    #[error("it has {got} bytes, not {expected}")]
    Length {
        /// The expected length in bytes.
        expected: u64,
        /// The actual length in bytes.
        got: u64,
    },
}

/// Why the checkpoints of a directory cannot be used at all. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A manifest has a different owner.
    #[error(
        "{file} belongs to another owner: its {what} is {got}, this node's is {expected}; start with \
         the data directory of this node"
    )]
    Foreign {
        /// The manifest's file.
        file: String,
        /// The field that differs: `cluster id`, `node id` or `incarnation`.
        what: &'static str,
        /// The expected value.
        expected: u64,
        /// The value in the file.
        got: u64,
    },
    /// A manifest is intact, and its authentication tag is wrong.
    #[error("{0} was changed by somebody without the key; restore the file, or {REJOIN}")]
    Forged(String),
    /// A newer build wrote a manifest.
    #[error(
        "{file} was written by a newer version ({what} {got}); start that version or a later one"
    )]
    Newer {
        /// The manifest's file.
        file: String,
        /// The name of the unsupported field.
        what: &'static str,
        /// Its value.
        got: u64,
    },
}

fn name_prefix(group: GroupId) -> String {
    format!("{PREFIX}{}-", group.0)
}

/// The group of the manifest or chunk that has exactly this name.
pub(crate) fn group_of(name: &str) -> Option<GroupId> {
    manifest_of(name)
        .or_else(|| chunk_of(name))
        .map(|(group, _)| group)
        .or_else(|| group_of_values(name))
}

/// The group of the chunk of values that has exactly this name.
#[must_use]
pub fn group_of_values(name: &str) -> Option<GroupId> {
    let (start, rest) = name.split_once("-values-")?;
    let (group, copy) = chunk_of(&format!("{start}-{rest}"))?;
    name.starts_with(&values::name_prefix(group, copy)).then_some(group)
}

/// The group and the slot of the chunk that has exactly this name.
pub(crate) fn chunk_of(name: &str) -> Option<(GroupId, Slot)> {
    let (place, id) = name.strip_suffix(".chunk")?.rsplit_once('-')?;
    let is_id = id.len() == 2 * size_of::<ChunkId>()
        && id.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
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

/// Returns the operations that remove all checkpoints of these groups. Manifests go first, so that none is left
/// without its chunks. Removals are batched: many small groups need few operations, and other work can run between
/// the operations for a large group.
#[must_use]
pub fn forget(files: &[(String, u64)], groups: &BTreeSet<GroupId>) -> Vec<DiskOp> {
    let names = files.iter().map(|(name, _)| name);
    let gone = names.filter(|name| group_of(name).is_some_and(|group| groups.contains(&group)));
    let (manifests, chunks): (Vec<String>, Vec<String>) =
        gone.cloned().partition(|name| manifest_of(name).is_some());
    [&manifests, &chunks].into_iter().flat_map(|all| remove(all)).collect()
}

/// Returns the operations that remove the chunks in the [`list`] of a group, unless it has a manifest.
#[must_use]
pub fn discard(files: &[(String, u64)], group: GroupId) -> Vec<DiskOp> {
    let has_manifest = files.iter().any(|(name, _)| manifest_of(name).is_some());
    if has_manifest { Vec::new() } else { forget(files, &[group].into()) }
}

/// Returns the operations that remove these files, with one sync per batch.
pub fn remove(files: &[String]) -> impl Iterator<Item = DiskOp> {
    files.chunks(REMOVED_AT_ONCE).map(|files| DiskOp::Remove { files: files.to_vec() })
}

/// Returns each group's checkpoints, newest first. Corrupt ones come before all others, because their index is
/// unknown. Also removes chunks left by a crash during the creation or deletion of a shard.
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
        // A node does without missing values, and asks its peers for them, unless it can start from a complete checkpoint.
        let lacks = |one: &FoundCheckpoint| match one {
            FoundCheckpoint::Good { slot, contents, .. } => {
                contents.values.iter().any(|it| !values.has(&files, *group, *it)).then_some(*slot)
            }
            FoundCheckpoint::Damaged { .. } => None,
        };
        if all.iter().any(|it| matches!(it, FoundCheckpoint::Good { .. }) && lacks(it).is_none()) {
            for one in all.iter_mut() {
                if let Some(slot) = lacks(one) {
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

/// The shards that have chunks but no manifest. Nothing else would remove these chunks: the metadata and default
/// groups clean up at their next checkpoint, but these shards may never write one.
fn orphans(files: &[(String, u64)], manifests: &[(GroupId, Slot)]) -> BTreeSet<GroupId> {
    let known: BTreeSet<GroupId> = manifests.iter().map(|(group, _)| *group).collect();
    let groups = files.iter().filter_map(|(name, _)| group_of(name));
    groups.filter(|group| *group > GroupId::DEFAULT && !known.contains(group)).collect()
}

impl FoundCheckpoint {
    /// The checkpoint's index, or the maximum if it is unknown.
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
    // Sync before reading: a crashed process may have left the file in the page cache only.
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
    /// Returns the chunk files in this slot that are not those of `chunks` under this key.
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
