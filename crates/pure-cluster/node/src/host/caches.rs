//! Keeps a node's caches within the memory that the [account](crate::state::memory) has left for them.
//!
//! Committed log entries are a cache, because a follower that misses them can fetch a checkpoint
//! instead. They are given up in order of increasing value:
//!
//! 1. *Spare* entries, which no member is known to need. They help after a leader change.
//! 2. *Backlogs* for members that are down or lagging (see `replica::log::backlog`).
//! 3. The entries that a responsive follower is missing, or will need after its checkpoint.
//!
//! The changes that are buffered for watches are a cache of the history. Cached values get whatever
//! remains. In each case the largest holders give way first, so a busy group cannot evict the little
//! that a quiet group keeps.

use super::ReplicaHost;
use crate::replica::Replica;
use crate::state::memory::quarantine_bytes_max;
use alloc::vec::Vec;
use base::limits::{SPARE_BYTES_MAX, WATCH_BACKLOG_BYTES_MAX};
use base::{GroupId, Time};
use core::cmp::Reverse;
use metadata::rebuild::Rebuild;

/// Trims the caches. `other_bytes` is the memory that the lane holds outside the host.
///
/// Called once per heartbeat interval, before the replicas tick, and sooner if the logs grow fast.
pub(crate) fn trim_caches(host: &mut ReplicaHost, now: Time, other_bytes: u64) {
    let quarantined = trim_quarantined(host);
    let ReplicaHost { memory, requests, disk, .. } = host;
    memory.on_trimmed();
    requests.bytes_max = memory.request_bytes_max();
    let requests = requests.pending().1 as u64;
    let available = memory
        .cache_bytes_max(other_bytes + requests + quarantined + disk.values.bytes_beside_cache());
    // Entries are copied into frames when they are sent, so leave as much again for those.
    let log_bytes =
        trim_logs(host, now, base::mutant!(LogsIgnoreMemoryLimit, available / 2, u64::MAX));
    let change_bytes = trim_watch_backlogs(host);
    host.disk.values.limit_cache(available.saturating_sub(log_bytes + change_bytes));
}

/// Releases a quarantined log that no longer fits, and returns its size otherwise. It is kept during
/// a rebuild, which may be a recovery that is copying from it.
fn trim_quarantined(host: &mut ReplicaHost) -> u64 {
    let rebuild = host.metadata().and_then(|it| it.rebuilds().newest());
    let bytes_max = if rebuild.is_some_and(Rebuild::can_be_cancelled) {
        u64::MAX
    } else {
        quarantine_bytes_max(host.memory.shares(), host.memory.total().stored)
    };
    host.groups.quarantined.limit(bytes_max)
}

/// Charges each replica for its current usage, under its current keyspace.
pub(crate) fn recount(ReplicaHost { memory, groups, budget, .. }: &mut ReplicaHost) {
    memory.clear();
    for replica in groups.all_untouched() {
        replica.log.charge = memory.open(budget.first_group(replica.log.sender.group));
        replica.update_charge(memory);
    }
}

/// Evicts committed entries until they fit in `bytes_max`, and returns the size of those that remain.
/// Entries that are not durable yet cannot be evicted.
fn trim_logs(host: &mut ReplicaHost, now: Time, bytes_max: u64) -> u64 {
    let sizes = |host: &ReplicaHost, size: fn(&Replica) -> u64| -> Vec<u64> {
        host.groups.iter().map(|(_, it)| size(it)).collect()
    };
    let not_backlog = |it: &Replica| committed_bytes(it) - backlog_bytes(it);
    let spare = max_min_share(sizes(host, not_backlog), SPARE_BYTES_MAX.min(bytes_max / 2));
    let held_bytes = to_usize(spare).min(host.factory.retention.held_bytes);
    share_backlog(host, now, (host.factory.backlog_bytes as u64).min(bytes_max / 2));
    for Replica { log, quiescence, .. } in host.groups.all_untouched() {
        log.limit_held(quiescence.group_time(now), held_bytes);
    }
    let needed = max_min_share(
        sizes(host, not_backlog),
        bytes_max.saturating_sub(host.groups.backlog_bytes()),
    );
    for replica in host.groups.all_untouched().filter(|it| not_backlog(it) > needed) {
        base::sometimes!(NeededEntriesEvicted);
        replica.log.evict(to_usize(needed));
    }
    sizes(host, committed_bytes).into_iter().sum()
}

/// Updates the backlog of each log, dropping the largest backlogs until the rest fit in `budget`. A
/// backlog is dropped entirely, because a partial one is useless.
fn share_backlog(host: &mut ReplicaHost, now: Time, budget: u64) {
    let may_keep = |it: &Replica| !it.quiescence.has_begun() || backlog_bytes(it) > 0;
    let replicas = host.groups.iter().filter(|(_, it)| may_keep(it));
    let mut groups: Vec<GroupId> = replicas.map(|(group, _)| group).collect();
    groups.sort_by_cached_key(|group| Reverse(host.groups.get(*group).map(backlog_bytes)));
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

/// Limits the changes that each replica buffers for watches, and returns their total size. A watch
/// reads the changes that it has lost from the history.
fn trim_watch_backlogs(host: &mut ReplicaHost) -> u64 {
    let budget = host.memory.change_bytes_max();
    let sizes = host.groups.iter().map(|(_, it)| it.watches.backlog_bytes()).collect();
    let bytes_max = max_min_share(sizes, budget).min(budget).min(WATCH_BACKLOG_BYTES_MAX);
    host.groups.all_untouched().map(|it| it.watches.limit_backlog(bytes_max)).sum()
}

/// Returns the highest size to which the holders can be cut so that their total is within `budget`,
/// or `u64::MAX` if it already is.
fn max_min_share(mut sizes: Vec<u64>, mut budget: u64) -> u64 {
    if sizes.iter().sum::<u64>() <= budget {
        return u64::MAX;
    }
    sizes.sort_unstable();
    let mut holders = sizes.len() as u64;
    for size in sizes {
        if size > budget / holders {
            break;
        }
        budget -= size;
        holders -= 1;
    }
    budget / holders
}

fn committed_bytes(replica: &Replica) -> u64 {
    replica.log.protocol().committed_bytes() as u64
}

fn backlog_bytes(replica: &Replica) -> u64 {
    replica.log.protocol().backlog_bytes() as u64
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_holders_are_cut() {
        assert_eq!(max_min_share([5, 100, 0, 40].into(), 145), u64::MAX);
        assert_eq!(max_min_share([5, 100, 0, 40].into(), 144), 99);
        assert_eq!(max_min_share([5, 100, 0, 40].into(), 65), 30);
        assert_eq!(max_min_share([5, 100, 0, 40].into(), 0), 0);
    }
}
