//! Predicts whether the shards that must move have room on other members.
//!
//! A member refuses a copy that does not fit, and the planner then tries another one. If none has the room, a drain would wait for
//! ever. Only a caller that has asked all members knows every shard's size, and can say so beforehand.

use crate::cluster_status::ClusterStatus;
use placement::risk::NodeId;
use placement::sizing::{CopySize, Shortfall};
use proto::trimaranpb::{self as wire, Shard};
use std::collections::{BTreeMap, BTreeSet};

/// What is certainly missing if the `leaving` members give up their shards: one shard fits nowhere, or the shards that can only go
/// to some members exceed the room of those together. A member that reports no figures is not checked.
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
        // The figures name one member, which would have to take what the others cannot.
        let Some(&first) = targets.first() else { continue };
        for spare in targets.iter().skip(1).map(|id| spare_of(status, *id)) {
            needed.disk = needed.disk.saturating_sub(spare.disk);
            needed.memory = needed.memory.saturating_sub(spare.memory);
        }
        shortfalls.extend(needed.shortfall(NodeId(first), spare_of(status, first)));
    }
    shortfalls.into_iter().max_by_key(|it| it.needed - it.spare)
}

/// What is missing if a shard moves to these members.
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

    /// What is missing to drain the member 1, which alone holds shards of these sizes. The members 2 and 3 have this room.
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
    fn a_drain_is_refused_only_if_no_placement_fits() {
        assert_eq!(missing(&[5, 4, 4], &[8, 5]), None);
        assert_eq!(missing(&[5, 5, 5], &[8, 5]), Some(2));
        assert_eq!(missing(&[9], &[8, 5]), Some(1));
        assert_eq!(missing(&[9, 9, 9], &[8, 5]), Some(14));
        assert_eq!(missing(&[9], &[8]), None, "a member reports no figures");
    }
}
