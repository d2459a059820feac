//! The reasons for which a log cannot be recovered, each with its remedy.

use crate::disk::DiskError;
use crate::format::REJOIN;
use crate::format::record::Owner;
use alloc::format;
use alloc::string::String;
use base::Lsn;
use base::cipher::KeyId;
use base::codec::CodecError;

/// Why the log cannot be used. Nothing on disk was changed, unless the disk failed while a torn write was erased.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecoverError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Records that were durable are gone or changed.
    #[error("{}; restore the file, or {REJOIN}", self.loss().unwrap_or_default())]
    Damage {
        /// The segment's file.
        file: String,
        /// The offset at which the first missing record should begin.
        offset: u64,
        /// The first LSN that is missing.
        from: Lsn,
        /// The last LSN that is known to have been durable.
        to: Lsn,
    },
    /// The log has a different owner.
    #[error(
        "{file} belongs to another owner: its {what} is {got}, this node's is {expected}; start with \
         the data directory of this node"
    )]
    Foreign {
        /// The segment's file.
        file: String,
        /// The field that differs: `cluster id`, `node id`, `incarnation` or `lane`.
        what: &'static str,
        /// The expected value.
        expected: u64,
        /// The value in the file.
        got: u64,
        /// The owner in the file.
        owner: Owner,
    },
    /// A newer build wrote this.
    #[error(
        "{file} was written by a newer version ({what} {got} at byte {offset}); start that version \
         or a later one"
    )]
    Newer {
        /// The segment's file.
        file: String,
        /// The offset in the file.
        offset: u64,
        /// The name of the unsupported field.
        what: &'static str,
        /// Its value.
        got: u64,
    },
    /// A segment names a key that the key file lacks.
    #[error(
        "{file} is under the data key {key}, which node.keys does not have: they are from different times or nodes; \
         restore the whole directory, or {REJOIN}"
    )]
    Key {
        /// The segment's file.
        file: String,
        /// The key.
        key: KeyId,
    },
    /// A record is intact, and its authentication tag is wrong.
    #[error(
        "{file} was changed at byte {offset} by somebody without the key; restore the file, or {REJOIN}"
    )]
    Forged {
        /// The segment's file.
        file: String,
        /// The offset of the record.
        offset: u64,
    },
    /// The floor file, which records the log start offset, is corrupt.
    #[error("{}; restore the file, or {REJOIN}", self.loss().unwrap_or_default())]
    LogStart {
        /// The file.
        file: String,
        /// What is wrong with it.
        why: CodecError,
    },
    /// The directory had a log, and has none now.
    #[error("{}; restore it, or {REJOIN}", self.loss().unwrap_or_default())]
    Gone,
}

impl RecoverError {
    /// What is lost, without the advice; `None` if the data is only inaccessible, and the log must stay as it is.
    #[must_use]
    pub fn loss(&self) -> Option<String> {
        match self {
            Self::Damage { file, offset, from, to } => Some(format!(
                "{file} is damaged at byte {offset}: records {from} to {to} were durable and cannot be read"
            )),
            Self::LogStart { file, why } => {
                Some(format!("{file}, which says where the log begins, is damaged ({why})"))
            }
            Self::Gone => {
                Some("the data directory has an identity but no log: the log was lost".into())
            }
            _ => None,
        }
    }
}
