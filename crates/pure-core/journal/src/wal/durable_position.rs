//! The durable position file, which records an LSN up to which the log was durable.
//!
//! The watermark in the log itself is stored in the last records, so it disappears if the end of
//! the log is lost. Only a separate file can distinguish such a loss from a torn write.
//!
//! The file holds two copies in separate blocks, which are overwritten alternately. An update
//! therefore needs no free space, and a torn update leaves the previous copy intact.

use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::record::Owner;
use crate::format::reserved::{open, put_owner};
use crate::wal::options::Options;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use base::Lsn;
use base::checksum::crc32c;
use base::codec::Writer;
use bytes::Bytes;

const MAGIC: &[u8; 8] = b"TRIMDUR\0";

/// The size of one copy in bytes.
const COPY_BYTES: usize = 78;

/// The byte offsets of the two copies.
const OFFSETS: [usize; 2] = [0, 4096];

/// Returns the name of a lane's durable position file.
pub(crate) fn file_name(lane: u16) -> String {
    format!("wal-{lane}.durable")
}

/// The state of the durable position file.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DurablePosition {
    /// The latest position that was read from the file or submitted for writing.
    pub(crate) stored: Lsn,
    /// The position that the file should have. A write is due if this is above `stored`.
    pub(crate) wanted: Lsn,
    /// True if the next write overwrites the second copy.
    second: bool,
}

impl DurablePosition {
    /// Reads the file. Returns `None` if it is missing, or has no intact copy that belongs to this
    /// log's owner.
    pub(crate) fn read(disk: &mut dyn Disk, options: &Options) -> Result<Option<Self>, DiskError> {
        let [_, second] = OFFSETS;
        let content = disk.read(&file_name(options.lane), (second + COPY_BYTES) as u64)?;
        let copy = |at| decode(&content, at).filter(|(owner, _)| *owner == options.owner);
        let [first, second] = OFFSETS.map(|at| copy(at).map(|(_, lsn)| lsn));
        Ok(first.max(second).map(|stored| Self { stored, wanted: stored, second: second < first }))
    }

    /// Creates the file with position zero.
    pub(crate) fn create(disk: &mut dyn Disk, options: &Options) -> Result<Self, DiskError> {
        let mut content = Vec::new();
        for at in OFFSETS {
            content.resize(at, 0);
            content.extend(encode(options, Lsn::ZERO));
        }
        disk.sync(DiskOp::Replace { file: file_name(options.lane), content: content.into() })?;
        Ok(Self::default())
    }

    pub(crate) fn is_due(&self) -> bool {
        self.wanted > self.stored
    }

    /// Returns the operation that overwrites the older copy with `wanted`.
    pub(crate) fn write(&mut self, options: &Options) -> DiskOp {
        let [first, second] = OFFSETS;
        let offset = if self.second { second } else { first } as u64;
        self.stored = self.stored.max(self.wanted);
        self.second = !self.second;
        let parts = vec![encode(options, self.stored).into()];
        DiskOp::Write { file: file_name(options.lane), offset, parts }
    }
}

/// Decodes the position from the contents of a file, without checking the owner.
pub(crate) fn position_in(content: &Bytes) -> Option<Lsn> {
    OFFSETS.into_iter().filter_map(|at| decode(content, at)).map(|(_, lsn)| lsn).max()
}

fn encode(options: &Options, durable: Lsn) -> Vec<u8> {
    let mut out = Vec::with_capacity(COPY_BYTES);
    put_owner(MAGIC, &options.owner, &mut out);
    out.put_u16(options.lane);
    out.put_u64(durable.0);
    out.put_u32(crc32c(&out));
    out
}

fn decode(content: &Bytes, at: usize) -> Option<(Owner, Lsn)> {
    let copy = content.slice_ref(content.get(at..at + COPY_BYTES)?);
    let (owner, mut reader) = open(MAGIC, &copy).ok()?;
    let _lane = reader.u16().ok()?;
    Some((owner, Lsn(reader.u64().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryDisk;
    use base::{ClusterId, Incarnation, NodeId};

    #[test]
    fn torn_write_falls_back_to_the_previous_position() {
        let owner = Owner { cluster: ClusterId(1), node: NodeId(2), incarnation: Incarnation(3) };
        let options = Options {
            owner,
            lane: 0,
            segment_bytes: 0,
            must_exist: true,
            keys: Default::default(),
        };
        let read = |disk: &mut MemoryDisk| DurablePosition::read(disk, &options).unwrap();
        let mut disk = MemoryDisk::new();
        assert!(read(&mut disk).is_none());
        DurablePosition::create(&mut disk, &options).unwrap();
        for lsn in 1..=4 {
            let op =
                DurablePosition { wanted: Lsn(lsn), ..read(&mut disk).unwrap() }.write(&options);
            let DiskOp::Write { offset, .. } = op else { panic!("expected an in-place write") };
            disk.sync(op).unwrap();
            assert_eq!(read(&mut disk).unwrap().stored, Lsn(lsn));
            let mut torn = disk.clone();
            assert!(torn.rot(&file_name(0), offset + 70, 1));
            assert_eq!(read(&mut torn).unwrap().stored, Lsn(lsn - 1));
        }
        let other = Options { owner: Owner { incarnation: Incarnation(4), ..owner }, ..options };
        assert!(DurablePosition::read(&mut disk, &other).unwrap().is_none());
    }
}
