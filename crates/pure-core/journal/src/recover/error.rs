//! The errors that prevent a log from being recovered.

use crate::disk::DiskError;
use crate::format::REJOIN;
use crate::format::record::Owner;
use alloc::format;
use alloc::string::String;
use base::Lsn;
use base::cipher::KeyId;
use base::codec::CodecError;

/// An error that makes the log unusable. The disk is left unchanged, unless it failed while a torn
/// write was being erased.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecoverError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Records that were known to be durable are missing or unreadable.
    #[error("{}; restore the file, or {REJOIN}", self.loss().unwrap_or_default())]
    Damage {
        /// The file name of the segment.
        file: String,
        /// The byte offset at which the first missing record should start.
        offset: u64,
        /// The first missing LSN.
        from: Lsn,
        /// The last LSN that is known to have been durable.
        to: Lsn,
    },
    /// The log belongs to another cluster, node, incarnation or lane.
    #[error(
        "{file} belongs to another data directory: its {what} is {got}, expected {expected}; \
         start this member with its own data directory"
    )]
    Foreign {
        /// The name of the file.
        file: String,
        /// The field that differs: `cluster id`, `node id`, `incarnation` or `lane`.
        what: &'static str,
        /// The expected value.
        expected: u64,
        /// The value in the file.
        got: u64,
        /// The owner recorded in the file.
        owner: Owner,
    },
    /// The log was written by a newer release.
    #[error(
        "{file} was written by a newer version ({what} {got} at byte {offset}); start that version \
         or a later one"
    )]
    Newer {
        /// The name of the file.
        file: String,
        /// The byte offset of the unsupported header or record.
        offset: u64,
        /// The name of the unsupported field.
        what: &'static str,
        /// The value of that field.
        got: u64,
    },
    /// A segment is encrypted with a key that is not in the key file.
    #[error(
        "{file} is encrypted with data key {key}, which is not in node.keys; the two files come \
         from different members or different points in time. Restore the whole data directory, \
         or {REJOIN}"
    )]
    Key {
        /// The file name of the segment.
        file: String,
        /// The ID of the missing key.
        key: KeyId,
    },
    /// A record has valid checksums but fails authentication.
    #[error(
        "{file} failed authentication at byte {offset} and may have been tampered with; restore \
         the file, or {REJOIN}"
    )]
    Forged {
        /// The file name of the segment.
        file: String,
        /// The byte offset of the record.
        offset: u64,
    },
    /// The floor file, which records where the log starts, is damaged.
    #[error("{}; restore the file, or {REJOIN}", self.loss().unwrap_or_default())]
    LogStart {
        /// The name of the floor file.
        file: String,
        /// The decoding error.
        why: CodecError,
    },
    /// The directory used to have a log, but the log files are missing.
    #[error("{}; restore the log files, or {REJOIN}", self.loss().unwrap_or_default())]
    Gone,
}

impl RecoverError {
    /// Describes the data that was lost, without advice on how to fix it. A node with peers
    /// responds to such a loss by quarantining and repairing its log. Returns `None` if the data
    /// may be merely inaccessible, in which case the log must not be quarantined and the node
    /// refuses to start.
    #[must_use]
    pub fn loss(&self) -> Option<String> {
        match self {
            Self::Damage { file, offset, from, to } => Some(format!(
                "{file} is damaged at byte {offset}: records {from} to {to} were synced to disk \
                 but can no longer be read"
            )),
            Self::LogStart { file, why } => {
                Some(format!("{file}, which records where the log starts, is damaged ({why})"))
            }
            Self::Gone => Some(
                "the data directory has been initialized, but its write-ahead log is missing"
                    .into(),
            ),
            _ => None,
        }
    }
}
