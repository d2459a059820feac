//! Finds a node's place among the members of a cluster.

use crate::config::{StartConfig, are_local, overlap};
use crate::message::ClusterListing;
use alloc::format;
use alloc::string::{String, ToString};
use metadata::version::Supported;
use node::event::{Joining, Member};

/// Why a node cannot join a cluster as it is.
#[derive(Debug)]
pub(super) enum Obstacle {
    /// A member has the node's name or its address, but not both. That ends when the member is removed.
    Conflict(String),
    /// The node's version or configuration has to change.
    Incompatible(String),
}

impl Obstacle {
    /// The explanation for the operator, with a suggested fix.
    pub(super) fn message(&self) -> &str {
        let (Self::Conflict(message) | Self::Incompatible(message)) = self;
        message
    }
}

/// The member that this node is to be: one that was added and never started, or one that has lost its disk. `None` if the
/// node can be added. `endpoint` is a client address of the cluster, for the remedy.
pub(super) fn find(
    config: &StartConfig,
    listing: &ClusterListing,
    endpoint: &str,
) -> Result<Option<Joining>, Obstacle> {
    let ClusterListing { cluster, protocol, version, members, .. } = listing;
    Supported::BUILD.check(*version).map_err(|why| Obstacle::Incompatible(why.to_string()))?;
    let is_here = |it: &Member| {
        overlap(&it.peer_urls, &config.peer_urls)
            || config
                .founders
                .iter()
                .any(|own| config.is_called(&own.name) && overlap(&own.peer_urls, &it.peer_urls))
    };
    if let Some(other) = members.iter().find(|it| it.name == config.name && !is_here(it)) {
        return Err(taken(other, "name", endpoint));
    }
    if let Some(own) =
        members.iter().find(|it| is_here(it) && (it.name.is_empty() || config.is_called(&it.name)))
    {
        return Ok(Some(Joining {
            cluster: *cluster,
            me: own.id,
            protocol: *protocol,
            members: members.clone(),
        }));
    }
    match members.iter().find(|it| is_here(it)) {
        Some(other) => Err(taken(other, "peer URL", endpoint)),
        None => {
            check_reach(members, &config.peer_urls).map(|()| None).map_err(Obstacle::Incompatible)
        }
    }
}

/// A node takes the place of a member that has run before only with both its name and its peer URL.
fn taken(Member { id, name, .. }: &Member, what: &str, endpoint: &str) -> Obstacle {
    Obstacle::Conflict(format!(
        "member {name:?} has this node's {what} and has already been started\n  \
         try: trimaran --endpoints {endpoint} member remove {:x}, if it is permanently lost; otherwise another \
         name and address for this node",
        id.0
    ))
}

/// Rejects a mix of loopback and other peer URLs: such a member would count in quorums but be unreachable.
fn check_reach(members: &[Member], own: &[String]) -> Result<(), String> {
    let are_all_local = members.iter().all(|it| are_local(&it.peer_urls));
    if are_local(own) && !are_all_local {
        return Err(format!(
            "the members would look for this node at {}, which is a loopback address\n  \
             try: --insecure --listen-peer-urls http://ADDRESS:2380 --listen-client-urls \
             http://ADDRESS:2379, with an address of this machine",
            own.join(",")
        ));
    }
    match members.first() {
        Some(Member { name, peer_urls, .. }) if are_all_local && !are_local(own) => Err(format!(
            "this node would look for member {name:?} at {}, which is a loopback address\n  \
             try: start {name} again with --insecure --listen-peer-urls http://ADDRESS:2380, its machine's address",
            peer_urls.join(",")
        )),
        _ => Ok(()),
    }
}
