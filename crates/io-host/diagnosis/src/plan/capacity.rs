//! Predicts whether other members have enough capacity for the shards that need to move.
//!
//! A member rejects a replica that does not fit, and the planner then tries another member. If no
//! member has enough capacity, a drain would wait forever. Detecting this in advance requires the
//! size of every shard, which only a caller that has queried all members knows.

use crate::cluster_status::ClusterStatus;
use placement::risk::NodeId;
use placement::sizing::{CopySize, Shortfall};
use proto::trimaranpb::{self as wire, Shard};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the capacity shortfall, if any, that would prevent draining the `leaving` members.
///
/// There is a shortfall if a shard does not fit on any member, or if the shards that can only move
/// to a certain set of members exceed that set's combined capacity. Members that do not report
/// their capacity are assumed to have enough.
pub fn shortfall_of_drain(status: &ClusterStatus, leaving: &[u64]) -> Option<Shortfall> {
    let stays = |id: &u64| !leaving.contains(id) && !status.drained.contains(id);
    let able = status.members.iter().filter(|it| !it.is_learner && !it.is_dead && stays(&it.id));
    let mut by_targets: BTreeMap<BTreeSet<u64>, CopySize> = BTreeMap::new();
    let mut shortfalls = Vec::new();
    for shard in status.shards() {
        let targets: BTreeSet<u64> =
            able.clone().map(|it| it.id).filter(|id| !shard.nodes.contains(id)).collect();
        let size = size_of(status, shard);
        let shortfall_at = |id: &u64| size.shortfall(NodeId(*id), spare_of(status, *id));
        for _ in shard.nodes.iter().filter(|it| leaving.contains(it)).take(targets.len()) {
            if targets.iter().all(|id| shortfall_at(id).is_some()) {
                shortfalls
                    .extend(targets.iter().filter_map(shortfall_at).max_by_key(|it| it.spare));
            }
            *by_targets.entry(targets.clone()).or_default() += size;
        }
    }
    for targets in by_targets.keys() {
        let mut needed = CopySize::default();
        for (_, size) in by_targets.iter().filter(|(others, _)| others.is_subset(targets)) {
            needed += *size;
        }
        // A shortfall refers to a single member, so attribute to the first member whatever the
        // others cannot take.
        let Some(&first) = targets.first() else { continue };
        for spare in targets.iter().skip(1).map(|id| spare_of(status, *id)) {
            needed.disk = needed.disk.saturating_sub(spare.disk);
            needed.memory = needed.memory.saturating_sub(spare.memory);
        }
        shortfalls.extend(needed.shortfall(NodeId(first), spare_of(status, first)));
    }
    shortfalls.into_iter().max_by_key(|it| it.needed - it.spare)
}

/// Returns the capacity shortfall, if any, that would prevent moving a shard to the given members.
pub fn shortfall_of_move(status: &ClusterStatus, shard: &Shard, to: &[u64]) -> Option<Shortfall> {
    let mut arriving = to.iter().filter(|id| !shard.nodes.contains(id) && !shard.moving);
    arriving.find_map(|id| size_of(status, shard).shortfall(NodeId(*id), spare_of(status, *id)))
}

fn size_of(status: &ClusterStatus, shard: &Shard) -> CopySize {
    from_wire(status.of(shard.group).and_then(|it| it.copy).unwrap_or_default())
}

fn spare_of(status: &ClusterStatus, member: u64) -> CopySize {
    let unchecked = CopySize { disk: u64::MAX, memory: u64::MAX };
    status.spare.get(&member).copied().map_or(unchecked, from_wire)
}

const fn from_wire(size: wire::CopySize) -> CopySize {
    CopySize { disk: size.disk, memory: size.memory }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::Member;

    /// Returns the shortfall for draining member 1, which has the only replicas of shards with the
    /// given sizes. `spare` is the free space on members 2 and 3.
    fn missing(sizes: &[u64], spare: &[u64]) -> Option<u64> {
        let on_disk = |disk: &u64| wire::CopySize { disk: *disk, memory: 0 };
        let mut keyspace = wire::Keyspace::default();
        let mut held = Vec::new();
        for (group, size) in (2..).zip(sizes) {
            keyspace.shards.push(Shard { group, nodes: vec![1], leader: 1, moving: false });
            held.push(wire::Held {
                group,
                leader: 1,
                copy: Some(on_disk(size)),
                ..Default::default()
            });
        }
        let members = (1..=3).map(|id| Member { id, ..Member::default() }).collect();
        let mut status = ClusterStatus::new(vec![keyspace], members, Vec::new());
        status.add(held, Some(1));
        status.spare = (2..).zip(spare.iter().map(on_disk)).collect();
        shortfall_of_drain(&status, &[1]).map(|it| it.needed - it.spare)
    }

    #[test]
    fn a_drain_is_rejected_only_if_no_placement_fits() {
        assert_eq!(missing(&[5, 4, 4], &[8, 5]), None);
        assert_eq!(missing(&[5, 5, 5], &[8, 5]), Some(2));
        assert_eq!(missing(&[9], &[8, 5]), Some(1));
        assert_eq!(missing(&[9, 9, 9], &[8, 5]), Some(14));
        assert_eq!(missing(&[9], &[8]), None, "one member does not report its capacity");
    }
}
