//! The format of chunk files: the common file header, followed by the payload.
//!
//! The header identifies the cluster and the group, but not the node that wrote the file. If the
//! payload is encrypted, the header and the chunk ID are authenticated along with it.

use super::contents::Chunk;
use super::slot::SlotFiles;
use crate::disk::DiskOp;
use crate::format::reserved::{FileError, Needs, put_needs, take_needs};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::{content_id, crc32c};
use base::cipher::{KeyId, sealed_bytes};
use base::codec::{CodecError, Reader, Writer};
use base::limits::{CHUNK_BYTES_MAX, DISK_FILE_BYTES_MAX};
use base::{ChunkId, invariant};
use bytes::Bytes;

/// The size of a chunk file's header, in bytes.
pub const CHUNK_HEAD_BYTES: usize = 64;

/// The number of hexadecimal digits of a chunk ID, and of the key ID at its start.
pub(super) const ID_DIGITS: usize = 64;
const KEY_DIGITS: usize = 16;

const _: () = assert!(
    ID_DIGITS == 2 * size_of::<ChunkId>() && KEY_DIGITS == 2 * size_of::<KeyId>(),
    "a file name must have two digits for each byte of an ID"
);

const MAGIC: &[u8; 8] = b"TRIMCHNK";
const CRC_AT: usize = CHUNK_HEAD_BYTES - 4;

const _: () = assert!(
    sealed_bytes(CHUNK_BYTES_MAX) + CHUNK_HEAD_BYTES <= DISK_FILE_BYTES_MAX,
    "a chunk must fit in a single file"
);

/// An error from validating a chunk file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChunkError {
    /// The file is damaged.
    #[error("the chunk is damaged: invalid {what}")]
    Damaged {
        /// The part that failed validation.
        what: &'static str,
    },
    /// The file belongs to another cluster or group.
    #[error(
        "the chunk belongs to another cluster or group: its {what} is {got}, expected {expected}"
    )]
    Foreign {
        /// The field that differs.
        what: &'static str,
        /// The expected value.
        expected: u64,
        /// The value in the file.
        got: u64,
    },
    /// The file was written by a newer release.
    #[error("the chunk was written by a newer version ({what} {got})")]
    Newer {
        /// The name of the unsupported field.
        what: &'static str,
        /// The value of that field.
        got: u64,
    },
}

impl From<CodecError> for ChunkError {
    fn from(_: CodecError) -> Self {
        Self::Damaged { what: "length" }
    }
}

/// Extracts the key ID from the name of a chunk file. The result is meaningless if the chunk is not
/// encrypted.
pub(crate) fn key_of_chunk(name: &str) -> Option<KeyId> {
    let (_, id) = name.rsplit_once('-')?;
    u64::from_str_radix(id.get(..KEY_DIGITS)?, 16).ok().map(KeyId)
}

impl SlotFiles {
    /// Returns the file name of a chunk.
    ///
    /// The name normally contains the chunk ID, which is a hash of the contents. An encrypted chunk
    /// is named after its key ID and a keyed hash instead, so that file names do not reveal which
    /// chunks are equal.
    #[must_use]
    pub fn chunk_name(&self, id: ChunkId) -> String {
        self.name_with(&format!("state-{}-{}-", self.group.0, self.slot.letter()), id)
    }

    pub(super) fn name_with(&self, prefix: &str, mut id: ChunkId) -> String {
        if let Some(key) = self.key.secret() {
            id.0 = key.derive("chunk name", &[prefix.as_bytes(), &id.0].concat());
            id.0.iter_mut().zip(key.id().0.to_be_bytes()).for_each(|(place, byte)| *place = byte);
        }
        format!("{prefix}{id}.chunk")
    }

    /// Returns the operation that writes a chunk. Repeating it is harmless, because a given file
    /// name always has the same payload.
    #[must_use]
    pub fn write_chunk(&self, id: ChunkId, plain: &Bytes) -> DiskOp {
        DiskOp::Replace { file: self.chunk_name(id), content: self.encode_chunk(id, plain) }
    }

    /// Encodes the header of a chunk file.
    pub(super) fn chunk_head(&self, plain_bytes: u32) -> Vec<u8> {
        let mut out = Vec::with_capacity(CHUNK_HEAD_BYTES);
        put_needs(MAGIC, Needs { features: 0, key: self.key.id() }, self.owner.cluster, &mut out);
        out.put_u64(self.group.0);
        out.put_u32(plain_bytes);
        out.put_u32(crc32c(&out));
        out
    }

    pub(super) fn encode_chunk(&self, id: ChunkId, plain: &Bytes) -> Bytes {
        invariant!(
            I38,
            plain.len() <= CHUNK_BYTES_MAX,
            "the chunk is too large: {} bytes",
            plain.len()
        );
        let mut out = self.chunk_head(plain.len() as u32);
        out.reserve_exact(self.payload_bytes(plain.len()));
        match self.key.secret() {
            Some(key) => key.seal(&[&out[..], &id.0].concat(), plain, &mut out),
            None => out.extend_from_slice(plain),
        }
        out.into()
    }

    /// Returns the operation that reads an entire chunk file.
    #[must_use]
    pub fn read_chunk(&self, chunk: &Chunk) -> DiskOp {
        DiskOp::Read {
            file: self.chunk_name(chunk.id),
            offset: 0,
            length: self.file_bytes(chunk) as usize,
        }
    }

    /// Returns the size of a chunk's file in bytes, including the header.
    #[must_use]
    pub fn file_bytes(&self, chunk: &Chunk) -> u64 {
        (CHUNK_HEAD_BYTES + self.payload_bytes(chunk.bytes as usize)) as u64
    }

    fn payload_bytes(&self, plain: usize) -> usize {
        if self.key.secret().is_some() { sealed_bytes(plain) } else { plain }
    }

    /// Verifies a chunk file against the chunk ID and returns the payload. An unencrypted payload
    /// is not copied. Never panics.
    ///
    /// An authentication failure is reported as damage. It cannot be caused by a wrong key, because
    /// the same key has already opened the manifest.
    pub fn open_chunk(&self, chunk: &Chunk, file: &Bytes) -> Result<Bytes, ChunkError> {
        let mut reader = Reader::new(file.clone());
        let head = reader.take(CHUNK_HEAD_BYTES)?;
        self.check_head(chunk, &head)?;
        let payload = reader.rest();
        if payload.len() != self.payload_bytes(chunk.bytes as usize) {
            return Err(ChunkError::Damaged { what: "length" });
        }
        let plain = match self.key.secret() {
            Some(key) => key.open(&[&head[..], &chunk.id.0].concat(), &payload).map(Bytes::from),
            None => Some(payload),
        };
        plain.filter(|it| content_id(it) == chunk.id).ok_or(ChunkError::Damaged { what: "content" })
    }

    fn check_head(&self, chunk: &Chunk, head: &Bytes) -> Result<(), ChunkError> {
        let (fields, crc) = head.split_at_checked(CRC_AT).unwrap_or_default();
        if crc32c(fields).to_le_bytes() != crc {
            return Err(ChunkError::Damaged { what: "head" });
        }
        let mut reader = Reader::new(head.clone());
        if reader.take(MAGIC.len())? != MAGIC[..] {
            return Err(ChunkError::Damaged { what: "magic" });
        }
        let needs = take_needs(&mut reader, 0).map_err(|why| match why {
            FileError::Newer { what, got } => ChunkError::Newer { what, got },
            FileError::Bad(why) => why.into(),
        })?;
        for (what, expected) in [("cluster id", self.owner.cluster.0), ("group", self.group.0)] {
            let got = reader.u64()?;
            if got != expected {
                return Err(ChunkError::Foreign { what, expected, got });
            }
        }
        if needs.key != self.key.id() {
            return Err(ChunkError::Damaged { what: "key" });
        }
        match reader.u32()? == chunk.bytes {
            true => Ok(()),
            false => Err(ChunkError::Damaged { what: "length" }),
        }
    }
}
