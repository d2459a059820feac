//! Reconciles the startup options with the identity in the data directory, which takes precedence.
//!
//! The options often outlive the members that they list, and ids that were computed from changed options would make the
//! node a stranger to its own data. So the initial members and the token count only for a new directory. A protocol or
//! quorums that differ from the stored ones are an error, because ignoring them would mislead the operator.

use super::{BootError, BootOptions, Joining};
use alloc::format;
use alloc::string::{String, ToString};
use base::NodeId;
use consensus::kind::ProtocolKind;
use consensus::quorum::Voters;
use journal::identity::{self, Identity, Quorums};
use metadata::bootstrap::{Bootstrap, QuorumSpec};
use metadata::member::Member;

/// Determines the bootstrap record. A stored identity overrides the options: members may have joined, left or moved
/// since, and the node must start whatever initial cluster it is given.
pub(super) fn bootstrap(
    known: Option<&Identity>,
    options: &BootOptions,
) -> Result<Bootstrap, BootError> {
    let protocol = protocol(known, options.protocol)?;
    if let Some(known) = known {
        let is = from_identity(known, protocol)?;
        return same_quorums(&is, options.quorums.as_ref()).map(|()| is);
    }
    if let Some(joining) = &options.joining {
        return Ok(from_joining(joining, options));
    }
    Bootstrap::new(&options.token, protocol, &options.members)
        .and_then(|plain| plain.with_quorums(&options.quorums.clone().unwrap_or_default()))
        .map_err(BootError::Bootstrap)
}

/// Rejects quorums that differ from the stored ones: they cannot be changed yet, and ignoring them would mislead the
/// operator. A node that joined has none stored.
fn same_quorums(is: &Bootstrap, given: Option<&QuorumSpec>) -> Result<(), BootError> {
    let Some(given) = given.filter(|_| is.joined.is_none()) else { return Ok(()) };
    let given = is.clone().with_quorums(given).map_err(BootError::Bootstrap)?;
    if is.voters == given.voters {
        return Ok(());
    }
    let is = is.voters.to_string();
    let given = given.voters.to_string();
    Err(BootError::Quorums { is, given })
}

/// Which member this node is.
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

/// The bootstrap record of a node that joins an existing cluster.
pub(super) fn from_joining(joining: &Joining, options: &BootOptions) -> Bootstrap {
    Bootstrap {
        token: options.token.clone(),
        protocol: joining.protocol,
        members: joining.members.clone(),
        voters: Voters::majority([]),
        joined: Some(joining.cluster),
    }
}

/// The bootstrap record stored in the identity file.
fn from_identity(known: &Identity, protocol: ProtocolKind) -> Result<Bootstrap, BootError> {
    let identity::Bootstrap { token, members, quorums, joined, .. } = &known.bootstrap;
    let member =
        |it: &identity::Member| Member::new(it.node, it.name.clone(), it.peer_urls.clone());
    let ids = members.iter().map(|it| it.node).filter(|_| !joined);
    let bootstrap = Bootstrap {
        token: String::from_utf8_lossy(token).into_owned(),
        protocol,
        members: members.iter().map(member).collect(),
        voters: Voters::majority(ids),
        joined: joined.then_some(known.owner.cluster),
    };
    let quorums = quorums.as_ref().map(|it| spec(known, it)).unwrap_or_default();
    if *joined {
        Ok(bootstrap)
    } else {
        bootstrap.with_quorums(&quorums).map_err(BootError::Bootstrap)
    }
}

/// The protocol stored in the data directory, or the configured one if the directory is new.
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

fn spec(known: &Identity, quorums: &Quorums) -> QuorumSpec {
    let Quorums { claim, commit, votes } = quorums;
    let names = known.bootstrap.members.iter().map(|member| member.name.clone());
    let votes = names.zip(votes.iter().copied()).collect();
    QuorumSpec { claim: Some(*claim), commit: Some(*commit), votes }
}
