//! Decides whether this member votes in all the groups it should.
//!
//! Every readiness check includes this condition, because a rolling restart treats readiness as
//! permission to stop the next member.

use super::is_settled;
use crate::host::ReplicaHost;
use base::{GroupId, Time};
use metadata::keyspace::Shard;
use metadata::member::{ListingState, Member, Role};
use metadata::state::{Membership, Metadata};
use model::servers::address_of;

/// The state that is kept between readiness checks.
#[derive(Debug, Default)]
pub(crate) struct Readiness {
    /// For a member that joined based on its own configuration file and is not yet listed in any
    /// voter's file, the time at which it would otherwise have become ready.
    unconfirmed_since: Option<Time>,
}

impl Readiness {
    /// Updates [`ReplicaHost::ready_as`]. Runs at the end of each turn.
    pub(crate) fn update(&mut self, host: &mut ReplicaHost, now: Time, is_intact: bool) {
        host.ready_as = ready_role(host, is_intact);
        let is_unconfirmed = |it: &Metadata| {
            it.members().get(host.own.me).is_some_and(|it| it.is_in(ListingState::Unconfirmed))
        };
        if host.ready_as == Some(Role::Learner) && host.metadata().is_some_and(is_unconfirmed) {
            // Wait briefly. If a voter's file lists this server, it will be confirmed right away,
            // and it should then report ready only once it votes.
            let since = *self.unconfirmed_since.get_or_insert(now);
            if now.since(since) < host.election_timeout() {
                host.ready_as = None;
            }
        }
    }
}

/// Returns this member's role if it has every vote that the role requires. `is_intact` is false if
/// the node may have lost any promises.
///
/// Readiness is sticky: only a change to this member can revoke it. Otherwise every join or shard
/// move would take all members out of their load balancers at once.
fn ready_role(host: &ReplicaHost, is_intact: bool) -> Option<Role> {
    let metadata = host.metadata()?;
    let role = metadata.members().get(host.own.me)?.role;
    if !is_intact || metadata.members().is_arriving(host.own.me) {
        return None;
    }
    if host.ready_as == Some(role) {
        return Some(role);
    }
    // The member may have lost its vote while this node was down, so require current metadata.
    let replica = host.groups.get(GroupId::METADATA)?;
    let is_ready = replica.reads.has_recovered()
        && host.own.protection.is_some()
        && replica.machine().knows(&host.own)
        && !metadata.members().awaits_vote(host.own.me)
        && !metadata.is_getting_replicas(host.own.me)
        && votes_in_all_its_groups(host, metadata)
        && !awaits_listed_server(host, metadata.members());
    is_ready.then_some(role)
}

/// Returns true if this member is a voter in all its local replicas, and no group still depends on
/// a member that it replaced.
fn votes_in_all_its_groups(host: &ReplicaHost, metadata: &Metadata) -> bool {
    let me = host.own.me;
    let is_predecessor = |node| metadata.members().successor(node).is_some_and(|it| it.id == me);
    let votes_in = |group| {
        host.groups.get(group).is_some_and(|replica| {
            let members = replica.log.members();
            is_settled(&replica.log)
                && members.votes(me)
                && !members.voters().into_iter().any(is_predecessor)
        })
    };
    let is_done = |shard: &Shard| match shard.moving {
        true => !shard.holders.iter().any(|holder| is_predecessor(holder.node)),
        false => {
            !shard.nodes.contains(&me)
                || host.groups.get(shard.group).is_some_and(|it| it.log.members().votes(me))
        }
    };
    (!metadata.members().has_role(me, Role::Voter)
        || votes_in(GroupId::METADATA) && votes_in(GroupId::DEFAULT))
        && metadata.keyspaces().shards().all(is_done)
}

/// Returns true if a running server from this node's configuration file is still being promoted.
/// That server already reported ready as an observer, before this node restarted and confirmed it,
/// so a rolling restart will not check it again.
fn awaits_listed_server(host: &ReplicaHost, members: &Membership) -> bool {
    let is_in_file = |member: &Member| {
        let mut addresses = member.peer_urls.iter().map(|url| address_of(url));
        addresses.any(|address| host.own.servers.iter().any(|it| it.address() == address))
    };
    members.all().any(|it| {
        members.is_arriving(it.id) && it.is_up() && host.has_space(it.id) && is_in_file(it)
    })
}
