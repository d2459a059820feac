//! The job that verifies the older checkpoints after startup. The node can serve without them, but
//! it must not rely on a damaged checkpoint as its fallback.

use super::outcome::{Outcome, StoredCheckpoint};
use alloc::vec::Vec;
use base::{ChunkId, GroupId};
use bytes::Bytes;
use journal::checkpoint::Slot;
use journal::disk::DiskOp;
use journal::record::Owner;

/// A verification of checkpoints in progress.
#[derive(Debug)]
pub(crate) struct Verification {
    owner: Owner,
    /// The checkpoints to verify. Each one lists only the chunks that have not been read yet.
    unread: Vec<StoredCheckpoint>,
    /// The first damaged chunk found in each damaged checkpoint.
    damaged: Vec<(GroupId, Slot, ChunkId)>,
}

impl Verification {
    pub(crate) const fn new(owner: Owner, checkpoints: Vec<StoredCheckpoint>) -> Self {
        Self { owner, unread: checkpoints, damaged: Vec::new() }
    }

    pub(super) fn next(&mut self) -> Option<DiskOp> {
        while self.unread.pop_if(|it| it.contents.chunks.is_empty()).is_some() {}
        let stored = self.unread.last()?;
        Some(stored.files(self.owner).read_chunk(stored.contents.chunks.last()?))
    }

    /// Verifies a chunk. `file` is empty if the read failed.
    pub(super) fn on_read(&mut self, file: &Bytes) {
        let Some(stored) = self.unread.last_mut() else { return };
        if let Some(chunk) = stored.contents.chunks.pop()
            && stored.files(self.owner).open_chunk(&chunk, file).is_err()
        {
            self.damaged.push((stored.contents.group, stored.slot, chunk.id));
            stored.contents.chunks.clear();
        }
    }

    pub(super) fn finish(self) -> Outcome {
        Outcome::Verified(self.damaged)
    }
}
