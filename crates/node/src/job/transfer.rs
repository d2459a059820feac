//! The jobs of a checkpoint transfer: reading a chunk for a peer, finding missing chunks, and saving a fetched chunk.

use super::outcome::Outcome;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::content_id;
use base::{GroupId, NodeId};
use bytes::Bytes;
use journal::checkpoint::{self, Chunk, Slot};
use journal::disk::DiskOp;
use journal::record::Owner;

/// Reads a chunk for another node.
#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) owner: Owner,
    pub(crate) group: GroupId,
    pub(crate) slot: Slot,
    pub(crate) chunk: Chunk,
    /// The requesting node.
    pub(crate) to: NodeId,
    pub(crate) plain: Option<Bytes>,
    pub(crate) begun: bool,
}

impl Load {
    pub(super) fn next(&mut self) -> Option<DiskOp> {
        let begun = core::mem::replace(&mut self.begun, true);
        (!begun).then(|| checkpoint::read_chunk(self.group, self.slot, &self.chunk))
    }

    pub(super) fn on_read(&mut self, file: &Bytes) {
        self.plain = checkpoint::open_chunk(&self.owner, self.group, &self.chunk, file).ok();
    }

    pub(super) fn finish(self) -> Outcome {
        let Self { group, to, plain, chunk, slot, .. } = self;
        Outcome::Loaded { group, to, id: chunk.id, slot, plain }
    }
}

/// Finds the chunks of a checkpoint that a slot lacks.
#[derive(Clone, Debug)]
pub(crate) struct ChunkSearch {
    pub(crate) group: GroupId,
    pub(crate) slot: Slot,
    pub(crate) wanted: Vec<Chunk>,
    pub(crate) begun: bool,
}

impl ChunkSearch {
    pub(super) fn next(&mut self) -> Option<DiskOp> {
        let begun = core::mem::replace(&mut self.begun, true);
        (!begun).then(|| checkpoint::list(self.group))
    }

    /// A file with the right name and size counts as there: it is read and
    /// checked when the state is built.
    pub(super) fn on_listed(&mut self, files: &[(String, u64)]) {
        let files: BTreeMap<&str, u64> =
            files.iter().map(|(name, size)| (&**name, *size)).collect();
        let Self { group, slot, .. } = *self;
        self.wanted.retain(|chunk| {
            let name = checkpoint::chunk_name(group, slot, chunk.id);
            files.get(&*name) != Some(&checkpoint::file_bytes(chunk))
        });
    }

    pub(super) fn finish(self) -> Outcome {
        Outcome::MissingChunks { group: self.group, lacking: self.wanted }
    }
}

/// Verifies and writes a chunk fetched from another node.
#[derive(Clone, Debug)]
pub(crate) struct Save {
    pub(crate) owner: Owner,
    pub(crate) group: GroupId,
    pub(crate) slot: Slot,
    pub(crate) chunk: Chunk,
    /// The received payload; taken when it is written.
    pub(crate) plain: Option<Bytes>,
    pub(crate) good: bool,
}

impl Save {
    pub(super) fn next(&mut self) -> Option<DiskOp> {
        let plain = self.plain.take()?;
        let Self { owner, group, slot, chunk, .. } = self;
        self.good = plain.len() == chunk.bytes as usize && content_id(&plain) == chunk.id;
        self.good.then(|| checkpoint::write_chunk(owner, *group, *slot, chunk.id, &plain))
    }

    pub(super) fn finish(self) -> Outcome {
        Outcome::Saved { group: self.group, chunk: self.chunk, good: self.good }
    }
}
