//! The on-disk format of the log files, and the header that all files have in common. See
//! docs/internals/formats.md.
//!
//! This module does not depend on any other module of the crate.

pub mod keyring;
pub(crate) mod log_start;
pub mod record;
pub mod reserved;
pub mod segment;
pub mod slot;

/// The name prefix of quarantined files.
pub(crate) const QUARANTINE_PREFIX: &str = "lost-";

/// The advice for an operator who cannot restore a damaged file. It insists on `--join` because an
/// initial member that starts with an empty directory and its original flags could bootstrap a
/// second cluster.
pub(crate) const REJOIN: &str = "restore a backup. Alternatively, if the other members have a quorum, move the data \
     directory aside and rejoin through one of them with --join HOST:PORT (without --join, this \
     member may bootstrap a second cluster)";
