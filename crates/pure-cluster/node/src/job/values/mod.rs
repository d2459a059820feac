//! The jobs that read, write and verify large values.
//!
//! Large values are kept on disk instead of in memory, packed into immutable files called *value
//! chunks*. The state machine only holds a handle with the location of each value. See
//! docs/design/storage.md.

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
pub(crate) use write::{StoredValues, ValueContext, ValueStep, ValueWriter};
