//! Decides for `shard recover` whether shards are certainly lost, and where their data comes from.

use crate::cluster_status::{ClusterStatus, recency};
use proto::etcdserverpb::Member;
use proto::trimaranpb::{Keyspace, LogEnd, LostShard, Shard};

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
