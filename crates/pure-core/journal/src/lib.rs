//! On-disk storage for a node: the write-ahead log, crash recovery, checkpoints and the identity of
//! the data directory.
//!
//! Consensus protocols assume stable storage: once a replica has voted or acknowledged an entry, it
//! must never forget that it did. Real disks provide less than that. A power loss can leave a write
//! half finished, and a sector that was synced long ago can go bad. This crate builds stable
//! storage on top of such disks, and detects when the disk has lost data.
//!
//! # Terms
//!
//! - A *group* is one consensus group. A node has a replica of the metadata group and of any number
//!   of shards.
//! - A *lane* is a set of groups that are driven by one thread. They share a single write-ahead
//!   log, so that one sync makes the writes of all of them durable.
//! - A *record* is the unit of that log. It holds a log entry, a vote or a truncation of one group.
//! - An *LSN* (log sequence number) is the position of a record in the lane's log. It is unrelated
//!   to the *index* of an entry, which is a position in the log of one group.
//! - An *incarnation* identifies one lifetime of a disk or replica. A wiped disk gets a new
//!   incarnation, so its old files can be recognized.
//! - An *era* is a number in each record that is reserved for numbering the sections of a group's
//!   log. It is currently always 1, even after a membership change.
//!
//! # The data directory
//!
//! ```text
//! node.id                      the cluster and the node that own the directory
//! node.keys                    the data keys, if the directory is encrypted
//! wal-0-0000000000000007.seg   a log segment of lane 0
//! wal-0-0000000000000008.seg   the next segment
//! wal-0.floor                  where the log starts, and the votes before that point
//! wal-0.durable                an LSN up to which the log is known to be durable
//! state-1-a.manifest           the checkpoint of group 1 in slot A
//! state-1-a-<hash>.chunk       one chunk of that checkpoint
//! state-1-b.manifest           the checkpoint of group 1 in slot B
//! ```
//!
//! # Where to start reading
//!
//! 1. [`wal`] describes the write path. Records are batched, written and synced, and every record
//!    states how much of the log was already durable when it was written.
//! 2. [`mod@recover`] describes what happens after a restart. Recovery replays the log up to the
//!    first unreadable record, and uses those statements to classify it. A record that was never
//!    known to be durable is a *torn write* and is discarded. A record that was known to be durable
//!    is *damaged*.
//! 3. [`quarantine`] describes what happens to a damaged log. The node quarantines it, stops
//!    voting, and is repaired from its peers.
//! 4. [`checkpoint`] describes how the state of a group is saved, so that old log segments can be
//!    deleted.
//!
//! [`record`] and [`segment`] define the on-disk format of the log. [`identity`] and [`keys`] cover
//! the files that are read before the log is opened.
//!
//! # No I/O
//!
//! This crate never touches a file itself. It describes each operation as a [`disk::DiskOp`], and
//! the caller performs it and reports the result. The server uses a real file system, while tests
//! and the simulator use [`memory::MemoryDisk`], which can lose power in the middle of any
//! operation.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod checkpoint;
mod directory;
pub mod disk;
mod format;
pub mod memory;
pub mod recover;
pub mod wal;

pub use directory::{identity, initial_disks, keys, names, quarantine, survey};
pub use disk::view as disk_view;
pub use format::{keyring, record, reserved, segment, slot};
pub use recover::history;
