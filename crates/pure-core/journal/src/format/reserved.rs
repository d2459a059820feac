//! The header that all files have in common.
//!
//! It includes a format version, feature bits and encryption fields. These were reserved from the
//! first release, so that an older release can recognize a file that it cannot read instead of
//! treating it as damaged.

use crate::format::record::Owner;
use alloc::vec::Vec;
use base::ClusterId;
use base::checksum::crc32c;
use base::cipher::KeyId;
use base::codec::{Codec, CodecError, Reader, Writer};
use bytes::Bytes;

/// The format version introduced by release 0.1. Every later release must be able to read it.
const FORMAT: u16 = 4;

/// The ID of the only supported cipher: AES-256-GCM, with keys derived using HMAC-SHA-256.
const CIPHER: u64 = 1;
/// The byte offset of the key ID in the header.
const KEY_AT: usize = 32;
/// The size of the common header in bytes, including the owner.
pub(crate) const OWNER_HEADER_BYTES: usize = 64;

/// The features and the key that are required to read a file.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Needs {
    pub(crate) features: u64,
    pub(crate) key: KeyId,
}

impl Needs {
    /// Returns an error if the file is encrypted. Used for file types that this release never
    /// encrypts.
    pub(crate) const fn require_plain(self) -> Result<(), FileError> {
        match self.key {
            KeyId::PLAIN => Ok(()),
            _ => Err(FileError::Newer { what: "cipher", got: CIPHER }),
        }
    }
}

/// The name and value of a header field that this release does not support.
pub(crate) type Unsupported = (&'static str, u64);

/// Writes the common header up to and including the cluster ID, with no feature bits and no key.
pub fn put_reserved(magic: &[u8; 8], cluster: ClusterId, out: &mut Vec<u8>) {
    put_needs(magic, Needs::default(), cluster, out);
}

/// Writes the common header up to and including the cluster ID.
pub(crate) fn put_needs(magic: &[u8; 8], needs: Needs, cluster: ClusterId, out: &mut Vec<u8>) {
    out.extend_from_slice(magic);
    out.put_u16(FORMAT);
    out.put_u16(FORMAT);
    // Reserved.
    out.put_u32(0);
    out.put_u64(needs.features);
    out.put_u64(if needs.key == KeyId::PLAIN { 0 } else { CIPHER });
    out.put_u64(needs.key.0);
    out.put_u64(cluster.0);
}

/// Reads the fields between the magic number and the cluster ID, for a file type that is never
/// encrypted. Returns the first field that this release does not support, if any.
pub fn take_newer(reader: &mut Reader) -> Result<Option<Unsupported>, CodecError> {
    match take_needs(reader, 0).and_then(Needs::require_plain) {
        Ok(()) => Ok(None),
        Err(FileError::Newer { what, got }) => Ok(Some((what, got))),
        Err(FileError::Bad(why)) => Err(why),
    }
}

/// Reads the fields between the magic number and the cluster ID. `known` is the set of feature bits
/// that the caller supports.
pub(crate) fn take_needs(reader: &mut Reader, known: u64) -> Result<Needs, FileError> {
    reader.u16()?;
    let least_reader = reader.u16()?;
    reader.u32()?;
    let features = reader.u64()?;
    let cipher = reader.u64()?;
    let key = reader.u64()?;
    let newer = [
        ("format", u64::from(least_reader), least_reader != FORMAT),
        ("feature bits", features, features & !known != 0),
        ("cipher", cipher, cipher != 0 && (cipher != CIPHER || key == 0)),
        ("key id", key, cipher == 0 && key != 0),
    ];
    match newer.into_iter().find(|(_, _, is)| *is) {
        Some((what, got, _)) => Err(FileError::Newer { what, got }),
        None => Ok(Needs { features, key: KeyId(key) }),
    }
}

/// Extracts the key ID from the first bytes of a file, without verifying them.
pub(crate) fn key_in(begin: &[u8]) -> Option<KeyId> {
    Some(KeyId(u64::from_le_bytes(*begin.get(KEY_AT..)?.first_chunk()?)))
}

/// Writes the common header, followed by the owner's node ID and incarnation.
pub(crate) fn put_owner(magic: &[u8; 8], owner: &Owner, out: &mut Vec<u8>) {
    put_owner_with(magic, Needs::default(), owner, out);
}

/// Like [`put_owner`], but also writes feature bits and a key ID.
pub(crate) fn put_owner_with(magic: &[u8; 8], needs: Needs, owner: &Owner, out: &mut Vec<u8>) {
    put_needs(magic, needs, owner.cluster, out);
    out.put_u64(owner.node.0);
    out.put_u64(owner.incarnation.0);
}

/// An error from decoding a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileError {
    /// The file is intact, but uses a format that this release does not support.
    Newer {
        /// The name of the unsupported field.
        what: &'static str,
        /// The value of that field.
        got: u64,
    },
    /// The file is malformed or fails its checksum.
    Bad(CodecError),
}

impl From<CodecError> for FileError {
    fn from(why: CodecError) -> Self {
        Self::Bad(why)
    }
}

/// Verifies a file that starts with the header from [`put_owner`] and ends with a checksum. Returns
/// the owner and a reader for the bytes in between. Never panics.
pub(crate) fn open(magic: &[u8; 8], content: &Bytes) -> Result<(Owner, Reader), FileError> {
    let (owner, needs, reader) = open_with(magic, 0, content)?;
    needs.require_plain()?;
    Ok((owner, reader))
}

/// Like [`open`], but the file may be encrypted and may use the feature bits in `known`.
pub(crate) fn open_with(
    magic: &[u8; 8],
    known: u64,
    content: &Bytes,
) -> Result<(Owner, Needs, Reader), FileError> {
    let crc_at = content.len().saturating_sub(4);
    let fields = content.slice(..crc_at);
    let crc = content.get(crc_at..).unwrap_or_default();
    if crc32c(&fields).to_le_bytes() != crc {
        return Err(CodecError::Invalid { what: "checksum", got: content.len() as u64 }.into());
    }
    let mut reader = Reader::new(fields);
    let begins = reader.take(magic.len())?;
    if begins != magic[..] {
        let got = u64::from(begins.first().copied().unwrap_or_default());
        return Err(CodecError::Invalid { what: "magic", got }.into());
    }
    let needs = take_needs(&mut reader, known)?;
    Ok((Owner::take(&mut reader)?, needs, reader))
}
