//! Knows which chunks of values are in use.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::GroupId;
use journal::checkpoint::Chunk;
use model::value::ValueChunk;

/// The chunks of one replica that some value may still be in. A backup or a watch can hold one that no checkpoint lists.
#[derive(Clone, Default, Debug)]
pub(crate) struct ValueChunks(Vec<Weak<ValueChunk>>);

impl ValueChunks {
    /// Adds a chunk that is durable. It is in use while the result or a clone exists.
    pub(crate) fn add(&mut self, group: GroupId, Chunk { id, bytes }: Chunk) -> Arc<ValueChunk> {
        let chunk = Arc::new(ValueChunk::new(group, id, bytes));
        self.push(&chunk);
        chunk
    }

    /// Adds those of a job, and forgets those that are not in use.
    pub(crate) fn extend(&mut self, other: Self) {
        self.0.retain(|it| it.strong_count() > 0);
        self.0.extend(other.0);
    }

    /// Adds a chunk that another list has.
    pub(crate) fn push(&mut self, chunk: &Arc<ValueChunk>) {
        self.0.push(Arc::downgrade(chunk));
    }

    pub(crate) fn in_use(&self) -> impl Iterator<Item = Arc<ValueChunk>> {
        self.0.iter().filter_map(Weak::upgrade)
    }
}

/// A chunk as a manifest lists it.
pub(crate) const fn listed(chunk: &ValueChunk) -> Chunk {
    Chunk { id: chunk.id, bytes: chunk.bytes }
}
