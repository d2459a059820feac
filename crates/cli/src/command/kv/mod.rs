//! Implements the key, lease and history commands.

pub(crate) mod compaction;
pub(crate) mod del;
pub(crate) mod get;
pub(crate) mod lease;
pub(crate) mod put;
pub(crate) mod revert;
pub(crate) mod session_file;
pub(crate) mod txn;
pub(crate) mod watch;
