//! Defines the errors from reading etcd data files.

use alloc::string::String;

/// An error reading an etcd data file. Any data that was already read from the file must be
/// discarded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BoltError {
    /// The file is truncated.
    #[error("the file is truncated; create or copy it again")]
    Short,
    /// The named part of the file is invalid.
    #[error("the file is damaged ({0} is invalid); use another copy")]
    Damaged(&'static str),
    /// The file is a bbolt database that belongs to another application.
    #[error("the file is a bbolt database, but was not created by etcd")]
    NotEtcd,
    /// The data exceeds one of Trimaran's limits.
    #[error("{0}")]
    TooLarge(String),
    /// The key versions do not form a valid history.
    #[error(
        "{0}\n  \
         try: use another copy, or restore without the history by adding --bump-revision \
         1000000000 --mark-compacted"
    )]
    History(String),
}

pub(super) fn check(holds: bool, what: &'static str) -> Result<(), BoltError> {
    if holds { Ok(()) } else { Err(BoltError::Damaged(what)) }
}
