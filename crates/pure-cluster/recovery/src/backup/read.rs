//! Decodes and verifies a backup as a stream. Every byte is verified twice: by a check on the part
//! that contains it, and by the final SHA-256.

use super::error::BackupError;
use super::head::{HEAD_BYTES, Head};
use super::layout::{LISTED_BYTES, TOTALS_BYTES, padding};
use super::write::contents;
use base::ChunkId;
use base::checksum::content_id;
use base::checksum::{Digest, SHA256_BYTES, Sha256};
use base::codec::Reader;
use base::limits::{CHUNK_BYTES_MAX, CHUNKS_MAX};
use bytes::Bytes;
use journal::checkpoint::{Chunk, Contents};

/// An incremental backup decoder. The caller passes [`Self::wants`] bytes at a time to
/// [`Self::take`].
#[derive(Debug, Default)]
pub struct Reading {
    stage: ReadStage,
    sum: Sha256,
    read: u64,
    /// The list of chunks read so far.
    contents: Option<Contents>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum ReadStage {
    #[default]
    Head,
    /// The length of the next chunk, or zero after the last chunk.
    Length,
    /// The ID and payload of a chunk with this length.
    Chunk(u32),
    Totals,
    Padding(Totals),
    Sum(Totals),
    Done,
    Error(BackupError),
}

/// A decoded part of a backup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Found {
    /// The header, which comes first.
    Head(Head),
    /// The next chunk, in canonical order.
    Chunk(Bytes),
    /// The end of the backup. The file is valid if there is no trailing data.
    End(Totals),
}

/// The totals at the end of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Totals {
    /// The number of chunks.
    pub chunks: u64,
    /// The total size of the chunks, in bytes.
    pub bytes: u64,
    /// The ID of the checkpoint that the chunks form. It is the same on every replica.
    pub id: ChunkId,
    /// The SHA-256 of all preceding bytes in the file.
    pub sum: [u8; SHA256_BYTES],
}

impl Reading {
    /// Creates a reader at the start of a backup.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of bytes to pass to [`Self::take`] next, or zero if there is nothing more
    /// to read.
    #[must_use]
    pub const fn wants(&self) -> usize {
        match self.stage {
            ReadStage::Head => HEAD_BYTES,
            ReadStage::Length => 4,
            ReadStage::Chunk(bytes) => LISTED_BYTES - 4 + bytes as usize,
            ReadStage::Totals => TOTALS_BYTES,
            ReadStage::Padding(_) => padding(self.read),
            ReadStage::Sum(_) => SHA256_BYTES,
            ReadStage::Done | ReadStage::Error(_) => 0,
        }
    }

    /// Consumes the number of bytes given by [`Self::wants`]. Passing fewer bytes signals the end
    /// of the file. After an error, every later call returns the same error. Never panics.
    pub fn take(&mut self, bytes: &Bytes) -> Result<Option<Found>, BackupError> {
        let taken = self.try_take(bytes);
        if let Err(why) = taken {
            self.stage = ReadStage::Error(why);
        }
        taken
    }

    fn try_take(&mut self, bytes: &Bytes) -> Result<Option<Found>, BackupError> {
        match self.stage {
            // Identify the file type before checking the length.
            ReadStage::Head => drop(Head::decode(bytes)?),
            ReadStage::Done if !bytes.is_empty() => return Err(BackupError::Long),
            ReadStage::Done => return Ok(None),
            ReadStage::Error(why) => return Err(why),
            _ => {}
        }
        if bytes.len() != self.wants() {
            let short = bytes.len() < self.wants();
            return Err(if short { BackupError::Short } else { BackupError::Long });
        }
        if !matches!(self.stage, ReadStage::Sum(_)) {
            self.sum.update(bytes);
        }
        self.read += bytes.len() as u64;
        let (stage, found) = self.next(bytes)?;
        self.stage = stage;
        Ok(found)
    }

    fn next(&mut self, bytes: &Bytes) -> Result<(ReadStage, Option<Found>), BackupError> {
        let mut reader = Reader::new(bytes.clone());
        Ok(match self.stage {
            ReadStage::Head => {
                let head = Head::decode(bytes)?;
                self.contents = Some(contents(&head));
                (ReadStage::Length, Some(Found::Head(head)))
            }
            ReadStage::Length => match reader.u32()? {
                0 => (ReadStage::Totals, None),
                length => (ReadStage::Chunk(self.check_length(length)?), None),
            },
            ReadStage::Chunk(bytes) => {
                let id = chunk_id(&mut reader)?;
                let plain = reader.rest();
                check(content_id(&plain) == id, "chunk checksum")?;
                if let Some(contents) = &mut self.contents {
                    contents.chunks.push(Chunk { id, bytes });
                }
                (ReadStage::Length, Some(Found::Chunk(plain)))
            }
            ReadStage::Totals => (ReadStage::Padding(self.totals(reader)?), None),
            ReadStage::Padding(totals) => {
                check(bytes.iter().all(|byte| *byte == 0), "padding")?;
                (ReadStage::Sum(totals), None)
            }
            ReadStage::Sum(totals) => {
                let sum: [u8; SHA256_BYTES] = core::mem::take(&mut self.sum).finalize().into();
                check(bytes[..] == sum, "SHA-256")?;
                (ReadStage::Done, Some(Found::End(Totals { sum, ..totals })))
            }
            ReadStage::Done | ReadStage::Error(_) => (self.stage, None),
        })
    }

    /// Validates a chunk length before the caller is asked to read that many bytes.
    fn check_length(&self, length: u32) -> Result<u32, BackupError> {
        let chunks = self.contents.as_ref().map_or(0, |contents| contents.chunks.len());
        check(length as usize <= CHUNK_BYTES_MAX, "chunk length")?;
        check(chunks < CHUNKS_MAX, "chunk count")?;
        Ok(length)
    }

    fn totals(&self, mut reader: Reader) -> Result<Totals, BackupError> {
        let chunks = reader.u64()?;
        let bytes = reader.u64()?;
        let id = chunk_id(&mut reader)?;
        let good = self.contents.as_ref().is_some_and(|contents| {
            let count = contents.chunks.len() as u64;
            (count, contents.bytes(), contents.id()) == (chunks, bytes, id)
        });
        check(good, "chunk list")?;
        Ok(Totals { chunks, bytes, id, sum: [0; SHA256_BYTES] })
    }
}

fn chunk_id(reader: &mut Reader) -> Result<ChunkId, BackupError> {
    let mut id = [0; 32];
    id.copy_from_slice(&reader.take(32)?);
    Ok(ChunkId(id))
}

fn check(good: bool, what: &'static str) -> Result<(), BackupError> {
    if good { Ok(()) } else { Err(BackupError::Damaged { what }) }
}
