//! Errors from reading a backup.

use base::codec::CodecError;

/// Why the input is not a valid backup. Nothing that was read from it may be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BackupError {
    /// The file has the wrong magic number.
    #[error("this is no snapshot of Trimaran or of etcd")]
    NotOurs,
    /// An older or newer build wrote it.
    #[error("another version of Trimaran wrote it ({what} {got}); use that version")]
    OtherVersion {
        /// The name of the unsupported field.
        what: &'static str,
        /// Its value.
        got: u64,
    },
    /// The file is truncated.
    #[error("it ends too early; make or copy it again")]
    Short,
    /// The file has trailing bytes.
    #[error("it goes on behind its end; make or copy it again")]
    Long,
    /// The file is corrupt.
    #[error("it is damaged: its {what} does not fit; use another copy")]
    Damaged {
        /// The part that failed validation.
        what: &'static str,
    },
}

impl From<CodecError> for BackupError {
    fn from(_: CodecError) -> Self {
        Self::Short
    }
}
