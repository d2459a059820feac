//! The ways in which disks fill, their remedies, and what must hold meanwhile.

use super::operator::{Operator, Outcome, PATIENCE, STORES, require};
use crate::faults::impatient::stores::Store;
use crate::workload::generate;
use base::GroupId;
use metadata::keyspace::{KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind};
use metadata::member::Role;
use node::event::{Body, Response};

/// So many updates are followed by a compaction. Their history counts as data.
const HISTORY_KEYS: u64 = 16;

/// The keyspace beside `default`.
pub(super) fn sharded(operator: &Operator<'_>, shards: usize) -> NewKeyspace {
    NewKeyspace {
        name: Store::Sharded.name().into(),
        service: ServiceKind::Etcd,
        shards,
        replicas: Some(operator.world.size().min(3)),
        partition: Partition::default(),
        protocol: None,
    }
}

/// Gives the nodes their disks, starts them, and fills both keyspaces.
pub(super) fn found(operator: &mut Operator<'_>) -> Outcome {
    let size = operator.size_of(2 * operator.params.keys + HISTORY_KEYS);
    let copies = if operator.world.size() < 3 { 2 } else { 1 };
    let bytes = size.disk_bytes(copies, operator.world.params.segment_bytes);
    for node in 0..operator.world.size() {
        operator.resize(node, bytes * operator.params.disk_percent / 100);
        operator.world.start(node, None);
    }
    // With zones, there must be enough shards for the nodes that share a zone to split them.
    let extra_shards = if operator.world.params.zones > 0 { 3 } else { 0 };
    let shards = operator.prng.between(1, 3) as usize + extra_shards;
    let create = KeyspaceChange::Create(sharded(operator, shards));
    operator.repeat(&generate::of_cluster(Body::ChangeKeyspaces(create)), |it| {
        matches!(it, Response::Keyspaces(_) | Response::KeyspaceUnchanged(KeyspaceError::Exists))
    })?;
    settle(operator)
}

/// Brings the cluster back to its usual data, with every member up to date and no disk full.
pub(super) fn settle(operator: &mut Operator<'_>) -> Outcome {
    for node in operator.world.up() {
        catch_up(operator, node)?;
    }
    // Heartbeats tell the nodes that disks have space again, so one node may take a write that the next still refuses.
    if operator.was_overfilled {
        operator.wait(1)?;
    }
    for store in STORES {
        let present = operator.keys_of(store);
        for key in (0..operator.params.keys).filter(|it| !present.contains(it)) {
            put_or_enlarge(operator, store, key)?;
        }
    }
    for node in operator.world.up() {
        catch_up(operator, node)?;
    }
    operator.was_overfilled = false;
    operator.log("the cluster has its usual data");
    Ok(())
}

/// Puts a value. Only disks below the guide's size may be too small for it.
fn put_or_enlarge(operator: &mut Operator<'_>, store: Store, key: u64) -> Outcome {
    let mut silent_rounds = 0;
    while !operator.put(store, key)? {
        require(!operator.has_guide_size, "guide", "a write was refused as full")?;
        silent_rounds += 1;
        for node in operator.world.up() {
            let status = operator.status(node)?;
            if status.disk_full || status.disk_missing > 0 {
                enlarge_somewhat(operator, node)?;
                silent_rounds = 0;
            }
        }
        let what = "writes are rejected as full, and no node reports missing space";
        require(silent_rounds < PATIENCE / 3, "says so", what)?;
        operator.wait(3)?;
    }
    Ok(())
}

fn enlarge_somewhat(operator: &mut Operator<'_>, node: usize) -> Outcome {
    let size = operator.usage(node).size;
    require(size < 100 << 20, "remedy", "no disk is large enough")?;
    operator.enlarge(node, size / 10);
    Ok(())
}

/// Whether a node has applied all that any node has, in each of its groups.
pub(super) fn is_caught_up(operator: &Operator<'_>, node: usize) -> bool {
    let Some(lane) = &operator.world.hosts.at(node).lane else { return false };
    let groups = [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(lane.shards_here());
    let mut held = groups.filter(|it| lane.holds(*it));
    held.all(|it| lane.applied(it) >= Some(operator.world.invariants.logs.last(it)))
}

/// Requires a node to catch up, or to say that it lacks the space. It then gets more.
fn catch_up(operator: &mut Operator<'_>, node: usize) -> Outcome {
    let is_well = |it: &mut Operator<'_>| Ok(is_caught_up(it, node) && !it.status(node)?.disk_full);
    let mut silent_rounds = 0;
    while !operator.within(20, is_well)? {
        let status = operator.status(node)?;
        if status.disk_full || status.disk_missing > 0 {
            let may_lack = !operator.has_guide_size || status.disk_full && operator.was_overfilled;
            require(may_lack, "guide", &format!("node {node} has no room to catch up"))?;
            if !status.disk_full {
                operator.require_read_at(node)?;
            }
            operator.enlarge(node, status.disk_missing);
            enlarge_somewhat(operator, node)?;
        } else {
            silent_rounds += 1;
            require(
                silent_rounds < PATIENCE / 20,
                "says so",
                &format!("node {node} stays behind, and names no reason"),
            )?;
        }
    }
    Ok(())
}

fn update(operator: &mut Operator<'_>, store: Store, count: u64) -> Outcome {
    let store = if operator.can_compact(store) { store } else { Store::Default };
    for number in 1..=count {
        let key = operator.prng.below(operator.params.keys);
        put_or_enlarge(operator, store, key)?;
        if number % HISTORY_KEYS == 0 || number == count {
            operator.compact(store)?;
        }
    }
    Ok(())
}

pub(super) fn any_store(operator: &mut Operator<'_>) -> Store {
    if operator.prng.chance(1, 2) { Store::Default } else { Store::Sharded }
}

pub(super) fn delete_all(operator: &mut Operator<'_>, store: Store) -> Outcome {
    operator.log(&format!("delete and compact {}", store.name()));
    operator.delete_and_compact(store, &generate::everything())
}

/// Requires that a write is taken again.
fn await_space(operator: &mut Operator<'_>, store: Store) -> Outcome {
    let serves = operator.within(PATIENCE, |it| it.put(store, 0))?;
    require(serves, "remedy", &format!("{} still refuses writes", store.name()))
}

/// Clients write to one keyspace until they are refused. Deleting either keyspace frees the disks.
pub(super) fn clients_fill_the_disks(operator: &mut Operator<'_>) -> Outcome {
    let store = any_store(operator);
    operator.log(&format!("clients fill {}", store.name()));
    operator.was_overfilled = true;
    let mut key = operator.params.keys;
    while operator.put(store, key)? {
        key += 1;
    }
    operator.maybe_restart()?;
    // With five nodes, the shards of the other keyspace may be elsewhere.
    if operator.world.size() <= 3 && operator.prng.chance(1, 2) {
        let other = if store == Store::Default { Store::Sharded } else { Store::Default };
        delete_all(operator, other)?;
        await_space(operator, store)?;
    }
    delete_all(operator, store)?;
    operator.maybe_restart()?;
    await_space(operator, store)
}

/// Requires the nodes to say that they are full, and to keep saying so unless they have freed space.
fn require_full(operator: &mut Operator<'_>, nodes: &[usize]) -> Outcome {
    operator.wait(2)?;
    for _ in 0..12 {
        for &node in nodes {
            let before = operator.usage(node);
            let is_full = operator.status(node)?.disk_full;
            let after = operator.usage(node);
            let reserve = operator.world.params.segment_bytes * base::limits::RESERVE_SEGMENTS;
            let has_space = [before, after].iter().any(|it| it.free + it.reserve > reserve);
            require(
                is_full || has_space,
                "says so",
                &format!("node {node} denies that it is full"),
            )?;
        }
        operator.wait(1)?;
    }
    Ok(())
}

/// Another program leaves no byte free on any disk. Removing its files frees them, and so does deleting data.
pub(super) fn other_files_fill_the_disks(operator: &mut Operator<'_>) -> Outcome {
    let nodes = operator.world.up();
    operator.wait(2)?;
    // Removing the other files is no remedy for a small disk that the last checkpoint has filled.
    for &node in &nodes {
        if operator.says_full(node) {
            catch_up(operator, node)?;
        }
    }
    operator.was_overfilled = true;
    for &node in &nodes {
        operator.fill(node);
    }
    require_full(operator, &nodes)?;
    operator.maybe_restart()?;
    match operator.prng.below(4) {
        0 => operator.remove_other_files(),
        // These leave every chunk of keys with something to write.
        1 if operator.size_of(1).large == 0 => {
            operator.log("delete three keys of four, and compact");
            for store in STORES {
                for key in operator.keys_of(store).into_iter().filter(|it| it % 4 > 0) {
                    operator.delete(store, key)?;
                }
                operator.compact(store)?;
            }
        }
        _ => STORES.into_iter().try_for_each(|it| delete_all(operator, it))?,
    }
    operator.maybe_restart()?;
    STORES.into_iter().try_for_each(|it| await_space(operator, it))?;
    operator.remove_other_files();
    Ok(())
}

fn has_role(operator: &Operator<'_>, node: usize, role: Role) -> bool {
    let id = operator.world.hosts.at(node).id;
    operator.world.hosts.metadata().is_some_and(|it| it.members().has_role(id, role))
}

/// One full disk stops no write, and a standby with the room gets the vote.
pub(super) fn other_files_fill_one_disk(operator: &mut Operator<'_>) -> Outcome {
    let node = operator.any_node();
    operator.fill(node);
    require_full(operator, &[node])?;
    let store = any_store(operator);
    let count = operator.prng.between(1, operator.params.keys);
    update(operator, store, count)?;
    let has_standby =
        operator.world.up().into_iter().any(|it| has_role(operator, it, Role::Standby));
    if has_standby && operator.has_guide_size {
        let has_handed_over = |it: &mut Operator<'_>| {
            Ok(!has_role(it, node, Role::Voter) || !it.status(node)?.disk_full)
        };
        require(
            operator.within(PATIENCE, has_handed_over)?,
            "vote",
            "a full member keeps its vote",
        )?;
    }
    operator.remove_other_files();
    Ok(())
}

/// A member misses so much that it needs a copy, which must not fill its disk.
pub(super) fn a_member_is_absent(operator: &mut Operator<'_>) -> Outcome {
    let store = any_store(operator);
    update(operator, store, operator.params.keys)?;
    let node = operator.any_node();
    operator.stop(node);
    let count = operator.prng.between(1, 2 * operator.params.keys);
    update(operator, store, count)?;
    operator.start(node)?;
    operator.maybe_restart()
}
