//! The backup format: a keyspace's whole state at one log position as one file, from which a new cluster can be
//! restored. See docs/internals/formats.md.
//!
//! The file is written and read sequentially, and neither side holds more than one chunk. Like an etcd snapshot, it
//! is padded to a multiple of 512 bytes and ends with the SHA-256 of all preceding bytes, so that etcd's tools can
//! save it too.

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
