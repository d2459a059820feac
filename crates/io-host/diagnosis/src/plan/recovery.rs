//! Determines for `recover shards` whether shards are definitely lost, and which copy to recover
//! each one from.

use crate::cluster_status::{ClusterStatus, recency};
use proto::etcdserverpb::Member;
use proto::trimaranpb::{Keyspace, LogEnd, LostShard, Shard};
use std::collections::BTreeSet;

/// A backup's copy of a single shard.
#[derive(Clone, Copy, Debug)]
pub struct SavedCopy {
    /// The position of the last log entry. Only set if the backup was taken from the same group,
    /// since log positions are not comparable across groups.
    pub log_end: Option<LogEnd>,
    /// True if the backup contains all keys in the keyspace.
    pub is_complete: bool,
}

/// Returns the number of a shard that still has a leader even though most of its replicas are
/// missing. The leader takes a while to notice, and until then the shard would be mistaken for a
/// healthy one.
pub fn unsettled_shard(status: &ClusterStatus, keyspace: &Keyspace) -> Option<usize> {
    keyspace
        .shards
        .iter()
        .position(|it| status.is_led(it.group) && status.lost_holders(it).is_some())
}

/// Returns true if a recovery would abandon this member without having received a report from it.
pub fn is_unreported_holder(status: &ClusterStatus, keyspace: &Keyspace, member: &Member) -> bool {
    let mut lost = keyspace.shards.iter().filter_map(|it| status.lost_holders(it));
    !status.has_reported(member.id) && lost.any(|holders| holders.contains(&member.id))
}

/// Returns a member that may have entries of a lost shard in a quarantined log that it has not read.
/// The best source for that shard is then unknown.
pub fn member_with_unread_log(status: &ClusterStatus, keyspace: &Keyspace) -> Option<u64> {
    let lost = keyspace.shards.iter().filter(|it| status.lost_holders(it).is_some());
    let mut replicas = lost.flat_map(|it| status.survivors(it.group));
    replicas.find(|(_, held)| held.survivor.is_some_and(|it| it.has_unread_log)).map(|(id, _)| id)
}

/// Chooses the source for recovering a lost shard: the most recent surviving replica, or the backup
/// if it is known to be more recent.
pub fn choose_source(status: &ClusterStatus, shard: &Shard, saved: SavedCopy) -> LostShard {
    let survivor = status.best_survivor(shard.group);
    let uploaded = match survivor {
        Some((_, held)) => saved.log_end.map(recency) > held.log_end.map(recency),
        None => saved.log_end.is_some() || saved.is_complete,
    };
    LostShard { group: shard.group, survivor: survivor.map_or(0, |(id, _)| id), uploaded }
}

/// Returns the running members that have a damaged log and are awaiting repair in every `lost`
/// shard they store. They cannot help restore a quorum in those shards, so a recovery does not need
/// to remove them.
pub fn members_under_repair(status: &ClusterStatus, lost: &[LostShard]) -> BTreeSet<u64> {
    let awaits_repair = |member: u64, group: u64| {
        let replica = status.survivors(group).find(|(id, _)| *id == member);
        replica.and_then(|(_, held)| held.survivor).is_some_and(|it| it.awaits_repair)
    };
    let mut members: BTreeSet<u64> =
        lost.iter().flat_map(|it| status.survivors(it.group)).map(|(id, _)| id).collect();
    members.retain(|id| {
        lost.iter().filter(|it| status.holds(*id, it.group)).all(|it| awaits_repair(*id, it.group))
    });
    members
}

/// Returns a member whose log for a lost shard is more recent than that of
/// [`ClusterStatus::best_survivor`], but cannot be used.
pub fn newer_unusable_survivor(status: &ClusterStatus, group: u64) -> Option<u64> {
    let chosen = status.best_survivor(group)?.1.log_end.map(recency);
    let newest = status.survivors(group).max_by_key(|(_, held)| held.log_end.map(recency));
    newest.filter(|(_, held)| held.log_end.map(recency) > chosen).map(|(id, _)| id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::trimaranpb::{Held, Survivor};

    const GROUP: u64 = 2;

    /// Member 1 has an intact but older log. Member 2 has a newer log that is quarantined.
    fn status(awaits_repair: bool) -> ClusterStatus {
        let held = |index| Held {
            group: GROUP,
            log_end: Some(LogEnd { round: 2, proposer: 1, index }),
            ..Held::default()
        };
        let survivor = Some(Survivor { awaits_repair, ..Survivor::default() });
        let mut status = ClusterStatus::default();
        status.add(vec![held(5)], Some(1));
        status.add(vec![Held { non_voting: true, survivor, ..held(9) }], Some(2));
        status
    }

    #[test]
    fn a_quarantined_log_that_was_not_read_is_reported() {
        let shard = Shard { group: GROUP, nodes: vec![1, 2, 3], ..Shard::default() };
        let keyspace = Keyspace { shards: vec![shard], ..Keyspace::default() };
        let mut status = status(true);
        assert_eq!(member_with_unread_log(&status, &keyspace), None);
        let survivor = Some(Survivor { has_unread_log: true, ..Survivor::default() });
        let held = Held { group: GROUP, non_voting: true, survivor, ..Held::default() };
        status.add(vec![held], Some(3));
        assert_eq!(member_with_unread_log(&status, &keyspace), Some(3));
    }

    fn recovery(status: &ClusterStatus) -> (u64, Vec<u64>, Option<u64>) {
        let shard = Shard { group: GROUP, ..Shard::default() };
        let lost = choose_source(status, &shard, SavedCopy { log_end: None, is_complete: false });
        let staying = members_under_repair(status, &[lost]).into_iter().collect();
        (lost.survivor, staying, newer_unusable_survivor(status, GROUP))
    }

    #[test]
    fn a_newer_quarantined_log_is_preferred_to_an_intact_one() {
        assert_eq!(recovery(&status(true)), (2, vec![2], None));
    }

    #[test]
    fn before_version_3_the_intact_replica_is_used_and_the_newer_one_is_reported() {
        assert_eq!(recovery(&status(false)), (1, vec![], Some(2)));
    }
}
