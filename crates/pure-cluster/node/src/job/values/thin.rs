//! Frees a full disk for the checkpoint that would remove its garbage: chunks that are largely garbage lose their second copy.
//!
//! The first copy is verified before that, and the next checkpoints move the values to new chunks with two copies.

use super::chunks::listed;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::GroupId;
use bytes::Bytes;
use journal::checkpoint::{Chunk, ChunkFile, ValueFiles};
use journal::disk::DiskOp;
use model::value::ValueChunk;

/// One failed checkpoint removes at most so many copies. If that is not enough, the next one fails too and removes more.
const COPIES_MAX: usize = 64;

#[derive(Clone, Debug)]
struct Candidate {
    /// `None` if all its values are compacted.
    in_use: Option<Arc<ValueChunk>>,
    kept: ChunkFile,
    spare: ChunkFile,
}

/// The chunks whose first copies are being verified.
#[derive(Clone, Debug)]
pub(crate) struct Thinning {
    unread: Vec<Candidate>,
    /// The second copies of the verified chunks.
    pub(crate) spare_files: Vec<String>,
}

impl Thinning {
    /// Takes the first chunks that have both copies in the `listing`: those that only a checkpoint lists, and then sparse ones.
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

    /// `content` is empty if the read has failed.
    pub(crate) fn on_read(&mut self, content: &Bytes) {
        if let Some(intact) = self.unread.pop().filter(|it| it.kept.open(content).is_ok()) {
            intact.in_use.iter().for_each(|it| _ = it.request_move());
            self.spare_files.push(intact.spare.name().into());
        }
    }
}
