//! Defines the errors from reading a backup.

use base::codec::CodecError;

/// An error reading a backup. Any data that was already read from the backup must be discarded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BackupError {
    /// The file has the wrong magic number.
    #[error("not a Trimaran or etcd snapshot")]
    NotOurs,
    /// The file was written by an incompatible version.
    #[error(
        "the file was written by a different version of Trimaran ({what} {got}); use that \
         version to read it"
    )]
    OtherVersion {
        /// The name of the unsupported field.
        what: &'static str,
        /// The value of that field.
        got: u64,
    },
    /// The file is truncated.
    #[error("the file is truncated; create or copy it again")]
    Short,
    /// The file has trailing bytes.
    #[error("the file has trailing data; create or copy it again")]
    Long,
    /// The file is damaged.
    #[error("the file is damaged (invalid {what}); use another copy")]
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
