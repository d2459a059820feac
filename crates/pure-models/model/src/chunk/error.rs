//! Errors from restoring a snapshot.

use base::codec::CodecError;
use core::fmt;

/// Why a snapshot was rejected. The error is sticky: a restore that rejected one chunk rejects all later ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotError {
    /// The magic number is wrong.
    NotOurs,
    /// The chunk is truncated or fails its checksum.
    Damaged,
    /// A newer build wrote the chunk.
    Format {
        /// The chunk's format.
        got: u8,
    },
    /// The chunk is of a kind that this build does not know.
    Kind {
        /// The chunk's kind.
        got: u8,
    },
    /// A chunk of this kind is not allowed at this position.
    OutOfOrder {
        /// The kind.
        kind: u8,
    },
    /// The snapshot belongs to another keyspace.
    Keyspace {
        /// The snapshot's keyspace.
        got: u64,
    },
    /// A field cannot be decoded.
    Field(CodecError),
    /// The contents are inconsistent.
    Contradiction {
        /// What is wrong.
        what: &'static str,
    },
    /// A chunk is missing or was replaced: the restored state does not have the hash that the head names.
    Incomplete,
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOurs => write!(f, "not a chunk of a keyspace"),
            Self::Damaged => write!(f, "the chunk is damaged"),
            Self::Format { got } => write!(f, "chunk format {got} is not that of this build"),
            Self::Kind { got } => write!(f, "chunk kind {got} is not known to this build"),
            Self::OutOfOrder { kind } => write!(f, "unexpected chunk of kind {kind}"),
            Self::Keyspace { got } => write!(f, "the state belongs to keyspace {got}"),
            Self::Field(why) => write!(f, "invalid chunk: {why}"),
            Self::Contradiction { what } => write!(f, "the state contradicts itself: {what}"),
            Self::Incomplete => write!(f, "a chunk is missing, or belongs to another state"),
        }
    }
}

impl core::error::Error for SnapshotError {}

impl From<CodecError> for SnapshotError {
    fn from(why: CodecError) -> Self {
        Self::Field(why)
    }
}
