//! On-disk storage: the write-ahead log of a lane, its recovery, checkpoints, and the node's identity file.
//!
//! The crate performs no I/O: it emits [`disk::DiskOp`]s and receives their results. The real and the simulated disk
//! perform the same operations.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod buffer;
pub mod checkpoint;
mod cut;
pub mod disk;
pub mod disk_view;
mod durable_position;
mod files;
mod floor;
pub mod history;
pub mod identity;
pub mod lost;
mod lost_tail;
mod maintenance;
pub mod memory;
pub mod names;
mod options;
pub mod record;
pub mod recover;
pub mod reserved;
pub mod segment;
mod segment_index;
pub mod slot;
pub mod wal;
mod window;
