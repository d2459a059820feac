//! Options for opening a log.

use crate::format::keyring::Keyring;
use crate::format::record::Owner;

/// The configuration of a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// The owner of the log.
    pub owner: Owner,
    /// The lane number.
    pub lane: u16,
    /// The size of a segment in bytes. A segment is made larger if its first record would not fit.
    pub segment_bytes: u64,
    /// True if the data directory is known to have had a log, in which case a missing log is an
    /// error. This is set as soon as the node's identity has been stored.
    pub must_exist: bool,
    /// The keys for reading and writing segments. After recovery, the log keeps only the current
    /// key.
    pub keys: Keyring,
}
