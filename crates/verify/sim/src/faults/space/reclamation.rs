//! Episodes in which deleting data is the only remedy. No disk is enlarged once it has filled.
//!
//! When disks fill at the same rate, all replicas stop at the same entry, and each can apply the deletions that follow. The hard
//! cases are a replica that the others have left behind, and a log that has no room left for deletions.

use super::episodes::{any_store, delete_all, is_caught_up, settle};
use super::operator::{Operator, Outcome, PATIENCE, STORES, require};
use crate::faults::impatient::stores::{Store, is_acknowledgement};
use crate::workload::generate;
use base::NodeId;
use bytes::Bytes;
use etcd::{Command, DeleteRange, KeyRange};
use metadata::member::Role;
use node::event::{Body, Response};

/// The keys that fill the disks begin here, so that one range deletes them without the usual data.
const FIRST_EXTRA_KEY: u64 = 1_000_000_000;
const EXTRA_KEYS_MAX: u64 = 100_000;

/// The election timeouts in which every node must have recovered. A node discards its replicas one after another.
const RECOVERY_TIMEOUTS: u32 = 2 * PATIENCE;

/// Runs one episode. A second one would begin with disks that the first has made larger.
pub(super) fn run(operator: &mut Operator<'_>) -> Outcome {
    if operator.world.size() >= 3 && operator.prng.chance(2, 3) {
        one_node_fills_first(operator)?;
    } else {
        deletions_use_up_the_reserve(operator)?;
    }
    settle(operator)
}

/// One node fills up while the others keep accepting writes, because it has a smaller disk or is alone in its zone.
fn one_node_fills_first(operator: &mut Operator<'_>) -> Outcome {
    operator.was_overfilled = true;
    let has_zones = operator.world.params.zones > 0;
    let store = if has_zones { Store::Sharded } else { any_store(operator) };
    if !has_zones || operator.prng.chance(1, 3) {
        let small = operator.any_node();
        for node in operator.world.up().into_iter().filter(|it| *it != small) {
            let bytes = operator.usage(node).size * operator.prng.between(20, 100) / 100;
            operator.enlarge(node, bytes);
        }
    }
    fill(operator, store)?;
    require_lagging_voters_unready(operator)?;
    operator.maybe_restart()?;

    // The usual data is larger than the reserve, so its copy may only fit in the place of the old replica.
    if operator.has_guide_size && operator.prng.chance(3, 4) {
        operator.log(&format!("delete and compact the extra keys of {}", store.name()));
        let [start, end] = [0, EXTRA_KEYS_MAX].map(|it| (FIRST_EXTRA_KEY + it).to_string().into());
        operator.delete_and_compact(store, &KeyRange::Span { start, end })?;
    } else {
        STORES.into_iter().try_for_each(|it| delete_all(operator, it))?;
    }
    disturb_recovery(operator)?;
    require_recovery(operator)
}

/// Writes until that is rejected. Sometimes it stops while only one node is full, so that the others have no reason of their
/// own to compact or to write a checkpoint.
fn fill(operator: &mut Operator<'_>, store: Store) -> Outcome {
    operator.log(&format!("clients fill {}", store.name()));
    let puts_per_segment = operator.world.params.segment_bytes / operator.params.value_bytes as u64;
    let segments = if operator.prng.chance(1, 2) { operator.prng.between(1, 6) } else { 1_000 };
    let mut extra_keys = FIRST_EXTRA_KEY..;
    let is_any_full = |it: &Operator<'_>| it.world.up().into_iter().any(|node| it.says_full(node));
    for key in &mut extra_keys {
        if is_any_full(operator) || !operator.put(store, key)? {
            break;
        }
    }
    // The full node misses the new values of the usual keys, so it cannot reuse its files when it copies them later.
    let usual_keys = 0..operator.params.keys;
    for key in usual_keys.chain(extra_keys.take((segments * puts_per_segment) as usize)) {
        if !operator.put(store, key)? {
            break;
        }
    }
    operator.log("the clients stop");
    Ok(())
}

/// A voter that stays behind cannot replace another one, so nothing may take it for ready.
fn require_lagging_voters_unready(operator: &mut Operator<'_>) -> Outcome {
    for node in operator.world.up() {
        let is_truthful = operator.within(20, |it| {
            let id = it.world.hosts.at(node).id;
            let metadata = it.world.hosts.metadata();
            let is_standby = metadata.is_some_and(|it| it.members().has_role(id, Role::Standby));
            Ok(is_standby || is_caught_up(it, node) || !is_ready(it, node)?)
        })?;
        require(is_truthful, "ready", &format!("node {node} stays behind, and is ready"))?;
    }
    Ok(())
}

/// Whether a node lists itself as ready in the status from which all APIs derive their health.
fn is_ready(operator: &mut Operator<'_>, node: usize) -> Outcome<bool> {
    let id = operator.world.hosts.at(node).id;
    let request = generate::request(Store::Default.keyspace(), Body::KeyspaceStatus);
    Ok(match operator.call(node, request)? {
        Some(Response::KeyspaceStatus(status)) => !status.unready.contains(&id),
        _ => false,
    })
}

/// Stops a node for longer than a full one waits before it discards a replica, or restarts one while it does that.
fn disturb_recovery(operator: &mut Operator<'_>) -> Outcome {
    match operator.prng.below(4) {
        0 => {
            let node = operator.any_node();
            operator.stop(node);
            operator.wait(60)?;
            operator.start(node)
        }
        1 => operator.restart_during_repair(60),
        _ => operator.maybe_restart(),
    }
}

/// Another program fills the disk of every voter, and then deletions that free little fill the logs.
fn deletions_use_up_the_reserve(operator: &mut Operator<'_>) -> Outcome {
    operator.was_overfilled = true;
    operator.wait(2)?;
    // The checkpoints of the usual data may have failed meanwhile. The reserve cannot pay for those and for the deletions.
    while operator.world.up().into_iter().any(|node| operator.says_full(node)) {
        settle(operator)?;
        operator.was_overfilled = true;
        operator.wait(2)?;
    }
    for node in operator.world.up() {
        // A standby may hold too little data for any deletion to free its disk.
        if !operator.world.hosts.at(node).is_standby() {
            operator.fill(node);
        }
    }
    operator.wait(2)?;
    operator.log("delete scattered keys, and keys that do not exist");
    let store = any_store(operator);
    // Each of these changes another chunk, so that the next checkpoint cannot reuse the files of the older one.
    let mut scattered = operator.keys_of(store).into_iter().step_by(16);
    // The short keys use up what the long ones leave, and ranges have a share of their own.
    for (key_bytes, is_range) in [(4_000, false), (200, false), (200, true)] {
        for _ in 0..100 {
            let start = Bytes::from(vec![b'x'; key_bytes]);
            let absent = match is_range {
                true => KeyRange::Span { start, end: Bytes::from_static(b"y") },
                false => KeyRange::One(start),
            };
            if !try_delete(operator, absent)? {
                break;
            }
            if let Some(key) = scattered.next() {
                operator.delete(store, key)?;
            }
        }
        operator.wait(3)?;
    }
    operator.maybe_restart()?;
    STORES.into_iter().try_for_each(|it| delete_all(operator, it))?;
    require_recovery(operator)?;
    operator.remove_other_files();
    Ok(())
}

/// Sends one deletion to `default`, and returns whether it was acknowledged.
fn try_delete(operator: &mut Operator<'_>, range: KeyRange) -> Outcome<bool> {
    let delete = Command::DeleteRange(DeleteRange { range, want_previous: false });
    let request = generate::request(Store::Default.keyspace(), Body::Write(delete.into()));
    let node = operator.any_node();
    Ok(operator.call(node, request)?.as_ref().is_some_and(is_acknowledgement))
}

/// Requires every node to get its space back, to catch up, to be ready, and to serve writes to both keyspaces.
fn require_recovery(operator: &mut Operator<'_>) -> Outcome {
    for node in operator.world.up() {
        let has_recovered = operator.within(RECOVERY_TIMEOUTS, |it| {
            let status = it.status(node)?;
            let has_space = !status.disk_full && status.disk_missing == 0;
            Ok(has_space && !status.lacks_vote && is_caught_up(it, node) && is_ready(it, node)?)
        })?;
        let what = format!("the data fits again, and node {node} has not recovered");
        require(has_recovered, "way out", &what)?;
    }
    operator.log("every node has recovered");
    for node in operator.world.up() {
        for store in STORES {
            let put = store.write(NodeId::ZERO, FIRST_EXTRA_KEY, Bytes::new());
            let serves = operator.within(PATIENCE, |it| {
                Ok(it.call(node, put.clone())?.as_ref().is_some_and(is_acknowledgement))
            })?;
            require(serves, "way out", &format!("node {node} serves no writes"))?;
        }
    }
    Ok(())
}
