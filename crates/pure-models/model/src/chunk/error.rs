//! Errors from restoring a snapshot.

use base::codec::CodecError;
use core::fmt;

/// The reason why a snapshot was rejected. Errors are sticky: once a restore has rejected a chunk,
/// it rejects all later chunks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotError {
    /// The magic number is wrong.
    NotOurs,
    /// The chunk is truncated or fails its checksum.
    Damaged,
    /// The chunk was written by a newer version.
    Format {
        /// The chunk's format version.
        got: u8,
    },
    /// The chunk kind is not supported by this version.
    Kind {
        /// The chunk's kind.
        got: u8,
    },
    /// A chunk of this kind is not allowed at this position.
    OutOfOrder {
        /// The chunk's kind.
        kind: u8,
    },
    /// The snapshot belongs to a different keyspace.
    Keyspace {
        /// The keyspace ID found in the snapshot.
        got: u64,
    },
    /// A field cannot be decoded.
    Field(CodecError),
    /// The contents are inconsistent.
    Contradiction {
        /// A description of the inconsistency.
        what: &'static str,
    },
    /// The restored state does not match the hash in the head chunk, so a chunk is missing or was
    /// replaced.
    Incomplete,
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOurs => write!(f, "not a keyspace snapshot chunk"),
            Self::Damaged => write!(f, "the chunk is damaged"),
            Self::Format { got } => {
                write!(f, "chunk format {got} is not supported by this version")
            }
            Self::Kind { got } => write!(f, "chunk kind {got} is not supported by this version"),
            Self::OutOfOrder { kind } => write!(f, "unexpected chunk of kind {kind}"),
            Self::Keyspace { got } => {
                write!(f, "the snapshot belongs to a different keyspace (ID {got})")
            }
            Self::Field(why) => write!(f, "invalid chunk: {why}"),
            Self::Contradiction { what } => write!(f, "the snapshot is inconsistent: {what}"),
            Self::Incomplete => write!(f, "a chunk is missing or belongs to a different snapshot"),
        }
    }
}

impl core::error::Error for SnapshotError {}

impl From<CodecError> for SnapshotError {
    fn from(why: CodecError) -> Self {
        Self::Field(why)
    }
}
