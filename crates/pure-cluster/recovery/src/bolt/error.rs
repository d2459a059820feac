//! Errors from reading etcd's files.

use alloc::string::String;
use core::fmt;

/// Why a file of etcd cannot be used. Nothing that was read from it may be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BoltError {
    /// The file is truncated.
    Short,
    /// This part of the file is invalid.
    Damaged(&'static str),
    /// It is a bbolt database of another program.
    NotEtcd,
    /// It holds something that exceeds a limit here.
    TooLarge(String),
    /// Its versions are no valid history.
    History(String),
}

impl fmt::Display for BoltError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Short => write!(f, "it ends too early; make or copy it again"),
            Self::Damaged(what) => write!(f, "it is damaged: {what} is invalid; use another copy"),
            Self::NotEtcd => write!(f, "it is a bbolt database, but not one of etcd"),
            Self::TooLarge(what) => write!(f, "{what}"),
            Self::History(why) => write!(
                f,
                "{why}\n  try: another copy, or restore it without its history: --bump-revision 1000000000 \
                 --mark-compacted"
            ),
        }
    }
}

impl core::error::Error for BoltError {}

pub(super) fn check(holds: bool, what: &'static str) -> Result<(), BoltError> {
    if holds { Ok(()) } else { Err(BoltError::Damaged(what)) }
}
