//! Encodes and checks the handshake of a peer connection. See docs/internals/formats.md.
//!
//! An address can pass to another node or another cluster, whose votes and entries must not count here. So each side
//! first names its cluster, itself, the node that it expects and the versions that it speaks, and a mismatch refuses
//! the connection.

use crate::event::Class;
use alloc::vec::Vec;
use base::codec::{Codec, CodecError, Reader, Writer};
use base::{ClusterId, Incarnation, NodeId};
use bytes::Bytes;
use core::fmt;

/// The version of the handshake and the frames. A release keeps it, or it cannot talk to the previous one: it adds
/// kinds of messages instead.
pub const VERSION: u16 = 4;
/// If both sides speak this version, each sends an introduction after the two hellos.
const VERSION_WITH_INTRODUCTION: u16 = 5;
const VERSION_MIN: u16 = 4;
const MAGIC: [u8; 8] = *b"TRIMPEER";

/// The handshake that each side of a peer connection sends first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The cluster both must belong to.
    pub cluster: ClusterId,
    /// The sender.
    pub node: NodeId,
    /// The incarnation of the sender's disk.
    pub incarnation: Incarnation,
    /// The intended receiver.
    pub to: NodeId,
    /// What the connection is for.
    pub class: Class,
    /// The disk that the dialling side's metadata has registered for the receiver.
    pub registered: Option<IncarnationTag>,
    /// Whether the sender can exchange introductions. Release 0.1 cannot.
    pub introduces: bool,
}

/// The low 23 bits of an incarnation and a set bit above them. Different tags prove different disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IncarnationTag([u8; 3]);

impl From<Incarnation> for IncarnationTag {
    fn from(incarnation: Incarnation) -> Self {
        let [low, middle, high, ..] = incarnation.0.to_le_bytes();
        Self([low, middle, high | 0x80])
    }
}

/// Why a connection is refused. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HelloError {
    /// The bytes are not a handshake.
    NotOurs,
    /// The other side speaks only versions that are not understood here.
    Version {
        /// The oldest version it understands.
        oldest: u16,
        /// The newest.
        newest: u16,
    },
    /// The other side requires features that are not known here.
    Features(u64),
    /// The other side encrypts its frames, with this cipher and key.
    Cipher(u32),
    /// The other side belongs to another cluster.
    Cluster(ClusterId),
    /// The other side meant to connect to another node.
    WrongNode(NodeId),
    /// The checksum does not match.
    Damaged,
}

impl fmt::Display for HelloError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOurs => write!(f, "not a trimaran peer connection"),
            Self::Version { oldest, newest } => {
                write!(f, "the peer speaks versions {oldest} to {newest}, this node {VERSION}")
            }
            Self::Features(bits) => write!(f, "the peer requires unknown features {bits:#x}"),
            Self::Cipher(id) => write!(f, "the peer uses the unknown cipher and key {id:#x}"),
            Self::Cluster(other) => write!(f, "the peer belongs to the cluster {other}"),
            Self::WrongNode(other) => write!(f, "the peer looks for the node {other}"),
            Self::Damaged => write!(f, "the handshake is damaged"),
        }
    }
}

impl core::error::Error for HelloError {}

impl Hello {
    /// The length of a handshake.
    pub const BYTES: usize = 64;

    /// The bytes on the wire.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(Self::BYTES);
        bytes.extend_from_slice(&MAGIC);
        bytes.put_u16(VERSION_MIN);
        bytes.put_u16(if self.introduces { VERSION_WITH_INTRODUCTION } else { VERSION });
        bytes.put_u8(self.class as u8);
        bytes.extend_from_slice(&self.registered.map_or([0; 3], |tag| tag.0));
        bytes.put_u64(0); // feature bits that the other side must know
        bytes.put_u64(self.cluster.0);
        bytes.put_u64(self.node.0);
        bytes.put_u64(self.incarnation.0);
        bytes.put_u64(self.to.0);
        bytes.put_u32(0); // cipher and key id: none
        let crc = base::checksum::crc32c(&bytes);
        bytes.put_u32(crc);
        bytes
    }

    /// Reads a handshake of [`Hello::BYTES`] bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, HelloError> {
        let (body, crc) = bytes.split_last_chunk::<4>().ok_or(HelloError::NotOurs)?;
        if bytes.len() != Self::BYTES || !body.starts_with(&MAGIC) {
            return Err(HelloError::NotOurs);
        }
        if base::checksum::crc32c(body) != u32::from_le_bytes(*crc) {
            return Err(HelloError::Damaged);
        }
        let mut reader = Reader::new(Bytes::copy_from_slice(body));
        Self::fields(&mut reader).map_err(|_| HelloError::NotOurs)?
    }

    fn fields(reader: &mut Reader) -> Result<Result<Self, HelloError>, CodecError> {
        reader.take(MAGIC.len())?;
        let oldest = reader.u16()?;
        let newest = reader.u16()?;
        if oldest > VERSION || newest < VERSION_MIN {
            return Ok(Err(HelloError::Version { oldest, newest }));
        }
        let class = Class::take(reader)?;
        let tag = [reader.u8()?, reader.u8()?, reader.u8()?];
        let features = reader.u64()?;
        if features != 0 {
            return Ok(Err(HelloError::Features(features)));
        }
        let hello = Self {
            cluster: ClusterId(reader.u64()?),
            node: NodeId(reader.u64()?),
            incarnation: Incarnation(reader.u64()?),
            to: NodeId(reader.u64()?),
            class,
            registered: (tag != [0; 3]).then_some(IncarnationTag(tag)),
            introduces: newest >= VERSION_WITH_INTRODUCTION,
        };
        let cipher = reader.u32()?;
        Ok(if cipher == 0 { Ok(hello) } else { Err(HelloError::Cipher(cipher)) })
    }

    /// Checks the peer's handshake against this node's `own`.
    pub fn check(&self, own: &Self) -> Result<(), HelloError> {
        if self.cluster != own.cluster {
            return Err(HelloError::Cluster(self.cluster));
        }
        if self.to != own.node {
            return Err(HelloError::WrongNode(self.to));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello() -> Hello {
        Hello {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: Incarnation(9),
            to: NodeId(2),
            class: Class::Bulk,
            registered: None,
            introduces: false,
        }
    }

    #[test]
    fn a_handshake_round_trips_and_a_wrong_cluster_or_node_is_rejected() {
        let bytes = hello().encode();
        assert_eq!(bytes.len(), Hello::BYTES);
        assert_eq!(Hello::decode(&bytes), Ok(hello()));
        let own = Hello { node: NodeId(2), to: NodeId(1), ..hello() };
        assert_eq!(hello().check(&own), Ok(()));
        let foreign = Hello { cluster: ClusterId(8), ..own };
        assert_eq!(hello().check(&foreign), Err(HelloError::Cluster(ClusterId(7))));
        let other = Hello { node: NodeId(3), ..own };
        assert_eq!(hello().check(&other), Err(HelloError::WrongNode(NodeId(2))));
    }

    #[test]
    fn the_registered_disk_has_fixed_bytes_that_are_never_all_zero() {
        for (incarnation, tag) in [(0x0403_0201, [1, 2, 0x83]), (1 << 24, [0, 0, 0x80])] {
            let hello = Hello { registered: Some(Incarnation(incarnation).into()), ..hello() };
            assert_eq!(hello.encode()[13..16], tag);
            assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
        }
    }

    #[test]
    fn the_golden_handshake_is_unchanged() {
        crate::fixtures::assert_unchanged("handshake", &[hello().encode()]);
    }

    #[test]
    fn a_handshake_with_an_unknown_cipher_is_rejected() {
        let mut bytes = hello().encode();
        bytes[Hello::BYTES - 8] = 7;
        let crc = base::checksum::crc32c(&bytes[..Hello::BYTES - 4]);
        bytes[Hello::BYTES - 4..].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(Hello::decode(&bytes), Err(HelloError::Cipher(7)));
    }

    #[test]
    fn every_flipped_bit_of_a_handshake_is_refused() {
        for bit in 0..Hello::BYTES * 8 {
            let mut bytes = hello().encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(Hello::decode(&bytes).is_err(), "bit {bit}");
        }
    }
}
