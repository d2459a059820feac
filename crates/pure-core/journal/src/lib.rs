//! On-disk storage: the write-ahead log of a lane, its recovery, checkpoints, and the node's identity file.
//!
//! The crate performs no I/O: it emits [`disk::DiskOp`]s and receives their results. The real and the simulated disk
//! perform the same operations.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod checkpoint;
mod directory;
pub mod disk;
mod format;
pub mod memory;
pub mod recover;
pub mod wal;

pub use directory::{identity, keys, lost, names, survey};
pub use disk::view as disk_view;
pub use format::{keyring, record, reserved, segment, slot};
pub use recover::history;
