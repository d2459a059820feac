//! Checkpoint files: a group's state at one log position, stored as content-addressed chunks and a manifest that
//! lists them. Writing the manifest commits the checkpoint atomically.
//!
//! Two checkpoints are kept, in slots that share no file, so corruption of one costs a longer replay but no data. A
//! chunk names its cluster and group but no node: its payload is identical on every replica and can be fetched from any.
//!
//! May use `disk` and `format`.

mod chunk;
mod contents;
mod find;
mod manifest;
mod slot;
mod values;

pub(crate) use chunk::key_of_chunk;
pub use chunk::{CHUNK_HEAD_BYTES, ChunkError};
pub use contents::{Chunk, Contents};
pub use find::{
    CheckpointError, FileDefect, FoundCheckpoint, discard, find, forget, group_of_values, list,
    list_all, remove,
};
pub(crate) use find::{chunk_of, group_of};
pub(crate) use manifest::{Manifest, decode as decode_manifest, manifest_of};
pub use manifest::{manifest_name, write_first_manifests};
pub use slot::{Slot, SlotFiles};
pub use values::{ChunkFile, ValueFiles};
