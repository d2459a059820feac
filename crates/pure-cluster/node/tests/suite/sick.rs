//! Tests disks that fail or hang, and badly timed crashes. The expected behaviour is documented in
//! docs/reference/disk-failures.md.

use crate::harness;
use model::{BadRequest, Unavailable, UnknownOutcome};

use base::check::Mark;
use base::{GroupId, Index, NodeId};
use etcd::{Command, Put};
use harness::{Cluster, DiskFaultInjector, KEYSPACE, about, get, options, plain, put};
use journal::checkpoint::{self, FoundCheckpoint};
use journal::disk::{Disk, DiskOp};
use journal::memory::MemoryDisk;
use node::event::{Body, Consistency, Halt, Request, RequestError, Response, ServiceResponse};
use node::lane::boot::{BootOptions, Booted};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const VALUE: &str =
    "a value of some length, so that the log grows as it would elsewhere, and checkpoints are due";
/// The limit on bytes queued for a disk. The production limit would take too long to reach.
const PENDING: usize = 4 << 20;
const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];

fn states(cluster: &Cluster) -> Vec<Vec<(Index, u64)>> {
    let state = |group| {
        let nodes = cluster.nodes.iter().flatten();
        nodes.map(move |it| it.lane.state_hash(group).unwrap()).collect::<Vec<_>>()
    };
    [GroupId::METADATA, GroupId::DEFAULT].map(state).into()
}

fn in_step(cluster: &Cluster) -> bool {
    let nodes = cluster.nodes.iter().flatten().count();
    let same = |all: &Vec<(Index, u64)>| all.iter().all(|it| *it == all[0] && it.0 > Index::ZERO);
    nodes == 3 && states(cluster).iter().all(same)
}

/// Returns three nodes that have applied the same entries.
fn settled() -> Cluster {
    let mut cluster = Cluster::new();
    assert!(is_done(&cluster.put(0, "a", "first")));
    cluster.run(in_step);
    cluster
}

fn is_done(response: &Response) -> bool {
    matches!(response, Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok())
}

fn fill(cluster: &mut Cluster, at: usize, puts: usize) {
    for count in 0..puts {
        cluster.put(at, KEYS[count % KEYS.len()], VALUE);
    }
}

/// Returns a settled cluster, a node that was down until the others truncated the entries that it
/// needs, and a follower that was never down.
fn with_a_straggler() -> (Cluster, usize, usize) {
    let mut cluster = settled();
    let lost = (cluster.leader() + 1) % 3;
    cluster.kill(lost);
    let other = (lost + 1) % 3;
    fill(&mut cluster, other, 1500);
    (cluster, lost, other)
}

fn is_chunk(name: &str) -> bool {
    name.starts_with("state-1-") && name.ends_with(".chunk")
}

/// Makes the first few operations that match `picks` fail.
fn fails(
    times: u64,
    mut picks: impl FnMut(usize, &DiskOp) -> bool + 'static,
) -> (DiskFaultInjector, Arc<AtomicU64>) {
    let count = Arc::new(AtomicU64::new(0));
    let seen = Arc::clone(&count);
    let sick = move |at: usize, op: &DiskOp, _: &mut MemoryDisk| {
        picks(at, op) && seen.fetch_add(1, Ordering::Relaxed) < times
    };
    (Box::new(sick), count)
}

fn reads_chunk(op: &DiskOp) -> bool {
    matches!(op, DiskOp::Read { file, .. } if is_chunk(file))
}

fn writes_chunk(op: &DiskOp) -> bool {
    matches!(op, DiskOp::Replace { file, .. } if is_chunk(file))
}

/// A node that fails to write a chunk stops, because the state of its disk is unknown. The other
/// nodes continue, and the node can restart from its earlier state once the disk works.
#[test]
fn a_checkpoint_write_error_stops_the_node_and_loses_nothing() {
    let mut cluster = settled();
    let ill = (cluster.leader() + 1) % 3;
    let well = (ill + 1) % 3;
    fill(&mut cluster, well, 600);
    cluster.run(in_step);
    let (sick, count) = fails(1, move |at, op| at == ill && writes_chunk(op));
    cluster.sick = Some(sick);
    fill(&mut cluster, well, 600);
    assert_eq!(count.load(Ordering::Relaxed), 1, "it stopped at the first error");
    assert!(matches!(&cluster.halts[..], [(at, Halt::Disk(_))] if *at == ill));
    let stopped = cluster.execute(ill, get("a", Consistency::EVENTUAL));
    assert_eq!(stopped, Response::Error(RequestError::Unknown(UnknownOutcome::Stopped)));

    cluster.kill(ill);
    cluster.start(ill);
    let report = &cluster.nodes[ill].as_ref().unwrap().report;
    assert!(report.contains("from a checkpoint"), "{report}");
    cluster.run(in_step);
    assert_eq!(cluster.get(ill, "a").as_deref(), Some(VALUE.as_bytes()));
}

/// A chunk that cannot be read for a peer is treated as missing. The serving node keeps running,
/// and the peer still catches up.
#[test]
fn a_read_error_while_serving_a_chunk_is_retried_and_stops_no_node() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    let (mut cluster, lost, other) = with_a_straggler();
    let (sick, count) = fails(3, move |at, op| at != lost && reads_chunk(op));
    cluster.sick = Some(sick);
    let installed = Mark::CheckpointInstalled.count();
    cluster.start(lost);
    cluster.run(in_step);
    assert!(count.load(Ordering::Relaxed) > 3, "it was tried again");
    assert!(Mark::CheckpointInstalled.count() > installed);
    assert!(is_done(&cluster.put(other, "a", "after")));
    assert!(cluster.halts.is_empty(), "{:?}", cluster.halts);
}

/// Fetched chunks are read back before they are installed. Only a chunk that is unreadable or does
/// not match its hash is fetched again.
#[test]
#[ignore = "long"]
fn a_fetched_chunk_that_is_corrupt_or_unreadable_is_fetched_again() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    for rots in [false, true] {
        let (mut cluster, lost, _) = with_a_straggler();
        let (mut fails, count) = fails(1, move |at, op| at == lost && reads_chunk(op));
        let sick: DiskFaultInjector = Box::new(move |at, op, disk| {
            let bad = fails(at, op, disk);
            if let DiskOp::Read { file, .. } = op
                && bad
                && rots
            {
                assert!(disk.rot(file, 70, 0x40));
            }
            bad && !rots
        });
        let damaged = Mark::FetchedChunkDamaged.count();
        cluster.start(lost);
        cluster.sick = Some(sick);
        cluster.run(in_step);
        assert!(count.load(Ordering::Relaxed) > 1, "it was read again");
        assert!(Mark::FetchedChunkDamaged.count() > damaged, "rots: {rots}");
        assert!(cluster.halts.is_empty(), "{:?}", cluster.halts);
        assert_eq!(cluster.get(lost, "e").as_deref(), Some(VALUE.as_bytes()));
        // The node can restart from the installed state.
        cluster.sick = None;
        cluster.kill(lost);
        cluster.start(lost);
        cluster.run(in_step);
    }
}

fn manifests(disk: &mut MemoryDisk) -> Vec<(String, Vec<u8>)> {
    let names = disk.list().unwrap().into_iter().map(|(name, _)| name);
    let names: Vec<String> =
        names.filter(|name| name.contains("state-1-") && name.contains("manifest")).collect();
    names
        .into_iter()
        .map(|name| {
            let content = disk.content(&name).unwrap().to_vec();
            (name, content)
        })
        .collect()
}

/// Returns a former leader that has many uncommitted entries, and was killed right after installing
/// a checkpoint.
fn crash_after_an_install(cluster: &mut Cluster) -> usize {
    let old = cluster.leader();
    cluster.cut = Some(old);
    let lost: Vec<_> = (0..2500).map(|_| cluster.submit(old, put("lost", VALUE))).collect();
    let other = (old + 1) % 3;
    fill(cluster, other, 1500);
    assert!(lost.iter().all(|id| !cluster.responses.get(id).is_some_and(is_done)));
    kill_after_an_install(cluster, old);
    old
}

/// Reconnects a node, and kills it before it can log the checkpoint that it installs. Returns the
/// manifest's file name.
fn kill_after_an_install(cluster: &mut Cluster, node: usize) -> String {
    let before = manifests(&mut cluster.disks[node]);
    cluster.cut = None;
    loop {
        cluster.run(|cluster| !cluster.outgoing.is_empty());
        let (at, event) = cluster.outgoing.pop_front().unwrap();
        cluster.step(at, event);
        let mut found = manifests(&mut cluster.disks[node]).into_iter();
        if let Some((name, _)) = found.find(|it| !before.contains(it)) {
            cluster.kill(node);
            return name;
        }
    }
}

/// Starts a node that cannot reach any other node, and lets it finish its disk work.
fn start_isolated(cluster: &mut Cluster, node: usize) {
    cluster.cut = Some(node);
    cluster.start(node);
    let until = cluster.now + Duration::from_secs(1);
    cluster.run(|cluster| cluster.now >= until);
}

/// Returns the last install recorded in each manifest of `default`.
fn recorded_installs(cluster: &mut Cluster, at: usize) -> Vec<Option<Index>> {
    let disk = &mut cluster.disks[at];
    let owner = journal::identity::load(disk).unwrap().unwrap().owner;
    let found = checkpoint::find(disk, &owner, &Default::default()).unwrap();
    let installed = |it: &FoundCheckpoint| match it {
        FoundCheckpoint::Good { installed, .. } => *installed,
        FoundCheckpoint::Damaged { .. } => panic!("{it:?}"),
    };
    found[&GroupId::DEFAULT].iter().map(installed).collect()
}

#[test]
#[ignore = "long"]
fn manifests_record_and_inherit_the_last_install() {
    let mut cluster = settled();
    cluster.put(0, "a", "first");
    let node = fall_behind(&mut cluster, LogAtInstall::Short);
    kill_after_an_install(&mut cluster, node);
    let installed = recorded_installs(&mut cluster, node)[0];
    assert!(installed > Some(Index::ZERO));
    cluster.start(node);
    cluster.run(in_step);
    fill(&mut cluster, node, 500);
    assert_eq!(recorded_installs(&mut cluster, node), [installed; 2]);
    assert_eq!(recorded_installs(&mut cluster, (node + 1) % 3), [Some(Index::ZERO); 2]);
}

/// The state of a node's log when it installs a checkpoint.
#[derive(Clone, Copy, Debug)]
enum LogAtInstall {
    Empty,
    Short,
    Diverged,
}

/// Returns an isolated node that has this kind of log and needs a checkpoint to catch up.
fn fall_behind(cluster: &mut Cluster, log: LogAtInstall) -> usize {
    let node = cluster.leader();
    let other = (node + 1) % 3;
    cluster.cut = Some(node);
    match log {
        LogAtInstall::Empty => {
            fill(cluster, other, 1500);
            kill_after_an_install(cluster, node);
            start_isolated(cluster, node);
        }
        LogAtInstall::Short => {}
        LogAtInstall::Diverged => {
            (0..2500).for_each(|_| _ = cluster.submit(node, put("lost", VALUE)))
        }
    }
    fill(cluster, other, 1500);
    node
}

/// Interrupts an install. The next start must complete it by logging it and writing a second
/// checkpoint.
///
/// If the first checkpoint is then corrupted, the node must either have the same state or request a
/// repair. It must never vote with an older state.
fn interrupt_an_install(log: LogAtInstall) {
    for has_second_checkpoint in [false, true] {
        let mut cluster = settled();
        let node = fall_behind(&mut cluster, log);
        let installed = kill_after_an_install(&mut cluster, node);
        if !has_second_checkpoint {
            cluster.sick = Some(fails(1, move |at, op| at == node && writes_chunk(op)).0);
        }
        start_isolated(&mut cluster, node);
        let before = cluster.nodes[node].as_ref().unwrap().lane.state_hash(GroupId::DEFAULT);
        cluster.kill(node);
        assert!(cluster.disks[node].rot(&installed, 40, 1));
        cluster.start(node);
        let Booted { lane, report, .. } = cluster.nodes[node].as_ref().unwrap();
        assert_eq!(lane.is_under_repair(), !has_second_checkpoint, "{report}");
        assert!(lane.is_under_repair() || lane.state_hash(GroupId::DEFAULT) == before, "{report}");
        cluster.cut = None;
        cluster.run(in_step);
        assert_eq!(cluster.get(node, "lost"), None);
    }
}

#[test]
#[ignore = "long"]
fn a_start_completes_an_install_over_an_empty_log() {
    interrupt_an_install(LogAtInstall::Empty);
}

#[test]
#[ignore = "long"]
fn a_start_completes_an_install_over_a_short_log() {
    interrupt_an_install(LogAtInstall::Short);
}

#[test]
#[ignore = "long"]
fn a_start_completes_an_install_over_a_diverged_log() {
    interrupt_an_install(LogAtInstall::Diverged);
}

/// Neither of two installs is recorded in the log, which hangs at the next start. The later
/// checkpoint is then corrupted.
#[test]
fn a_hung_log_keeps_the_entry_that_contradicts_an_installed_checkpoint() {
    // Each entry fills a segment, so that the log can be truncated exactly at a checkpoint.
    let value = &*"v".repeat(options("a", 0).segment_bytes as usize / 2).leak();
    let mut cluster = settled();
    let node = cluster.leader();
    let advance = |cluster: &mut Cluster| {
        (0..20).for_each(|_| _ = cluster.put((node + 1) % 3, "kept", value));
    };
    // Give the metadata group two checkpoints, so that it pins no segment.
    advance(&mut cluster);
    cluster.cut = Some(node);
    (0..60).for_each(|_| _ = cluster.submit(node, put("lost", value)));
    advance(&mut cluster);
    kill_after_an_install(&mut cluster, node);
    let mut hung = cluster.disks[node].clone();
    start_isolated(&mut cluster, node);
    advance(&mut cluster);
    let later = kill_after_an_install(&mut cluster, node);
    for (file, content) in cluster.disks[node].contents().filter(|it| it.0.starts_with("state-1-"))
    {
        let content = content.to_vec().into();
        hung.perform(DiskOp::Replace { file: file.into(), content });
    }
    cluster.disks[node] = hung;
    cluster.stalled.insert(node);
    // A new checkpoint would replace the earlier one.
    cluster.pauses_job_at = Some(writes_chunk);
    start_isolated(&mut cluster, node);
    cluster.kill(node);
    assert!(cluster.disks[node].rot(&later, 40, 1));
    cluster.stalled.remove(&node);
    cluster.cut = None;
    cluster.start(node);
    let Booted { report, .. } = cluster.nodes[node].as_ref().unwrap();
    assert!(
        report.contains("the log of g1 now starts at its checkpoint")
            || harness::protocol().has_gaps(),
        "{report}"
    );
    cluster.run(in_step);
    assert_eq!(cluster.get(node, "lost"), None);
}

/// Regression test: under Multi-Paxos, the node applied those entries because a later commit index
/// covered their slots.
#[test]
#[ignore = "long"]
fn losing_a_checkpoint_that_was_installed_before_a_crash_revives_no_uncommitted_entries() {
    // Use a single segment, so that the log keeps all of its entries.
    let mut cluster = Cluster::started(|name, seed| BootOptions {
        segment_bytes: 4 << 20,
        ..options(name, seed)
    });
    cluster.put(0, "a", "first");
    cluster.run(in_step);
    let old = crash_after_an_install(&mut cluster);
    cluster.start(old);
    cluster.run(in_step);
    fill(&mut cluster, old, 3);
    cluster.kill(old);
    for (name, _) in manifests(&mut cluster.disks[old]) {
        assert!(cluster.disks[old].rot(&name, 40, 1));
    }
    cluster.start(old);
    assert_eq!(cluster.get(old, "lost"), None);
    cluster.run(in_step);
}

/// A former leader with many uncommitted entries installs a checkpoint, and crashes after writing
/// it but before recording it in the log. The log then has a conflicting entry at that position, so
/// the whole log must be discarded.
#[test]
fn a_crash_right_after_a_checkpoint_install_revives_no_uncommitted_entries() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    let mut cluster = settled();
    let old = crash_after_an_install(&mut cluster);
    let void = Mark::LogVoidAtBoot.count();
    cluster.start(old);
    let voids = Mark::LogVoidAtBoot.count() > void;
    assert!(voids || harness::protocol().has_gaps(), "its log had another entry at that place");
    cluster.run(in_step);
    assert_eq!(cluster.get(old, "lost"), None);
    assert_eq!(cluster.get(old, "e").as_deref(), Some(VALUE.as_bytes()));
}

/// A node that lost its promises along with its disk must never lead under its old ID, even if
/// asked to.
#[test]
fn leadership_is_not_moved_to_a_node_with_a_wiped_disk() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    let mut cluster = settled();
    let leader = cluster.leader();
    let non_voting = (leader + 1) % 3;
    let to: NodeId = cluster.nodes[non_voting].as_ref().unwrap().me;
    let known = |it: &Booted| it.lane.incarnation(to).is_some();
    cluster.run(|cluster| cluster.nodes.iter().flatten().all(known));
    cluster.kill(non_voting);
    cluster.disks[non_voting] = MemoryDisk::new();
    let lost = Mark::DiskLost.count();
    cluster.start(non_voting);
    cluster.run(|cluster| Mark::DiskLost.count() > lost && in_step(cluster));
    let response = cluster.execute(leader, plain(Body::MoveLeader(to)));
    assert_eq!(response, Response::Error(RequestError::Bad(BadRequest::BadTransferee)));
    assert_eq!(cluster.leader(), leader);
    assert!(is_done(&cluster.put(non_voting, "a", "after")));
}

fn command(command: Command) -> Request {
    about(KEYSPACE, Body::Write(command.into()))
}

fn large(key: &'static str, bytes: usize) -> Request {
    let put = Put {
        key: key.into(),
        value: Some(vec![b'x'; bytes].into()),
        lease: Some(0),
        want_previous: false,
    };
    command(Command::Put(put))
}

/// Returns the number of bytes queued for a node's disk.
fn log_bytes(cluster: &mut Cluster, at: usize) -> usize {
    let now = cluster.now;
    cluster.run(|cluster| cluster.now > now);
    let Response::Status(status) = cluster.execute(at, plain(Body::Status)) else {
        panic!("no status")
    };
    status.queues.log_bytes
}

/// Transferring leadership because of a burst would just move the same burst to the next leader.
#[test]
fn a_write_burst_that_fills_the_disk_queue_causes_no_leader_change() {
    let mut cluster = Cluster::started(|name, seed| BootOptions {
        segment_bytes: 8 << 20,
        checkpoint_bytes: 16 << 20,
        pending_bytes: PENDING,
        ..options(name, seed)
    });
    assert!(is_done(&cluster.put(0, "a", "first")));
    cluster.run(in_step);
    let leader = cluster.leader();
    let one = 1 << 18;
    let requested: Vec<_> =
        (0..2 * PENDING / one).map(|_| cluster.submit(leader, large("k", one))).collect();
    cluster.run(|cluster| requested.iter().all(|id| cluster.responses.contains_key(id)));
    let rejected = Response::Error(RequestError::Unavailable(Unavailable::TooManyRequests));
    assert!(requested.iter().any(|id| cluster.responses[id] == rejected), "it was no burst");
    let until = cluster.now + Duration::from_secs(1);
    cluster.run(|cluster| {
        let lane = &cluster.nodes[leader].as_ref().unwrap().lane;
        assert!(lane.leads(GroupId::DEFAULT), "{}", cluster.summary());
        cluster.now >= until
    });
}

/// The followers commit entries without the leader's disk. The leader's write queue is bounded, and
/// once it is full, a follower takes over and accepts the writes.
#[test]
fn a_leader_with_a_stalled_disk_bounds_pending_writes_and_transfers_leadership() {
    let mut cluster = Cluster::started(|name, seed| BootOptions {
        segment_bytes: 8 << 20,
        checkpoint_bytes: 16 << 20,
        pending_bytes: PENDING,
        ..options(name, seed)
    });
    assert!(is_done(&cluster.put(0, "a", "first")));
    cluster.run(in_step);
    let leader = cluster.leader();
    cluster.stalled.insert(leader);
    let one = 1 << 18;
    let mut taken = 0;
    let rejected = loop {
        let response = cluster.execute(leader, large("k", one));
        if !is_done(&response) {
            break response;
        }
        taken += 1;
        assert!(taken * one < 2 * PENDING, "it would take forever");
    };
    assert_eq!(rejected, Response::Error(RequestError::Unavailable(Unavailable::TooManyRequests)));
    assert!(taken * one >= PENDING - 2 * one, "only {taken} were taken");
    cluster.run(|cluster| !cluster.nodes[leader].as_ref().unwrap().lane.leads(GroupId::DEFAULT));
    for at in (0..3).filter(|at| *at != leader) {
        assert!(is_done(&cluster.execute(at, large("k", one))), "at {at}");
    }
    assert_ne!(cluster.leader(), leader);
    cluster.unstall();
    while log_bytes(&mut cluster, leader) > one {
        cluster.run(in_step);
    }
    assert!(is_done(&cluster.put(leader, "k", "small again")));
}
