//! The chunk files that hold large values.
//!
//! These chunks outlive individual checkpoints, so they do not belong to a slot. Each is stored in
//! one or two copies and is listed by both manifests. The files have the same format as other
//! chunks, and part of a file can be read without reading the rest.

use super::chunk::{CHUNK_HEAD_BYTES, ChunkError};
use super::contents::Chunk;
use super::slot::{Slot, SlotFiles};
use crate::disk::DiskOp;
use crate::format::keyring::{DataKey, Keyring};
use crate::format::record::Owner;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::GroupId;
use base::cipher::{SALT_BYTES, sealed_part};
use bytes::Bytes;
use core::ops::Range;

/// Returns the file name prefix for one copy of a group's large-value chunks.
pub(super) fn name_prefix(group: GroupId, copy: Slot) -> String {
    format!("state-{}-values-{}-", group.0, copy.letter())
}

/// Locates the large-value chunks in a data directory.
///
/// A chunk is stored in one or two copies. During a key rotation, it may also still be encrypted
/// with a former key, so there are several file names to try.
#[derive(Clone, Debug)]
pub struct ValueFiles {
    owner: Owner,
    /// The data keys, starting with the current key.
    keys: Arc<[DataKey]>,
}

impl ValueFiles {
    /// Creates a locator for a directory with the given keys. It uses former keys only for reading,
    /// so it does not count towards [`Keyring::is_former_in_use`].
    #[must_use]
    pub fn new(owner: Owner, keys: &Keyring) -> Self {
        Self { owner, keys: keys.for_reading().collect() }
    }

    /// Returns the two possible files of a chunk under the current key. If there is only one copy,
    /// it is in the first file.
    pub fn current(&self, group: GroupId, chunk: Chunk) -> impl Iterator<Item = ChunkFile> {
        self.all(group, chunk).take(Slot::ALL.len())
    }

    /// Returns the possible files of a chunk under former keys.
    pub fn former(&self, group: GroupId, chunk: Chunk) -> impl Iterator<Item = ChunkFile> {
        self.all(group, chunk).skip(Slot::ALL.len())
    }

    /// Returns all possible files of a chunk, in the order in which they should be tried.
    pub fn all(&self, group: GroupId, chunk: Chunk) -> impl Iterator<Item = ChunkFile> {
        self.keys.iter().flat_map(move |key| {
            Slot::ALL.into_iter().map(move |slot| {
                let files =
                    SlotFiles { owner: self.owner, group, slot, key: key.clone(), installed: None };
                ChunkFile {
                    name: files.name_with(&name_prefix(group, slot), chunk.id),
                    files,
                    chunk,
                }
            })
        })
    }

    /// Returns true if the sorted directory listing contains at least one copy of the chunk.
    #[must_use]
    pub fn has(&self, listing: &[(String, u64)], group: GroupId, chunk: Chunk) -> bool {
        self.all(group, chunk).any(|file| file.is_in(listing))
    }
}

impl SlotFiles {
    /// Returns the file that stores the chunk in this slot.
    #[must_use]
    pub fn file(&self, chunk: Chunk) -> ChunkFile {
        ChunkFile { files: self.clone(), chunk, name: self.chunk_name(chunk.id) }
    }
}

/// A possible location of a chunk. The file may or may not exist.
#[derive(Clone, Debug)]
pub struct ChunkFile {
    files: SlotFiles,
    chunk: Chunk,
    name: String,
}

impl ChunkFile {
    /// Returns the file name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns true if the sorted directory listing contains this file with the expected size.
    #[must_use]
    pub fn is_in(&self, listing: &[(String, u64)]) -> bool {
        let found = listing
            .binary_search_by(|(name, _)| name.cmp(&self.name))
            .ok()
            .and_then(|at| listing.get(at));
        found.is_some_and(|(_, bytes)| *bytes == self.files.file_bytes(&self.chunk))
    }

    /// Returns the operation that writes the chunk to this file.
    #[must_use]
    pub fn write(&self, plain: &Bytes) -> DiskOp {
        DiskOp::Replace {
            file: self.name.clone(),
            content: self.files.encode_chunk(self.chunk.id, plain),
        }
    }

    /// Returns the operation that reads the entire file.
    #[must_use]
    pub fn read(&self) -> DiskOp {
        self.read_range(0..self.files.file_bytes(&self.chunk) as usize)
    }

    /// Verifies the result of [`Self::read`] and returns the payload.
    pub fn open(&self, file: &Bytes) -> Result<Bytes, ChunkError> {
        self.files.open_chunk(&self.chunk, file)
    }

    /// Returns the operations that read a byte range of the payload.
    #[must_use]
    pub fn read_part(&self, part: &Range<usize>) -> Vec<DiskOp> {
        let in_payload = |it: Range<usize>| {
            self.read_range(CHUNK_HEAD_BYTES + it.start..CHUNK_HEAD_BYTES + it.end)
        };
        match self.files.key.secret() {
            Some(_) => [0..SALT_BYTES, sealed_part(part)].map(in_payload).into(),
            None => Vec::from([in_payload(part.clone())]),
        }
    }

    /// Extracts the byte range from the results of [`Self::read_part`]. If the chunk is not
    /// encrypted, the bytes are not verified and may be fewer than requested.
    #[must_use]
    pub fn open_part(&self, part: &Range<usize>, results: &[Bytes]) -> Option<Bytes> {
        match (self.files.key.secret(), results) {
            (None, [plain]) => Some(plain.clone()),
            (Some(key), [salt, sealed]) => {
                let associated =
                    [&self.files.chunk_head(self.chunk.bytes)[..], &self.chunk.id.0].concat();
                key.open_part(&associated, salt, part, sealed).map(Bytes::from)
            }
            _ => None,
        }
    }

    fn read_range(&self, range: Range<usize>) -> DiskOp {
        DiskOp::Read { file: self.name.clone(), offset: range.start as u64, length: range.len() }
    }
}
