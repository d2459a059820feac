//! Tests space accounting: copies that must fit on disk and in memory, key rotations, and
//! checkpoints that free a full disk.

use crate::encryption::{is_encrypted, master};
use crate::harness::{Cluster, about, delete, options, pair, plain, put, result, revision};
use crate::scaling::{create, grow, id, is_settled, lane, metadata, voters, wait};
use base::{GroupId, KeyspaceId, WatchKey};
use etcd::{Command, Compact, DeleteRange, KeyRange, LeaseGrant, Txn, TxnOp};
use journal::disk::DiskOp;
use model::Unavailable;
use node::event::{Body, Event, MemberChange, Note, Response, WatchEvent};
use node::lane::boot::{BootOptions, ReplacementPolicy};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const AMPLE_BYTES: u64 = 100 << 20;

/// The approximate size of a checkpoint after [`store`]. It is many times larger than the reserve.
const DATA_BYTES: u64 = 900_000;

const MOMENT: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(30);

fn with_reserve(name: &str, seed: u64) -> BootOptions {
    let repair =
        ReplacementPolicy { voters: Some(3), replace_after: Some(MOMENT), ..Default::default() };
    let options = options(name, seed);
    let reserve_bytes = base::limits::RESERVE_SEGMENTS * options.segment_bytes;
    BootOptions { reserve_bytes, repair, ..options }
}

/// Starts `count` nodes. All nodes after the third are standbys.
fn started(count: usize) -> Cluster {
    let mut cluster = Cluster::bootstrapped(count.min(3), with_reserve);
    cluster.run(Cluster::led);
    grow(&mut cluster, count, false);
    for at in 0..count {
        leave_free(&mut cluster, at, AMPLE_BYTES);
    }
    cluster
}

fn leave_free(cluster: &mut Cluster, at: usize, bytes: u64) {
    let used = cluster.disks[at].used();
    cluster.disks[at].limit(Some(used + bytes));
    wait(cluster, MOMENT);
}

/// Writes [`DATA_BYTES`] of values of this size, until they are in both checkpoints and no longer
/// in any log.
fn store(cluster: &mut Cluster, keyspace: KeyspaceId, value_bytes: usize) {
    let value = "v".repeat(value_bytes);
    let numbers: Vec<usize> = (0..DATA_BYTES as usize / value_bytes).collect();
    for batch in numbers.chunks(9_000 / value_bytes) {
        let puts = batch.iter().map(|it| TxnOp::Put(pair(&format!("{}/{it}", it % 10), &value)));
        let txn = Txn { compare: Vec::new(), success: puts.collect(), failure: Vec::new() };
        revision(&cluster.execute(0, about(keyspace, Body::Write(Command::Txn(txn).into()))));
    }
    wait(cluster, MOMENT);
    for at in 0..cluster.nodes.len() {
        cluster.submit(at, plain(Body::Defragment));
        wait(cluster, MOMENT);
    }
}

fn delete_half_and_compact(cluster: &mut Cluster) {
    let range = KeyRange::Span { start: "0".into(), end: "5".into() };
    let delete = Command::DeleteRange(DeleteRange { range, want_previous: false });
    let deleted = revision(&cluster.execute(0, plain(Body::Write(delete.into()))));
    let compact = Command::Compact(Compact { revision: deleted, physical: true });
    result(cluster.execute(0, plain(Body::Write(compact.into()))));
}

fn was_ever_full(cluster: &Cluster) -> bool {
    cluster.notes.iter().any(|(_, note)| matches!(note, Note::DiskFull { .. }))
}

fn has_rejected(cluster: &Cluster, node: usize) -> bool {
    cluster.notes.iter().any(|(at, note)| *at == node && matches!(note, Note::CopyRejected { .. }))
}

fn restart(cluster: &mut Cluster, at: usize, options: fn(&str, u64) -> BootOptions) {
    cluster.kill(at);
    cluster.options = options;
    cluster.start(at);
    wait(cluster, MOMENT);
}

/// A shard with two replicas in a three-node cluster.
struct Drain {
    cluster: Cluster,
    group: GroupId,
    source: usize,
    target: usize,
}

impl Drain {
    fn new() -> Self {
        let mut cluster = started(3);
        create(&mut cluster, 0, 1, 2);
        store(&mut cluster, KeyspaceId::named("orders"), 900);
        let group = metadata(&cluster).keyspaces().shards().next().unwrap().group;
        let target = (0..3).find(|at| !lane(&cluster, *at).holds(group)).unwrap();
        Self { cluster, group, source: (target + 1) % 3, target }
    }

    fn assert_waits(&mut self) {
        let drain = MemberChange::Drain(id(&self.cluster, self.source));
        self.cluster.submit(0, plain(Body::ChangeMembers(drain)));
        wait(&mut self.cluster, TIMEOUT);
        assert!(has_rejected(&self.cluster, self.target) && !was_ever_full(&self.cluster));
    }

    fn assert_ends(&mut self) {
        let target = id(&self.cluster, self.target);
        self.cluster.run(|it| voters(it, self.group).is_some_and(|all| all.contains(&target)));
        wait(&mut self.cluster, MOMENT);
        assert!(!was_ever_full(&self.cluster));
    }
}

/// Regression test: the copy fit but its second checkpoint did not, which filled the disk for all
/// shards.
#[test]
fn a_move_waits_until_both_checkpoints_of_the_new_replica_fit() {
    let mut drain = Drain::new();
    leave_free(&mut drain.cluster, drain.target, DATA_BYTES * 3 / 2);
    drain.assert_waits();
    leave_free(&mut drain.cluster, drain.target, DATA_BYTES * 5 / 2);
    drain.assert_ends();
}

/// Regression test: the target node exceeded its memory limit, which blocked writes to all of its
/// shards.
#[test]
fn a_move_waits_until_the_new_replica_fits_in_memory() {
    let mut drain = Drain::new();
    restart(&mut drain.cluster, drain.target, |name, seed| BootOptions {
        memory: crate::harness::data_limit(Some(DATA_BYTES * 5 / 4)),
        ..with_reserve(name, seed)
    });
    drain.assert_waits();
    revision(&drain.cluster.put(0, "k", "v"));
    restart(&mut drain.cluster, drain.target, with_reserve);
    drain.assert_ends();
}

/// Regression test: the vote stayed with the standby that had rejected the copy, which blocked all
/// other vote changes.
#[test]
#[ignore = "long"]
fn the_vote_of_a_dead_member_goes_to_the_standby_with_enough_space() {
    for (small, large) in [(3, 4), (4, 3)] {
        let mut cluster = started(5);
        store(&mut cluster, KeyspaceId::DEFAULT, 900);
        leave_free(&mut cluster, small, DATA_BYTES / 2);
        cluster.kill(2);
        let large = id(&cluster, large);
        cluster.run(|it| is_settled(it) && voters(it, GroupId::DEFAULT).unwrap().contains(&large));
    }
}

/// Regression test: the voter's clients timed out. With another node down, all writes timed out
/// too, while the leader reported that it was ready.
#[test]
fn a_voter_without_space_to_catch_up_forwards_requests_and_counts_as_full() {
    let mut cluster = started(3);
    leave_free(&mut cluster, 2, DATA_BYTES / 2);
    cluster.kill(2);
    wait(&mut cluster, MOMENT);
    store(&mut cluster, KeyspaceId::DEFAULT, 900);
    cluster.start(2);
    cluster.run(|it| has_rejected(it, 2));
    revision(&cluster.put(2, "k", "v"));
    assert_eq!(cluster.get(2, "k"), Some("v".into()));

    let leader = (0..2).find(|at| lane(&cluster, *at).leads(GroupId::DEFAULT)).unwrap();
    cluster.kill(1 - leader);
    wait(&mut cluster, MOMENT);
    assert_eq!(cluster.status(leader).full_disks, [id(&cluster, 2)]);
    assert_eq!(cluster.put(leader, "k", "w"), Response::Error(Unavailable::NoSpace.into()));
    assert_eq!(cluster.execute(leader, delete("k")), Response::Error(Unavailable::NoSpace.into()));

    leave_free(&mut cluster, 2, AMPLE_BYTES);
    wait(&mut cluster, MOMENT);
    revision(&cluster.put(2, "k", "w"));
}

/// Regression test: the watch started at the revision where the replica had stopped, and received
/// old changes as if they were new.
#[test]
fn a_new_watch_on_a_voter_without_space_to_catch_up_starts_at_the_current_revision() {
    let mut cluster = started(3);
    leave_free(&mut cluster, 2, DATA_BYTES / 2);
    cluster.kill(2);
    wait(&mut cluster, MOMENT);
    store(&mut cluster, KeyspaceId::DEFAULT, 900);
    cluster.start(2);
    cluster.run(|it| has_rejected(it, 2));
    let current = revision(&cluster.put(2, "k", "v"));

    let open = crate::watches::open(KeyRange::One("k".into()), None, 10);
    cluster.step(2, Event::Watch { key: WatchKey(1), open });
    wait(&mut cluster, MOMENT);
    assert_eq!(cluster.watched, [(WatchKey(1), WatchEvent::Opened { revision: current })]);

    // The same must hold at every point while the replica catches up.
    leave_free(&mut cluster, 2, u64::from(u32::MAX));
    cluster.watched.clear();
    for key in 2..300 {
        let open = crate::watches::open(KeyRange::One("k".into()), None, 10);
        cluster.step(2, Event::Watch { key: WatchKey(key), open });
        wait(&mut cluster, Duration::from_millis(50));
    }
    wait(&mut cluster, MOMENT);
    assert_eq!(cluster.status(2).state.revision, current, "the replica has caught up");
    assert_eq!(cluster.watched.len(), 298);
    let opened = WatchEvent::Opened { revision: current };
    assert_eq!(cluster.watched.iter().find(|(_, event)| *event != opened), None);
}

/// Regression test: the in-memory size of the values was compared with their file size, so the node
/// detected no garbage.
#[test]
#[ignore = "long"]
fn deleting_half_of_many_tiny_values_frees_a_completely_full_disk() {
    let mut cluster = started(1);
    store(&mut cluster, KeyspaceId::DEFAULT, 90);
    leave_free(&mut cluster, 0, 0);
    assert!(cluster.has_no_space(0));

    delete_half_and_compact(&mut cluster);
    wait(&mut cluster, TIMEOUT);
    revision(&cluster.put(0, "k", "v"));
}

/// Regression test: the conversion's checkpoint filled the disk twice per election timeout, and
/// client writes were rejected.
#[test]
fn a_conversion_that_does_not_fit_waits_and_leaves_space_for_client_writes() {
    let mut cluster = started(1);
    store(&mut cluster, KeyspaceId::DEFAULT, 900);
    leave_free(&mut cluster, 0, DATA_BYTES / 2);
    restart(&mut cluster, 0, |name, seed| BootOptions {
        master_keys: master(1, &[]),
        ..with_reserve(name, seed)
    });
    wait(&mut cluster, TIMEOUT);
    revision(&cluster.put(0, "k", "v"));
    assert!(!was_ever_full(&cluster) && !is_encrypted(&cluster));
    leave_free(&mut cluster, 0, DATA_BYTES * 2);
    cluster.run(is_encrypted);
}

/// Regression test: every checkpoint reread all chunks whose second copies did not fit.
#[test]
fn second_copies_that_do_not_fit_cause_no_reads_and_are_written_once_there_is_space() {
    let mut cluster = started(3);
    store(&mut cluster, KeyspaceId::DEFAULT, 4_500);
    leave_free(&mut cluster, 0, DATA_BYTES / 3);
    let remove = MemberChange::Remove(id(&cluster, 2));
    cluster.execute(0, plain(Body::ChangeMembers(remove)));
    wait(&mut cluster, TIMEOUT);

    let reads = Rc::new(Cell::new(0));
    let counter = Rc::clone(&reads);
    cluster.sick = Some(Box::new(move |at, op, _| {
        let is_counted = matches!(op, DiskOp::Read { file, .. } if file.contains("values"));
        counter.set(counter.get() + usize::from(at == 0 && is_counted));
        false
    }));
    let write_checkpoints = |cluster: &mut Cluster| {
        cluster.execute(0, put("k", "v"));
        cluster.execute(0, plain(Body::Defragment));
        wait(cluster, MOMENT);
    };
    let files = |cluster: &Cluster, copy: &str| {
        cluster.disks[0].contents().filter(|(name, _)| name.contains(copy)).count()
    };
    write_checkpoints(&mut cluster);
    assert!(files(&cluster, "values-b") < files(&cluster, "values-a"));
    assert_eq!(reads.get(), 0);

    leave_free(&mut cluster, 0, AMPLE_BYTES);
    write_checkpoints(&mut cluster);
    assert_eq!(files(&cluster, "values-b"), files(&cluster, "values-a"));
}

/// Returns a cluster with a lease, and with more data than fits in its reserve. With smaller
/// segments, each share of the log would hold only a few records.
fn with_data(count: usize) -> Cluster {
    const SEGMENT_BYTES: u64 = 256 << 10;
    let mut cluster = Cluster::bootstrapped(count, |name, seed| BootOptions {
        segment_bytes: SEGMENT_BYTES,
        checkpoint_bytes: SEGMENT_BYTES,
        reserve_bytes: base::limits::RESERVE_SEGMENTS * SEGMENT_BYTES,
        ..options(name, seed)
    });
    cluster.run(Cluster::led);
    for at in 0..count {
        leave_free(&mut cluster, at, AMPLE_BYTES);
    }
    let grant = Command::LeaseGrant(LeaseGrant { id: 1, ttl_s: 3_600 });
    result(cluster.execute(0, plain(Body::Write(grant.into()))));
    revision(&cluster.put(0, "kept", "v"));
    store(&mut cluster, KeyspaceId::DEFAULT, 900);
    cluster
}

/// Deletes one of the stored keys, and a nonexistent key of `padding` bytes. Returns `false` if the
/// request is rejected for lack of space. Panics if the outcome is unknown.
fn delete_scattered(cluster: &mut Cluster, step: usize, padding: usize) -> bool {
    let deletion = |key: String| {
        TxnOp::DeleteRange(DeleteRange { range: KeyRange::One(key.into()), want_previous: false })
    };
    let number = step * 37 % 1_000;
    let keys = [format!("{}/{number}", number % 10), "x".repeat(padding)];
    let success = keys.map(deletion).into();
    let txn = Command::Txn(Txn { compare: Vec::new(), success, failure: Vec::new() });
    let response = cluster.execute(number % cluster.nodes.len(), plain(Body::Write(txn.into())));
    let is_rejected = response == Response::Error(Unavailable::NoSpace.into());
    if !is_rejected {
        revision(&response);
    }
    !is_rejected
}

/// Waits while another program consumes every byte that the `full` nodes free.
fn wait_while_filling(cluster: &mut Cluster, full: &[usize], span: Duration) {
    let until = cluster.now + span;
    while cluster.now < until {
        for &at in full {
            let used = cluster.disks[at].used();
            cluster.disks[at].limit(Some(used));
        }
        wait(cluster, Duration::from_millis(25));
    }
}

/// Deletes scattered keys until deletions are permanently rejected. Another program must keep
/// filling the `full` disks, because the nodes would otherwise free space by truncating their logs.
fn exhaust_log(cluster: &mut Cluster, full: &[usize]) {
    // Long keys fill the log faster, and short keys then fill the remainder.
    let mut padding = 2_048;
    for step in 0..2_000 {
        if delete_scattered(cluster, step, padding) {
            wait_while_filling(cluster, full, Duration::from_millis(25));
        } else if padding > 1 {
            padding = padding.div_ceil(16);
            wait_while_filling(cluster, full, MOMENT);
        } else {
            // An even shorter entry may still fit.
            cluster.execute(0, delete("none"));
            return wait_while_filling(cluster, full, MOMENT);
        }
    }
    panic!("no deletion was refused");
}

/// Asserts that with exhausted logs on the `full` nodes, the cluster rejects writes with a reason,
/// can restart, serves reads, and recovers.
fn assert_outlasts_exhausted_logs(cluster: &mut Cluster, full: &[usize]) {
    for at in full {
        leave_free(cluster, *at, 0);
    }
    exhaust_log(cluster, full);
    for pause in [MOMENT * 4, MOMENT] {
        (0..3).for_each(|at| cluster.kill(at));
        (0..3).for_each(|at| cluster.start(at));
        wait(cluster, pause);
        for at in 0..3 {
            assert_eq!(cluster.get(at, "kept"), Some("v".into()));
            assert_eq!(cluster.get(at, "0/0"), None);
            let response = cluster.execute(at, delete("kept"));
            assert_eq!(response, Response::Error(Unavailable::NoSpace.into()));
            assert_eq!(cluster.has_no_space(at), full.contains(&at));
            assert_eq!(cluster.status(at).full_disks.len(), full.len());
        }
    }
    for at in full {
        leave_free(cluster, *at, AMPLE_BYTES);
    }
    wait(cluster, MOMENT * 3);
    for at in 0..3 {
        assert!(!cluster.has_no_space(at));
        revision(&cluster.put(at, "k", "v"));
        assert_eq!(cluster.get(at, "kept"), Some("v".into()));
    }
}

/// Regression test: the leader only checked its own log. Deletions timed out, and the followers had
/// no space left to record a vote.
#[test]
#[ignore = "long"]
fn deletions_are_rejected_before_they_fill_the_follower_logs() {
    let mut cluster = with_data(3);
    let leader = cluster.leader();
    assert_outlasts_exhausted_logs(&mut cluster, &[(leader + 1) % 3, (leader + 2) % 3]);
}

/// Regression test: deletions left only 4 KiB of log space. Elections after restarts used that up,
/// and reads timed out.
#[test]
#[ignore = "long"]
fn deletions_leave_log_space_for_elections_and_leases() {
    assert_outlasts_exhausted_logs(&mut with_data(3), &[0, 1, 2]);
}

/// Regression test: once deletions had used up the reserve, they were rejected until the disks were
/// enlarged.
#[test]
#[ignore = "long"]
fn deletions_continue_after_they_have_used_up_the_reserve_and_free_the_disks() {
    for count in [1, 3] {
        let mut cluster = with_data(count);
        for at in 0..count {
            leave_free(&mut cluster, at, 0);
        }
        // These deletions take six log segments, and the reserve has only two.
        for step in 0..200 {
            let until = cluster.now + TIMEOUT;
            while !delete_scattered(&mut cluster, step, 8_192) {
                assert!(cluster.now < until, "deletion {step} stays rejected on {count} nodes");
                wait(&mut cluster, MOMENT / 4);
            }
            wait(&mut cluster, Duration::from_millis(25));
        }
        delete_half_and_compact(&mut cluster);
        wait(&mut cluster, TIMEOUT);
        revision(&cluster.put(0, "k", "v"));
    }
}

/// Regression test: range deletions and compactions used the same share of the log, so many small
/// range deletions left no space for a compaction.
#[test]
#[ignore = "long"]
fn a_log_that_rejects_range_deletions_still_accepts_a_compaction() {
    let mut cluster = with_data(1);
    leave_free(&mut cluster, 0, 0);
    let disk_bytes = cluster.disks[0].used();
    let delete_span = |start: String, end: String| {
        let range = KeyRange::Span { start: start.into(), end: end.into() };
        plain(Body::Write(Command::DeleteRange(DeleteRange { range, want_previous: false }).into()))
    };
    exhaust_log(&mut cluster, &[0]);
    let deleted = revision(&cluster.execute(0, delete_span("0".into(), "5".into())));
    let is_rejected = (0..1_000).any(|_| {
        let response = cluster.execute(0, delete_span("x".into(), "y".into()));
        response == Response::Error(Unavailable::NoSpace.into())
    });
    assert!(is_rejected);

    let compact = Command::Compact(Compact { revision: deleted, physical: true });
    result(cluster.execute(0, plain(Body::Write(compact.into()))));

    // The other program only releases the space that it took from the node, so the disk stays full
    // unless the deletion frees space.
    cluster.disks[0].limit(Some(disk_bytes));
    wait(&mut cluster, TIMEOUT);
    revision(&cluster.put(0, "k", "v"));
}
