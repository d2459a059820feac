//! Errors from reading a backup.

use base::codec::CodecError;
use core::fmt;

/// Why the input is not a valid backup. Nothing that was read from it may be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupError {
    /// The file has the wrong magic number.
    NotOurs,
    /// An older or newer build wrote it.
    OtherVersion {
        /// The name of the unsupported field.
        what: &'static str,
        /// Its value.
        got: u64,
    },
    /// The file is truncated.
    Short,
    /// The file has trailing bytes.
    Long,
    /// The file is corrupt.
    Damaged {
        /// The part that failed validation.
        what: &'static str,
    },
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOurs => write!(f, "this is no snapshot of Trimaran or of etcd"),
            Self::OtherVersion { what, got } => {
                write!(f, "another version of Trimaran wrote it ({what} {got}); use that version")
            }
            Self::Short => write!(f, "it ends too early; make or copy it again"),
            Self::Long => write!(f, "it goes on behind its end; make or copy it again"),
            Self::Damaged { what } => {
                write!(f, "it is damaged: its {what} does not fit; use another copy")
            }
        }
    }
}

impl core::error::Error for BackupError {}

impl From<CodecError> for BackupError {
    fn from(_: CodecError) -> Self {
        Self::Short
    }
}
