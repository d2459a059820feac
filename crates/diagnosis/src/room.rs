//! Predicts whether the shards that must move have room on other members.
//!
//! A member refuses a copy that does not fit, and the planner then tries another one. If none has the room, a drain would wait for
//! ever. Only a caller that has asked all members knows every shard's size, and can say so beforehand.

use crate::cluster_status::ClusterStatus;
use cluster::place::NodeId;
use cluster::sizing::{CopySize, Shortfall};
use proto::trimaranpb::{self as wire, Shard};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// What is missing if the `leaving` members give up their shards. Each goes to the member with the most room left, the largest
/// first. A member that reports no figures is not checked.
pub fn shortfall_of_drain(status: &ClusterStatus, leaving: &[u64]) -> Option<Shortfall> {
    let mut moves = Vec::new();
    for shard in status.keyspaces.iter().flat_map(|it| &it.shards) {
        moves.extend(shard.nodes.iter().filter(|it| leaving.contains(it)).map(|_| shard));
    }
    moves.sort_by_key(|it| Reverse(size_of(status, it).disk));
    let stays = |id: &u64| !leaving.contains(id) && !status.drained.contains(id);
    let able = status.members.iter().filter(|it| !it.is_learner && !it.is_dead && stays(&it.id));
    let mut planned: BTreeMap<u64, Vec<&Shard>> = able.map(|it| (it.id, Vec::new())).collect();
    for shard in moves {
        let targets =
            planned.iter_mut().filter(|(id, it)| !shard.nodes.contains(id) && !it.contains(&shard));
        let best = targets.max_by_key(|(id, shards)| {
            let needed = total(status, shards.iter().copied().chain([shard]));
            let spare = spare_of(status, **id);
            (
                needed.shortfall(NodeId(**id), spare).is_none(),
                i128::from(spare.disk) - i128::from(needed.disk),
            )
        });
        if let Some((_, shards)) = best {
            shards.push(shard);
        }
    }
    planned
        .into_iter()
        .find_map(|(id, shards)| total(status, shards).shortfall(NodeId(id), spare_of(status, id)))
}

/// What is missing if a shard moves to these members.
pub fn shortfall_of_move(status: &ClusterStatus, shard: &Shard, to: &[u64]) -> Option<Shortfall> {
    let mut arriving = to.iter().filter(|id| !shard.nodes.contains(id) && !shard.moving);
    arriving.find_map(|id| size_of(status, shard).shortfall(NodeId(*id), spare_of(status, *id)))
}

fn size_of(status: &ClusterStatus, shard: &Shard) -> CopySize {
    from_wire(status.of(shard.group).and_then(|it| it.copy).unwrap_or_default())
}

fn total<'a>(status: &ClusterStatus, shards: impl IntoIterator<Item = &'a Shard>) -> CopySize {
    let mut sum = CopySize::default();
    for shard in shards {
        sum += size_of(status, shard);
    }
    sum
}

fn spare_of(status: &ClusterStatus, member: u64) -> CopySize {
    let unchecked = CopySize { disk: u64::MAX, memory: u64::MAX };
    status.spare.get(&member).copied().map_or(unchecked, from_wire)
}

const fn from_wire(size: wire::CopySize) -> CopySize {
    CopySize { disk: size.disk, memory: size.memory }
}
