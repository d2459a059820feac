//! The interface to the disk.
//!
//! All access to a data directory is expressed as a [`DiskOp`] value, which the caller performs and
//! completes with a [`DiskDone`]. The real disk and the simulated disk implement the same small set
//! of operations, so the simulator exercises the same storage code as production.
//!
//! This module does not depend on any other module of the crate.

pub mod view;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::DISK_FILE_BYTES_MAX;
use bytes::Bytes;

/// The name of a placeholder file that reserves the space needed to recover from a full disk. The
/// file is hidden because release 0.1 rejects a directory that contains any other unknown file.
pub const RESERVE_FILE: &str = ".reserve";

/// An operation on a data directory. Files are identified by name only, never by path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskOp {
    /// Lists the names and sizes of the files whose names start with a prefix, sorted by name.
    List {
        /// The prefix. An empty prefix matches all files.
        begins: String,
    },
    /// Queries the size and free space of the file system.
    Measure,
    /// Reads `length` bytes at `offset`. Returns fewer bytes at the end of the file, and no bytes
    /// if the file does not exist.
    Read {
        /// The name of the file.
        file: String,
        /// The byte offset to start reading at.
        offset: u64,
        /// The number of bytes to read, at most [`base::limits::DISK_FILE_BYTES_MAX`].
        length: usize,
    },
    /// Creates a file of `size` zero bytes, replacing any file of that name, and syncs the file and
    /// the directory.
    Create {
        /// The name of the file.
        file: String,
        /// The size of the file in bytes.
        size: u64,
        /// If true, the zeros are actually written, so that later syncs do not have to update file
        /// metadata. If false, the space is only reserved, which halves the amount of data that the
        /// log writes.
        prewritten: bool,
    },
    /// Writes in place at `offset`, then calls `fdatasync`. On completion, all earlier writes to
    /// the file are durable too, including those of other processes. If `parts` is empty, the file
    /// is only synced.
    Write {
        /// The name of the file.
        file: String,
        /// The byte offset to start writing at.
        offset: u64,
        /// The buffers to write, back to back. Their total size is at most
        /// [`base::limits::DISK_OP_BYTES_MAX`].
        parts: Vec<Bytes>,
    },
    /// Replaces a small file atomically (write a temporary file, sync, rename, sync the directory).
    Replace {
        /// The name of the file.
        file: String,
        /// The new contents, at most [`base::limits::DISK_FILE_BYTES_MAX`] bytes.
        content: Bytes,
    },
    /// Creates several small files that do not exist yet, with a single directory sync. Each file
    /// is created atomically. A crash may leave any subset of them, but if the disk is full, none
    /// are created.
    CreateAll {
        /// The name and contents of each file. All of the files are open at the same time.
        files: Vec<(String, Bytes)>,
    },
    /// Durably removes files, with a single directory sync. A crash may leave any subset of them. A
    /// missing file is not an error.
    Remove {
        /// The names of the files.
        files: Vec<String>,
    },
    /// Atomically renames a file, replacing the target if it exists. This does not sync the file's
    /// contents.
    Rename {
        /// The old name.
        from: String,
        /// The new name.
        to: String,
    },
}

impl DiskOp {
    /// The operation that lists all files.
    pub const LIST: Self = Self::List { begins: String::new() };

    /// Returns the operation that removes a single file.
    #[must_use]
    pub fn remove(file: impl Into<String>) -> Self {
        Self::Remove { files: Vec::from([file.into()]) }
    }
}

/// The result of a disk operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskDone {
    /// The file names and sizes returned by `List`.
    Listed(Vec<(String, u64)>),
    /// The bytes returned by `Read`.
    Read(Bytes),
    /// The result of `Measure`, or `None` if the file system does not report its size.
    Measured(Option<DiskUsage>),
    /// Any other operation has completed, and its effect will survive a power loss.
    Synced,
    /// The operation failed. Unless the disk was full ([`DiskError::full`]), the state on disk is
    /// now unknown, so the lane stops and the operation is never retried on the same file
    /// descriptor.
    Failed(DiskError),
}

/// Space usage of the file system that contains the data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskUsage {
    /// The total size in bytes.
    pub size: u64,
    /// The number of bytes still available to this process.
    pub free: u64,
    /// The size of [`RESERVE_FILE`] in bytes, or 0 if it does not exist.
    pub reserve: u64,
}

/// A failed disk operation.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{what}: {why}")]
pub struct DiskError {
    /// A human-readable description of the operation and the file.
    pub what: String,
    /// The operating system's error message.
    pub why: String,
    /// True if there was not enough space to create or rename a file. In that case nothing has
    /// changed, and the operation can be retried. Never set for a `Write`.
    pub full: bool,
}

/// Synchronous access to a data directory, used during recovery. A running node hands its
/// operations to the driver instead.
///
/// The previous process may have left data in the page cache that never reached the disk. An
/// implementation for a real directory must therefore sync the directory first, and bypass the page
/// cache where the operating system allows it.
pub trait Disk {
    /// Performs `op` and returns its result.
    fn perform(&mut self, op: DiskOp) -> DiskDone;

    /// Returns the names and sizes of all files, sorted by name.
    fn list(&mut self) -> Result<Vec<(String, u64)>, DiskError> {
        match self.perform(DiskOp::LIST) {
            DiskDone::Listed(files) => Ok(files),
            other => Err(into_error("list", "", other)),
        }
    }

    /// Reads the first `length` bytes of `file`, or the whole file if it is shorter.
    fn read(&mut self, file: &str, length: u64) -> Result<Bytes, DiskError> {
        self.read_from(file, 0, usize::try_from(length).unwrap_or(usize::MAX))
    }

    /// Like [`Self::read`], starting at `offset`.
    fn read_from(&mut self, file: &str, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        let mut parts = Vec::new();
        let mut read = 0;
        while read < length {
            let offset = offset + read as u64;
            let left = length - read;
            let length = left.min(DISK_FILE_BYTES_MAX);
            match self.perform(DiskOp::Read { file: file.into(), offset, length }) {
                DiskDone::Read(bytes) if bytes.is_empty() => break,
                DiskDone::Read(bytes) => {
                    read += bytes.len();
                    parts.push(bytes);
                }
                other => return Err(into_error("read", file, other)),
            }
        }
        // Most reads take a single operation, in which case the bytes do not need to be copied.
        Ok(if parts.len() > 1 { parts.concat().into() } else { parts.pop().unwrap_or_default() })
    }

    /// Performs an operation that modifies the disk, and waits until it is durable.
    fn sync(&mut self, op: DiskOp) -> Result<(), DiskError> {
        match self.perform(op) {
            DiskDone::Synced => Ok(()),
            other => Err(into_error("write", "", other)),
        }
    }
}

fn into_error(verb: &str, file: &str, done: DiskDone) -> DiskError {
    match done {
        DiskDone::Failed(error) => error,
        _ => DiskError {
            what: format!("{verb} {file}"),
            why: "the disk returned an unexpected result".into(),
            full: false,
        },
    }
}
