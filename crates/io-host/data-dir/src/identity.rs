//! Reads a node's identity from its data directory without locking it.

use crate::layout::files_in;
use std::path::Path;

/// Returns the node name stored in a data directory, or `None` if it is missing or unreadable. The
/// cause is reported later, during startup.
#[must_use]
pub fn name_in(data_dir: &Path) -> Option<String> {
    let identity = std::fs::read(files_in(data_dir).join(node::lane::boot::IDENTITY_FILE)).ok()?;
    node::lane::boot::name_in(&identity.into())
}

/// Returns true if the node in this directory is still waiting for its peers to confirm that it may
/// vote.
#[must_use]
pub fn awaits_peers(data_dir: &Path) -> bool {
    files_in(data_dir).join(node::lane::boot::NON_VOTING_FILE).exists()
}

/// Returns how the data directory was initialized, or `None` if its identity cannot be read.
pub fn origin_in(data_dir: &Path) -> Option<node::lane::boot::Origin> {
    let identity = std::fs::read(files_in(data_dir).join(node::lane::boot::IDENTITY_FILE)).ok()?;
    node::lane::boot::origin_in(&identity.into()).ok()
}

/// Returns true if the directory was created by restoring a single-member cluster.
#[must_use]
pub fn is_restored_alone(data_dir: &Path) -> bool {
    origin_in(data_dir).is_some_and(|it| it.members.len() == 1 && it.token.is_restored())
}
