//! Executes [`DiskOp`]s against a data directory.

use crate::directory::{Directory, NewDirectory};
use crate::error::DirectoryError;
use crate::platform::is_unlinked;
use base::limits::DISK_FILE_BYTES_MAX;
use bytes::Bytes;
use journal::disk::{Disk, DiskDone, DiskError, DiskOp};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::{Errno, pwritev};
use std::fs::File;
use std::io::{self, IoSlice, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The maximum number of slices in a vectored write on Linux and macOS.
const PARTS_MAX: usize = 1024;

/// The size of each write when zero-filling a file.
///
/// The kernel caches a file in blocks as large as the writes that created them. The cost of every
/// later append and sync is proportional to the size of the block it touches, and `write_bytes` in
/// proc(5) counts the whole block too.
const ZEROS_BYTES: usize = 16 << 10;

/// The minimum number of zero bytes to write between syncs.
///
/// Syncing often keeps log syncs fast, since they have to wait for all earlier writes to the disk.
/// If a sync takes longer than [`SLOW_SYNC`], the interval is increased, because creating a segment
/// would otherwise take minutes.
const ZEROS_PER_SYNC_MIN: u64 = 256 << 10;
const SLOW_SYNC: Duration = Duration::from_millis(5);

/// A data directory on a real disk, locked by this process.
#[derive(Debug)]
pub struct RealDisk {
    directory: Arc<Directory>,
    /// The most recently written file. It is kept open because the log appends to the same file for
    /// a long time. No other files are kept open, since a deleted file takes up space until it is
    /// closed.
    written: Option<WrittenFile>,
    /// The first write error, which causes all later operations to fail. The kernel may have
    /// discarded the dirty pages, so retrying the sync would falsely report success. Read errors
    /// and running out of space while creating a file are not recorded, because they leave the disk
    /// unchanged.
    failed: Option<DiskError>,
}

/// A file that is kept open between writes.
#[derive(Debug)]
struct WrittenFile {
    name: String,
    file: File,
    /// True if the file had a nonzero link count when it was opened. Some file systems always
    /// report zero.
    has_link_count: bool,
}

impl RealDisk {
    /// Opens and locks the data directory at `path`, creating it if necessary.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        Directory::open(path).map(Arc::new).map(Self::of)
    }

    /// Returns a disk for a directory that is being populated by a restore.
    pub fn of_new(new: &NewDirectory) -> Self {
        Self::of(new.directory())
    }

    const fn of(directory: Arc<Directory>) -> Self {
        Self { directory, written: None, failed: None }
    }

    /// Returns another handle to the same data directory, for use by another thread.
    pub fn new_handle(&self) -> Self {
        Self::of(Arc::clone(&self.directory))
    }

    fn attempt(&mut self, op: &DiskOp) -> io::Result<DiskDone> {
        match op {
            DiskOp::List { begins } => self.directory.list(begins).map(DiskDone::Listed),
            DiskOp::Measure => Ok(DiskDone::Measured(self.directory.usage())),
            DiskOp::Read { file, offset, length } => match self.directory.open_file(file) {
                Ok(file) => read(&file, *offset, *length).map(DiskDone::Read),
                Err(why) if why.kind() == io::ErrorKind::NotFound => {
                    Ok(DiskDone::Read(Bytes::new()))
                }
                Err(why) => Err(why),
            },
            DiskOp::Create { file, size, prewritten: true } => {
                self.create_atomically(file, |new| write_zeros(new, *size))
            }
            DiskOp::Create { file, size, prewritten: false } => {
                self.create_atomically(file, |new| reserve(new, *size))
            }
            DiskOp::Write { file, offset, parts } => self.write(file, *offset, parts),
            DiskOp::Replace { file, content } => {
                self.create_atomically(file, |mut new| new.write_all(content))
            }
            DiskOp::CreateAll { files } => {
                self.directory.create_all(files).map(|()| DiskDone::Synced)
            }
            DiskOp::Remove { files } => {
                files.iter().for_each(|file| self.close(file));
                self.directory.remove(files).map(|()| DiskDone::Synced)
            }
            DiskOp::Rename { from, to } => {
                self.close(from);
                self.close(to);
                self.directory.rename(from, to).map(|()| DiskDone::Synced)
            }
        }
    }

    /// Closes the cached file if it has the given name. Must be called before that file is replaced
    /// or removed.
    fn close(&mut self, name: &str) {
        self.written.take_if(|it| it.name == name);
    }

    fn write(&mut self, name: &str, offset: u64, parts: &[Bytes]) -> io::Result<DiskDone> {
        if parts.is_empty() && self.written.as_ref().is_none_or(|it| it.name != name) {
            // Don't cache the file, since another handle may replace it before this one writes to
            // it.
            return self.directory.open_file(name)?.sync_data().map(|()| DiskDone::Synced);
        }
        let WrittenFile { file, has_link_count, .. } = match &self.written {
            Some(written) if written.name == name => written,
            _ => {
                let file = self.directory.open_file(name)?;
                let has_link_count = !is_unlinked(&file);
                &*self.written.insert(WrittenFile { name: name.into(), file, has_link_count })
            }
        };
        let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        write_all_at(file, offset, &mut slices)?;
        file.sync_data()?;
        // Syncing an unlinked file succeeds, but its data would be gone after a restart.
        if *has_link_count && is_unlinked(file) {
            return Err(io::Error::other("the file was deleted or replaced while it was open"));
        }
        Ok(DiskDone::Synced)
    }

    fn create_atomically(
        &mut self,
        name: &str,
        fill: impl FnOnce(&File) -> io::Result<()>,
    ) -> io::Result<DiskDone> {
        self.close(name);
        self.directory.create_atomically(name, fill)?;
        Ok(DiskDone::Synced)
    }
}

impl Disk for RealDisk {
    fn perform(&mut self, op: DiskOp) -> DiskDone {
        if let Some(error) = &self.failed {
            return DiskDone::Failed(error.clone());
        }
        self.attempt(&op).unwrap_or_else(|why| {
            let full = creates_entries(&op) && is_full(&why);
            let error = DiskError { what: describe(&op), why: why.to_string(), full };
            if !full && !matches!(op, DiskOp::List { .. } | DiskOp::Read { .. }) {
                self.failed = Some(error.clone());
            }
            DiskDone::Failed(error)
        })
    }
}

/// Returns true if the operation has no effect when it fails before its final sync. An error from
/// that final sync is never reported as a full disk.
const fn creates_entries(op: &DiskOp) -> bool {
    matches!(
        op,
        DiskOp::Create { .. }
            | DiskOp::CreateAll { .. }
            | DiskOp::Replace { .. }
            | DiskOp::Rename { .. }
    )
}

fn is_full(why: &io::Error) -> bool {
    matches!(Errno::from_io_error(why), Some(Errno::NOSPC | Errno::DQUOT))
}

fn read(mut file: &File, offset: u64, length: usize) -> io::Result<Bytes> {
    let length = length.min(DISK_FILE_BYTES_MAX);
    let mut bytes = Vec::with_capacity(length);
    file.seek(SeekFrom::Start(offset))?;
    file.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

/// Writes all parts in order, retrying after short writes.
fn write_all_at(file: &File, mut at: u64, mut parts: &mut [IoSlice<'_>]) -> io::Result<()> {
    IoSlice::advance_slices(&mut parts, 0);
    while !parts.is_empty() {
        let some = parts.get(..PARTS_MAX).unwrap_or(parts);
        match pwritev(file, some, at) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                at += count as u64;
                IoSlice::advance_slices(&mut parts, count);
            }
            Err(Errno::INTR) => {}
            Err(why) => return Err(why.into()),
        }
    }
    Ok(())
}

/// Allocates space that reads as zeros. Falls back to writing zeros if the file system does not
/// support `fallocate`.
fn reserve(file: &File, size: u64) -> io::Result<()> {
    // The first two are the same error on Linux, but not on macOS.
    let unsupported = [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS, Errno::INVAL, Errno::INTR];
    match fallocate(file, FallocateFlags::empty(), 0, size) {
        Err(why) if unsupported.contains(&why) => write_zeros(file, size),
        other => Ok(other?),
    }
}

/// Fills a file by writing zeros. If the space were only allocated, every later sync would have to
/// write file system metadata as well.
fn write_zeros(mut file: &File, size: u64) -> io::Result<()> {
    let zeros = vec![0; ZEROS_BYTES];
    let mut left = size;
    let mut unsynced = 0;
    let mut bytes_per_sync = ZEROS_PER_SYNC_MIN;
    while left > 0 {
        if unsynced >= bytes_per_sync {
            let began = Instant::now();
            file.sync_data()?;
            let is_slow = began.elapsed() > SLOW_SYNC;
            bytes_per_sync =
                ZEROS_PER_SYNC_MIN.max(if is_slow { unsynced * 4 } else { unsynced / 4 });
            unsynced = 0;
        }
        let count = left.min(zeros.len() as u64);
        file.write_all(zeros.get(..count as usize).unwrap_or(&zeros))?;
        left -= count;
        unsynced += count;
    }
    Ok(())
}

fn describe(op: &DiskOp) -> String {
    match op {
        DiskOp::List { .. } => "list the data directory".into(),
        DiskOp::Measure => "get the disk usage".into(),
        DiskOp::Read { file, offset, .. } => format!("read {file} at offset {offset}"),
        DiskOp::Create { file, size, .. } => format!("create {file} ({size} bytes)"),
        DiskOp::Write { file, offset, .. } => format!("write {file} at offset {offset}"),
        DiskOp::Replace { file, .. } => format!("replace {file}"),
        DiskOp::CreateAll { files } => match files.as_slice() {
            [(file, _)] => format!("create {file}"),
            _ => format!("create {} files", files.len()),
        },
        DiskOp::Remove { files } => format!("remove {}", files.join(", ")),
        DiskOp::Rename { from, to } => format!("rename {from} to {to}"),
    }
}
