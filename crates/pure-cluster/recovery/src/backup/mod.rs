//! Defines the backup format. A backup is a single file that contains the entire state of a
//! keyspace at one log position, and can be used to restore a new cluster. See
//! docs/internals/formats.md.
//!
//! The file is written and read sequentially, with at most one chunk in memory at a time. Like an
//! etcd snapshot, it is padded to a multiple of 512 bytes and ends with the SHA-256 of all
//! preceding bytes, so the etcd tools can also save it.

mod archive;
mod error;
mod head;
mod layout;
mod read;
mod upload;
mod write;

pub use archive::{DIRECTORY, ShardOf, end, missing, read_end, read_missing, shards};
pub use error::BackupError;
pub use head::Head;
pub use read::{Found, Reading, Totals};
pub use upload::ShardUpload;
pub use write::{Encoder, Writing};

#[cfg(test)]
mod tests;
