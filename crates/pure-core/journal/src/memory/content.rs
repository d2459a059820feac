//! The copy-on-write contents of an in-memory file.

use alloc::vec::Vec;
use bytes::Bytes;

/// The contents of one file. A file that is written in one piece shares its buffer with the writer
/// until it is modified. This avoids copying checkpoints, which are large and immutable.
#[derive(Clone, Debug)]
pub(super) enum FileContent {
    /// An immutable, shared buffer.
    Shared(Bytes),
    /// A mutable buffer.
    Own(Vec<u8>),
}

impl FileContent {
    pub(super) fn zeros(size: u64) -> Self {
        Self::Own(alloc::vec![0; size as usize])
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Shared(bytes) => bytes,
            Self::Own(bytes) => bytes,
        }
    }

    /// Returns the bytes in `start..end`, clamped to the length of the file.
    pub(super) fn read(&self, start: usize, end: usize) -> Bytes {
        let end = end.min(self.bytes().len());
        let start = start.min(end);
        match self {
            Self::Shared(bytes) => bytes.slice(start..end),
            Self::Own(bytes) => Bytes::copy_from_slice(bytes.get(start..end).unwrap_or_default()),
        }
    }

    /// Converts to a shared buffer, so that reads and clones do not copy until the next
    /// modification.
    pub(super) fn share(&mut self) {
        if let Self::Own(bytes) = self {
            *self = Self::Shared(core::mem::take(bytes).into());
        }
    }

    /// Returns the contents as a mutable buffer.
    pub(super) fn own(&mut self) -> &mut Vec<u8> {
        if let Self::Shared(bytes) = self {
            *self = Self::Own(core::mem::take(bytes).into());
        }
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(_) => unreachable!("the buffer was converted above"),
        }
    }

    /// Writes at offset `at`, extending the file if necessary.
    pub(super) fn put(&mut self, at: usize, piece: &[u8]) {
        let bytes = self.own();
        bytes.resize(bytes.len().max(at + piece.len()), 0);
        if let Some(place) = bytes.get_mut(at..at + piece.len()) {
            place.copy_from_slice(piece);
        }
    }
}
