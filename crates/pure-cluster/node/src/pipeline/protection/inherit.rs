//! Determines the protection level for data from cluster version 1, after an upgrade or a restore
//! from backup.
//!
//! Version 1 did not store a protection level. Instead, the cluster was closed whenever its data
//! contained ZooKeeper or Consul ACLs. The metadata leader therefore checks for such ACLs once and
//! records the result in the log. Anonymous administrative requests wait until it has done so.

use crate::host::ReplicaHost;
use crate::host::status::shard_status;
use alloc::vec::Vec;
use base::{GroupId, Time};
use metadata::protection::Protection;
use metadata::state::change::Change;
use model::Version;

/// Returns the change that records the inherited level, once this node is the metadata leader and
/// has determined that level.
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
    // A replica without a leader may have missed the write that added the first ACL.
    let has_none = |group| {
        has_acls(group) == Some(false) && host.leaders().has_leader(now, group) == Some(true)
    };
    shards.into_iter().all(has_none).then_some(Change::InheritProtection(Protection::Open))
}
