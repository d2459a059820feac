//! Matches a joining node against the members of a cluster.

use crate::config::{StartConfig, are_local, overlap};
use crate::message::ClusterListing;
use alloc::format;
use alloc::string::{String, ToString};
use metadata::version::Supported;
use node::event::{Joining, Member};

/// The reason why a node cannot currently join a cluster.
#[derive(Debug)]
pub(super) enum Obstacle {
    /// A member has either the node's name or its address, but not both. Removing that member
    /// resolves the conflict.
    Conflict(String),
    /// The node's release or configuration is incompatible with the cluster.
    Incompatible(String),
}

impl Obstacle {
    /// Returns the explanation for the operator, including a suggested fix.
    pub(super) fn message(&self) -> &str {
        let (Self::Conflict(message) | Self::Incompatible(message)) = self;
        message
    }
}

/// Returns the member whose place this node should take: one that was added but never started, or
/// one that has lost its disk. Returns `None` if the node needs to be added as a new member.
///
/// `endpoint` is a client address of the cluster, for use in suggested commands.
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
                .initial_members
                .iter()
                .any(|own| config.has_name(&own.name) && overlap(&own.peer_urls, &it.peer_urls))
    };
    if let Some(other) = members.iter().find(|it| it.name == config.name && !is_here(it)) {
        return Err(taken(other, "name", endpoint));
    }
    if let Some(own) =
        members.iter().find(|it| is_here(it) && (it.name.is_empty() || config.has_name(&it.name)))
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

/// Builds the error for a name or address conflict. A node can only take the place of a member that
/// has already run if it has both the same name and the same peer URL.
fn taken(Member { id, name, .. }: &Member, what: &str, endpoint: &str) -> Obstacle {
    Obstacle::Conflict(format!(
        "member {name:?} has the same {what} as this server and has already been started\n  \
         try: trimaran --endpoints {endpoint} member remove {:x}, if that member is permanently \
         lost; otherwise, give this server a different name and address",
        id.0
    ))
}

/// Rejects a mix of loopback and non-loopback peer URLs, which would create a member that counts
/// towards quorums but is unreachable.
fn check_reach(members: &[Member], own: &[String]) -> Result<(), String> {
    let are_all_local = members.iter().all(|it| are_local(&it.peer_urls));
    if are_local(own) && !are_all_local {
        return Err(format!(
            "the other members cannot reach this server at {}, which is a loopback address\n  \
             try: --insecure --listen-peer-urls http://ADDRESS:2380 --listen-client-urls \
             http://ADDRESS:2379, where ADDRESS is an address of this machine",
            own.join(",")
        ));
    }
    match members.first() {
        Some(Member { name, peer_urls, .. }) if are_all_local && !are_local(own) => Err(format!(
            "this server cannot reach member {name:?} at {}, which is a loopback address\n  \
             try: restart {name} with --insecure --listen-peer-urls http://ADDRESS:2380, where \
             ADDRESS is an address of its machine",
            peer_urls.join(",")
        )),
        _ => Ok(()),
    }
}
