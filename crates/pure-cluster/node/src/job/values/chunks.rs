//! Tracks which value chunks are in use, and how many copies they need.
//!
//! A backup or a watch may still be reading a value that no checkpoint lists, so the manifests
//! alone do not determine which files can be deleted. Instead, a chunk is in use for as long as
//! anything holds a reference to it.
//!
//! A chunk normally has one local copy, and is repaired from peers. In a group with fewer than
//! three voters, a peer may not be available, so each chunk has two local copies.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::GroupId;
use journal::checkpoint::Chunk;
use model::value::ValueChunk;

/// The minimum number of voters at which a value can be repaired from peers even while one of them
/// is down.
const ONE_COPY_VOTERS_MIN: usize = 3;

/// The number of copies that a node keeps of each of a group's value chunks. See
/// docs/design/storage.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Copies {
    One = 1,
    #[default]
    Two = 2,
}

impl Copies {
    /// Returns the number of copies for a group with this many voters.
    pub(crate) const fn for_voters(voters: usize) -> Self {
        if voters >= ONE_COPY_VOTERS_MIN { Self::One } else { Self::Two }
    }

    pub(crate) const fn count(self) -> usize {
        self as usize
    }
}

/// The value chunks of one replica that may still be in use. These can include chunks that only a
/// backup or a watch refers to.
#[derive(Clone, Default, Debug)]
pub(crate) struct ValueChunks(Vec<Weak<ValueChunk>>);

impl ValueChunks {
    /// Adds a durable chunk. It counts as in use until the returned handle and all of its clones
    /// are dropped.
    pub(crate) fn add(&mut self, group: GroupId, Chunk { id, bytes }: Chunk) -> Arc<ValueChunk> {
        let chunk = Arc::new(ValueChunk::new(group, id, bytes));
        self.push(&chunk);
        chunk
    }

    /// Adds the chunks from a job, and drops the chunks that are no longer in use.
    pub(crate) fn extend(&mut self, other: Self) {
        self.0.retain(|it| it.strong_count() > 0);
        self.0.extend(other.0);
    }

    /// Adds an existing chunk handle.
    pub(crate) fn push(&mut self, chunk: &Arc<ValueChunk>) {
        self.0.push(Arc::downgrade(chunk));
    }

    /// Returns true if the list is empty. Chunks that were released but have not been dropped from
    /// the list still count.
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn in_use(&self) -> impl Iterator<Item = Arc<ValueChunk>> {
        self.0.iter().filter_map(Weak::upgrade)
    }
}

/// Returns the manifest entry for a value chunk.
pub(crate) const fn listed(chunk: &ValueChunk) -> Chunk {
    Chunk { id: chunk.id, bytes: chunk.bytes }
}
