//! The format of manifest files: the common file header, followed by the checkpoint's description,
//! which may be encrypted.

use super::contents::Contents;
use super::slot::{Slot, SlotFiles};
use crate::disk::DiskOp;
use crate::format::keyring::{DataKey, Keyring};
use crate::format::record::Owner;
use crate::format::reserved::{FileError, Needs, OWNER_HEADER_BYTES, open_with, put_owner_with};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::crc32c;
use base::cipher::KeyId;
use base::codec::{Reader, Writer};
use base::limits::DISK_FILE_BYTES_MAX;
use base::{GroupId, Index, invariant};
use bytes::Bytes;

const MAGIC: &[u8; 8] = b"TRIMCKPT";
/// Feature bit: the manifest stores [`SlotFiles::installed`] before the description.
const FEATURE_INSTALLED: u64 = 1;

/// Returns the file name of the manifest for a group and slot.
#[must_use]
pub fn manifest_name(group: GroupId, slot: Slot) -> String {
    format!("state-{}-{}.manifest", group.0, slot.letter())
}

/// Parses the name of a manifest file and returns its group and slot.
pub(crate) fn manifest_of(name: &str) -> Option<(GroupId, Slot)> {
    let (group, _) = name.strip_prefix("state-")?.strip_suffix(".manifest")?.split_once('-')?;
    let group = GroupId(group.parse().ok()?);
    let slot = Slot::ALL.into_iter().find(|slot| manifest_name(group, *slot) == name)?;
    Some((group, slot))
}

impl SlotFiles {
    /// Returns the operation that commits a checkpoint, replacing the previous checkpoint in the
    /// slot. All chunks must already be durable, and `contents` must pass [`Contents::check`].
    #[must_use]
    pub fn write_manifest(&self, contents: &Contents) -> DiskOp {
        let content = encode(&self.owner, &self.key, self.installed, contents);
        DiskOp::Replace { file: manifest_name(self.group, self.slot), content }
    }
}

/// Returns the operation that writes the initial checkpoints of new replicas to slot A. These
/// checkpoints have no chunks.
#[must_use]
pub fn write_first_manifests(owner: &Owner, key: &DataKey, all: &[Contents]) -> DiskOp {
    let file = |it: &Contents| (manifest_name(it.group, Slot::A), encode(owner, key, None, it));
    DiskOp::CreateAll { files: all.iter().map(file).collect() }
}

fn encode(owner: &Owner, key: &DataKey, installed: Option<Index>, contents: &Contents) -> Bytes {
    invariant!(I38, contents.check().is_ok(), "{:?}", contents.check());
    let mut features = 0;
    let mut plain = Vec::new();
    if let Some(installed) = installed {
        invariant!(I220, installed <= contents.index, "{installed} is after {}", contents.index);
        features = FEATURE_INSTALLED;
        plain.put_u64(installed.0);
    }
    plain.extend_from_slice(&contents.encode());
    let mut out = Vec::new();
    put_owner_with(MAGIC, Needs { features, key: key.id() }, owner, &mut out);
    match key.secret() {
        Some(key) => key.seal(&out.clone(), &plain, &mut out),
        None => out.extend_from_slice(&plain),
    }
    out.put_u32(crc32c(&out));
    invariant!(I38, out.len() <= DISK_FILE_BYTES_MAX, "{} chunks", contents.chunks.len());
    out.into()
}

/// The result of opening a manifest whose checksum is valid.
pub(crate) enum Manifest {
    Readable {
        key: DataKey,
        installed: Option<Index>,
        contents: Contents,
    },
    /// The manifest is encrypted with a key that is not in the keyring.
    UnknownKey(KeyId),
    /// The manifest failed authentication.
    Forged,
}

/// Decodes a manifest file. Never panics.
pub(crate) fn decode(content: &Bytes, keys: &Keyring) -> Result<(Owner, Manifest), FileError> {
    let (owner, Needs { features, key: id }, mut reader) =
        open_with(MAGIC, FEATURE_INSTALLED, content)?;
    let Some(key) = keys.find(id) else { return Ok((owner, Manifest::UnknownKey(id))) };
    let header = content.get(..OWNER_HEADER_BYTES).unwrap_or_default();
    let plain = match key.secret() {
        Some(key) => key.open(header, &reader.rest()).map(Bytes::from),
        None => Some(reader.rest()),
    };
    let Some(mut plain) = plain.map(Reader::new) else { return Ok((owner, Manifest::Forged)) };
    let installed =
        if features & FEATURE_INSTALLED == 0 { None } else { Some(Index(plain.u64()?)) };
    let contents = Contents::decode(plain.rest())?;
    Ok((owner, Manifest::Readable { key: key.clone(), installed, contents }))
}
