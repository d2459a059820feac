//! The manifest file format: the common file header, then the checkpoint's contents.

use super::contents::Contents;
use super::slot::Slot;
use crate::disk::DiskOp;
use crate::format::record::Owner;
use crate::format::reserved::{FileError, open, put_owner};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::crc32c;
use base::codec::Writer;
use base::limits::DISK_FILE_BYTES_MAX;
use base::{GroupId, invariant};
use bytes::Bytes;

const MAGIC: &[u8; 8] = b"TRIMCKPT";

/// The name of a manifest's file.
#[must_use]
pub fn manifest_name(group: GroupId, slot: Slot) -> String {
    format!("state-{}-{}.manifest", group.0, slot.letter())
}

/// The group and the slot of the manifest that has this name, if it is one.
pub(super) fn manifest_of(name: &str) -> Option<(GroupId, Slot)> {
    let (group, _) = name.strip_prefix("state-")?.strip_suffix(".manifest")?.split_once('-')?;
    let group = GroupId(group.parse().ok()?);
    let slot = Slot::ALL.into_iter().find(|slot| manifest_name(group, *slot) == name)?;
    Some((group, slot))
}

/// Returns the operation that commits a checkpoint, replacing the previous one in the slot. All its chunks must
/// already be durable, and the contents must pass [`Contents::check`].
#[must_use]
pub fn write_manifest(owner: &Owner, slot: Slot, contents: &Contents) -> DiskOp {
    let (file, content) = manifest_file(owner, slot, contents);
    DiskOp::Replace { file, content }
}

/// Returns the operation that writes the first checkpoints of new replicas to slot A. They have no chunks.
#[must_use]
pub fn write_first_manifests(owner: &Owner, all: &[Contents]) -> DiskOp {
    DiskOp::CreateAll { files: all.iter().map(|it| manifest_file(owner, Slot::A, it)).collect() }
}

fn manifest_file(owner: &Owner, slot: Slot, contents: &Contents) -> (String, Bytes) {
    invariant!(I38, contents.check().is_ok(), "{:?}", contents.check());
    let mut out = Vec::new();
    put_owner(MAGIC, owner, &mut out);
    out.extend_from_slice(&contents.encode());
    out.put_u32(crc32c(&out));
    invariant!(I38, out.len() <= DISK_FILE_BYTES_MAX, "{} chunks", contents.chunks.len());
    (manifest_name(contents.group, slot), out.into())
}

/// Decodes a manifest file. Never panics.
pub(super) fn decode(content: &Bytes) -> Result<(Owner, Contents), FileError> {
    let (owner, mut reader) = open(MAGIC, content)?;
    Ok((owner, Contents::decode(reader.rest())?))
}
