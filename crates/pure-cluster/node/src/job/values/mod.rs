//! The jobs that read large values and keep good copies of their chunks (docs/decisions/0085-values-on-disk.md).

mod check;
mod chunks;
mod read;
mod thin;
mod write;

pub(crate) use thin::Thinning;

pub(crate) use check::{CheckedChunk, ChunkCheck};
pub(crate) use chunks::{Copies, ValueChunks, listed};
pub use read::read_values;
pub(crate) use read::{ReadValue, ValueReads};
pub(crate) use write::{StoredValues, ValueContext, ValueWriter};
