//! The snapshot encoding of one version of a key.
//!
//! ```text
//! version   flags u8 | key b, unless SAME | revision v | sub-revision v?
//!           | revision - create v?, version v? | lease i64? | extension b?
//!           | nothing if DELETED; value length v, hash u64 if LARGE; else value b
//! ```
//!
//! Optional fields are omitted if they have their default values: the first change in the revision,
//! the first version of the key, no lease, and no extension.

use crate::store::KeptVersion;
use crate::store::pair::{Fields, Pair};
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Read, Reader, Writer, flag, invalid};
use base::limits::ENTRY_BYTES_MAX;
use bytes::Bytes;
use model::value::{Checksum, ValueHandle};

/// The version has the same key as the previous version in this chunk.
const SAME: u8 = 1;
/// The version has the same key as the last version in the previous chunk.
const CONTINUED: u8 = 2;
const DELETED: u8 = 4;
const SUB_REVISION: u8 = 8;
const CREATED: u8 = 16;
const LEASE: u8 = 32;
const EXTENSION: u8 = 64;
/// The value is stored in a separate value chunk.
const LARGE: u8 = 128;

/// The key that a version belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum VersionKey {
    /// The key of the previous version.
    Same,
    /// The key with which the previous chunk ended.
    Continued(Bytes),
    /// A new key.
    New(Bytes),
}

pub(super) fn write(out: &mut Vec<u8>, kept: &KeptVersion<'_>, opening: bool) {
    let same = !kept.first && !opening;
    let kv = kept.version.metadata();
    let lives = !kept.version.is_deleted();
    let created = lives && (kv.create != kv.modified || kv.version != 1);
    let leased = kv.lease != 0;
    let extended = !kv.extension.is_empty();
    let large = kept.version.large().map(ValueHandle::checksum);
    out.put_u8(
        flag(same, SAME)
            | flag(!kept.first && opening, CONTINUED)
            | flag(!lives, DELETED)
            | flag(kept.sub_revision != 0, SUB_REVISION)
            | flag(created, CREATED)
            | flag(leased, LEASE)
            | flag(extended, EXTENSION)
            | flag(large.is_some(), LARGE),
    );
    if !same {
        out.put_bytes(kv.key);
    }
    out.put_varint(kv.modified.0);
    if kept.sub_revision != 0 {
        out.put_varint(u64::from(kept.sub_revision));
    }
    if created {
        out.put_varint(kv.modified.0 - kv.create.0);
        out.put_varint(kv.version);
    }
    if leased {
        out.put_u64(kv.lease.cast_unsigned());
    }
    if extended {
        out.put_bytes(kv.extension);
    }
    if let Some(Checksum { bytes, hash }) = large {
        out.put_varint(bytes.into());
        out.put_u64(hash);
    } else if lives {
        out.put_bytes(kv.value);
    }
}

/// Reads a version's flags and key.
pub(super) fn read_key(reader: &mut Reader) -> Read<(u8, VersionKey)> {
    let flags = reader.u8()?;
    let version_key = match flags & (SAME | CONTINUED) {
        0 => VersionKey::New(reader.bytes()?),
        SAME => VersionKey::Same,
        CONTINUED => VersionKey::Continued(reader.bytes()?),
        both => return invalid("key version flags", both),
    };
    if flags & DELETED != 0 && flags & (CREATED | LEASE | EXTENSION | LARGE) != 0 {
        return invalid("tombstone flags", flags);
    }
    Ok((flags, version_key))
}

/// Reads the remainder of a version, after its flags and key.
pub(super) fn read(reader: &mut Reader, flags: u8, key: &[u8]) -> Read<Pair> {
    let modified = Revision(reader.varint()?);
    let sub_revision = if flags & SUB_REVISION == 0 { 0 } else { read_sub_revision(reader)? };
    if flags & DELETED != 0 {
        return Ok(Pair::deletion(key, modified, sub_revision));
    }
    let (age, version) = match flags & CREATED {
        0 => (0, 1),
        _ => read_created(reader)?,
    };
    let create = match modified.0.checked_sub(age) {
        Some(create) => Revision(create),
        None => return invalid("key age", age),
    };
    let lease = if flags & LEASE == 0 { 0 } else { read_lease(reader)? };
    let extension = if flags & EXTENSION == 0 { Bytes::new() } else { read_extension(reader)? };
    let extension = &extension[..];
    let fields = Fields { key, create, modified, version, lease, value: &[], extension };
    Ok(match flags & LARGE {
        0 => Pair::new(&Fields { value: &reader.bytes()?, ..fields }, sub_revision),
        // The bytes of a large value are in a later chunk.
        _ => Pair::awaiting(&fields, read_checksum(reader)?, sub_revision),
    })
}

fn read_checksum(reader: &mut Reader) -> Read<Checksum> {
    match reader.varint()? {
        bytes if bytes == 0 || bytes > ENTRY_BYTES_MAX as u64 => invalid("value length", bytes),
        bytes => Ok(Checksum { bytes: bytes as u32, hash: reader.u64()? }),
    }
}

// An optional field must not hold its default value, so that each state has exactly one encoding.

fn read_sub_revision(reader: &mut Reader) -> Read<u32> {
    match reader.varint()? {
        0 => invalid("sub-revision", 0u8),
        sub_revision => {
            u32::try_from(sub_revision).or_else(|_| invalid("sub-revision", sub_revision))
        }
    }
}

fn read_created(reader: &mut Reader) -> Read<(u64, u64)> {
    match (reader.varint()?, reader.varint()?) {
        (0, 1) => invalid("key age", 0u8),
        both => Ok(both),
    }
}

fn read_lease(reader: &mut Reader) -> Read<i64> {
    match reader.u64()? {
        0 => invalid("lease ID", 0u8),
        lease => Ok(lease.cast_signed()),
    }
}

fn read_extension(reader: &mut Reader) -> Read<Bytes> {
    match reader.bytes()? {
        empty if empty.is_empty() => invalid("key extension length", 0u8),
        bytes => Ok(bytes),
    }
}
