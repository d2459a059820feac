//! The files of chunks of large values. They outlive checkpoints, so they belong to neither slot: each has one or two copies, and
//! both manifests list it. A copy has the format of any other chunk, and a part of it can be read alone.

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

/// The start of the names of one copy of a group's chunks.
pub(super) fn name_prefix(group: GroupId, copy: Slot) -> String {
    format!("state-{}-values-{}-", group.0, copy.letter())
}

/// Where the chunks of values in a data directory may be.
#[derive(Clone, Debug)]
pub struct ValueFiles {
    owner: Owner,
    /// The current key first.
    keys: Arc<[DataKey]>,
}

impl ValueFiles {
    /// The files of a directory with these keys. A former one is only read with, so it does not count as in use.
    #[must_use]
    pub fn new(owner: Owner, keys: &Keyring) -> Self {
        Self { owner, keys: keys.for_reading().collect() }
    }

    /// The two files that a chunk may have under the current key. A single copy is in the first.
    pub fn current(&self, group: GroupId, chunk: Chunk) -> impl Iterator<Item = ChunkFile> {
        self.all(group, chunk).take(Slot::ALL.len())
    }

    /// The files that it may still have under former keys.
    pub fn former(&self, group: GroupId, chunk: Chunk) -> impl Iterator<Item = ChunkFile> {
        self.all(group, chunk).skip(Slot::ALL.len())
    }

    /// All files that it may have, in the order in which to try them.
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

    /// Whether a listing of the directory, which is sorted, has some file of a chunk.
    #[must_use]
    pub fn has(&self, listing: &[(String, u64)], group: GroupId, chunk: Chunk) -> bool {
        self.all(group, chunk).any(|file| file.is_in(listing))
    }
}

impl SlotFiles {
    /// The file of a chunk in this slot.
    #[must_use]
    pub fn file(&self, chunk: Chunk) -> ChunkFile {
        ChunkFile { files: self.clone(), chunk, name: self.chunk_name(chunk.id) }
    }
}

/// One file that may hold a chunk.
#[derive(Clone, Debug)]
pub struct ChunkFile {
    files: SlotFiles,
    chunk: Chunk,
    name: String,
}

impl ChunkFile {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether a listing of the directory, which is sorted, has it with the right size.
    #[must_use]
    pub fn is_in(&self, listing: &[(String, u64)]) -> bool {
        let found = listing
            .binary_search_by(|(name, _)| name.cmp(&self.name))
            .ok()
            .and_then(|at| listing.get(at));
        found.is_some_and(|(_, bytes)| *bytes == self.files.file_bytes(&self.chunk))
    }

    /// Writes it.
    #[must_use]
    pub fn write(&self, plain: &Bytes) -> DiskOp {
        DiskOp::Replace {
            file: self.name.clone(),
            content: self.files.encode_chunk(self.chunk.id, plain),
        }
    }

    /// Reads all of it.
    #[must_use]
    pub fn read(&self) -> DiskOp {
        self.read_range(0..self.files.file_bytes(&self.chunk) as usize)
    }

    /// Verifies what [`Self::read`] gave, and returns the payload.
    pub fn open(&self, file: &Bytes) -> Result<Bytes, ChunkError> {
        self.files.open_chunk(&self.chunk, file)
    }

    /// The reads for a part of the payload.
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

    /// That part, from the results of these reads. A plain one is not verified, and may be short.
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
