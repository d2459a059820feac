//! Tests large values that are stored on disk: when they are read and written, and what happens
//! when a copy is damaged.

use crate::encryption::{file_with, is_encrypted, master, rotate};
use crate::harness::{Cluster, KEYSPACE, options, pair, plain, put, result, revision};
use crate::scaling::{create, grow, id, is_settled, lane, wait};
use base::{GroupId, KeyspaceId, RequestId, Revision, WatchKey};
use bytes::Bytes;
use etcd::{
    Command, Compact, Compare, CompareHow, CompareWith, DeleteRange, KeyRange, OpResult, Put,
    Query, RangeQuery, Txn, TxnOp, WatchFilter,
};
use journal::disk::{Disk, DiskOp};
use journal::memory::MemoryDisk;
use metadata::bootstrap::MemberSpec;
use metadata::keyspace::KeyspaceChange;
use model::contract::Response as _;
use model::machine::snapshot::Restore;
use model::{BadRequest, RequestError, Unavailable, UnknownOutcome};
use node::event::{
    Body, Caller, Consistency, Event, Events, MemberChange, Note, Request, Response, StateQuery,
    WatchEvent, WatchOpen,
};
use node::lane::boot::BootOptions;
use recovery::bump::RevisionBump;
use recovery::rescue::{self, LostValues, RescueError, RescueOptions};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const KEYS: usize = 60;
const VALUE_BYTES: usize = 4_000;
const CACHED: u64 = 4;

fn small_cache(name: &str, seed: u64) -> BootOptions {
    BootOptions { cache_bytes: CACHED * (VALUE_BYTES as u64 + 200), ..options(name, seed) }
}

/// Returns options that limit the memory for reading values to 16 MiB per node.
fn little_memory(name: &str, seed: u64) -> BootOptions {
    BootOptions {
        memory: crate::harness::small_node(),
        segment_bytes: 16 << 20,
        ..small_cache(name, seed)
    }
}

fn encrypted(name: &str, seed: u64) -> BootOptions {
    BootOptions { master_keys: master(1, &[]), ..small_cache(name, seed) }
}

fn key(number: usize) -> String {
    format!("k{number:03}")
}

fn value(number: usize) -> String {
    format!("value {number:04}").repeat(VALUE_BYTES / 10)
}

fn all() -> KeyRange {
    KeyRange::Span { start: "k".into(), end: "l".into() }
}

fn write(command: Command) -> Request {
    plain(Body::Write(command.into()))
}

fn read(query: RangeQuery) -> Request {
    plain(Body::Read(Query::Range(query).into())).with(Consistency::EVENTUAL)
}

fn one(number: usize) -> RangeQuery {
    RangeQuery::of(KeyRange::One(key(number).into()))
}

/// Sends a request and removes its response from the harness, which would otherwise keep the values
/// in memory.
fn execute(cluster: &mut Cluster, at: usize, request: Request) -> Response {
    let response = cluster.execute(at, request);
    cluster.responses.clear();
    response
}

fn assert_reads(cluster: &mut Cluster, at: usize, numbers: impl IntoIterator<Item = usize>) {
    for number in numbers {
        let OpResult::Range(range) = result(execute(cluster, at, read(one(number)))) else {
            panic!()
        };
        assert!(range.kvs[0].value == value(number), "{number} at {at}");
    }
}

/// Writes small values until every node has written two more checkpoints.
fn write_checkpoints(cluster: &mut Cluster) {
    for _ in 0..100 {
        revision(&execute(cluster, 0, put("filler", &"f".repeat(900))));
    }
    wait(cluster, Duration::from_secs(1));
}

fn filled(nodes: usize, options: fn(&str, u64) -> BootOptions) -> Cluster {
    let mut cluster = Cluster::bootstrapped(nodes, options);
    cluster.run(Cluster::led);
    (0..KEYS).for_each(|it| _ = revision(&execute(&mut cluster, 0, put(&key(it), &value(it)))));
    write_checkpoints(&mut cluster);
    cluster
}

fn restart(cluster: &mut Cluster, at: usize) {
    cluster.kill(at);
    cluster.start(at);
    cluster.run(Cluster::led);
    revision(&execute(cluster, at, put("restarted", "")));
}

fn value_files(cluster: &Cluster, at: usize) -> Vec<String> {
    cluster.disks[at]
        .contents()
        .map(|(name, _)| name.to_owned())
        .filter(|it| it.contains("-values-"))
        .collect()
}

fn value_bytes(cluster: &Cluster, at: usize) -> usize {
    cluster.disks[at]
        .contents()
        .filter(|(name, _)| name.contains("-values-"))
        .map(|(_, it)| it.len())
        .sum()
}

/// Flips a bit of one value in each of the given copies.
fn damage(cluster: &mut Cluster, at: usize, number: usize, copies: &[&str]) {
    let wanted = &value(number)[..10];
    for file in value_files(cluster, at)
        .iter()
        .filter(|it| copies.iter().any(|copy| it.contains(&format!("-values-{copy}-"))))
    {
        let content = cluster.disks[at].content(file).unwrap();
        if let Some(offset) = content.windows(wanted.len()).position(|it| it == wanted.as_bytes()) {
            assert!(cluster.disks[at].rot(file, offset as u64 + 20, 1));
        }
    }
}

/// Starts counting a node's disk operations on value chunks.
fn count_ops(cluster: &mut Cluster, node: usize) -> Rc<Cell<usize>> {
    let count = Rc::new(Cell::new(0));
    let counted = Rc::clone(&count);
    cluster.sick = Some(Box::new(move |at, op, _| {
        if let DiskOp::Read { file, .. } | DiskOp::Replace { file, .. } = op {
            counted.set(counted.get() + usize::from(at == node && file.contains("-values-")));
        }
        false
    }));
    count
}

fn compact(cluster: &mut Cluster) {
    let revision = revision(&execute(cluster, 0, put("compacted", "")));
    execute(cluster, 0, write(Command::Compact(Compact { revision, physical: true })));
}

fn compare_and_put(number: usize) -> Request {
    let with = CompareWith::Value(value(number).into());
    let compare =
        vec![Compare { range: KeyRange::One(key(number).into()), how: CompareHow::Equal, with }];
    write(Command::Txn(Txn {
        compare,
        success: vec![TxnOp::Put(pair("equal", "yes"))],
        failure: vec![],
    }))
}

fn is_stored(cluster: &mut Cluster, number: usize) -> bool {
    let response = execute(cluster, 0, put(&format!("new {number}"), &value(number)));
    matches!(response, Response::Service(it) if it.is_ok())
}

fn watch_of(from: Option<Revision>, want_previous: bool) -> WatchOpen {
    let filter =
        WatchFilter { range: all(), no_put: false, no_delete: false, want_previous }.into();
    WatchOpen {
        caller: Caller::Anonymous,
        keyspace: KEYSPACE,
        shard: None,
        filter,
        from,
        credit: 100,
    }
}

fn watch(cluster: &mut Cluster, at: usize, from: Option<Revision>) {
    cluster.step(at, Event::Watch { key: WatchKey(1), open: watch_of(from, true) });
}

fn changes(cluster: &Cluster) -> Vec<etcd::Change> {
    let batches = cluster.watched.iter().filter_map(|(_, event)| match event {
        WatchEvent::Changes { changes: Events::Etcd(batch), .. } => Some(batch),
        _ => None,
    });
    batches.flat_map(|it| it.iter().flat_map(|it| it.changes.to_vec())).collect()
}

#[test]
fn startup_and_checkpoints_do_not_touch_large_values() {
    let mut cluster = filled(1, small_cache);
    cluster.kill(0);
    let mut without_values = cluster.disks[0].clone();
    for file in value_files(&cluster, 0) {
        without_values.put(&file, &vec![0; cluster.disks[0].content(&file).unwrap().len()]);
    }
    let booted =
        node::lane::boot::boot(&mut without_values, &small_cache("a", 9), cluster.now).unwrap();
    assert_eq!(booted.damaged, Vec::<String>::new());

    let ops = count_ops(&mut cluster, 0);
    cluster.start(0);
    cluster.run(Cluster::led);
    write_checkpoints(&mut cluster);
    assert_eq!(ops.get(), 0);
    assert_reads(&mut cluster, 0, 0..KEYS);
    assert_eq!(ops.get(), KEYS);
    let values = cluster.status(0).queues.values;
    assert_eq!(
        (values.stored_bytes, values.loaded_bytes),
        ((KEYS * VALUE_BYTES) as u64, CACHED * VALUE_BYTES as u64)
    );
}

#[test]
fn memory_statistics_follow_values_from_the_log_to_the_disk() {
    let mut cluster = filled(1, small_cache);
    let before = cluster.status(0).queues.memory;
    assert_eq!(before.unsaved_values, 0);
    execute(&mut cluster, 0, put("small", "value"));
    assert_eq!(cluster.status(0).queues.memory.unsaved_values, 0);
    execute(&mut cluster, 0, put(&key(0), &value(1)));
    let after = cluster.status(0).queues.memory;
    assert_eq!(after.unsaved_values / VALUE_BYTES as u64, 1);
    assert!(after.data > before.data && after.history > before.history);
    assert!(after.log > before.log + VALUE_BYTES as u64);
    write_checkpoints(&mut cluster);
    assert_eq!(cluster.status(0).queues.memory.unsaved_values, 0);
}

#[test]
fn a_list_does_not_evict_the_cache() {
    let mut cluster = filled(1, small_cache);
    restart(&mut cluster, 0);
    assert_reads(&mut cluster, 0, [7]);
    let OpResult::Range(list) = result(execute(&mut cluster, 0, read(RangeQuery::of(all()))))
    else {
        panic!()
    };
    assert!(list.kvs.into_iter().map(|it| it.value).eq((0..KEYS).map(|it| Bytes::from(value(it)))));
    wait(&mut cluster, Duration::from_millis(100));
    let ops = count_ops(&mut cluster, 0);
    assert_reads(&mut cluster, 0, [7]);
    assert_eq!((ops.get(), cluster.status(0).queues.values.loaded_bytes), (0, VALUE_BYTES as u64));
}

#[test]
fn a_historical_watch_reads_values_and_previous_values_from_disk() {
    let mut cluster = filled(1, encrypted);
    (0..KEYS).for_each(|it| _ = execute(&mut cluster, 0, put(&key(it), &value(KEYS + it))));
    write_checkpoints(&mut cluster);
    restart(&mut cluster, 0);
    watch(&mut cluster, 0, Some(Revision(1)));
    cluster.run(|it| changes(it).len() == 2 * KEYS);
    for (number, change) in changes(&cluster).iter().enumerate() {
        assert_eq!(change.kv.fields().value, value(number).as_bytes());
        assert_eq!(
            change.previous.as_ref().map(|it| it.fields().value.to_vec()),
            number.checked_sub(KEYS).map(|it| value(it).into_bytes())
        );
    }
}

#[test]
fn a_damaged_copy_is_rewritten_after_a_read_or_by_the_scrub() {
    for copy in ["a", "b"] {
        let mut cluster = filled(1, small_cache);
        let intact = cluster.disks[0].clone();
        damage(&mut cluster, 0, 5, &[copy]);
        restart(&mut cluster, 0);
        // Reads never touch the second copy, so only the scrub finds its damage.
        assert_reads(&mut cluster, 0, [5]);
        cluster.run(|it| {
            it.notes
                .iter()
                .any(|(_, note)| matches!(note, Note::ValuesDamaged { is_repaired: true, .. }))
        });
        assert!(
            value_files(&cluster, 0)
                .iter()
                .all(|it| cluster.disks[0].content(it) == intact.content(it))
        );
    }
}

#[test]
fn a_value_without_a_good_copy_is_fetched_from_a_peer_for_reads_entries_and_the_scrub() {
    let mut cluster = filled(3, small_cache);
    [5, 25, 45].into_iter().for_each(|it| damage(&mut cluster, 2, it, &["a", "b"]));
    restart(&mut cluster, 2);
    assert_reads(&mut cluster, 2, [5]);
    assert!(
        matches!(result(execute(&mut cluster, 2, compare_and_put(25))), OpResult::Txn(it) if it.succeeded)
    );
    wait(&mut cluster, Duration::from_secs(30));
    assert!(cluster.status(2).queues.values.repaired >= 3);

    [0, 1].into_iter().for_each(|at| cluster.kill(at));
    cluster.kill(2);
    cluster.start(2);
    assert_reads(&mut cluster, 2, 0..KEYS);
}

#[test]
fn a_value_that_is_lost_everywhere_fails_only_its_own_reads() {
    let mut cluster = filled(1, small_cache);
    damage(&mut cluster, 0, 5, &["a", "b"]);
    restart(&mut cluster, 0);
    assert_eq!(
        execute(&mut cluster, 0, read(one(5))),
        Response::Error(Unavailable::ValueUnreadable.into())
    );
    assert_reads(&mut cluster, 0, (0..KEYS).filter(|it| *it != 5));
    assert!(cluster.status(0).queues.values.unreadable > 0);

    execute(&mut cluster, 0, put(&key(5), &value(5)));
    compact(&mut cluster);
    wait(&mut cluster, Duration::from_secs(10));
    assert_eq!(cluster.status(0).queues.values.unreadable, 0);
}

/// Returns a node's reports about missing values.
fn damage_reports(cluster: &Cluster, node: usize) -> Vec<&Note> {
    let notes = cluster.notes.iter().filter(|(at, _)| *at == node).map(|(_, note)| note);
    notes
        .filter(|it| matches!(it, Note::ValuesMissing { .. } | Note::ValuesComplete { .. }))
        .collect()
}

#[test]
fn damage_and_repair_are_reported_whether_startup_a_read_or_the_scrub_finds_it() {
    let group = GroupId::DEFAULT;
    for (finder, is_stopped) in [("start", true), ("read", false), ("scrub", false)] {
        let mut cluster = filled(3, small_cache);
        if is_stopped {
            cluster.kill(2);
        }
        let files = value_files(&cluster, 2);
        cluster.disks[2].sync(DiskOp::Remove { files }).unwrap();
        if is_stopped {
            cluster.start(2);
            assert!(cluster.status(2).queues.values.damaged_chunks > 0);
        } else if finder == "read" {
            assert_reads(&mut cluster, 2, 0..KEYS);
        }
        cluster.run(|it| damage_reports(it, 2).len() >= 2);
        let expected = [&Note::ValuesMissing { group }, &Note::ValuesComplete { group }];
        assert_eq!(damage_reports(&cluster, 2)[..2], expected, "{finder}");
        assert!(damage_reports(&cluster, 0).is_empty());
        if finder != "scrub" {
            wait(&mut cluster, Duration::from_secs(1));
            assert_eq!(cluster.status(2).queues.values.damaged_chunks, 0, "{finder}");
            (0..3).for_each(|at| cluster.kill(at));
            cluster.start(2);
            assert_reads(&mut cluster, 2, 0..KEYS);
        }
    }
}

#[test]
fn a_leader_that_cannot_read_a_value_transfers_leadership_and_catches_up_later() {
    let mut cluster = filled(3, small_cache);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    (0..3).for_each(|at| assert_reads(&mut cluster, at, 20..40));
    // The leader cannot get the value from its peers either.
    assert_reads(&mut cluster, follower, [5]);
    assert_reads(&mut cluster, (leader + 2) % 3, [5]);
    cluster.sick = Some(Box::new(move |at, op, _| {
        at == leader && matches!(op, DiskOp::Read { file, .. } if file.contains("-values-"))
    }));
    cluster.step(
        leader,
        Event::Capacity {
            peer: id(&cluster, follower),
            class: node::event::Class::Checkpoints,
            free: false,
        },
    );
    cluster.step(
        leader,
        Event::Capacity {
            peer: id(&cluster, (leader + 2) % 3),
            class: node::event::Class::Checkpoints,
            free: false,
        },
    );
    assert!(
        matches!(result(execute(&mut cluster, follower, compare_and_put(5))), OpResult::Txn(it) if it.succeeded)
    );
    cluster.run(|it| !lane(it, leader).leads(GroupId::DEFAULT) && it.led());
    assert_eq!(cluster.get(leader, "equal"), Some("yes".into()), "another replica serves");

    cluster.sick = None;
    cluster.run(|it| {
        lane(it, leader).applied(GroupId::DEFAULT) == lane(it, follower).applied(GroupId::DEFAULT)
    });
}

#[test]
fn compacted_values_are_removed_from_disk_unless_a_backup_still_needs_them() {
    let mut cluster = filled(1, small_cache);
    restart(&mut cluster, 0);
    let Response::Snapshot(mut snapshot) =
        execute(&mut cluster, 0, plain(Body::Read(StateQuery::Snapshot { partial: false })))
    else {
        panic!()
    };
    execute(
        &mut cluster,
        0,
        write(Command::DeleteRange(DeleteRange { range: all(), want_previous: false })),
    );
    compact(&mut cluster);
    write_checkpoints(&mut cluster);

    let mut restore = Restore::<etcd::Data>::new(KEYSPACE);
    while let (Response::Values(_held), Some(chunk)) =
        (cluster.load(0, snapshot.needs()), snapshot.next_chunk())
    {
        restore.add(&chunk).unwrap();
    }
    assert!(restore.finish().unwrap().summary().keys > KEYS as u64);
    drop(snapshot);
    wait(&mut cluster, Duration::from_secs(5));
    assert_eq!(value_bytes(&cluster, 0), 0);
}

#[test]
fn an_idle_group_frees_the_disk_after_most_values_are_deleted() {
    let mut cluster = filled(1, small_cache);
    for number in (0..KEYS).filter(|it| it % 10 != 0) {
        execute(
            &mut cluster,
            0,
            write(Command::DeleteRange(DeleteRange {
                range: one(number).range,
                want_previous: false,
            })),
        );
    }
    compact(&mut cluster);
    cluster.run(|it| value_bytes(it, 0) < 4 * KEYS / 10 * VALUE_BYTES);
    restart(&mut cluster, 0);
    assert_reads(&mut cluster, 0, (0..KEYS).step_by(10));
}

/// Returns the number of copies of each value chunk on a node. All chunks must have the same
/// number.
fn copies(cluster: &Cluster, at: usize) -> Option<usize> {
    let files = value_files(cluster, at);
    let (first, second): (Vec<_>, Vec<_>) = files.iter().partition(|it| it.contains("-values-a-"));
    let twins: Vec<_> = first.iter().map(|it| it.replace("-values-a-", "-values-b-")).collect();
    if first.is_empty() {
        None
    } else if second.is_empty() {
        Some(1)
    } else {
        twins.iter().eq(second).then_some(2)
    }
}

fn assert_reads_without_first_copies(cluster: &mut Cluster, at: usize) {
    cluster.kill(at);
    let files =
        value_files(cluster, at).into_iter().filter(|it| it.contains("-values-a-")).collect();
    cluster.disks[at].sync(DiskOp::Remove { files }).unwrap();
    cluster.start(at);
    assert!(!lane(cluster, at).is_under_repair());
    assert_reads(cluster, at, 0..KEYS);
    assert_eq!(cluster.status(at).queues.values.repaired, 0);
}

#[test]
fn a_value_has_one_copy_with_three_or_more_voters_and_two_copies_otherwise() {
    for (nodes, expected) in [(1, 2), (2, 2), (3, 1), (5, 1)] {
        let mut cluster = filled(nodes, small_cache);
        // Wait for the scrub to pass over all chunks.
        wait(&mut cluster, Duration::from_secs(20));
        assert!((0..nodes).all(|at| copies(&cluster, at) == Some(expected)), "{nodes} nodes");
    }
    let shard = SingleReplica::new();
    assert_eq!(copies(&shard.cluster, shard.holder), Some(2), "its own voters count");
}

#[test]
fn a_follower_that_fetches_a_checkpoint_keeps_one_copy_of_each_chunk() {
    let mut cluster = Cluster::bootstrapped(3, encrypted);
    cluster.run(Cluster::led);
    cluster.kill(2);
    cluster.run(Cluster::led);
    (0..KEYS).for_each(|it| _ = revision(&execute(&mut cluster, 0, put(&key(it), &value(it)))));
    write_checkpoints(&mut cluster);
    cluster.start(2);
    cluster.run(|it| {
        it.notes.iter().any(|(at, note)| *at == 2 && matches!(note, Note::Installed { .. }))
    });
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!(copies(&cluster, 2), Some(1));
    assert_reads(&mut cluster, 2, 0..KEYS);
}

#[test]
fn the_number_of_copies_follows_the_voter_count_without_any_write() {
    let mut cluster = filled(1, small_cache);
    grow(&mut cluster, 2, false);
    cluster.run(is_settled);
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!([0, 1].map(|at| copies(&cluster, at)), [Some(2); 2]);

    // The second copy is only removed after the first has been verified.
    damage(&mut cluster, 0, 5, &["a"]);
    grow(&mut cluster, 3, false);
    cluster.run(is_settled);
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!([0, 1, 2].map(|at| copies(&cluster, at)), [Some(1); 3]);
    let is_repair = |it: &Note| matches!(it, Note::ValuesDamaged { is_repaired: true, .. });
    assert!(cluster.notes.iter().any(|(_, it)| is_repair(it)));

    let remove = MemberChange::Remove(id(&cluster, 2));
    cluster.execute(0, plain(Body::ChangeMembers(remove)));
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!([0, 1].map(|at| copies(&cluster, at)), [Some(2); 2]);
    assert_reads_without_first_copies(&mut cluster, 1);
}

#[test]
fn a_node_that_stops_before_writing_its_second_copies_writes_them_after_restart() {
    let mut cluster = filled(3, small_cache);
    let intact = value_bytes(&cluster, 0);
    cluster.execute(0, plain(Body::ChangeMembers(MemberChange::Remove(id(&cluster, 2)))));
    wait(&mut cluster, Duration::from_secs(1));
    cluster.kill(0);
    let files =
        value_files(&cluster, 0).into_iter().filter(|it| it.contains("-values-b-")).collect();
    cluster.disks[0].sync(DiskOp::Remove { files }).unwrap();
    cluster.start(0);
    cluster.run(|it| copies(it, 0) == Some(2));
    assert!(value_bytes(&cluster, 0) >= 2 * intact);
}

#[test]
fn values_are_reencrypted_by_a_conversion_and_a_key_rotation() {
    let mut cluster = filled(1, small_cache);
    cluster.options = encrypted;
    restart(&mut cluster, 0);
    cluster.run(is_encrypted);
    assert_eq!(file_with(&cluster.disks[0], b"value 00"), None);
    let before = value_files(&cluster, 0);
    rotate(&mut cluster, 0, 1);
    cluster.run(is_encrypted);
    assert!(value_files(&cluster, 0).iter().all(|it| !before.contains(it)));
    restart(&mut cluster, 0);
    assert_reads(&mut cluster, 0, 0..KEYS);
}

#[test]
fn a_node_stores_many_times_its_memory_in_large_values() {
    let mut cluster = Cluster::bootstrapped(1, |name, seed| BootOptions {
        memory: crate::harness::data_limit(Some(200_000)),
        checkpoint_bytes: 1 << 30,
        ..small_cache(name, seed)
    });
    cluster.run(Cluster::led);
    for number in 0..30 {
        revision(&execute(&mut cluster, 0, put(&key(number), &value(number).repeat(10))));
        wait(&mut cluster, Duration::from_millis(200));
        assert!(
            value_bytes(&cluster, 0) >= 2 * (number + 1) * 10 * VALUE_BYTES,
            "they have left the memory"
        );
    }
}

/// Regression test: the scrub re-encrypted the chunks with the new key, and the checkpoint then
/// removed those files because it did not know their names.
#[test]
fn a_checkpoint_that_began_before_a_rotation_removes_no_value() {
    let mut cluster = filled(1, encrypted);
    restart(&mut cluster, 0);
    cluster.pauses_job_at =
        Some(|op| matches!(op, DiskOp::Replace { file, .. } if file.starts_with("state-1-")));
    while cluster.pauses_job_at.is_some() {
        execute(&mut cluster, 0, put("filler", &"f".repeat(900)));
    }
    rotate(&mut cluster, 0, 1);
    assert_reads(&mut cluster, 0, 0..KEYS);
    wait(&mut cluster, Duration::from_secs(2));
    cluster.resume_job();
    cluster.run(is_encrypted);
    restart(&mut cluster, 0);
    assert_reads(&mut cluster, 0, 0..KEYS);
}

#[test]
fn a_rotation_that_waits_for_a_lost_value_writes_no_further_checkpoints() {
    let mut cluster = filled(1, small_cache);
    damage(&mut cluster, 0, 5, &["a", "b"]);
    cluster.options = encrypted;
    restart(&mut cluster, 0);
    wait(&mut cluster, Duration::from_secs(20));
    cluster.notes.clear();
    wait(&mut cluster, Duration::from_secs(5));
    assert!(!cluster.notes.iter().any(|(_, note)| matches!(note, Note::Checkpoint { .. })));
    assert!(!is_encrypted(&cluster));

    execute(&mut cluster, 0, put(&key(5), ""));
    compact(&mut cluster);
    cluster.run(is_encrypted);
}

#[test]
fn puts_that_keep_their_value_count_toward_the_checkpoint_threshold() {
    let mut cluster = filled(1, small_cache);
    let before = value_bytes(&cluster, 0);
    // Use a different order, or the new chunks would be identical to the old ones.
    for number in (0..KEYS).map(|it| 7 * it % KEYS) {
        revision(&execute(
            &mut cluster,
            0,
            write(Command::Put(Put { value: None, ..pair(&key(number), "") })),
        ));
    }
    wait(&mut cluster, Duration::from_secs(1));
    assert!(value_bytes(&cluster, 0) > before * 3 / 2);
}

#[test]
fn a_write_that_only_returns_a_lost_value_blocks_its_shard_until_its_client_leaves() {
    let mut cluster = filled(1, small_cache);
    damage(&mut cluster, 0, 5, &["a", "b"]);
    restart(&mut cluster, 0);
    let replace = write(Command::Put(Put { want_previous: true, ..pair(&key(5), "new") }));
    assert_eq!(execute(&mut cluster, 0, replace), Response::Error(UnknownOutcome::TimedOut.into()));
    assert_eq!(cluster.get(0, "k005"), Some("new".into()));
}

#[test]
fn replicas_that_all_wait_for_a_value_do_not_keep_transferring_leadership() {
    let mut cluster = filled(3, small_cache);
    for at in 0..3 {
        damage(&mut cluster, at, 5, &["a", "b"]);
        restart(&mut cluster, at);
    }
    let before = cluster.status(0).term;
    execute(&mut cluster, 0, compare_and_put(5));
    assert!(cluster.status(0).term <= before + 7, "{} after {before}", cluster.status(0).term);
}

#[test]
fn a_follower_waiting_for_a_value_that_its_peers_have_compacted_fetches_their_state() {
    let mut cluster = filled(3, small_cache);
    let stuck = if cluster.leader() == 2 { 1 } else { 2 };
    damage(&mut cluster, stuck, 5, &["a", "b"]);
    cluster.kill(stuck);
    execute(&mut cluster, 0, compare_and_put(5));
    execute(&mut cluster, 0, put(&key(5), ""));
    compact(&mut cluster);
    cluster.start(stuck);
    let peer = id(&cluster, stuck);
    let send_checkpoints = |cluster: &mut Cluster, free| {
        for at in (0..3).filter(|it| *it != stuck) {
            cluster
                .step(at, Event::Capacity { peer, class: node::event::Class::Checkpoints, free });
        }
    };
    send_checkpoints(&mut cluster, false);
    wait(&mut cluster, Duration::from_secs(5));
    assert_eq!(cluster.status(stuck).queues.values.stuck_shards, 1);
    assert!(cluster.notes.iter().any(
        |(_, it)| matches!(it, Note::ValueUnreadable { value, .. } if value.starts_with("k005 at"))
    ));

    watch(&mut cluster, stuck, None);
    wait(&mut cluster, Duration::from_secs(1));
    execute(&mut cluster, 0, put(&key(6), "news"));
    cluster.run(|it| changes(it).iter().any(|it| it.kv.fields().value == b"news"));

    send_checkpoints(&mut cluster, true);
    let leader = cluster.leader();
    cluster.run(|it| {
        lane(it, stuck).applied(GroupId::DEFAULT) == lane(it, leader).applied(GroupId::DEFAULT)
    });
    restart(&mut cluster, stuck);
    assert_reads(&mut cluster, stuck, 7..KEYS);
    assert_eq!(cluster.status(stuck).queues.values.stuck_shards, 0);
}

#[test]
fn a_watch_that_needs_a_lost_value_ends_with_an_error() {
    let mut cluster = filled(1, small_cache);
    damage(&mut cluster, 0, 5, &["a", "b"]);
    restart(&mut cluster, 0);
    watch(&mut cluster, 0, Some(Revision(1)));
    let error = WatchEvent::Error(Unavailable::ValueUnreadable.into());
    cluster.run(|it| it.watched.iter().any(|(_, it)| *it == error));
}

/// Three nodes with a single-shard keyspace, whose only replica stores its values on disk.
struct SingleReplica {
    cluster: Cluster,
    keyspace: KeyspaceId,
    group: GroupId,
    holder: usize,
    relay: usize,
}

impl SingleReplica {
    fn new() -> Self {
        Self::with(small_cache)
    }

    fn with(options: fn(&str, u64) -> BootOptions) -> Self {
        let mut cluster = Cluster::bootstrapped(3, options);
        cluster.run(Cluster::led);
        let Response::Keyspaces(created) = create(&mut cluster, 0, 1, 1) else { panic!() };
        let group = created[0].shards[0].group;
        let keyspace = KeyspaceId::named("orders");
        for number in 0..KEYS {
            let put = Request { keyspace, ..put(&key(number), &value(number)) };
            revision(&execute(&mut cluster, 0, put));
        }
        wait(&mut cluster, Duration::from_secs(1));
        let holder = (0..3).find(|at| lane(&cluster, *at).leads(group)).unwrap();
        Self { cluster, keyspace, group, holder, relay: (holder + 1) % 3 }
    }

    fn watch_at_relay(&mut self, key: WatchKey, open: WatchOpen) {
        let open = WatchOpen { keyspace: self.keyspace, ..open };
        self.cluster.step(self.relay, Event::Watch { key, open });
    }

    /// Moves the shard, and waits until the old replica has deleted its values.
    fn move_to(&mut self, node: usize) {
        let nodes = vec![id(&self.cluster, node)];
        let place = KeyspaceChange::Place { group: self.group, nodes };
        self.cluster.execute(self.relay, plain(Body::ChangeKeyspaces(place)));
        self.cluster.run(|it| value_files(it, self.holder).is_empty());
        self.holder = node;
    }

    fn backup(&self) -> Request {
        let read = Body::Read(StateQuery::Snapshot { partial: false });
        Request { keyspace: self.keyspace, ..plain(read) }
    }

    fn pause_next_read(&mut self) {
        self.cluster.pauses_job_at = Some(|op| matches!(op, DiskOp::Read { .. }));
    }

    fn move_during_paused_read(&mut self) {
        self.cluster.run(|it| it.pauses_job_at.is_none());
        self.move_to((self.relay + 1) % 3);
        self.cluster.resume_job();
    }
}

/// Returns the first watch that has ended, with its last event.
fn ended_watch(cluster: &Cluster) -> Option<&(WatchKey, WatchEvent)> {
    let mut events = cluster.watched.iter();
    events.find(|(_, it)| matches!(it, WatchEvent::NotRetained { .. } | WatchEvent::Error(_)))
}

#[test]
fn a_relayed_watch_continues_if_its_shard_moves_while_its_values_are_being_read() {
    let mut shard = SingleReplica::new();
    shard.pause_next_read();
    shard.watch_at_relay(WatchKey(1), watch_of(Some(Revision(1)), false));
    shard.move_during_paused_read();
    shard.cluster.run(|it| changes(it).len() == KEYS || ended_watch(it).is_some());
    assert_eq!(ended_watch(&shard.cluster), None);
}

#[test]
fn only_the_relayed_watch_that_needs_a_lost_value_fails_and_not_as_compacted() {
    for needs_it in [watch_of(Some(Revision(1)), false), watch_of(None, true)] {
        let mut shard = SingleReplica::new();
        damage(&mut shard.cluster, shard.holder, 5, &["a", "b"]);
        shard.watch_at_relay(WatchKey(1), needs_it);
        shard.watch_at_relay(WatchKey(2), watch_of(None, false));
        let SingleReplica { mut cluster, keyspace, .. } = shard;
        wait(&mut cluster, Duration::from_secs(1));
        revision(&execute(&mut cluster, 0, Request { keyspace, ..put(&key(5), "news") }));
        cluster.run(|it| ended_watch(it).is_some());
        let error = WatchEvent::Error(Unavailable::ValueUnreadable.into());
        assert_eq!(ended_watch(&cluster), Some(&(WatchKey(1), error)));
        cluster.run(|it| changes(it).iter().any(|it| it.kv.fields().value == b"news"));
        assert_eq!(cluster.status(shard.relay).queues.watches, 1);
    }
}

/// An operation that needs large values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reader {
    Read,
    Backup,
    Watch,
    Entry,
}

/// A condition that prevents an operation from reading its values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Obstacle {
    Nothing,
    Lost,
    Moved,
    TooLarge,
    Busy,
    HungDisk,
}

impl SingleReplica {
    /// Runs the reader against the obstacle, and returns the error that its client gets. A hung
    /// disk recovers after the request timeout.
    fn outcome(mut self, reader: Reader, obstacle: Obstacle, at: usize) -> Option<RequestError> {
        let keyspace = self.keyspace;
        let list = |start, end| {
            let range = KeyRange::Span { start: key(start).into(), end: key(end).into() };
            Request { keyspace, ..read(RangeQuery::of(range)) }
        };
        let mut wanted = list(5, 6);
        let mut _unread = None;
        match obstacle {
            Obstacle::Nothing => {}
            Obstacle::Lost => damage(&mut self.cluster, self.holder, 5, &["a", "b"]),
            Obstacle::Moved | Obstacle::HungDisk => self.pause_next_read(),
            Obstacle::TooLarge => wanted = list(100, 130),
            Obstacle::Busy => {
                _unread = Some(result(execute(&mut self.cluster, self.holder, list(100, 115))));
                wanted = list(115, 125);
            }
        }
        let requested = match reader {
            Reader::Read => Some(self.cluster.submit(at, wanted)),
            Reader::Backup if at == self.holder => Some(self.load_for_backup()),
            Reader::Backup => Some(self.cluster.submit(at, self.backup())),
            Reader::Entry => {
                Some(self.cluster.submit(at, Request { keyspace, ..compare_and_put(5) }))
            }
            Reader::Watch => {
                let open = WatchOpen { keyspace, ..watch_of(Some(Revision(1)), false) };
                self.cluster.step(at, Event::Watch { key: WatchKey(1), open });
                None
            }
        };
        if obstacle == Obstacle::Moved {
            self.move_during_paused_read();
        } else if obstacle == Obstacle::HungDisk {
            wait(&mut self.cluster, Duration::from_secs(15));
            self.cluster.resume_job();
        }
        let Self { mut cluster, .. } = self;
        let Some(id) = requested else {
            cluster.run(|it| changes(it).len() >= KEYS || ended_watch(it).is_some());
            return ended_watch(&cluster).map(|(_, it)| match it {
                WatchEvent::Error(why) => *why,
                other => panic!("{other:?}"),
            });
        };
        cluster.run(|it| it.responses.contains_key(&id));
        if reader == Reader::Entry && obstacle == Obstacle::HungDisk {
            let equal = RangeQuery::of(KeyRange::One("equal".into()));
            let get = Request { keyspace, ..plain(Body::Read(Query::Range(equal).into())) };
            let found = result(cluster.execute(at, get));
            assert!(matches!(found, OpResult::Range(it) if it.count == 1), "the entry has waited");
        }
        if let Response::Error(why) = cluster.responses[&id] { Some(why) } else { None }
    }

    /// Requests the first values of a backup, as the server on the replica's node does.
    fn load_for_backup(&mut self) -> RequestId {
        let backup = self.backup();
        let Response::Snapshot(mut snapshot) = execute(&mut self.cluster, self.holder, backup)
        else {
            panic!()
        };
        while snapshot.needs().is_met() {
            snapshot.next_chunk().unwrap();
        }
        let id = RequestId(1 << 20);
        self.cluster.step(self.holder, Event::LoadValues { id, needs: snapshot.needs().into() });
        id
    }

    /// Adds 30 values of 1 MB, which exceed the node's memory for reads.
    fn with_more_values_than_memory() -> Self {
        let mut shard = Self::with(little_memory);
        for number in 100..130 {
            let put = put(&key(number), &value(number).repeat(250));
            let put = Request { keyspace: shard.keyspace, ..put };
            revision(&execute(&mut shard.cluster, shard.holder, put));
            wait(&mut shard.cluster, Duration::from_millis(200));
        }
        shard
    }
}

/// Checks a table of outcomes. Each row lists the error for a client of the replica's node, and the
/// error for a client of another node.
fn assert_outcomes(
    new: fn() -> SingleReplica,
    rows: &[(Reader, Obstacle, [Option<RequestError>; 2])],
) {
    for (reader, obstacle, expected) in rows {
        let outcomes = [false, true].map(|is_forwarded| {
            let shard = new();
            let at = if is_forwarded { shard.relay } else { shard.holder };
            shard.outcome(*reader, *obstacle, at)
        });
        assert_eq!(outcomes, *expected, "{reader:?}, {obstacle:?}");
    }
}

#[test]
#[ignore = "long"]
fn each_reader_gets_its_values_or_the_real_error_both_locally_and_through_another_node() {
    let lost = Some(Unavailable::ValueUnreadable.into());
    let moved = Some(Unavailable::Moved.into());
    let late = Some(UnknownOutcome::TimedOut.into());
    let rows = [
        (Reader::Read, Obstacle::Nothing, [None; 2]),
        (Reader::Read, Obstacle::Lost, [lost; 2]),
        (Reader::Read, Obstacle::Moved, [moved, None]),
        (Reader::Read, Obstacle::HungDisk, [late; 2]),
        (Reader::Backup, Obstacle::Nothing, [None; 2]),
        (Reader::Backup, Obstacle::Lost, [lost; 2]),
        (Reader::Backup, Obstacle::Moved, [moved, None]),
        (Reader::Backup, Obstacle::HungDisk, [late; 2]),
        (Reader::Watch, Obstacle::Nothing, [None; 2]),
        (Reader::Watch, Obstacle::Lost, [lost; 2]),
        (Reader::Watch, Obstacle::Moved, [None; 2]),
        (Reader::Watch, Obstacle::HungDisk, [None; 2]),
        // The client of an entry times out, but the entry keeps waiting.
        (Reader::Entry, Obstacle::Nothing, [None; 2]),
        (Reader::Entry, Obstacle::Lost, [late; 2]),
        (Reader::Entry, Obstacle::HungDisk, [late; 2]),
    ];
    assert_outcomes(SingleReplica::new, &rows);
    let rows = [
        (Reader::Read, Obstacle::TooLarge, [Some(BadRequest::TooLarge.into()); 2]),
        // A range for another node is read in parts, which are small loads.
        (Reader::Read, Obstacle::Busy, [Some(Unavailable::TooManyRequests.into()), None]),
        (Reader::Entry, Obstacle::Busy, [None; 2]),
    ];
    assert_outcomes(SingleReplica::with_more_values_than_memory, &rows);
}

#[test]
fn a_forwarded_backup_that_meets_a_lost_value_leaves_nothing_behind() {
    let mut shard = SingleReplica::new();
    damage(&mut shard.cluster, shard.holder, 5, &["a", "b"]);
    let response = shard.cluster.execute(shard.relay, shard.backup());
    assert_eq!(response, Response::Error(Unavailable::ValueUnreadable.into()));
    assert_eq!(shard.cluster.status(shard.holder).queues.part_bytes, 0);
}

#[test]
fn a_backup_that_outlives_its_replica_reports_no_damage_to_the_next_replica() {
    let mut shard = SingleReplica::new();
    let SingleReplica { keyspace, holder, relay, .. } = shard;
    let backup = shard.backup();
    let Response::Snapshot(mut snapshot) = execute(&mut shard.cluster, holder, backup) else {
        panic!()
    };
    while snapshot.needs().is_met() {
        snapshot.next_chunk().unwrap();
    }
    shard.move_to(relay);
    // Otherwise the next replica would get the same files.
    let delete = Command::DeleteRange(DeleteRange { range: all(), want_previous: false });
    let revision = revision(&execute(&mut shard.cluster, 0, Request { keyspace, ..write(delete) }));
    let compact = Command::Compact(Compact { revision, physical: true });
    result(execute(&mut shard.cluster, 0, Request { keyspace, ..write(compact) }));
    shard.cluster.run(|it| value_files(it, relay).is_empty());
    shard.move_to(holder);
    let SingleReplica { mut cluster, group, .. } = shard;
    cluster.run(|it| lane(it, holder).leads(group));

    let response = cluster.load(holder, snapshot.needs());
    wait(&mut cluster, Duration::from_secs(2));
    let is_damage =
        |it: &&Note| matches!(it, Note::ValuesDamaged { .. } | Note::ValueUnreadable { .. });
    assert!(damage_reports(&cluster, holder).is_empty());
    assert_eq!(cluster.notes.iter().map(|(_, it)| it).find(is_damage), None);
    assert_eq!(response, Response::Error(Unavailable::Moved.into()));
}

fn rescue_options() -> RescueOptions {
    let member = MemberSpec { name: "a".into(), peer_urls: vec!["http://a:2380".into()] };
    RescueOptions {
        member,
        bump: RevisionBump::By(1),
        drops_lost_values: false,
        segment_bytes: 1 << 15,
        seed: 9,
        master_keys: None,
    }
}

#[test]
fn a_rescue_can_drop_a_lost_value_that_blocks_its_shard() {
    let mut cluster = filled(1, small_cache);
    execute(&mut cluster, 0, compare_and_put(5));
    execute(&mut cluster, 0, put("later", "yes"));
    cluster.kill(0);
    damage(&mut cluster, 0, 5, &["a", "b"]);
    let survivors = [rescue::look(Box::new(cluster.disks[0].clone()), None, 1 << 15).unwrap()];
    let rejected = rescue::make(&mut MemoryDisk::new(), &survivors, &rescue_options());
    assert_eq!(rejected, Err(RescueError::LostValue { node: "a".into() }));

    let mut disk = MemoryDisk::new();
    let options = RescueOptions { drops_lost_values: true, ..rescue_options() };
    let keys = vec!["k005 at revision 7".into()];
    let lost = LostValues { keyspace: "default".into(), keys, skipped_writes: 1 };
    assert_eq!(rescue::choose(&survivors).unwrap().lost_values, [lost]);
    rescue::make(&mut disk, &survivors, &options).unwrap();
    let mut rescued = Cluster::alone(disk);
    rescued.run(Cluster::led);
    assert_eq!(
        ["k005", "equal", "later"].map(|it| rescued.get(0, it)),
        [None, None, Some("yes".into())]
    );
    assert_reads(&mut rescued, 0, (0..KEYS).filter(|it| *it != 5));
}

#[test]
fn a_rescue_reads_each_value_from_the_copy_or_the_directory_that_has_it() {
    let mut cluster = filled(2, small_cache);
    execute(&mut cluster, 0, compare_and_put(5));
    wait(&mut cluster, Duration::from_secs(1));
    for at in 0..2 {
        damage(&mut cluster, at, 5, &["a"]);
        damage(&mut cluster, at, 6, &["b"]);
        damage(&mut cluster, at, 7 + at, &["a", "b"]);
    }
    let survivors =
        [0, 1].map(|at| rescue::look(Box::new(cluster.disks[at].clone()), None, 1 << 15).unwrap());
    let options = rescue_options();
    let mut disk = MemoryDisk::new();
    assert!(rescue::make(&mut MemoryDisk::new(), &survivors[..1], &options).is_err());
    rescue::make(&mut disk, &survivors, &options).unwrap();
    let mut rescued = Cluster::alone(disk);
    rescued.run(Cluster::led);
    assert_eq!(rescued.get(0, "equal"), Some("yes".into()));
    assert_reads(&mut rescued, 0, 0..KEYS);
}

#[test]
fn deleting_the_oldest_values_frees_a_full_disk() {
    let mut cluster = filled(1, small_cache);
    let before = value_bytes(&cluster, 0);
    let used = cluster.disks[0].used();
    // Leave enough space for the log, but not for a checkpoint of its contents.
    cluster.disks[0].limit(Some(used + 70_000));

    let _ = (100..200).find(|it| !is_stored(&mut cluster, *it)).expect("the disk fills");
    execute(
        &mut cluster,
        0,
        write(Command::DeleteRange(DeleteRange { range: all(), want_previous: false })),
    );
    let revision = cluster.status(0).state.revision;
    result(execute(&mut cluster, 0, write(Command::Compact(Compact { revision, physical: true }))));
    cluster.run(|it| value_bytes(it, 0) < before / 2);
    wait(&mut cluster, Duration::from_secs(10));
    assert!(is_stored(&mut cluster, 0));
}

/// Returns a node whose disk was full when every second value was deleted and compacted.
fn with_scattered_garbage() -> Cluster {
    let mut cluster = filled(1, small_cache);
    let used = cluster.disks[0].used();
    cluster.disks[0].limit(Some(used + 70_000));
    let _ = (100..200).find(|it| !is_stored(&mut cluster, *it)).expect("the disk fills");
    for number in (1..KEYS).step_by(2) {
        let delete = DeleteRange { range: one(number).range, want_previous: false };
        revision(&execute(&mut cluster, 0, write(Command::DeleteRange(delete))));
    }
    let revision = cluster.status(0).state.revision;
    result(execute(&mut cluster, 0, write(Command::Compact(Compact { revision, physical: true }))));
    cluster
}

/// Deletes one in every `one_in` values, which creates too little garbage for checkpoints to remove
/// it automatically.
fn delete_scattered(cluster: &mut Cluster, one_in: usize) {
    for number in (1..KEYS).step_by(one_in) {
        let delete = DeleteRange { range: one(number).range, want_previous: false };
        revision(&execute(cluster, 0, write(Command::DeleteRange(delete))));
    }
    compact(cluster);
    wait(cluster, Duration::from_secs(2));
}

/// Returns true if the value files contain exactly `values` values and no garbage.
fn holds_only(cluster: &Cluster, at: usize, values: usize) -> bool {
    value_bytes(cluster, at) / VALUE_BYTES == values
}

/// Regression test: defragmentation returned immediately without doing anything.
#[test]
fn defragmentation_returns_once_the_garbage_from_scattered_deletions_is_gone() {
    for (nodes, copies) in [(1, 2), (3, 1)] {
        let mut cluster = filled(nodes, small_cache);
        delete_scattered(&mut cluster, 4);
        for at in 0..nodes {
            assert!(value_bytes(&cluster, at) >= copies * (KEYS - 2) * VALUE_BYTES);
            assert_eq!(execute(&mut cluster, at, plain(Body::Defragment)), Response::Done);
            assert!(holds_only(&cluster, at, copies * KEYS * 3 / 4));
            restart(&mut cluster, at);
            assert_reads(&mut cluster, at, (0..KEYS).filter(|it| it % 4 != 1));
        }
    }
}

#[test]
fn defragmentation_needs_far_less_free_space_than_the_values_that_it_moves() {
    let mut cluster = filled(3, small_cache);
    delete_scattered(&mut cluster, 4);
    let used = cluster.disks[2].used();
    cluster.disks[2].limit(Some(used + (KEYS * VALUE_BYTES / 3) as u64));
    assert_eq!(execute(&mut cluster, 2, plain(Body::Defragment)), Response::Done);
    assert!(holds_only(&cluster, 2, KEYS * 3 / 4));
}

#[test]
fn defragmentation_outlasts_the_request_timeout_while_a_backup_pins_the_garbage() {
    let mut cluster = filled(3, small_cache);
    let backup =
        execute(&mut cluster, 0, plain(Body::Read(StateQuery::Snapshot { partial: false })));
    delete_scattered(&mut cluster, 4);
    let requested = cluster.submit(0, plain(Body::Defragment));
    wait(&mut cluster, Duration::from_secs(12));
    assert_eq!(cluster.responses.get(&requested), None);
    drop(backup);
    cluster.run(|it| it.responses.contains_key(&requested));
    assert_eq!(cluster.responses[&requested], Response::Done);
    assert!(holds_only(&cluster, 0, KEYS * 3 / 4));
}

#[test]
fn defragmentation_covers_quiescent_shards_and_a_node_without_data() {
    let SingleReplica { mut cluster, keyspace, holder, relay, .. } = SingleReplica::new();
    let mut last = Revision(0);
    for number in (1..KEYS).step_by(4) {
        let delete = DeleteRange { range: one(number).range, want_previous: false };
        let delete = Request { keyspace, ..write(Command::DeleteRange(delete)) };
        last = revision(&execute(&mut cluster, 0, delete));
    }
    let compact = Command::Compact(Compact { revision: last, physical: true });
    result(execute(&mut cluster, 0, Request { keyspace, ..write(compact) }));
    wait(&mut cluster, Duration::from_secs(5));
    for at in [relay, holder] {
        assert_eq!(execute(&mut cluster, at, plain(Body::Defragment)), Response::Done);
    }
    assert!(holds_only(&cluster, holder, 2 * KEYS * 3 / 4));
}

#[test]
fn defragmentation_reports_a_value_that_it_cannot_move() {
    let mut cluster = filled(1, small_cache);
    delete_scattered(&mut cluster, 4);
    damage(&mut cluster, 0, 4, &["a", "b"]);
    restart(&mut cluster, 0);
    let rejection = Response::Error(Unavailable::ValueUnreadable.into());
    assert_eq!(execute(&mut cluster, 0, plain(Body::Defragment)), rejection);
}

#[test]
fn a_hung_value_read_counts_as_a_disk_stall() {
    let mut cluster = filled(1, small_cache);
    cluster.pauses_job_at = Some(|op| matches!(op, DiskOp::Read { .. }));
    cluster.submit(0, read(one(0)));
    cluster.run(|it| it.notes.iter().any(|(_, it)| matches!(it, Note::DiskStalled { .. })));
    assert!(cluster.status(0).disk_stalled.is_some());
    cluster.resume_job();
    cluster.run(|it| it.notes.iter().any(|(_, it)| matches!(it, Note::DiskStallEnded { .. })));
    assert_reads(&mut cluster, 0, 0..KEYS);
}

#[test]
fn a_restart_does_not_fill_a_freed_disk_with_copies_of_garbage() {
    let mut cluster = with_scattered_garbage();
    let before = value_bytes(&cluster, 0);
    cluster.run(|it| value_bytes(it, 0) < before);
    cluster.kill(0);
    cluster.start(0);
    wait(&mut cluster, Duration::from_secs(50));
    assert!(value_bytes(&cluster, 0) < before * 3 / 4);
    assert!(is_stored(&mut cluster, 0));
    assert!(!cluster.notes.iter().any(|(_, it)| matches!(it, Note::ValueCopiesWritten { .. })));
}

#[test]
fn deleting_every_second_value_frees_a_full_disk() {
    let mut cluster = with_scattered_garbage();
    wait(&mut cluster, Duration::from_secs(50));
    assert!(is_stored(&mut cluster, 0));

    // Every value has a second copy again.
    (0..KEYS).for_each(|it| damage(&mut cluster, 0, it, &["a"]));
    restart(&mut cluster, 0);
    assert_reads(&mut cluster, 0, (0..KEYS).step_by(2));
}

/// Returns a node with 16 MiB of memory for reads, and a keyspace with 40 values of 1 MB.
fn with_more_values_than_memory(shards: usize) -> (Cluster, KeyspaceId) {
    let mut cluster = Cluster::bootstrapped(1, little_memory);
    cluster.run(Cluster::led);
    create(&mut cluster, 0, shards, 1);
    let keyspace = KeyspaceId::named("orders");
    for number in 0..40 {
        let put = Request { keyspace, ..put(&key(number), &value(number).repeat(250)) };
        revision(&execute(&mut cluster, 0, put));
        wait(&mut cluster, Duration::from_millis(200));
    }
    (cluster, keyspace)
}

/// The harness retains the responses, like a client that does not read them.
#[test]
fn unread_write_responses_leave_memory_for_single_gets() {
    let (mut cluster, keyspace) = with_more_values_than_memory(1);
    for first in [0, 15] {
        let range = KeyRange::Span { start: key(first).into(), end: key(first + 15).into() };
        let delete = Command::DeleteRange(DeleteRange { range, want_previous: true });
        let requested = cluster.submit(0, Request { keyspace, ..write(delete) });
        cluster.run(|it| it.responses.contains_key(&requested));
    }
    revision(&cluster.execute(0, Request { keyspace, ..read(one(35)) }));
}

#[test]
fn a_multi_shard_list_that_exceeds_the_read_memory_is_rejected() {
    let (mut cluster, keyspace) = with_more_values_than_memory(8);
    let list = |limit| Request { keyspace, ..read(RangeQuery { limit, ..RangeQuery::of(all()) }) };
    assert_eq!(execute(&mut cluster, 0, list(0)), Response::Error(BadRequest::TooLarge.into()));
    let OpResult::Range(page) = result(execute(&mut cluster, 0, list(3))) else { panic!() };
    assert!(page.more && page.kvs.iter().map(|it| &it.key).eq(&[key(0), key(1), key(2)]));
}

#[test]
fn a_large_read_is_rejected_while_an_unread_response_holds_the_memory() {
    let (mut cluster, keyspace) = with_more_values_than_memory(1);
    let list = |start, end| {
        let range = KeyRange::Span { start: key(start).into(), end: key(end).into() };
        Request { keyspace, ..read(RangeQuery::of(range)) }
    };
    let unread = result(execute(&mut cluster, 0, list(0, 15)));
    let rejection = Response::Error(Unavailable::TooManyRequests.into());
    assert_eq!(execute(&mut cluster, 0, list(20, 30)), rejection);
    result(execute(&mut cluster, 0, list(20, 21)));
    drop(unread);
    result(execute(&mut cluster, 0, list(20, 30)));
}

#[test]
fn a_deletion_whose_values_exceed_memory_succeeds_and_ends_the_watches_that_need_them() {
    let (mut cluster, keyspace) = with_more_values_than_memory(1);
    for (key, want_previous) in [(WatchKey(1), true), (WatchKey(2), false)] {
        let open = WatchOpen { keyspace, ..watch_of(None, want_previous) };
        cluster.step(0, Event::Watch { key, open });
    }
    let delete = write(Command::DeleteRange(DeleteRange { range: all(), want_previous: true }));
    let response = execute(&mut cluster, 0, Request { keyspace, ..delete });
    assert_eq!(response, Response::Error(UnknownOutcome::OutcomeLost.into()));
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!(changes(&cluster).len(), 40);
    let ended = cluster.watched.iter().filter(|it| matches!(it.1, WatchEvent::NotRetained { .. }));
    assert!(ended.map(|it| it.0).eq([WatchKey(1)]));
}

#[test]
fn a_node_missing_both_files_of_a_chunk_starts_and_serves_the_other_values() {
    let mut cluster = filled(1, small_cache);
    cluster.kill(0);
    let has_first = |file: &String| {
        cluster.disks[0].content(file).unwrap().windows(10).any(|it| it == b"value 0000")
    };
    let files = value_files(&cluster, 0).into_iter().filter(has_first).collect();
    cluster.disks[0].sync(DiskOp::Remove { files }).unwrap();
    cluster.start(0);
    cluster.run(Cluster::led);
    assert_reads(&mut cluster, 0, KEYS / 2..KEYS);
}
