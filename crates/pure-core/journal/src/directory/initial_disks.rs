//! The file `node.initial`, which records the disks that the other initial members had when this
//! node bootstrapped its cluster.
//!
//! The metadata only records a disk after the first election. Until then, this file is the only
//! evidence that a member with an empty disk may already have voted.

use crate::disk::{Disk, DiskError, DiskOp};
use alloc::collections::BTreeMap;
use base::checksum::crc32c;
use base::codec::{Codec, Writer, decode};
use base::limits::DISK_OP_BYTES_MAX;
use base::{Incarnation, NodeId};
use bytes::Bytes;

/// The name of the file.
pub const FILE: &str = "node.initial";

const MAGIC: &[u8; 8] = b"TRIMINI1";

/// The incarnation of each initial member, other than this node.
pub type InitialDisks = BTreeMap<NodeId, Incarnation>;

/// Returns the operation that writes the file.
#[must_use]
pub fn store(disks: &InitialDisks) -> DiskOp {
    let mut content = MAGIC.to_vec();
    disks.put(&mut content);
    content.put_u32(crc32c(&content));
    DiskOp::Replace { file: FILE.into(), content: content.into() }
}

/// Reads the file. A damaged file is treated like a missing one, because the metadata supersedes it
/// moments after it is written.
pub fn load(disk: &mut dyn Disk) -> Result<InitialDisks, DiskError> {
    if !disk.list()?.iter().any(|(name, _)| name == FILE) {
        return Ok(InitialDisks::new());
    }
    let content = disk.read(FILE, DISK_OP_BYTES_MAX as u64);
    Ok(content.ok().and_then(|it| parse(&it)).unwrap_or_default())
}

fn parse(content: &Bytes) -> Option<InitialDisks> {
    let (bytes, crc) = content.split_last_chunk()?;
    let fields = bytes.strip_prefix(MAGIC).filter(|_| crc32c(bytes) == u32::from_le_bytes(*crc))?;
    decode(&content.slice_ref(fields)).ok()
}
