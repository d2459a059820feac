//! Reinitializes a data directory that has never voted under a new member ID, discarding its data.
//!
//! The new identity is first written next to the old one, and replaces it only as the last step. If
//! the node crashes in between, the next startup repeats the steps. The directory has an identity
//! and a non-voting marker throughout, so the node can never mistake itself for an initial member.

use super::{BootError, BootOptions, new_identity, resolve};
use alloc::string::String;
use base::Incarnation;
use journal::disk::Disk;
use journal::identity::{self, Identity};
use journal::record::Owner;

/// Starts or resumes a change of identity, if one is needed. Returns the new identity after
/// removing the old data. The caller must then create a log and call [`identity::adopt_next`].
pub(super) fn prepare(
    disk: &mut dyn Disk,
    stored: Option<&Identity>,
    options: &BootOptions,
) -> Result<Option<Identity>, BootError> {
    let Some(stored) = stored else { return Ok(None) };
    if !identity::is_non_voting(disk).map_err(BootError::Identity)? {
        return Ok(None);
    }
    let mut next = identity::load_next(disk).map_err(BootError::Identity)?;
    if next.is_none()
        && let Some(wanted) = wanted_identity(stored, options)
    {
        identity::store_next(disk, &wanted).map_err(BootError::Identity)?;
        next = Some(wanted);
    }
    if next.is_some() {
        journal::names::remove_data(disk).map_err(BootError::Disk)?;
    }
    Ok(next)
}

/// Returns the identity that the options specify, if it differs from the stored one.
fn wanted_identity(stored: &Identity, options: &BootOptions) -> Option<Identity> {
    let Some(joining) = &options.joining else { return corrected_identity(stored, options) };
    let mut bootstrap = resolve::from_joining(joining, options);
    if joining.cluster == stored.owner.cluster {
        if joining.me == stored.owner.node {
            return None;
        }
        bootstrap.token = String::from_utf8_lossy(&stored.bootstrap.token).into();
    }
    let incarnation = Incarnation(options.incarnation.max(1));
    let owner = Owner { cluster: joining.cluster, node: joining.me, incarnation };
    Some(new_identity(owner, &options.name, &bootstrap))
}

/// Returns a new identity for an initial member whose configured or discovered member list changed
/// before the cluster was bootstrapped.
fn corrected_identity(stored: &Identity, options: &BootOptions) -> Option<Identity> {
    // A directory that was restored from a backup has a different token.
    let is_of_file = !stored.bootstrap.joined && stored.bootstrap.token == options.token.as_bytes();
    if options.servers.is_empty() && options.listed_as.is_none() || !is_of_file {
        return None;
    }
    let bootstrap = resolve::bootstrap(None, options).ok()?;
    let node = resolve::me(None, &bootstrap, options).ok()?;
    let incarnation = Incarnation(options.incarnation.max(1));
    let owner = Owner { cluster: bootstrap.cluster(), node, incarnation };
    (owner.cluster != stored.owner.cluster).then(|| new_identity(owner, &options.name, &bootstrap))
}
