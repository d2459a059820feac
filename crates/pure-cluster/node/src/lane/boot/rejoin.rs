//! Gives a data directory that has never voted to another member id, without any of its data.
//!
//! The new identity is written beside the old one first, and takes its place last. After a crash in between, the next
//! start repeats the steps. The directory always has an identity and its non-voting marker, so the node never takes
//! itself for a founder.

use super::{BootError, BootOptions, new_identity, resolve};
use alloc::string::String;
use base::Incarnation;
use journal::disk::Disk;
use journal::identity::{self, Identity};
use journal::record::Owner;

/// Begins or resumes the change of identity, if one is due. Returns the new identity once the old data is gone. The
/// caller creates a log, and then calls [`identity::adopt_next`].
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

/// The identity that the options ask for, if it is another one.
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

/// The identity of a founder whose file or collected list has changed before the cluster began.
fn corrected_identity(stored: &Identity, options: &BootOptions) -> Option<Identity> {
    // A restored directory has another token.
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
