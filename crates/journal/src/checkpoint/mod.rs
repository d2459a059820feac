//! Checkpoint files: a group's state at one log position, stored as content-addressed chunks and a manifest that
//! lists them. Writing the manifest commits the checkpoint atomically.
//!
//! Two checkpoints are kept, in slots that share no file, so corruption of one costs a longer replay but no data. A
//! chunk names its cluster and group but no node: it is identical on every replica and can be fetched from any.
//!
//! May use `disk` and `format`.

mod chunk;
mod contents;
mod find;
mod manifest;
mod slot;

pub use chunk::{
    CHUNK_HEAD_BYTES, ChunkError, chunk_name, file_bytes, open_chunk, read_chunk, write_chunk,
};
pub use contents::{Chunk, Contents};
pub(crate) use find::group_of;
pub use find::{
    CheckpointError, FileDefect, FoundCheckpoint, find, forget, leftovers, list, list_all, remove,
};
pub use manifest::{manifest_name, write_first_manifests, write_manifest};
pub use slot::Slot;
