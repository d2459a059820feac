//! Reads a segment file through a sliding window. A segment is often larger than the node's state,
//! and recovery should not need much more memory than normal operation does.

use crate::disk::{Disk, DiskError};
use crate::format::record::TRAILER_BYTES;
use crate::format::record::{ORIGIN_BYTES, stored_bytes};
use alloc::string::String;
use base::limits::{DISK_OP_BYTES_MAX, ENTRY_BYTES_MAX};
use bytes::Bytes;

const _: () = assert!(
    stored_bytes(ORIGIN_BYTES + ENTRY_BYTES_MAX + TRAILER_BYTES) <= DISK_OP_BYTES_MAX,
    "the largest record must fit in a single write"
);

const WINDOW_BYTES: usize = 2 * DISK_OP_BYTES_MAX;

const SCAN_BYTES: usize = 1 << 20;

/// A reader that keeps a window of a file in memory.
pub(crate) struct WindowReader<'a> {
    pub(super) disk: &'a mut dyn Disk,
    pub(crate) file: String,
    /// The offset at which the file or the requested range ends.
    end: usize,
    /// The file offset at which the window starts.
    start: usize,
    bytes: Bytes,
}

impl<'a> WindowReader<'a> {
    /// Creates a reader for the first `size` bytes of a file.
    pub(crate) fn new(disk: &'a mut dyn Disk, file: &str, size: u64) -> Self {
        let end = usize::try_from(size).unwrap_or(usize::MAX);
        Self { disk, file: file.into(), end, start: 0, bytes: Bytes::new() }
    }

    /// Returns the contents from `offset` on. The result covers at least the largest possible
    /// write, or else the rest of the file.
    pub(crate) fn from(&mut self, offset: usize) -> Result<Bytes, DiskError> {
        let read = self.start + self.bytes.len();
        if offset < self.start || offset >= self.reach().min(read) {
            self.read(offset, WINDOW_BYTES)?;
        }
        Ok(self.rest(offset))
    }

    /// Returns the part of the current window from `offset` on, without reading from the disk. The
    /// result may be empty.
    pub(crate) fn rest(&self, offset: usize) -> Bytes {
        let within = offset.checked_sub(self.start).filter(|at| *at <= self.bytes.len());
        within.map_or_else(Bytes::new, |at| self.bytes.slice(at..))
    }

    /// Reads a smaller window, which may end in the middle of the first record. Scanning a file
    /// this way reads most bytes only once and keeps them in the CPU cache.
    pub(crate) fn read_some(&mut self, offset: usize) -> Result<Bytes, DiskError> {
        self.read(offset, SCAN_BYTES).map(|()| self.rest(offset))
    }

    fn read(&mut self, offset: usize, length: usize) -> Result<(), DiskError> {
        let length = self.end.saturating_sub(offset).min(length);
        self.bytes = self.disk.read_from(&self.file, offset as u64, length)?;
        self.start = offset;
        if self.bytes.len() < length {
            self.end = offset + self.bytes.len();
        }
        Ok(())
    }

    /// Returns the offset before which every write that starts in the window also ends in it, or at
    /// the end of the file.
    pub(crate) fn reach(&self) -> usize {
        let read = self.start + self.bytes.len();
        if read >= self.end { self.end } else { (read + 1).saturating_sub(DISK_OP_BYTES_MAX) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::DiskOp;
    use crate::memory::MemoryDisk;

    #[test]
    fn window_covers_a_maximum_size_record_at_any_offset() {
        let mut disk = MemoryDisk::new();
        let size = WINDOW_BYTES * 2 + 77;
        let file = String::from("f");
        disk.sync(DiskOp::Create { file: file.clone(), size: size as u64, prewritten: true })
            .expect("failed to create the file");
        let parts = vec![Bytes::from_static(b"end")];
        let offset = size as u64 - 3;
        disk.sync(DiskOp::Write { file: file.clone(), offset, parts })
            .expect("failed to write the file");
        let mut stretches = WindowReader::new(&mut disk, &file, size as u64 + 9);
        for offset in (0..size).step_by(100_003).chain([size - 3, size - 4, 8, size]) {
            let rest = stretches.from(offset).expect("failed to read the file");
            assert!(rest.len() >= DISK_OP_BYTES_MAX.min(size - offset), "at {offset}");
            assert!(rest.len() <= WINDOW_BYTES && (stretches.reach() > offset || offset == size));
            assert_eq!(rest.ends_with(b"end"), offset + rest.len() == size && offset + 3 <= size);
        }
    }
}
