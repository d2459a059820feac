//! Reads what a data directory says about its node, without taking its lock.

use crate::layout::files_in;
use std::path::Path;

/// The node name stored in a data directory. `None` if it is missing or unreadable; startup reports the cause.
#[must_use]
pub fn name_in(data_dir: &Path) -> Option<String> {
    let identity = std::fs::read(files_in(data_dir).join(node::lane::boot::IDENTITY_FILE)).ok()?;
    node::lane::boot::name_in(&identity.into())
}

/// Whether the node in this directory has yet to learn from its peers that it may vote.
#[must_use]
pub fn awaits_peers(data_dir: &Path) -> bool {
    files_in(data_dir).join(node::lane::boot::NON_VOTING_FILE).exists()
}

/// How a data directory began, if its identity can be read.
pub fn origin_in(data_dir: &Path) -> Option<node::lane::boot::Origin> {
    let identity = std::fs::read(files_in(data_dir).join(node::lane::boot::IDENTITY_FILE)).ok()?;
    node::lane::boot::origin_in(&identity.into()).ok()
}

/// Whether a restore has made this directory for a cluster of one.
#[must_use]
pub fn is_restored_alone(data_dir: &Path) -> bool {
    origin_in(data_dir).is_some_and(|it| it.members.len() == 1 && it.token.is_restored())
}
