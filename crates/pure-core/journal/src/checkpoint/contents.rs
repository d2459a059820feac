//! The description of a checkpoint: its position in the log and the chunks that it consists of.

use alloc::vec::Vec;
use base::checksum::content_id;
use base::codec::{Codec, CodecError, Fixed, Format, Reader, Writer};
use base::limits::{CHUNK_BYTES_MAX, CHUNKS_MAX};
use base::{Ballot, ChunkId, GroupId, Index};
use bytes::Bytes;

const FORMAT: u16 = 3;
/// The encoded size of one entry in the chunk list.
const LISTED_BYTES: usize = 36;

/// A reference to a chunk, as stored in a manifest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Chunk {
    /// The hash of the payload.
    pub id: ChunkId,
    /// The size of the payload in bytes.
    pub bytes: u32,
}

impl Chunk {
    /// Computes the ID and size of the chunk with the given payload.
    #[must_use]
    pub fn of(plain: &[u8]) -> Self {
        Self { id: content_id(plain), bytes: u32::try_from(plain.len()).unwrap_or(u32::MAX) }
    }
}

/// The description of a checkpoint.
///
/// All replicas of a group produce the same description for the same log index, except that they
/// may store large values in different chunks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Contents {
    /// The group whose state the checkpoint holds.
    pub group: GroupId,
    /// The index of the last entry that was applied to the state.
    pub index: Index,
    /// The ballot of the entry at `index`.
    pub ballot: Ballot,
    /// The log time of the entry at `index`.
    pub log_time: u64,
    /// The chunks that make up the state, in order. `chunks` and `values` together have at most
    /// [`CHUNKS_MAX`] elements.
    pub chunks: Vec<Chunk>,
    /// The chunks that hold large values. They are shared by both slots; see [`super::ValueFiles`].
    pub values: Vec<Chunk>,
    /// The group's data model, as numbered by the `any-model` crate, or 0 for the metadata group.
    pub service: u8,
    /// The group's consensus protocol, as numbered by the `consensus` crate.
    pub protocol: u8,
    /// The group's membership as of `index`, in the same encoding as a membership entry. Empty if
    /// it was not recorded.
    pub members: Bytes,
}

impl Contents {
    /// Returns the canonical encoding, used in both manifests and messages.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out =
            Vec::with_capacity(64 + (self.chunks.len() + self.values.len()) * LISTED_BYTES);
        out.put_u16(FORMAT);
        out.put_u64(self.group.0);
        out.put_u64(self.index.0);
        Fixed::put(&self.ballot, &mut out);
        out.put_u64(self.log_time);
        self.chunks.put(&mut out);
        out.put_u8(self.service);
        out.put_u8(self.protocol);
        out.put_bytes(&self.members);
        if !self.values.is_empty() {
            self.values.put(&mut out);
        }
        out.into()
    }

    /// Decodes a description. Never panics, and never allocates more than the size of the input
    /// justifies.
    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let format = reader.u16()?;
        reject("format of contents", u64::from(format), format != FORMAT)?;
        let group = GroupId(reader.u64()?);
        let index = Index(reader.u64()?);
        let ballot = Fixed::take(&mut reader)?;
        let log_time = reader.u64()?;
        let chunks = take_list(&mut reader, CHUNKS_MAX)?;
        let service = reader.u8()?;
        let protocol = reader.u8()?;
        let members = reader.bytes()?;
        let has_values = reader.left() > 0;
        let values = if has_values {
            take_list(&mut reader, CHUNKS_MAX - chunks.len())?
        } else {
            Vec::new()
        };
        reject("count of chunks of values", 0, has_values && values.is_empty())?;
        reader.finish()?;
        Ok(Self { group, index, ballot, log_time, chunks, values, service, protocol, members })
    }

    /// Returns an error if [`Contents::decode`] would reject the encoding of this value.
    pub fn check(&self) -> Result<(), CodecError> {
        Self::decode(self.encode()).map(drop)
    }

    /// Returns the hash of the encoded description. Two checkpoints with the same ID are identical.
    #[must_use]
    pub fn id(&self) -> ChunkId {
        content_id(&self.encode())
    }

    /// Returns the total payload size of `values`, in bytes.
    #[must_use]
    pub fn value_bytes(&self) -> u64 {
        self.values.iter().map(|chunk| u64::from(chunk.bytes)).sum()
    }

    /// Returns the total payload size of `chunks`, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum()
    }
}

base::record!(Chunk { id, bytes });

fn take_list(reader: &mut Reader, count_max: usize) -> Result<Vec<Chunk>, CodecError> {
    let count = reader.varint()?;
    reject("count of chunks", count, count > count_max as u64)?;
    let wanted = count as usize * LISTED_BYTES;
    if wanted > reader.left() {
        return Err(CodecError::Short { wanted, left: reader.left() });
    }
    (0..count).map(|_| listed(reader)).collect()
}

fn listed(reader: &mut Reader) -> Result<Chunk, CodecError> {
    let chunk = Chunk::take(reader)?;
    reject("chunk length", chunk.bytes.into(), chunk.bytes as usize > CHUNK_BYTES_MAX)?;
    Ok(chunk)
}

fn reject(what: &'static str, got: u64, bad: bool) -> Result<(), CodecError> {
    if bad { Err(CodecError::Invalid { what, got }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;
    use proptest::prelude::*;

    fn contents() -> Contents {
        let plain = [Bytes::from("one"), Bytes::from(vec![2; 3000])];
        let chunk = |plain: &Bytes| Chunk { id: content_id(plain), bytes: plain.len() as u32 };
        Contents {
            group: GroupId(1),
            index: Index(42),
            ballot: Ballot::new(5, NodeId(3)),
            log_time: 77,
            chunks: plain.iter().map(chunk).collect(),
            values: Vec::new(),
            service: 1,
            protocol: 1,
            members: Bytes::new(),
        }
    }

    #[test]
    fn contents_round_trip_and_their_id_depends_on_the_fields() {
        let contents = contents();
        assert_eq!(Contents::decode(contents.encode()), Ok(contents.clone()));
        assert_eq!((contents.bytes(), contents.id()), (3003, contents.clone().id()));
        let other = Contents { log_time: 78, ..contents.clone() };
        assert_ne!(other.id(), contents.id());
        let named = Contents { protocol: 2, members: Bytes::from("n1 n2 n3"), ..contents };
        assert_eq!(Contents::decode(named.encode()), Ok(named.clone()));
        for cut in 0..named.encode().len() {
            assert!(Contents::decode(named.encode().slice(..cut)).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn truncated_contents_and_trailing_bytes_are_rejected() {
        let whole = contents().encode();
        for cut in 0..whole.len() {
            assert!(Contents::decode(whole.slice(..cut)).is_err(), "cut at {cut}");
        }
        assert!(Contents::decode([&whole[..], &[0]].concat().into()).is_err());
        let with_values = Contents { values: contents().chunks, ..contents() };
        assert_eq!(Contents::decode(with_values.encode()), Ok(with_values.clone()));
        let longer = [&with_values.encode()[..], &[0]].concat();
        assert_eq!(Contents::decode(longer.into()), Err(CodecError::Trailing { left: 1 }));
    }

    #[test]
    fn chunk_count_larger_than_the_input_is_rejected() {
        let mut bytes = contents().encode()[..42].to_vec();
        bytes.put_varint(CHUNKS_MAX as u64);
        let short = CodecError::Short { wanted: CHUNKS_MAX * LISTED_BYTES, left: 0 };
        assert_eq!(Contents::decode(bytes.clone().into()), Err(short));
        bytes.truncate(42);
        bytes.put_varint(1 << 60);
        let invalid = CodecError::Invalid { what: "count of chunks", got: 1 << 60 };
        assert_eq!(Contents::decode(bytes.into()), Err(invalid));
    }

    #[test]
    fn oversized_chunk_length_is_rejected() {
        let mut contents = contents();
        contents.chunks[1].bytes = CHUNK_BYTES_MAX as u32 + 1;
        let got = CHUNK_BYTES_MAX as u64 + 1;
        let invalid = CodecError::Invalid { what: "chunk length", got };
        assert_eq!(Contents::decode(contents.encode()), Err(invalid));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_rejected_or_round_trip(mut bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Contents::decode(bytes.clone().into());
            if let Some(format) = bytes.get_mut(..2) {
                format.copy_from_slice(&FORMAT.to_le_bytes());
                if let Ok(contents) = Contents::decode(bytes.clone().into()) {
                    prop_assert_eq!(contents.encode(), bytes);
                }
            }
        }
    }
}
