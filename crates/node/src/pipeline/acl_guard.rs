//! Stops administrative requests from bypassing a data model's ACLs in a cluster without users, where any caller may send them.
//!
//! A backup would show what the ACLs hide, and so would a new member or a new user `root`. While a keyspace uses its ACLs,
//! such requests are left to the owner of the node's data directory, who can read the files anyway.

use crate::event::RequestError;
use crate::host::ReplicaHost;
use crate::request::{Body, Request, StateQuery};
use alloc::vec::Vec;
use base::{GroupId, KeyspaceId, Time};
use metadata::keyspace::{Keyspace, KeyspaceChange};
use metadata::users::UsersQuery;
use model::{BadRequest, Forbidden};

/// The keyspaces whose ACLs a request could bypass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reach {
    Nothing,
    /// The keyspace or the shard with this number.
    One(KeyspaceId),
    All,
}

/// Match without a wildcard, so that a new request does not compile until it says what it reaches.
fn reach(host: &ReplicaHost, request: &Request) -> Reach {
    if !request.is_unprivileged
        || request.auth_revision.is_some()
        || host.users().is_some_and(|it| it.enabled())
    {
        return Reach::Nothing;
    }
    match &request.body {
        Body::Read(StateQuery::Snapshot { .. }) => match request.keyspace {
            KeyspaceId::METADATA | KeyspaceId::DEFAULT => Reach::Nothing,
            other => Reach::One(other),
        },
        Body::ChangeKeyspaces(change) => match change {
            // The first client of its API creates such a one. Any number of the others could fill the members' memory.
            KeyspaceChange::Create(new) if new.service.has_acls() => Reach::Nothing,
            KeyspaceChange::Remove(keyspace)
            | KeyspaceChange::Replicate { keyspace, .. }
            | KeyspaceChange::SetQuota { keyspace, .. } => Reach::One(*keyspace),
            KeyspaceChange::Place { group, .. } => Reach::One(KeyspaceId(group.0)),
            KeyspaceChange::Create(_)
            | KeyspaceChange::BeginRebuild(..)
            | KeyspaceChange::UpdateRebuild(..)
            | KeyspaceChange::Drain { .. }
            | KeyspaceChange::Offline { .. } => Reach::All,
        },
        Body::AllowLocks(keyspace) => Reach::One(*keyspace),
        Body::ChangeMembers(_)
        | Body::ChangeUsers(_)
        | Body::Upload(..)
        | Body::Read(StateQuery::Users(UsersQuery::Administer)) => Reach::All,
        // The data model checks its own requests, and the others show no keys.
        Body::Write(_)
        | Body::Read(
            StateQuery::Service(_)
            | StateQuery::Members
            | StateQuery::Keyspaces
            | StateQuery::Drained
            | StateQuery::Rebuild
            | StateQuery::Export(_)
            | StateQuery::Servers
            | StateQuery::Versions
            | StateQuery::Users(_),
        )
        | Body::Fence(_)
        | Body::Rebuild(_)
        | Body::Poll(_)
        | Body::MoveLeader(_)
        | Body::Defragment
        | Body::Status
        | Body::KeyspaceStatus
        | Body::Shards { .. }
        | Body::Load
        | Body::Watches { .. } => Reach::Nothing,
    }
}

impl Reach {
    fn keyspaces(self, host: &ReplicaHost) -> impl Iterator<Item = &Keyspace> {
        let known = host
            .metadata()
            .filter(|_| self != Self::Nothing)
            .into_iter()
            .flat_map(|it| it.keyspaces().all());
        known.filter(move |it| match self {
            Self::One(id) => it.id == id || it.shards.iter().any(|shard| shard.group.0 == id.0),
            Self::Nothing | Self::All => true,
        })
    }

    /// The shards that may have ACLs.
    fn groups(self, host: &ReplicaHost) -> impl Iterator<Item = GroupId> {
        let with_acls = self.keyspaces(host).filter(|it| it.service.has_acls());
        with_acls.flat_map(|it| &it.shards).map(|shard| shard.group)
    }
}

/// Whether the request must wait for a current copy of the metadata: an old one may lack a keyspace. A backup of a known
/// keyspace does not, because it must also work without a quorum.
pub(super) fn needs_current_metadata(host: &ReplicaHost, now: Time, request: &Request) -> bool {
    match reach(host, request) {
        Reach::Nothing => false,
        reach if matches!(request.body, Body::Read(StateQuery::Snapshot { .. })) => {
            reach.keyspaces(host).next().is_none()
                || reach.groups(host).any(|it| is_pending(host, now, it))
        }
        _ => true,
    }
}

/// Whether this node will soon know more about the ACLs of a shard: a report is on its way, or a replica catches up.
fn is_pending(host: &ReplicaHost, now: Time, group: GroupId) -> bool {
    host.shard_status(now, group).is_none_or(|it| it.has_acls.is_none() && it.leader.is_some())
}

/// Whether [`check`] has all the reports of other nodes that it will get. Asks for those that are missing.
pub(super) fn is_decidable(host: &mut ReplicaHost, now: Time, request: &Request) -> bool {
    let groups: Vec<GroupId> = reach(host, request).groups(host).collect();
    let mut is_decidable = true;
    for group in groups {
        if is_pending(host, now, group) {
            host.track_leader(now, group);
            is_decidable = false;
        }
    }
    is_decidable
}

/// Refuses a request unless every keyspace that it reaches is known to use no ACLs.
pub(super) fn check(host: &ReplicaHost, now: Time, request: &Request) -> Result<(), RequestError> {
    let is_open = |group| host.shard_status(now, group).and_then(|it| it.has_acls) == Some(false);
    let reach = reach(host, request);
    // A replica outlasts the removal or the rebuild of its keyspace, and would serve a read. The metadata refuses changes itself.
    if matches!((reach, &request.body), (Reach::One(_), Body::Read(_)))
        && reach.keyspaces(host).next().is_none()
    {
        return Err(BadRequest::NoSuchKeyspace.into());
    }
    // The shard of a rebuild has no ACLs until they are copied.
    let is_staging = |it: &Keyspace| {
        it.service.has_acls() && host.metadata().is_some_and(|all| all.is_staging(it.id))
    };
    let names_staging = reach != Reach::All && reach.keyspaces(host).any(is_staging);
    if !names_staging && reach.groups(host).all(is_open) {
        Ok(())
    } else {
        Err(Forbidden::NotOwner.into())
    }
}
