//! Tests that a node stays within its memory, and that only the client that causes a load pays for
//! it.

use crate::harness::{Cluster, all_in_memory, options, pair, plain, put, revision};
use crate::scaling::{create, lane, wait};
use any_model::ServiceResponse;
use base::memory::MemoryShares;
use base::{GroupId, KeyspaceId, RequestId};
use etcd::{Command, Put};
use node::event::{Body, Note, Request, Response};
use node::lane::boot::{BootOptions, ReplacementPolicy};
use std::time::Duration;

const WORKING: u64 = 256 << 10;
const SHARDS: usize = 8;
const VALUE_BYTES: usize = 2_000;

/// Returns options with which no group reaches its own limits, so only the node's memory binds.
fn unlimited(name: &str, seed: u64) -> BootOptions {
    let repair = ReplacementPolicy::default();
    BootOptions { checkpoint_bytes: 1 << 30, repair, ..all_in_memory(name, seed) }
}

fn limited(name: &str, seed: u64) -> BootOptions {
    BootOptions { memory: MemoryShares { data: None, working: WORKING }, ..unlimited(name, seed) }
}

/// Returns a cluster of three nodes with the keyspace `orders`, and that keyspace's groups.
fn with_shards(options: fn(&str, u64) -> BootOptions, shards: usize) -> (Cluster, Vec<GroupId>) {
    let mut cluster = Cluster::started(options);
    cluster.run(Cluster::led);
    assert!(matches!(create(&mut cluster, 0, shards, 3), Response::Keyspaces(_)));
    wait(&mut cluster, Duration::from_secs(2));
    let groups = lane(&cluster, 0).local_shards().collect();
    (cluster, groups)
}

fn order(number: usize, bytes: usize) -> Request {
    let put = put(&format!("k{}", number % 100), &"v".repeat(bytes));
    Request { keyspace: KeyspaceId::named("orders"), ..put }
}

/// Returns the most memory that any running node uses for entries and unsaved values.
fn working_bytes(cluster: &Cluster) -> u64 {
    let all = cluster.nodes.iter().flatten().map(|it| it.lane.replica_memory());
    all.map(|it| it.log + it.unsaved_values).max().unwrap()
}

/// Writes four times the working memory, and returns the peak of [`working_bytes`].
fn write_a_lot(cluster: &mut Cluster) -> u64 {
    let mut peak = 0;
    for number in 0..4 * WORKING as usize / VALUE_BYTES {
        revision(&cluster.execute(number % 2, order(number, VALUE_BYTES)));
        peak = peak.max(working_bytes(cluster));
    }
    peak
}

/// Runs until all nodes have the same state in these groups.
fn converge(cluster: &mut Cluster, groups: &[GroupId]) {
    let agrees = |cluster: &Cluster, group| {
        (1..3).all(|at| lane(cluster, at).state_hash(group) == lane(cluster, 0).state_hash(group))
    };
    cluster.run(|it| groups.iter().all(|group| agrees(it, *group)));
}

/// Runs until all requests have a response, and returns the peak of [`working_bytes`].
fn finish(cluster: &mut Cluster, requests: &[RequestId]) -> u64 {
    let mut peak = 0;
    cluster.run(|it| {
        peak = peak.max(working_bytes(it));
        requests.iter().all(|id| it.responses.contains_key(id))
    });
    peak
}

#[test]
fn logs_share_the_memory_while_a_member_is_down_and_it_catches_up_afterwards() {
    let (mut cluster, groups) = with_shards(limited, SHARDS);
    cluster.kill(2);
    wait(&mut cluster, Duration::from_secs(2));
    let peak = write_a_lot(&mut cluster);
    assert!(peak <= WORKING / 2, "{peak}");
    cluster.start(2);
    converge(&mut cluster, &groups);
}

/// A node with more memory leaves behind the same log as an earlier release would have.
#[test]
fn a_node_restarts_within_its_memory_from_a_log_that_is_far_larger() {
    let (mut cluster, groups) = with_shards(unlimited, SHARDS);
    assert!(write_a_lot(&mut cluster) > 4 * WORKING);
    wait(&mut cluster, Duration::from_secs(1));
    let states = |cluster: &Cluster, at| -> Vec<_> {
        groups.iter().map(|group| lane(cluster, at).state_hash(*group)).collect()
    };
    let before = states(&cluster, 0);
    (0..3).for_each(|at| cluster.kill(at));
    cluster.options = limited;
    for at in 0..3 {
        cluster.start(at);
        assert!(working_bytes(&cluster) <= WORKING / 4, "{}", working_bytes(&cluster));
        cluster.step(at, node::event::Event::TurnEnd);
        assert_eq!(states(&cluster, at), before);
    }
    write_a_lot(&mut cluster);
    converge(&mut cluster, &groups);
}

#[test]
fn a_restart_reads_the_stored_values_that_the_entries_of_a_long_log_need() {
    let mut cluster = Cluster::bootstrapped(1, options);
    cluster.run(Cluster::led);
    for number in 0..40 {
        revision(&cluster.execute(0, put(&format!("k{number}"), &"v".repeat(VALUE_BYTES))));
    }
    cluster.kill(0);
    cluster.options = |name, seed| BootOptions { checkpoint_bytes: 1 << 30, ..options(name, seed) };
    cluster.start(0);
    for number in 0..400 {
        let keeps_value = Put { value: None, ..pair(&format!("k{}", number % 40), "") };
        revision(&cluster.execute(0, plain(Body::Write(Command::Put(keeps_value).into()))));
    }
    wait(&mut cluster, Duration::from_secs(1));
    let before = lane(&cluster, 0).state_hash(GroupId::DEFAULT);
    cluster.kill(0);
    cluster.options = |name, seed| BootOptions {
        memory: MemoryShares { data: None, working: 8 << 10 },
        ..options(name, seed)
    };
    cluster.start(0);
    let first = lane(&cluster, 0).protocol_status(GroupId::DEFAULT).unwrap().first;
    assert!(first.0 > 400, "the entries were applied while the log was read: {first}");
    cluster.run(|it| lane(it, 0).state_hash(GroupId::DEFAULT) == before);
    assert_eq!(cluster.get(0, "k0").unwrap().len(), VALUE_BYTES);
}

#[test]
fn a_burst_of_large_writes_only_slows_down_its_own_keyspace() {
    const DATA: u64 = 400_000;
    let (mut cluster, _) = with_shards(
        |name, seed| BootOptions {
            memory: MemoryShares { data: Some(DATA), working: WORKING },
            keep_history: Some(Duration::from_secs(3600)),
            ..options(name, seed)
        },
        1,
    );
    for _ in 0..20 {
        revision(&cluster.put(0, "other", "history"));
    }
    let history = cluster.status(0).state.history;
    // While no checkpoint can finish, the values stay in memory.
    cluster.pauses_job_at = Some(|op| matches!(op, journal::disk::DiskOp::Replace { .. }));
    let burst: Vec<_> = (0..100).map(|it| cluster.submit(it % 2, order(it, 20_000))).collect();
    for _ in 0..10 {
        wait(&mut cluster, Duration::from_millis(100));
        (0..3).for_each(|at| _ = revision(&cluster.put(at, "other", "more")));
    }
    assert!(burst.iter().any(|id| !cluster.responses.contains_key(id)), "the writer waits");
    let peak = working_bytes(&cluster);
    cluster.resume_job();
    let peak = peak.max(finish(&mut cluster, &burst));
    // A leader whose checkpoint is stuck rejects the writes that another node forwards.
    let busy = Response::Error(model::Unavailable::TooManyRequests.into());
    let accepted = burst.iter().map(|id| &cluster.responses[id]).filter(|it| **it != busy);
    assert!(accepted.map(revision).count() >= burst.len() / 2);
    assert!(peak <= WORKING + DATA, "{peak}");
    assert!(cluster.status(0).state.history > history);
    assert!(!cluster.notes.iter().any(|(_, note)| matches!(note, Note::Alarm { .. })));
}

/// The data has only a little memory left, and the burst will leave only a little of itself there.
#[test]
fn writes_in_flight_do_not_count_as_data() {
    const DATA: u64 = 100_000;
    let (mut cluster, _) = with_shards(
        |name, seed| BootOptions {
            memory: MemoryShares { data: Some(DATA), ..MemoryShares::UNLIMITED },
            ..options(name, seed)
        },
        1,
    );
    cluster.stalled.extend(0..3);
    let burst: Vec<_> = (0..3).map(|it| cluster.submit(0, order(it, 2 * DATA as usize))).collect();
    wait(&mut cluster, Duration::from_millis(200));
    let others: Vec<_> = (0..3).map(|at| cluster.submit(at, put("other", "value"))).collect();
    cluster.unstall();
    let all = [burst, others].concat();
    finish(&mut cluster, &all);
    all.iter().for_each(|id| _ = revision(&cluster.responses[id]));
}

/// The limit for data in [`with_one_small_node`].
const SMALL_DATA: u64 = 400_000;

/// Returns a cluster with the keyspace `orders`, in which only the last node has a limit for data.
fn with_one_small_node(shards: usize) -> Cluster {
    let options = |name: &str, seed| BootOptions {
        memory: crate::harness::data_limit((name == "c").then_some(SMALL_DATA)),
        keep_history: Some(Duration::from_secs(3600)),
        ..unlimited(name, seed)
    };
    with_shards(options, shards).0
}

/// Adds keys to a keyspace until one is rejected, and returns the bytes that were accepted.
fn fill(cluster: &mut Cluster, keyspace: KeyspaceId, prefix: &str, bytes_max: u64) -> u64 {
    let value = "v".repeat(VALUE_BYTES);
    let accepted = (0..bytes_max / VALUE_BYTES as u64).take_while(|number| {
        wait(cluster, Duration::from_millis(50));
        let request = Request { keyspace, ..put(&format!("{prefix}{number}"), &value) };
        let response = cluster.execute(*number as usize % 3, request);
        matches!(response, Response::Service(ServiceResponse::Etcd(it)) if it.result.is_ok())
    });
    (accepted.count() * VALUE_BYTES) as u64
}

#[test]
fn a_keyspace_that_fills_a_node_does_not_stop_the_others_even_if_they_are_larger() {
    let (default, orders) = (put("", "").keyspace, KeyspaceId::named("orders"));
    for shards in [1, SHARDS] {
        let cluster = &mut with_one_small_node(shards);
        assert_eq!(fill(cluster, default, "old", SMALL_DATA / 2), SMALL_DATA / 2);
        assert_eq!(fill(cluster, default, "old", SMALL_DATA / 20), SMALL_DATA / 20);
        let history = cluster.status(0).state.history;
        assert!(fill(cluster, orders, "new", SMALL_DATA) < SMALL_DATA / 2);
        wait(cluster, Duration::from_secs(60));
        assert_eq!(fill(cluster, orders, "later", SMALL_DATA), 0);
        assert_eq!(cluster.status(0).state.history, history);
        // The others have a reserve, of which no keyspace can take more than half. This one
        // gains more by compacting its history.
        let accepted = fill(cluster, default, "new", SMALL_DATA);
        let freed = history - cluster.status(0).state.history;
        assert!((SMALL_DATA / 32..SMALL_DATA / 12 + freed).contains(&accepted), "{accepted}");
    }
}

#[test]
fn overwrites_in_many_shards_do_not_shorten_the_history_of_a_keyspace_with_one() {
    let cluster = &mut with_one_small_node(SHARDS);
    for _ in 0..SMALL_DATA as usize / 8 / VALUE_BYTES {
        revision(&cluster.execute(0, put("other", &"v".repeat(VALUE_BYTES))));
    }
    let history = cluster.status(0).state.history;
    for number in 0..3 * SMALL_DATA as usize / VALUE_BYTES {
        revision(&cluster.execute(number % 3, order(number % 32, VALUE_BYTES)));
        wait(cluster, Duration::from_millis(20));
    }
    assert_eq!(cluster.status(0).state.history, history);
}

#[test]
fn writes_wait_in_order_while_the_disks_are_slow() {
    let (mut cluster, _) = with_shards(limited, 1);
    for at in 0..3 {
        cluster.stalled.extend(0..3);
        let burst: Vec<_> = (0..300).map(|it| cluster.submit(at, order(it, VALUE_BYTES))).collect();
        wait(&mut cluster, Duration::from_millis(200));
        let peak = working_bytes(&cluster);
        cluster.unstall();
        let peak = peak.max(finish(&mut cluster, &burst));
        assert!(peak <= WORKING / 2, "{peak}");
        assert!(burst.iter().map(|id| revision(&cluster.responses[id])).is_sorted());
    }
}

#[test]
fn a_follower_with_a_hung_disk_stays_within_its_memory_and_catches_up() {
    let (mut cluster, groups) = with_shards(limited, SHARDS);
    cluster.stalled.insert(2);
    wait(&mut cluster, Duration::from_secs(1));
    let mut peak = 0;
    for number in 0..4 * WORKING as usize / VALUE_BYTES {
        // A write to a shard that the hung node leads may time out while its leadership moves.
        cluster.execute(0, order(number, VALUE_BYTES));
        peak = peak.max(working_bytes(&cluster));
    }
    assert!(peak <= WORKING * 3 / 4, "{peak}");
    cluster.unstall();
    converge(&mut cluster, &groups);
}

/// No client can delete the record of its last write, and each shard may keep 10,000 of them.
#[test]
fn idle_clients_are_evicted_when_their_records_use_too_much_memory() {
    const DATA: u64 = 200_000;
    let (mut cluster, groups) = with_shards(
        |name, seed| BootOptions {
            memory: MemoryShares { data: Some(DATA), ..MemoryShares::UNLIMITED },
            ..unlimited(name, seed)
        },
        2,
    );
    let delete = |client, sequence| Request {
        keyspace: KeyspaceId::named("orders"),
        sequence: Some((client, sequence)),
        ..crate::harness::delete("missing")
    };
    let empty = lane(&cluster, 0).stored_bytes();
    (1..=200).for_each(|client| _ = revision(&cluster.execute(0, delete(client, 1))));
    wait(&mut cluster, Duration::from_secs(20));
    assert!(lane(&cluster, 0).stored_bytes() > empty + DATA / 8, "a client may still retry");
    for sequence in 2..8 {
        revision(&cluster.execute(0, delete(1, sequence)));
        wait(&mut cluster, Duration::from_secs(10));
    }
    converge(&mut cluster, &groups);
    assert!(lane(&cluster, 0).stored_bytes() < empty + 1_000);
    let is_gap = |response| response == Response::Error(model::BadRequest::SequenceGap.into());
    assert!(is_gap(cluster.execute(0, delete(2, 2))));
}

/// Returns whether each shard of a node reports that a recovery would miss its quarantined log.
fn unread_logs(cluster: &mut Cluster, at: usize) -> Vec<bool> {
    let response = cluster.execute(at, plain(Body::Shards { scans_sessions: false }));
    let Response::Shards(all) = response else { panic!("{response:?}") };
    let shards = all.iter().filter(|it| it.group > GroupId::DEFAULT);
    shards.map(|it| it.survivor.has_unread_log).collect()
}

#[test]
fn a_damaged_log_that_does_not_fit_stays_on_disk_and_is_repaired_from_peers() {
    let (mut cluster, groups) = with_shards(unlimited, 2);
    revision(&cluster.put(0, "marked", "<damaged>"));
    (0..2).for_each(|_| _ = write_a_lot(&mut cluster));
    wait(&mut cluster, Duration::from_secs(2));
    (0..3).for_each(|at| cluster.kill(at));
    crate::rescue::damage_record(&mut cluster.disks[0], b"<damaged>");

    cluster.options = limited;
    cluster.start(0);
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!(unread_logs(&mut cluster, 0), [true, true]);
    // With more memory, the entries are available to `recover shards`.
    cluster.kill(0);
    cluster.options = unlimited;
    cluster.start(0);
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!(unread_logs(&mut cluster, 0), [false, false]);

    cluster.kill(0);
    cluster.options = limited;
    (0..3).for_each(|at| cluster.start(at));
    converge(&mut cluster, &groups);
    wait(&mut cluster, Duration::from_secs(5));
    assert_eq!(unread_logs(&mut cluster, 0), [false, false]);
}
