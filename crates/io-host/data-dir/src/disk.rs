//! Performs [`DiskOp`]s in a data directory.

use crate::directory::{Directory, NewDirectory};
use crate::error::DirectoryError;
use base::limits::DISK_FILE_BYTES_MAX;
use bytes::Bytes;
use journal::disk::{Disk, DiskDone, DiskError, DiskOp};
use rustix::fs::{AtFlags, FallocateFlags, StatxFlags, fallocate, statx};
use rustix::io::{Errno, pwritev};
use std::fs::File;
use std::io::{self, IoSlice, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Linux's limit on the slices in one vectored write.
const PARTS_MAX: usize = 1024;

/// The size of one write of zeros. The kernel caches a file in pieces as large as its writes, and every later append and
/// sync takes time in proportion to the piece that it touches. `write_bytes` of proc(5) also counts that whole piece.
const ZEROS_BYTES: usize = 16 << 10;

/// Zeros are synced after so many bytes, because a sync of the log waits for all that the disk was given before it. Where that
/// takes longer than [`SLOW_SYNC`], they are synced less often, or a segment would take minutes.
const ZEROS_PER_SYNC_MIN: u64 = 256 << 10;
const SLOW_SYNC: Duration = Duration::from_millis(5);

/// A data directory on a real disk, locked by this process.
#[derive(Debug)]
pub struct RealDisk {
    directory: Arc<Directory>,
    /// The last file written stays open, because the log appends to one file for a long time. No other does: a
    /// removed file occupies space until it is closed.
    written: Option<WrittenFile>,
    /// The first write failure, which fails all later operations: the kernel may have discarded the dirty pages, and
    /// a second sync would report success. Read errors and a lack of space for a new file do not count, because they
    /// change nothing.
    failed: Option<DiskError>,
}

/// A file that stays open between writes.
#[derive(Debug)]
struct WrittenFile {
    name: String,
    file: File,
    /// Whether it had a name when it was opened. Some file systems count none.
    counts_names: bool,
}

impl RealDisk {
    /// The data directory at `path`; it is made if it is not there.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        Directory::open(path).map(Arc::new).map(Self::of)
    }

    /// The disk of a directory that a restore fills.
    pub fn of_new(new: &NewDirectory) -> Self {
        Self::of(new.directory())
    }

    const fn of(directory: Arc<Directory>) -> Self {
        Self { directory, written: None, failed: None }
    }

    /// Another handle to the same data directory, for another thread.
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

    /// Closes the cached file if it has this name, which is about to be replaced or removed.
    fn close(&mut self, name: &str) {
        self.written.take_if(|it| it.name == name);
    }

    fn write(&mut self, name: &str, offset: u64, parts: &[Bytes]) -> io::Result<DiskDone> {
        if parts.is_empty() && self.written.as_ref().is_none_or(|it| it.name != name) {
            // It does not stay open: another handle may replace it before this one writes to it.
            return self.directory.open_file(name)?.sync_data().map(|()| DiskDone::Synced);
        }
        let WrittenFile { file, counts_names, .. } = match &self.written {
            Some(written) if written.name == name => written,
            _ => {
                let file = self.directory.open_file(name)?;
                let counts_names = !has_no_name(&file);
                &*self.written.insert(WrittenFile { name: name.into(), file, counts_names })
            }
        };
        let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        write_all_at(file, offset, &mut slices)?;
        file.sync_data()?;
        // The sync of such a file succeeds, although no later start can read it.
        if *counts_names && has_no_name(file) {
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
            let full = makes_names(&op) && is_full(&why);
            let error = DiskError { what: describe(&op), why: why.to_string(), full };
            if !full && !matches!(op, DiskOp::List { .. } | DiskOp::Read { .. }) {
                self.failed = Some(error.clone());
            }
            DiskDone::Failed(error)
        })
    }
}

/// Whether the operation has no effect if it fails before its final sync. An error from that sync is never reported
/// as a full disk.
const fn makes_names(op: &DiskOp) -> bool {
    matches!(
        op,
        DiskOp::Create { .. }
            | DiskOp::CreateAll { .. }
            | DiskOp::Replace { .. }
            | DiskOp::Rename { .. }
    )
}

/// Whether the file system says that no directory has this file. Unlike `fstat`, this asks for no timestamps, which would
/// make the next write update the inode.
fn has_no_name(file: &File) -> bool {
    let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
    statx(file, c"", flags, StatxFlags::NLINK).is_ok_and(|it| it.stx_nlink == 0)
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

/// Writes all parts in order, continuing after short writes.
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

/// Reserves space that reads as zeros. Not every file system can.
fn reserve(file: &File, size: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), 0, size) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::INTR) => {
            write_zeros(file, size)
        }
        other => Ok(other?),
    }
}

/// Zeros that are really written: space that is only reserved would make every
/// later sync write metadata too.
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
        DiskOp::Measure => "measure the disk".into(),
        DiskOp::Read { file, offset, .. } => format!("read {file} at {offset}"),
        DiskOp::Create { file, size, .. } => format!("create {file} of {size} bytes"),
        DiskOp::Write { file, offset, .. } => format!("write {file} at {offset}"),
        DiskOp::Replace { file, .. } => format!("replace {file}"),
        DiskOp::CreateAll { files } => match files.as_slice() {
            [(file, _)] => format!("create {file}"),
            _ => format!("create {} files", files.len()),
        },
        DiskOp::Remove { files } => format!("remove {}", files.join(", ")),
        DiskOp::Rename { from, to } => format!("rename {from} to {to}"),
    }
}
