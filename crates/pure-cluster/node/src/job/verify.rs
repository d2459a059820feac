//! The job that verifies the older checkpoints after a start. The node does not need them to serve, but one that is
//! damaged must not pass for a fallback.

use super::outcome::{Outcome, StoredCheckpoint};
use alloc::vec::Vec;
use base::{ChunkId, GroupId};
use bytes::Bytes;
use journal::checkpoint::Slot;
use journal::disk::DiskOp;
use journal::record::Owner;

/// Checkpoints whose chunks are being read.
#[derive(Debug)]
pub(crate) struct Verification {
    owner: Owner,
    /// Each lists the chunks that are still to be read.
    unread: Vec<StoredCheckpoint>,
    /// One chunk for each damaged checkpoint.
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

    /// `file` is empty if the read has failed.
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
