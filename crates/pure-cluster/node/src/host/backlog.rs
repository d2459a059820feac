//! Shares one budget among the logs that keep entries for absent or lagging members (`replica::log::backlog`).
//!
//! Each log keeps those entries in memory, so with many groups one absent node could exhaust the memory of the others.
//! When the budget is used up, the largest backlogs are dropped whole, and their members catch up from checkpoints.

use super::ReplicaHost;
use crate::replica::Replica;
use alloc::vec::Vec;
use base::{GroupId, Time};
use core::cmp::Reverse;

/// Tells the logs what to keep. The largest backlogs are dropped until the others fit: a part of one is of no use. Runs once
/// per heartbeat interval, before the replicas tick and evict.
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
