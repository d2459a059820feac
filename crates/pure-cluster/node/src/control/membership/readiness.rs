//! Decides whether this member votes where it should. Every signal of readiness includes that fact, because whoever
//! waits for one stops another member next.

use super::is_settled;
use crate::host::ReplicaHost;
use base::{GroupId, Time};
use metadata::keyspace::Shard;
use metadata::member::{ListingState, Member, Role};
use metadata::state::{Membership, Metadata};
use model::servers::address_of;

/// What this member remembers between two judgements.
#[derive(Debug, Default)]
pub(crate) struct Readiness {
    /// Since when it would be ready, if it has joined by its own file and no voter's file has confirmed that.
    unconfirmed_since: Option<Time>,
}

impl Readiness {
    /// Sets [`ReplicaHost::ready_as`]. Runs at the end of each turn.
    pub(crate) fn update(&mut self, host: &mut ReplicaHost, now: Time, is_intact: bool) {
        host.ready_as = ready_role(host, is_intact);
        let is_unconfirmed = |it: &Metadata| {
            it.members().get(host.own.me).is_some_and(|it| it.is_in(ListingState::Unconfirmed))
        };
        if host.ready_as == Some(Role::Learner) && host.metadata().is_some_and(is_unconfirmed) {
            // A voter whose file lists this server confirms it at once, and it must then be ready as a voter.
            let since = *self.unconfirmed_since.get_or_insert(now);
            if now.since(since) < host.election_timeout() {
                host.ready_as = None;
            }
        }
    }
}

/// The role for which this member has all its votes, if it has them. `is_intact` says that it has lost no promise.
///
/// Once it has them, only a change of this member itself takes that back. Otherwise each join or move would take all
/// members out of their load balancers at once.
fn ready_role(host: &ReplicaHost, is_intact: bool) -> Option<Role> {
    let metadata = host.metadata()?;
    let role = metadata.members().get(host.own.me)?.role;
    if !is_intact || metadata.members().is_arriving(host.own.me) {
        return None;
    }
    if host.ready_as == Some(role) {
        return Some(role);
    }
    // The vote may have moved while this node was down.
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

/// Whether the local replicas know of their votes, and no group counts on a predecessor of this member.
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

/// Whether a running server of this node's configuration file is still getting its votes. It was ready as an observer
/// before this node's start confirmed it, so a rolling restart does not look at it again.
fn awaits_listed_server(host: &ReplicaHost, members: &Membership) -> bool {
    let is_in_file = |member: &Member| {
        let mut addresses = member.peer_urls.iter().map(|url| address_of(url));
        addresses.any(|address| host.own.servers.iter().any(|it| it.address() == address))
    };
    members.all().any(|it| {
        members.is_arriving(it.id) && it.is_up() && host.has_room(it.id) && is_in_file(it)
    })
}
