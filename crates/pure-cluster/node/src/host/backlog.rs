//! Enforces a shared memory budget for the entries that logs retain for offline or lagging members
//! (see `replica::log::backlog`).
//!
//! With many groups, a single offline node could otherwise exhaust the memory of the other nodes.
//! When the budget is exceeded, the largest backlogs are dropped, and the affected members catch up
//! from checkpoints instead.

use super::ReplicaHost;
use crate::replica::Replica;
use alloc::vec::Vec;
use base::{GroupId, Time};
use core::cmp::Reverse;

/// Updates the backlog of each log, dropping the largest backlogs until the rest fit in the budget.
/// A backlog is dropped entirely, because a partial one is useless. Called once per heartbeat
/// interval, before the replicas tick and evict entries.
pub(crate) fn share_backlog(host: &mut ReplicaHost, now: Time) {
    let may_keep = |it: &Replica| !it.quiescence.has_begun() || backlog_bytes(it) > 0;
    let replicas = host.groups.iter().filter(|(_, it)| may_keep(it));
    let mut groups: Vec<GroupId> = replicas.map(|(group, _)| group).collect();
    groups.sort_by_cached_key(|group| Reverse(host.groups.get(*group).map(backlog_bytes)));
    let budget = host.factory.backlog_bytes;
    let mut total = host.groups.backlog_bytes();
    for group in groups {
        // The backlog of a quiescent group does not grow.
        if total < budget && host.groups.get(group).is_some_and(|it| it.quiescence.has_begun()) {
            continue;
        }
        let Some(replica) = host.wake(now, group) else { continue };
        if total < budget {
            replica.log.keep_backlog();
        } else {
            total -= backlog_bytes(replica);
            replica.log.drop_backlog();
        }
    }
}

fn backlog_bytes(replica: &Replica) -> usize {
    replica.log.protocol().backlog_bytes()
}
