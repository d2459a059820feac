//! The jobs of a checkpoint transfer: reading a chunk for a peer, finding missing chunks, and saving a fetched chunk.
//!
//! A damaged chunk must not spread from one replica to another. So the sender verifies a chunk when it reads it, and
//! the receiver writes it only if its length and hash match the checkpoint's list.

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

/// Reads a chunk for another node.
#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) group: GroupId,
    pub(crate) id: ChunkId,
    /// `None` for a chunk of values, and for a list of chunks.
    pub(crate) slot: Option<Slot>,
    /// The files that are not tried yet.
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

/// Finds the chunks of a checkpoint that a node lacks.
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

    /// A file with the right name and size counts as there: it is checked when it is read.
    pub(super) fn on_listed(&mut self, listing: &[(String, u64)]) {
        self.wanted.retain(|chunk| !self.files.file(*chunk).is_in(listing));
        self.wanted_values.retain(|chunk| !self.value_files.has(listing, self.files.group, *chunk));
    }

    /// Values come first. Most of them are also in the source's later checkpoints, while its keys are soon replaced.
    pub(super) fn finish(self) -> Outcome {
        Outcome::MissingChunks {
            group: self.files.group,
            lacking: [self.wanted_values, self.wanted].concat(),
        }
    }
}

/// Verifies and writes a chunk fetched from another node.
#[derive(Clone, Debug)]
pub(crate) struct Save {
    pub(crate) files: SlotFiles,
    pub(crate) value_files: ValueFiles,
    pub(crate) chunk: Chunk,
    /// The received payload; taken when it is written.
    pub(crate) plain: Option<Bytes>,
    pub(crate) good: bool,
}

impl Save {
    pub(super) fn next(&mut self) -> Option<DiskOp> {
        let plain = self.plain.take()?;
        let Self { files, chunk, .. } = self;
        self.good = plain.len() == chunk.bytes as usize && content_id(&plain) == chunk.id;
        // A chunk of values gets its second copy, if it needs one, after the next checkpoint.
        let of_values =
            self.value_files.current(files.group, *chunk).next().filter(|_| holds_values(&plain));
        self.good.then(|| of_values.unwrap_or_else(|| files.file(*chunk)).write(&plain))
    }

    pub(super) fn finish(self) -> Outcome {
        Outcome::Saved { group: self.files.group, chunk: self.chunk, good: self.good }
    }
}
