//! Encodes and validates the handshake of a peer connection. See docs/internals/formats.md.
//!
//! An address can be reassigned to a different node or even a different cluster, whose votes and
//! log entries must not be accepted here. Each side therefore starts by sending its cluster ID, its
//! own node ID, the ID of the node it expects to reach, and the protocol versions it supports. Any
//! mismatch causes the connection to be rejected.

use crate::event::Class;
use alloc::vec::Vec;
use base::codec::{Codec, CodecError, Reader, Writer};
use base::{ClusterId, Incarnation, NodeId};
use bytes::Bytes;
use core::fmt;

/// The version of the handshake and frame format. Changing it would break compatibility with the
/// previous release, so new releases add message types instead.
pub const VERSION: u16 = 4;
/// If both sides support this version, they exchange introductions after the hellos.
const VERSION_WITH_INTRODUCTION: u16 = 5;
const VERSION_MIN: u16 = 4;
const MAGIC: [u8; 8] = *b"TRIMPEER";

/// The handshake that each side of a peer connection sends first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The sender's cluster ID, which must match the receiver's.
    pub cluster: ClusterId,
    /// The sender's node ID.
    pub node: NodeId,
    /// The incarnation of the sender's disk.
    pub incarnation: Incarnation,
    /// The node ID of the intended receiver.
    pub to: NodeId,
    /// The class of traffic that the connection carries.
    pub class: Class,
    /// The disk that is registered for the receiver in the dialling node's metadata, if any.
    pub registered: Option<IncarnationTag>,
    /// Whether the sender supports introductions. Release 0.1 does not.
    pub introduces: bool,
}

/// A short fingerprint of an incarnation: its low 23 bits, plus a high bit that is always set. If
/// two tags differ, they belong to different disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IncarnationTag([u8; 3]);

impl From<Incarnation> for IncarnationTag {
    fn from(incarnation: Incarnation) -> Self {
        let [low, middle, high, ..] = incarnation.0.to_le_bytes();
        Self([low, middle, high | 0x80])
    }
}

/// The reason that a handshake was rejected. A rejected handshake has no side effects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HelloError {
    /// The bytes are not a Trimaran handshake.
    BadMagic,
    /// The two sides have no protocol version in common.
    Version {
        /// The oldest version that the peer supports.
        oldest: u16,
        /// The newest version that the peer supports.
        newest: u16,
    },
    /// The peer requires features that this node does not support.
    Features(u64),
    /// The peer encrypts its frames with this cipher and key ID, which this node does not support.
    Cipher(u32),
    /// The peer belongs to a different cluster.
    Cluster(ClusterId),
    /// The handshake names an unexpected node, either as its sender or as its intended receiver.
    WrongNode(NodeId),
    /// The checksum does not match.
    Damaged,
}

impl fmt::Display for HelloError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadMagic => write!(f, "the peer does not speak the Trimaran peer protocol"),
            Self::Version { oldest, newest } => {
                write!(
                    f,
                    "incompatible protocol version: the peer supports versions {oldest} to \
                     {newest}, but this member uses version {VERSION}"
                )
            }
            Self::Features(bits) => write!(f, "the peer requires unsupported features ({bits:#x})"),
            Self::Cipher(id) => write!(f, "the peer uses an unsupported cipher or key ({id:#x})"),
            Self::Cluster(other) => write!(f, "the peer belongs to a different cluster ({other})"),
            Self::WrongNode(other) => {
                write!(f, "unexpected member ID {other} in the peer's handshake")
            }
            Self::Damaged => write!(f, "checksum mismatch in the peer's handshake"),
        }
    }
}

impl core::error::Error for HelloError {}

impl Hello {
    /// The size of an encoded handshake in bytes.
    pub const BYTES: usize = 64;

    /// Encodes the handshake in its wire format.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(Self::BYTES);
        bytes.extend_from_slice(&MAGIC);
        bytes.put_u16(VERSION_MIN);
        bytes.put_u16(if self.introduces { VERSION_WITH_INTRODUCTION } else { VERSION });
        bytes.put_u8(self.class as u8);
        bytes.extend_from_slice(&self.registered.map_or([0; 3], |tag| tag.0));
        bytes.put_u64(0); // required feature bits
        bytes.put_u64(self.cluster.0);
        bytes.put_u64(self.node.0);
        bytes.put_u64(self.incarnation.0);
        bytes.put_u64(self.to.0);
        bytes.put_u32(0); // cipher and key ID: none
        let crc = base::checksum::crc32c(&bytes);
        bytes.put_u32(crc);
        bytes
    }

    /// Decodes a handshake, which must be exactly [`Hello::BYTES`] long.
    pub fn decode(bytes: &[u8]) -> Result<Self, HelloError> {
        let (body, crc) = bytes.split_last_chunk::<4>().ok_or(HelloError::BadMagic)?;
        if bytes.len() != Self::BYTES || !body.starts_with(&MAGIC) {
            return Err(HelloError::BadMagic);
        }
        if base::checksum::crc32c(body) != u32::from_le_bytes(*crc) {
            return Err(HelloError::Damaged);
        }
        let mut reader = Reader::new(Bytes::copy_from_slice(body));
        Self::fields(&mut reader).map_err(|_| HelloError::BadMagic)?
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

    /// Validates the peer's handshake against `own`, the handshake of this node.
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
    fn the_incarnation_tag_has_a_stable_nonzero_encoding() {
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
    fn a_handshake_with_any_bit_flipped_is_rejected() {
        for bit in 0..Hello::BYTES * 8 {
            let mut bytes = hello().encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(Hello::decode(&bytes).is_err(), "bit {bit}");
        }
    }
}
