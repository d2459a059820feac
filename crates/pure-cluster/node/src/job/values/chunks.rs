//! Knows which chunks of values are in use, and how many copies they need.
//!
//! A backup or a watch may still read a value that no checkpoint lists, so the manifests alone cannot say which files
//! may go. A chunk is in use while anything holds a reference to it. It needs two local copies in a group of fewer than
//! three voters, where no peer may be there to repair it, and otherwise one.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::GroupId;
use journal::checkpoint::Chunk;
use model::value::ValueChunk;

/// With so many voters, peers can repair a value even while one of them is away.
const ONE_COPY_VOTERS_MIN: usize = 3;

/// How many files each chunk of a group should have on one node (docs/decisions/0094-one-copy.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Copies {
    One = 1,
    #[default]
    Two = 2,
}

impl Copies {
    /// The copies in a group with so many voters.
    pub(crate) const fn for_voters(voters: usize) -> Self {
        if voters >= ONE_COPY_VOTERS_MIN { Self::One } else { Self::Two }
    }

    pub(crate) const fn count(self) -> usize {
        self as usize
    }
}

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

    /// Whether it has no chunk, not even one that was in use until a moment ago.
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn in_use(&self) -> impl Iterator<Item = Arc<ValueChunk>> {
        self.0.iter().filter_map(Weak::upgrade)
    }
}

/// A chunk as a manifest lists it.
pub(crate) const fn listed(chunk: &ValueChunk) -> Chunk {
    Chunk { id: chunk.id, bytes: chunk.bytes }
}
