//! Reconciles the startup options with the identity stored in the data directory, which takes
//! precedence.
//!
//! Command lines often keep listing members long after those have been replaced, and IDs derived
//! from edited options would no longer match the node's own data. The initial members and the token
//! therefore only apply to a new directory. A conflicting protocol is an error, however, because
//! ignoring it would mislead the operator.

use super::{BootError, BootOptions, Joining};
use alloc::format;
use alloc::string::String;
use base::NodeId;
use consensus::kind::ProtocolKind;
use consensus::quorum::Voters;
use journal::identity::{self, Identity};
use metadata::bootstrap::Bootstrap;
use metadata::member::Member;

/// Determines the bootstrap record. A stored identity overrides the options, because members may
/// have joined, left or moved since. The node must start regardless of the initial cluster that it
/// is given.
pub(super) fn bootstrap(
    known: Option<&Identity>,
    options: &BootOptions,
) -> Result<Bootstrap, BootError> {
    let protocol = protocol(known, options.protocol)?;
    if let Some(known) = known {
        return Ok(from_identity(known, protocol));
    }
    if let Some(joining) = &options.joining {
        return Ok(from_joining(joining, options));
    }
    Bootstrap::new(&options.token, protocol, &options.members).map_err(BootError::Bootstrap)
}

/// Determines this node's member ID.
pub(super) fn me(
    known: Option<&Identity>,
    bootstrap: &Bootstrap,
    options: &BootOptions,
) -> Result<NodeId, BootError> {
    match (known, &options.joining) {
        (Some(known), _) => Ok(known.owner.node),
        (None, Some(joining)) => Ok(joining.me),
        (None, None) => {
            let name = options.listed_as.as_ref().unwrap_or(&options.name);
            bootstrap.named(name).map(|it| it.id).map_err(BootError::Bootstrap)
        }
    }
}

/// Returns the bootstrap record for a node that is joining an existing cluster.
pub(super) fn from_joining(joining: &Joining, options: &BootOptions) -> Bootstrap {
    Bootstrap {
        token: options.token.clone(),
        protocol: joining.protocol,
        members: joining.members.clone(),
        voters: Voters::majority([]),
        joined: Some(joining.cluster),
    }
}

/// Returns the bootstrap record stored in the identity file.
fn from_identity(known: &Identity, protocol: ProtocolKind) -> Bootstrap {
    let identity::Bootstrap { token, members, joined, .. } = &known.bootstrap;
    let member =
        |it: &identity::Member| Member::new(it.node, it.name.clone(), it.peer_urls.clone());
    let ids = members.iter().map(|it| it.node).filter(|_| !joined);
    Bootstrap {
        token: String::from_utf8_lossy(token).into_owned(),
        protocol,
        members: members.iter().map(member).collect(),
        voters: Voters::majority(ids),
        joined: joined.then_some(known.owner.cluster),
    }
}

/// Returns the protocol stored in the data directory, or the configured protocol if the directory
/// is new.
fn protocol(
    known: Option<&Identity>,
    given: Option<ProtocolKind>,
) -> Result<ProtocolKind, BootError> {
    let Some(known) = known else { return Ok(given.unwrap_or_default()) };
    let number = known.bootstrap.protocol;
    match ProtocolKind::from_u8(number) {
        Some(kind) if given.is_none_or(|given| given == kind) => Ok(kind),
        Some(kind) => Err(BootError::Protocol { is: kind.name().into(), given }),
        None => Err(BootError::Protocol { is: format!("number {number}"), given: None }),
    }
}
