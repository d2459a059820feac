//! Disk operations as data. The real and the simulated disk implement the same few operations, and all access to a
//! data directory goes through them.
//!
//! This folder uses no other.

pub mod view;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::DISK_FILE_BYTES_MAX;
use bytes::Bytes;

/// Holds space for the work that frees a full disk, and has no content. It is hidden, because release 0.1 refuses a directory
/// with any other file that it does not know.
pub const RESERVE_FILE: &str = ".reserve";

/// One operation inside a data directory. Names are plain file names, no paths.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskOp {
    /// Lists the names and sizes of the files with a name prefix, sorted by name.
    List {
        /// The prefix; empty for all files.
        begins: String,
    },
    /// Asks the file system how much space it has.
    Measure,
    /// Reads `length` bytes at `offset`: fewer at the end of the file, none if the file does not exist.
    Read {
        /// The file.
        file: String,
        /// Where to begin.
        offset: u64,
        /// How many bytes, at most [`base::limits::DISK_FILE_BYTES_MAX`].
        length: usize,
    },
    /// Creates a file of `size` zero bytes, replacing any file of that name, and syncs the file and the directory.
    Create {
        /// The file.
        file: String,
        /// Its size in bytes.
        size: u64,
        /// Whether the zeros are really written, so that later syncs change no file metadata. Otherwise the space is
        /// only reserved, which halves the bytes that a log writes.
        prewritten: bool,
    },
    /// Writes in place at `offset`, then calls `fdatasync`. On completion, everything that any process has written to
    /// the file is durable. With no parts, it only syncs.
    Write {
        /// The file.
        file: String,
        /// Where to begin.
        offset: u64,
        /// What to write, at most [`base::limits::DISK_OP_BYTES_MAX`] in all; the parts follow
        /// each other.
        parts: Vec<Bytes>,
    },
    /// Replaces a small file atomically (write a temporary file, sync, rename, sync the directory).
    Replace {
        /// The file.
        file: String,
        /// Its whole content, at most [`base::limits::DISK_FILE_BYTES_MAX`].
        content: Bytes,
    },
    /// Creates small files that do not exist yet, each atomically, with one directory sync. A crash may leave any
    /// subset; a full disk leaves none.
    CreateAll {
        /// The names and whole contents. All are open at the same time.
        files: Vec<(String, Bytes)>,
    },
    /// Removes files durably, with one directory sync; a crash may leave any subset. A missing file is not an error.
    Remove {
        /// The files.
        files: Vec<String>,
    },
    /// Renames a file atomically, replacing the target. It does not make unsynced content durable.
    Rename {
        /// The old name.
        from: String,
        /// The new name.
        to: String,
    },
}

impl DiskOp {
    /// The names and sizes of all files.
    pub const LIST: Self = Self::List { begins: String::new() };

    /// Removes one file.
    #[must_use]
    pub fn remove(file: impl Into<String>) -> Self {
        Self::Remove { files: Vec::from([file.into()]) }
    }
}

/// The result of a disk operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskDone {
    /// What `List` found.
    Listed(Vec<(String, u64)>),
    /// What `Read` found.
    Read(Bytes),
    /// What `Measure` found; `None` if the file system does not report its size.
    Measured(Option<DiskUsage>),
    /// Any other operation is done and survives a power loss.
    Synced,
    /// The operation failed. Unless the disk was full ([`DiskError::full`]), the state on disk is unknown: the
    /// operation is never retried on the same descriptor, and the lane stops.
    Failed(DiskError),
}

/// The space of the file system that has the data directory, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskUsage {
    /// Its size.
    pub size: u64,
    /// What this process may still use.
    pub free: u64,
    /// The size of the node's reserve ([`RESERVE_FILE`]); 0 if there is none.
    pub reserve: u64,
}

/// A failed disk operation.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{what}: {why}")]
pub struct DiskError {
    /// The operation and its file, in human-readable form.
    pub what: String,
    /// The operating system's error message.
    pub why: String,
    /// There was no space to create or rename a file. Nothing has changed, and the operation may be retried. Never
    /// set for a `Write`.
    pub full: bool,
}

/// Synchronous access to a data directory, as used by recovery. A running node writes through the driver instead.
///
/// An implementation for a real directory must sync the directory first and bypass the page cache where the system
/// allows it: the previous process may have left data in memory that is not on disk.
pub trait Disk {
    /// Performs `op` and returns its result.
    fn perform(&mut self, op: DiskOp) -> DiskDone;

    /// The names and sizes of all files, in the order of their names.
    fn list(&mut self) -> Result<Vec<(String, u64)>, DiskError> {
        match self.perform(DiskOp::LIST) {
            DiskDone::Listed(files) => Ok(files),
            other => Err(into_error("list", "", other)),
        }
    }

    /// The first `length` bytes of `file`, or fewer if it ends before.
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
        // Most reads are one operation, whose bytes need not be copied.
        Ok(if parts.len() > 1 { parts.concat().into() } else { parts.pop().unwrap_or_default() })
    }

    /// Performs an operation that ends in a sync.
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
            why: "the disk answered something else".into(),
            full: false,
        },
    }
}
