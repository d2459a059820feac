//! Frees space on a full disk by deleting the second copy of value chunks that are mostly garbage.
//!
//! This makes space for the checkpoint that will remove the garbage. The first copy is verified
//! before the second is deleted, and later checkpoints move the live values to new chunks that have
//! two copies again.

use super::chunks::listed;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::GroupId;
use bytes::Bytes;
use journal::checkpoint::{Chunk, ChunkFile, ValueFiles};
use journal::disk::DiskOp;
use model::value::ValueChunk;

/// The maximum number of copies to delete after one failed checkpoint. If that is not enough, the
/// next checkpoint also fails and deletes more.
const COPIES_MAX: usize = 64;

#[derive(Clone, Debug)]
struct Candidate {
    /// The chunk's handle, or `None` if all of its values have been compacted.
    in_use: Option<Arc<ValueChunk>>,
    kept: ChunkFile,
    spare: ChunkFile,
}

/// The chunks whose first copies are being verified.
#[derive(Clone, Debug)]
pub(crate) struct Thinning {
    unread: Vec<Candidate>,
    /// The second copies of the verified chunks, which can be deleted.
    pub(crate) spare_files: Vec<String>,
}

impl Thinning {
    /// Selects a limited number of chunks that have both copies in `listing`. Unused chunks that
    /// only a checkpoint refers to come first, followed by sparse chunks.
    pub(crate) fn new(
        files: &ValueFiles,
        group: GroupId,
        unused: Vec<Chunk>,
        sparse: Vec<Arc<ValueChunk>>,
        listing: &[(String, u64)],
    ) -> Self {
        let candidate = |chunk, in_use| {
            let mut copies = files.current(group, chunk).filter(|it| it.is_in(listing));
            Some(Candidate { kept: copies.next()?, spare: copies.next()?, in_use })
        };
        let unused = unused.into_iter().filter_map(|it| candidate(it, None));
        let sparse = sparse.into_iter().filter_map(|it| candidate(listed(&it), Some(it)));
        Self { unread: unused.chain(sparse).take(COPIES_MAX).collect(), spare_files: Vec::new() }
    }

    pub(crate) fn next_read(&self) -> Option<DiskOp> {
        self.unread.last().map(|it| it.kept.read())
    }

    /// Verifies the first copy of a chunk. `content` is empty if the read failed.
    pub(crate) fn on_read(&mut self, content: &Bytes) {
        if let Some(intact) = self.unread.pop().filter(|it| it.kept.open(content).is_ok()) {
            intact.in_use.iter().for_each(|it| _ = it.request_move());
            self.spare_files.push(intact.spare.name().into());
        }
    }
}
