//! Episodes in which deleting data is the only available fix. No disk is enlarged after it has
//! filled up.
//!
//! When disks fill at the same rate, all replicas stop at the same entry, and each can apply the
//! deletions that follow. The hard cases are a replica that has fallen behind the others, and a log
//! that has no space left for deletions.

use super::episodes::{any_store, delete_all, is_caught_up, settle};
use super::operator::{Operator, Outcome, STORES, TIMEOUT, require};
use crate::faults::impatient::stores::{Store, is_acknowledgement};
use crate::record::name;
use crate::workload::generate;
use base::NodeId;
use bytes::Bytes;
use etcd::{Command, DeleteRange, KeyRange};
use metadata::member::Role;
use node::event::{Body, Response};

/// The first key used to fill the disks. These keys form a separate range, so that they can be
/// deleted without touching the baseline data.
const FIRST_EXTRA_KEY: u64 = 1_000_000_000;
const EXTRA_KEYS_MAX: u64 = 100_000;

/// The number of election timeouts within which every node must recover. It is generous because a
/// node discards its replicas one at a time.
const RECOVERY_TIMEOUTS: u32 = 2 * TIMEOUT;

/// Runs a single episode. A second episode would start with disks that the first one has enlarged.
pub(super) fn run(operator: &mut Operator<'_>) -> Outcome {
    if operator.world.size() >= 3 && operator.prng.chance(2, 3) {
        one_node_fills_first(operator)?;
    } else {
        deletions_use_up_the_reserve(operator)?;
    }
    settle(operator)
}

/// Fills one node while the others keep accepting writes. That node has a smaller disk, or is alone
/// in its zone.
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

    // The baseline data is larger than the reserve, so a new copy may only fit if the old replica
    // is discarded.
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

/// Writes until a write is rejected. Sometimes it stops while only one node is full, so that the
/// other nodes have no reason to compact or write a checkpoint.
fn fill(operator: &mut Operator<'_>, store: Store) -> Outcome {
    operator.log(&format!("clients fill {}", store.name()));
    let puts_per_segment = operator.world.params.segment_bytes / operator.params.value_bytes as u64;
    let segments = if operator.prng.chance(1, 2) { operator.prng.between(1, 6) } else { 1_000 };
    let mut extra_keys = FIRST_EXTRA_KEY..;
    let is_any_full =
        |it: &Operator<'_>| it.world.up().into_iter().any(|node| it.reports_full(node));
    for key in &mut extra_keys {
        if is_any_full(operator) || !operator.put(store, key)? {
            break;
        }
    }
    // Overwrite the baseline keys. The full node misses these writes, so it cannot reuse its own
    // files when it later fetches a checkpoint.
    let usual_keys = 0..operator.params.keys;
    for key in usual_keys.chain(extra_keys.take((segments * puts_per_segment) as usize)) {
        if !operator.put(store, key)? {
            break;
        }
    }
    operator.log("the clients stop");
    Ok(())
}

/// Checks that a lagging voter does not report that it is ready, because it could not stand in for
/// another voter.
fn require_lagging_voters_unready(operator: &mut Operator<'_>) -> Outcome {
    for node in operator.world.up() {
        let is_truthful = operator.within(20, |it| {
            let id = it.world.hosts.at(node).id;
            let metadata = it.world.hosts.metadata();
            let is_standby = metadata.is_some_and(|it| it.members().has_role(id, Role::Standby));
            Ok(is_standby || is_caught_up(it, node) || !is_ready(it, node)?)
        })?;
        require(
            is_truthful,
            "readiness",
            &format!("{} reports that it is ready, although it is not catching up", name(node)),
        )?;
    }
    Ok(())
}

/// Returns true if a node lists itself as ready in the status from which all APIs derive their
/// health.
fn is_ready(operator: &mut Operator<'_>, node: usize) -> Outcome<bool> {
    let id = operator.world.hosts.at(node).id;
    let request = generate::request(Store::Default.keyspace(), Body::KeyspaceStatus);
    Ok(match operator.call(node, request)? {
        Some(Response::KeyspaceStatus(status)) => !status.unready.contains(&id),
        _ => false,
    })
}

/// Disrupts the recovery. It either stops a node for longer than a full node waits before
/// discarding a replica, or restarts a node, possibly during its repair.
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

/// Fills every voter's disk with another program's file, and then fills the log reserve with
/// deletions that free little space.
fn deletions_use_up_the_reserve(operator: &mut Operator<'_>) -> Outcome {
    operator.was_overfilled = true;
    operator.wait(2)?;
    // Checkpoints of the baseline data may have failed in the meantime. The reserve is too small
    // for both those checkpoints and the deletions.
    while operator.world.up().into_iter().any(|node| operator.reports_full(node)) {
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
    // Each of these keys is in a different chunk, so the next checkpoint cannot reuse the files of
    // the previous one.
    let mut scattered = operator.keys_of(store).into_iter().step_by(16);
    // Short keys use up the space that long keys leave over, and range deletions have a separate
    // allowance.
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

/// Sends one deletion to `default`, and returns true if it was acknowledged.
fn try_delete(operator: &mut Operator<'_>, range: KeyRange) -> Outcome<bool> {
    let delete = Command::DeleteRange(DeleteRange { range, want_previous: false });
    let request = generate::request(Store::Default.keyspace(), Body::Write(delete.into()));
    let node = operator.any_node();
    Ok(operator.call(node, request)?.as_ref().is_some_and(is_acknowledgement))
}

/// Checks that every node regains free space, catches up, becomes ready, and accepts writes to both
/// keyspaces.
fn require_recovery(operator: &mut Operator<'_>) -> Outcome {
    for node in operator.world.up() {
        let has_recovered = operator.within(RECOVERY_TIMEOUTS, |it| {
            let status = it.status(node)?;
            let has_space = !status.disk_full && status.disk_missing == 0;
            Ok(has_space && !status.cannot_vote && is_caught_up(it, node) && is_ready(it, node)?)
        })?;
        let what =
            format!("{} did not recover, although the data fits on its disk again", name(node));
        require(has_recovered, "reclamation", &what)?;
    }
    operator.log("every node has recovered");
    for node in operator.world.up() {
        for store in STORES {
            let put = store.write(NodeId::ZERO, FIRST_EXTRA_KEY, Bytes::new());
            let serves = operator.within(TIMEOUT, |it| {
                Ok(it.call(node, put.clone())?.as_ref().is_some_and(is_acknowledgement))
            })?;
            require(serves, "reclamation", &format!("{} does not accept writes", name(node)))?;
        }
    }
    Ok(())
}
