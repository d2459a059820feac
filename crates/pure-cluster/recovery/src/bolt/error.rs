//! Errors from reading etcd's files.

use alloc::string::String;

/// Why a file of etcd cannot be used. Nothing that was read from it may be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BoltError {
    /// The file is truncated.
    #[error("it ends too early; make or copy it again")]
    Short,
    /// This part of the file is invalid.
    #[error("it is damaged: {0} is invalid; use another copy")]
    Damaged(&'static str),
    /// It is a bbolt database of another program.
    #[error("it is a bbolt database, but not one of etcd")]
    NotEtcd,
    /// It holds something that exceeds a limit here.
    #[error("{0}")]
    TooLarge(String),
    /// Its versions are no valid history.
    #[error(
        "{0}\n  try: another copy, or restore it without its history: --bump-revision 1000000000 \
         --mark-compacted"
    )]
    History(String),
}

pub(super) fn check(holds: bool, what: &'static str) -> Result<(), BoltError> {
    if holds { Ok(()) } else { Err(BoltError::Damaged(what)) }
}
