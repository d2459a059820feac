//! Keeps closed what release 0.1 protected: a cluster whose data has ACLs of ZooKeeper or Consul.
//!
//! Cluster version 1 records no level, so each node looks at the data. After that version, one entry records what was found.

use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::host::status::shard_status;
use crate::request::{Body, Request, StateQuery};
use alloc::vec::Vec;
use any_model::ServiceKind;
use base::{GroupId, KeyspaceId, Time};
use metadata::keyspace::KeyspaceChange;
use metadata::protection::Protection;
use metadata::state::change::Change;
use model::Version;

/// The level of a cluster whose data has ACLs, or may have some.
pub(super) const WITH_ACLS: Protection = Protection::Closed;

/// The shards that may have ACLs which count.
fn shards_with_acls(groups: &Groups) -> impl Iterator<Item = GroupId> {
    let metadata = groups.metadata().filter(|it| it.has_v1_protection());
    let keyspaces = metadata.into_iter().flat_map(|it| it.keyspaces().all());
    keyspaces.filter(|it| it.service.has_acls()).flat_map(|it| &it.shards).map(|it| it.group)
}

/// The level that the data implies; `None` if this node cannot tell.
pub(super) fn level(host: &ReplicaHost, now: Time) -> Option<Protection> {
    let mut level = Some(Protection::Open);
    for group in shards_with_acls(&host.groups) {
        match shard_status(host, now, group).and_then(|it| it.has_acls) {
            Some(true) => return Some(WITH_ACLS),
            Some(false) => {}
            None => level = None,
        }
    }
    level
}

/// Whether this node will soon know more: a report is on its way, a replica catches up, or the new shard of a rebuild elects
/// its first leader.
pub(in crate::pipeline) fn is_pending(host: &ReplicaHost, now: Time) -> bool {
    let Some(metadata) = host.metadata() else { return false };
    shards_with_acls(&host.groups).any(|group| {
        let keyspace = metadata.keyspaces().of_shard(group);
        let is_new = keyspace.is_some_and(|it| metadata.rebuilds().is_staging(it.id));
        let status = shard_status(host, now, group);
        status.is_none_or(|it| it.has_acls.is_none() && (it.leader.is_some() || is_new))
    })
}

/// Whether a request must wait for a current copy of the metadata. What concerns only known data must also work without a quorum.
pub(in crate::pipeline) fn needs_current_metadata(
    host: &ReplicaHost,
    now: Time,
    request: &Request,
) -> bool {
    let is_known = host.groups.get(request.group()).is_some()
        || host.groups.keyspace(request.keyspace).is_some();
    let is_local = matches!(
        request.body,
        Body::Defragment | Body::Read(StateQuery::Snapshot { .. } | StateQuery::Service(_))
    );
    !(is_known && is_local) || is_pending(host, now)
}

/// Whether a local replica may have ACLs that [`level`] does not see. A replica outlasts the removal of its keyspace.
pub(super) fn is_orphan(groups: &Groups, group: GroupId) -> bool {
    let service = groups.get(group).and_then(|it| it.machine().kind());
    service.is_some_and(ServiceKind::has_acls) && shards_with_acls(groups).all(|it| it != group)
}

/// Whether a request names the new shard of a rebuild, which has no ACLs until they are copied.
pub(super) fn names_staging(groups: &Groups, request: &Request) -> bool {
    let Some(metadata) = groups.metadata() else { return false };
    let id = match request.body {
        Body::ChangeKeyspaces(
            KeyspaceChange::Remove(keyspace)
            | KeyspaceChange::Replicate { keyspace, .. }
            | KeyspaceChange::SetQuota { keyspace, .. },
        )
        | Body::AllowLocks(keyspace) => keyspace,
        Body::ChangeKeyspaces(KeyspaceChange::Place { group, .. }) => KeyspaceId(group.0),
        Body::Read(_) => request.keyspace,
        _ => return false,
    };
    let keyspace = metadata.keyspaces().get(id).or(metadata.keyspaces().of_shard(GroupId(id.0)));
    keyspace.is_some_and(|it| it.service.has_acls() && metadata.rebuilds().is_staging(it.id))
}

/// Keeps the reports of other nodes current. Returns the change that ends this rule, once that is due.
pub(crate) fn tick(host: &mut ReplicaHost, now: Time) -> Option<Change> {
    for group in shards_with_acls(&host.groups).collect::<Vec<_>>() {
        if !host.groups.is_informed(group) {
            host.tracked_leaders.track(now, group);
        }
    }
    let level = level(host, now)?;
    let is_due = host.metadata()?.has_v1_protection()
        && host.version >= Version::V2
        && host.groups.get(GroupId::METADATA)?.log.leads()
        // A replica without a leader may have missed the first ACL.
        && (level == WITH_ACLS || shards_with_acls(&host.groups).all(|it| host.leaders().has_leader(now, it) == Some(true)));
    is_due.then_some(Change::InheritProtection(level))
}
