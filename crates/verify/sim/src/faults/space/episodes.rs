//! The episodes that fill disks in different ways, apply the suggested fixes, and check the
//! cluster's behaviour in between.

use super::operator::{Operator, Outcome, STORES, TIMEOUT, require};
use crate::faults::impatient::stores::Store;
use crate::record::name;
use crate::workload::generate;
use base::GroupId;
use metadata::keyspace::{KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind};
use metadata::member::Role;
use node::event::{Body, Response};

/// The number of updates between compactions. Their history counts towards the data size.
const HISTORY_KEYS: u64 = 16;

/// Returns the definition of the sharded keyspace.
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

/// Sets the disk sizes, starts the nodes, and fills both keyspaces.
pub(super) fn bootstrap(operator: &mut Operator<'_>) -> Outcome {
    let size = operator.size_of(2 * operator.params.keys + HISTORY_KEYS);
    let copies = if operator.world.size() < 3 { 2 } else { 1 };
    let bytes = size.disk_bytes(copies, operator.world.params.segment_bytes);
    for node in 0..operator.world.size() {
        operator.resize(node, bytes * operator.params.disk_percent / 100);
        operator.world.start(node, None);
    }
    // With zones, there must be enough shards to split between the nodes that share a zone.
    let extra_shards = if operator.world.params.zones > 0 { 3 } else { 0 };
    let shards = operator.prng.between(1, 3) as usize + extra_shards;
    let create = KeyspaceChange::Create(sharded(operator, shards));
    operator.repeat(&generate::of_cluster(Body::ChangeKeyspaces(create)), |it| {
        matches!(it, Response::Keyspaces(_) | Response::KeyspaceUnchanged(KeyspaceError::Exists))
    })?;
    settle(operator)
}

/// Returns the cluster to its baseline data set, with every member caught up and no disk full.
pub(super) fn settle(operator: &mut Operator<'_>) -> Outcome {
    for node in operator.world.up() {
        catch_up(operator, node)?;
    }
    // Nodes learn about free space from heartbeats, so one node may accept a write that the next
    // one would still reject.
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
    operator.log("the cluster is back to its baseline data");
    Ok(())
}

/// Writes a value, enlarging disks until it fits. That must only be necessary on disks smaller than
/// the recommended size.
fn put_or_enlarge(operator: &mut Operator<'_>, store: Store, key: u64) -> Outcome {
    let mut unresponsive_rounds = 0;
    while !operator.put(store, key)? {
        require(
            !operator.has_guide_size,
            "sizing",
            "a write was rejected for lack of space on disks of the recommended size",
        )?;
        unresponsive_rounds += 1;
        for node in operator.world.up() {
            let status = operator.status(node)?;
            if status.disk_full || status.disk_missing > 0 {
                enlarge_somewhat(operator, node)?;
                unresponsive_rounds = 0;
            }
        }
        let what = "writes are rejected for lack of space, but no node reports that it needs more";
        require(unresponsive_rounds < TIMEOUT / 3, "reporting", what)?;
        operator.wait(3)?;
    }
    Ok(())
}

fn enlarge_somewhat(operator: &mut Operator<'_>, node: usize) -> Outcome {
    let size = operator.usage(node).size;
    require(size < 100 << 20, "suggested fix", "enlarging the disk never provided enough space")?;
    operator.enlarge(node, size / 10);
    Ok(())
}

/// Returns true if, in each of its groups, the node has applied every entry that any node has
/// applied.
pub(super) fn is_caught_up(operator: &Operator<'_>, node: usize) -> bool {
    let Some(lane) = &operator.world.hosts.at(node).lane else { return false };
    let groups = [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(lane.local_shards());
    let mut held = groups.filter(|it| lane.holds(*it));
    held.all(|it| lane.applied(it) >= Some(operator.world.invariants.logs.last(it)))
}

/// Waits for a node to catch up. If the node reports that it needs more space, its disk is
/// enlarged. Staying behind without reporting a reason is a violation.
fn catch_up(operator: &mut Operator<'_>, node: usize) -> Outcome {
    let is_well = |it: &mut Operator<'_>| Ok(is_caught_up(it, node) && !it.status(node)?.disk_full);
    let mut unresponsive_rounds = 0;
    while !operator.within(20, is_well)? {
        let status = operator.status(node)?;
        if status.disk_full || status.disk_missing > 0 {
            let may_lack = !operator.has_guide_size || status.disk_full && operator.was_overfilled;
            require(
                may_lack,
                "sizing",
                &format!("{} has too little space to catch up", name(node)),
            )?;
            if !status.disk_full {
                operator.require_read_at(node)?;
            }
            operator.enlarge(node, status.disk_missing);
            enlarge_somewhat(operator, node)?;
        } else {
            unresponsive_rounds += 1;
            require(
                unresponsive_rounds < TIMEOUT / 20,
                "reporting",
                &format!("{} is not catching up, and reports no reason", name(node)),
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

/// Waits until the store accepts a write again.
fn await_space(operator: &mut Operator<'_>, store: Store) -> Outcome {
    let serves = operator.within(TIMEOUT, |it| it.put(store, 0))?;
    require(
        serves,
        "suggested fix",
        &format!("keyspace {} still rejects writes after space was freed", store.name()),
    )
}

/// Writes to one keyspace until writes are rejected. Deleting the data in either keyspace must free
/// the disks.
pub(super) fn clients_fill_the_disks(operator: &mut Operator<'_>) -> Outcome {
    let store = any_store(operator);
    operator.log(&format!("clients fill {}", store.name()));
    operator.was_overfilled = true;
    let mut key = operator.params.keys;
    while operator.put(store, key)? {
        key += 1;
    }
    operator.maybe_restart()?;
    // With five nodes, the other keyspace's shards may be on different nodes.
    if operator.world.size() <= 3 && operator.prng.chance(1, 2) {
        let other = if store == Store::Default { Store::Sharded } else { Store::Default };
        delete_all(operator, other)?;
        await_space(operator, store)?;
    }
    delete_all(operator, store)?;
    operator.maybe_restart()?;
    await_space(operator, store)
}

/// Checks that the nodes report a full disk, and keep doing so unless they have freed space.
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
                "reporting",
                &format!("{} does not report that its disk is full", name(node)),
            )?;
        }
        operator.wait(1)?;
    }
    Ok(())
}

/// Simulates another program that completely fills every disk. Either removing its files or
/// deleting data must free the disks.
pub(super) fn other_files_fill_the_disks(operator: &mut Operator<'_>) -> Outcome {
    let nodes = operator.world.up();
    operator.wait(2)?;
    // First enlarge any small disk that the last checkpoint has filled, because removing the other
    // files would not help it.
    for &node in &nodes {
        if operator.reports_full(node) {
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
        // These deletions touch every key chunk without emptying it, so the next checkpoint must
        // rewrite all of them.
        1 if operator.size_of(1).large == 0 => {
            operator.log("delete three quarters of the keys, and compact");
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

/// Fills a single disk. Writes must continue, and a standby with enough space must take over the
/// node's vote.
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
            operator.within(TIMEOUT, has_handed_over)?,
            "vote",
            "a member with a full disk kept its vote although a standby was available",
        )?;
    }
    operator.remove_other_files();
    Ok(())
}

/// Keeps a member down until it needs a checkpoint transfer, which must not fill its disk.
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
