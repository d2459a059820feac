//! Checkpoints: snapshots of a group's state, stored on disk.
//!
//! Without checkpoints, the log would grow forever and every restart would replay all of it. A
//! checkpoint holds the state of one group as of one log index, so the entries up to that index can
//! eventually be discarded. It plays the role of the snapshot in the Raft paper (section 7), and is
//! also sent to followers that have fallen too far behind.
//!
//! # Chunks and manifests
//!
//! The state is split into *chunks*. Each chunk is stored in its own file, named after the hash of
//! its contents. A *manifest* file records the log position and lists the chunks (see
//! [`Contents`]). A checkpoint is written in three steps:
//!
//! 1. Write the chunks that are not on disk yet ([`SlotFiles::write_chunk`]). A chunk that has not
//!    changed still has the same name, so its file is verified and reused.
//! 2. Atomically replace the manifest ([`SlotFiles::write_manifest`]). This is the commit point. A
//!    crash before it leaves the old checkpoint, and a crash after it leaves the new one.
//! 3. Remove the chunks that the new manifest does not list ([`SlotFiles::leftovers`]).
//!
//! A chunk's payload is the same on every replica of the group. A follower that needs a checkpoint
//! therefore fetches only the chunks it is missing, and verifies each against its hash.
//!
//! # Two slots
//!
//! Each group keeps two checkpoints, in slots A and B, and a new checkpoint replaces the older of
//! the two. The log is retained back to the older checkpoint:
//!
//! ```text
//! index   0            100            200        260
//!         |-------------|==============|==========|      === retained log
//!                     slot A         slot B
//! ```
//!
//! On restart, this group loads slot B and replays entries 201 to 260. If slot B is damaged, it
//! loads slot A and replays entries 101 to 260 instead. The slots never share a chunk file, even if
//! the contents are equal, so one bad sector costs a longer replay but no data. The next checkpoint
//! goes to slot A, after which the entries up to 200 can be released (see
//! [`crate::wal::Wal::release`]).
//!
//! Large values are the exception. They are too expensive to rewrite for every checkpoint, so they
//! are stored in separate chunks that both manifests refer to (see [`ValueFiles`]).
//!
//! At startup, [`find()`] lists the checkpoints of every group and reports the damaged ones.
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
