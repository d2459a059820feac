//! Records the level of protection for data that comes from cluster version 1, by an upgrade or from a backup.
//!
//! Version 1 stored no level: ZooKeeper or Consul ACLs in the data closed the cluster. So the metadata leader looks for such
//! ACLs once, and records the result in an entry. Anonymous administration waits until then.

use crate::host::ReplicaHost;
use crate::host::status::shard_status;
use alloc::vec::Vec;
use base::{GroupId, Time};
use metadata::protection::Protection;
use metadata::state::change::Change;
use model::Version;

/// Returns the change that records the level, once this node leads the metadata group and knows it.
pub(crate) fn tick(host: &mut ReplicaHost, now: Time) -> Option<Change> {
    let metadata = host.metadata().filter(|it| it.inherits_protection())?;
    let with_acls = metadata.keyspaces().all().filter(|it| it.service.has_acls());
    let shards = Vec::from_iter(with_acls.flat_map(|it| &it.shards).map(|it| it.group));
    for &group in &shards {
        if !host.groups.is_informed(group) {
            host.tracked_leaders.track(now, group);
        }
    }
    if host.version < Version::V2 || !host.groups.get(GroupId::METADATA)?.log.leads() {
        return None;
    }
    let has_acls = |group| shard_status(host, now, group).and_then(|it| it.has_acls);
    if shards.iter().any(|it| has_acls(*it) == Some(true)) {
        return Some(Change::InheritProtection(Protection::Closed));
    }
    // A replica without a leader may have missed the first ACL.
    let has_none = |group| {
        has_acls(group) == Some(false) && host.leaders().has_leader(now, group) == Some(true)
    };
    shards.into_iter().all(has_none).then_some(Change::InheritProtection(Protection::Open))
}
