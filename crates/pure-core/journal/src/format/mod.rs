//! The bytes of the log's files, and the header that all other files share (docs/internals/formats.md). Uses no other folder.

pub mod keyring;
pub(crate) mod log_start;
pub mod record;
pub mod reserved;
pub mod segment;
pub mod slot;

/// The name prefix of quarantined files.
pub(crate) const QUARANTINE_PREFIX: &str = "lost-";

/// The alternative to restoring a damaged file. With its old flags alone, an emptied founder may begin a second cluster.
pub(crate) const REJOIN: &str = "restore a backup; if the other members have a quorum, move the data directory away \
    instead and start this node with --join HOST:PORT of one of them (without --join it may found a second cluster)";
