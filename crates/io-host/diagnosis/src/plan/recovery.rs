//! Decides for `recover shards` whether shards are certainly lost, and where their data comes from.

use crate::cluster_status::{ClusterStatus, recency};
use proto::etcdserverpb::Member;
use proto::trimaranpb::{Keyspace, LogEnd, LostShard, Shard};
use std::collections::BTreeSet;

/// What a backup has of one shard.
#[derive(Clone, Copy, Debug)]
pub struct SavedCopy {
    /// The end of its log, if the backup is of this very group. A position says nothing about another group.
    pub log_end: Option<LogEnd>,
    /// Whether the backup has all keys of the keyspace.
    pub is_complete: bool,
}

/// The number of a shard that has a leader although most of its holders are missing. A leader needs some time to notice
/// that, and until then its shard would be taken for a sound one.
pub fn unsettled_shard(status: &ClusterStatus, keyspace: &Keyspace) -> Option<usize> {
    keyspace
        .shards
        .iter()
        .position(|it| status.is_led(it.group) && status.lost_holders(it).is_some())
}

/// Whether a recovery would give up this member without having heard from it.
pub fn is_unheard_holder(status: &ClusterStatus, keyspace: &Keyspace, member: &Member) -> bool {
    let mut lost = keyspace.shards.iter().filter_map(|it| status.lost_holders(it));
    !status.has_reported(member.id) && lost.any(|holders| holders.contains(&member.id))
}

/// Chooses the newest surviving replica of a lost shard, or the backup if that is known to be newer.
pub fn choose_source(status: &ClusterStatus, shard: &Shard, saved: SavedCopy) -> LostShard {
    let survivor = status.best_survivor(shard.group);
    let uploaded = match survivor {
        Some((_, held)) => saved.log_end.map(recency) > held.log_end.map(recency),
        None => saved.log_end.is_some() || saved.is_complete,
    };
    LostShard { group: shard.group, survivor: survivor.map_or(0, |(id, _)| id), uploaded }
}

/// The members that are running with a damaged log, and await a repair in each of the `lost` shards that they hold. They
/// cannot help to revive those shards, so a recovery does not need to remove them.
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

/// A member whose log of a lost shard is newer than that of [`ClusterStatus::best_survivor`], but cannot be used.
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

    /// Member 1 is intact and behind. Member 2 has a newer, quarantined log.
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
