//! Runs rebuilds on finite disks. A rebuild that does not fit must be rejected or cancelled, and
//! must never use up the space that clients need.

use super::episodes::sharded;
use super::operator::{Operator, Outcome, TIMEOUT, require};
use crate::faults::impatient::stores::Store;
use crate::record::describe;
use crate::record::name;
use crate::workload::generate;
use base::{Index, NodeId};
use metadata::keyspace::{Keyspace, KeyspaceChange, KeyspaceError};
use metadata::rebuild::{
    CancelReason, LostShard, RebuildKind, RebuildPlan, RebuildStage, SpaceCheck,
};
use node::event::{Body, Response};

fn keyspace(operator: &Operator<'_>) -> Keyspace {
    let found = operator.world.hosts.keyspaces().find(|it| it.name == Store::Sharded.name());
    found.expect("the keyspace was created during setup").clone()
}

fn last_rebuild(operator: &Operator<'_>) -> Option<(Index, RebuildStage)> {
    operator.world.hosts.metadata()?.rebuilds().newest().map(|it| (it.id, it.stage))
}

/// Starts a rebuild. If it is rejected for lack of space, checks that nothing has changed, enlarges
/// the disk by the reported shortfall, and retries.
fn begin(operator: &mut Operator<'_>, plan: &RebuildPlan, check: SpaceCheck) -> Outcome {
    let shards = operator.prng.between(1, 4) as usize;
    let change =
        KeyspaceChange::BeginRebuild(sharded(operator, shards), plan.clone().into(), check);
    let request = generate::of_cluster(Body::ChangeKeyspaces(change));
    let before = last_rebuild(operator);
    // Wait for heartbeats, because this script can fill a disk within one heartbeat interval, which
    // no real client could.
    operator.wait(2)?;
    operator.log(&format!("start a rebuild into {shards} shards"));
    for _ in 0..TIMEOUT {
        let response = operator.repeat(&request, |it| !matches!(it, Response::Error(_)))?;
        if last_rebuild(operator).map(|it| it.0) != before.map(|it| it.0) {
            return Ok(());
        }
        if let Response::KeyspaceUnchanged(KeyspaceError::NoSpace(shortfall)) = response {
            let hosts = &operator.world.hosts;
            let are_members = plan
                .removed
                .iter()
                .all(|id| hosts.metadata().is_some_and(|it| it.members().has(*id)));
            require(
                are_members,
                "rejection",
                "a recovery removed members although it was rejected",
            )?;
            let node =
                hosts.iter().position(|it| it.id == shortfall.node).expect("the node is a member");
            operator.enlarge(node, shortfall.needed - shortfall.spare);
        }
        operator.wait(2)?;
    }
    require(false, "suggested fix", "the rebuild did not start after the disks were enlarged")
}

/// Waits for the rebuild to finish. No disk may fill up in the meantime.
fn follow(operator: &mut Operator<'_>) -> Outcome<Option<RebuildStage>> {
    let mut spacious = Vec::new();
    for node in operator.world.up() {
        if operator.status(node)?.spare.is_some_and(|it| it.disk > 0) {
            spacious.push(node);
        }
    }
    let end = operator.after(TIMEOUT);
    while operator
        .world
        .hosts
        .metadata()
        .and_then(|it| it.rebuilds().newest())
        .is_some_and(|it| it.is_running())
    {
        require(operator.world.now() < end, "rebuild", "the rebuild did not finish in time")?;
        for &node in &spacious {
            let is_full = operator.status(node)?.disk_full;
            require(
                !is_full,
                "capacity",
                &format!("the rebuild filled the disk of {}", name(node)),
            )?;
        }
        operator.wait(1)?;
    }
    let stage = last_rebuild(operator).map(|it| it.1);
    operator.log(&format!("the rebuild ended; the keyspace {}", describe::optional(stage)));
    Ok(stage)
}

fn true_size(operator: &Operator<'_>) -> SpaceCheck {
    SpaceCheck { size: operator.size_of(operator.params.keys), ..SpaceCheck::default() }
}

/// Reshards the keyspace. Half of the time it omits the data size, as the command in release 0.1
/// does.
pub(super) fn reshape(operator: &mut Operator<'_>) -> Outcome {
    let knows_size = operator.prng.chance(1, 2);
    let check = if knows_size { true_size(operator) } else { SpaceCheck::default() };
    begin(operator, &RebuildPlan::new(RebuildKind::Reshape, keyspace(operator).group(0)), check)?;
    let stage = follow(operator)?;
    let may_not_fit = !knows_size && stage == Some(RebuildStage::Cancelled(CancelReason::NoSpace));
    require(
        stage == Some(RebuildStage::Done) || may_not_fit,
        "rebuild",
        "the rebuild was accepted, but then failed",
    )
}

/// Permanently stops two nodes that hold a shard, and recovers the keyspace. Once the recovery has
/// removed those members, it must succeed.
pub(super) fn recover(operator: &mut Operator<'_>) -> Outcome {
    let is_settled = |it: &mut Operator<'_>| Ok(!keyspace(it).shards.iter().any(|it| it.moving));
    if !operator.within(20, is_settled)? {
        return Ok(());
    }
    let old = keyspace(operator);
    let removed: Vec<NodeId> =
        old.shards.iter().flat_map(|it| &it.nodes).copied().take(2).collect();
    for node in operator.world.up() {
        if removed.contains(&operator.world.hosts.at(node).id) {
            operator.stop(node);
        }
    }
    operator.wait(5)?;
    let mut plan = RebuildPlan::new(RebuildKind::Recover, old.group(0));
    for shard in &old.shards {
        let left: Vec<NodeId> =
            shard.nodes.iter().copied().filter(|it| !removed.contains(it)).collect();
        if let [survivor] = left[..] {
            plan.lost.push(LostShard {
                group: shard.group,
                survivor: Some(survivor),
                is_uploaded: false,
            });
        }
    }
    let plan = RebuildPlan { removed, margin: 1_000, lock_delay_ms: Some(0), ..plan };
    begin(operator, &plan, true_size(operator))?;
    require(
        follow(operator)? == Some(RebuildStage::Done),
        "recovery",
        "the recovery removed members, but then failed",
    )
}
