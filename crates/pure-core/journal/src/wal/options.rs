//! Options for opening a log.

use crate::format::keyring::Keyring;
use crate::format::record::Owner;

/// The owner and the segment size of a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// The owner of the log.
    pub owner: Owner,
    /// The lane number.
    pub lane: u16,
    /// Bytes of a segment; one that begins with a larger record is larger.
    pub segment_bytes: u64,
    /// The data directory has had a log before, so that an empty one means that
    /// the log is lost. True as soon as the node's identity is stored.
    pub must_exist: bool,
    /// The keys of its segments. The log keeps only the current one.
    pub keys: Keyring,
}
