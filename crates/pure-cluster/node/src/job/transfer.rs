//! The jobs that transfer a checkpoint: reading a chunk for a peer, finding the missing chunks, and
//! saving a fetched chunk.
//!
//! Damage must not spread from one replica to another. The sender therefore verifies each chunk
//! when reading it, and the receiver only writes a chunk if its length and hash match the
//! checkpoint's table of contents.

use super::outcome::Outcome;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use base::checksum::content_id;
use base::{ChunkId, GroupId};
use bytes::Bytes;
use journal::checkpoint::{self, Chunk, ChunkFile, Slot, SlotFiles, ValueFiles};
use journal::disk::DiskOp;
use model::chunk::holds_values;

/// Reads a chunk that a peer has requested.
#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) group: GroupId,
    pub(crate) id: ChunkId,
    /// The chunk's slot, or `None` for a value chunk or a table of contents.
    pub(crate) slot: Option<Slot>,
    /// The copies of the chunk that have not been tried yet.
    pub(crate) files: VecDeque<ChunkFile>,
    /// The requesting node.
    pub(crate) to: NodeId,
    pub(crate) plain: Option<Bytes>,
}

impl Load {
    pub(super) fn next(&self) -> Option<DiskOp> {
        self.files.front().filter(|_| self.plain.is_none()).map(ChunkFile::read)
    }

    pub(super) fn on_read(&mut self, content: &Bytes) {
        self.plain = self.files.pop_front().and_then(|file| file.open(content).ok());
    }

    pub(super) fn finish(self) -> Outcome {
        let Self { group, id, slot, to, plain, .. } = self;
        Outcome::Loaded { group, to, id, slot, plain }
    }
}

/// Finds the chunks of a checkpoint that are missing from the local disk.
#[derive(Clone, Debug)]
pub(crate) struct ChunkSearch {
    pub(crate) files: SlotFiles,
    pub(crate) value_files: ValueFiles,
    pub(crate) wanted: Vec<Chunk>,
    pub(crate) wanted_values: Vec<Chunk>,
    pub(crate) begun: bool,
}

impl ChunkSearch {
    pub(super) fn next(&mut self) -> Option<DiskOp> {
        let begun = core::mem::replace(&mut self.begun, true);
        (!begun).then(|| checkpoint::list(self.files.group))
    }

    /// Treats a chunk as present if a file with the right name and size exists. Its contents are
    /// verified when it is read.
    pub(super) fn on_listed(&mut self, listing: &[(String, u64)]) {
        self.wanted.retain(|chunk| !self.files.file(*chunk).is_in(listing));
        self.wanted_values.retain(|chunk| !self.value_files.has(listing, self.files.group, *chunk));
    }

    /// Returns the missing chunks, with value chunks first. Most value chunks remain part of the
    /// source's later checkpoints, whereas key chunks are soon replaced.
    pub(super) fn finish(self) -> Outcome {
        Outcome::MissingChunks {
            group: self.files.group,
            missing: [self.wanted_values, self.wanted].concat(),
        }
    }
}

/// Verifies and writes a chunk fetched from another node.
#[derive(Clone, Debug)]
pub(crate) struct Save {
    pub(crate) files: SlotFiles,
    pub(crate) value_files: ValueFiles,
    pub(crate) chunk: Chunk,
    /// The received data. Set to `None` once it has been processed.
    pub(crate) plain: Option<Bytes>,
    pub(crate) good: bool,
}

impl Save {
    pub(super) fn next(&mut self) -> Option<DiskOp> {
        let plain = self.plain.take()?;
        let Self { files, chunk, .. } = self;
        self.good = plain.len() == chunk.bytes as usize && content_id(&plain) == chunk.id;
        // If a value chunk needs a second copy, that copy is written after the next checkpoint.
        let of_values =
            self.value_files.current(files.group, *chunk).next().filter(|_| holds_values(&plain));
        self.good.then(|| of_values.unwrap_or_else(|| files.file(*chunk)).write(&plain))
    }

    pub(super) fn finish(self) -> Outcome {
        Outcome::Saved { group: self.files.group, chunk: self.chunk, good: self.good }
    }
}
