//! Tests checkpoints: writing them concurrently with writes, restarting from them, falling back to
//! an older one, and installing them on lagging nodes.

use crate::encryption::file_with;
use crate::harness::{self, Cluster, about, get, pair, plain};
use crate::scaling::{create, grow, lane, wait};
use base::{GroupId, Index, KeyspaceId};
use etcd::Command;
use journal::disk::DiskOp;
use journal::memory::MemoryDisk;
use model::{BadRequest, Unavailable};
use node::event::{Body, Consistency, Response};
use node::lane::boot::{BootOptions, ReplacementPolicy, boot};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Waits until both groups have a leader, and writes `puts` values. No simulated time passes during
/// the writes.
fn fill(cluster: &mut Cluster, at: usize, puts: usize) {
    cluster.run(Cluster::led);
    for count in 0..puts {
        let key: &'static str = KEYS[count % KEYS.len()];
        let value: &'static str = VALUES[count % VALUES.len()];
        cluster.put(at, key, value);
    }
}

const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];
const VALUES: [&str; 3] = [
    "one value of some length, so that the log grows as it would elsewhere, one value of some len",
    "two value of some length, so that the log grows as it would elsewhere, two value of some len",
    "tri value of some length, so that the log grows as it would elsewhere, tri value of some len",
];

fn states(cluster: &Cluster) -> Vec<Option<(Index, u64)>> {
    let state = |group| {
        cluster.nodes.iter().flatten().map(move |it| it.lane.state_hash(group)).collect::<Vec<_>>()
    };
    [GroupId::METADATA, GroupId::DEFAULT].into_iter().flat_map(state).collect()
}

fn in_step(cluster: &Cluster) -> bool {
    states(cluster).chunks(3).all(|group| group.iter().all(|state| *state == group[0]))
}

fn files(disk: &mut MemoryDisk, part: &str) -> Vec<String> {
    use journal::disk::Disk;
    let files = disk.list().unwrap().into_iter().map(|(name, _)| name);
    files.filter(|name| name.contains(part)).collect()
}

#[test]
#[ignore = "long"]
fn checkpoints_truncate_the_log_and_a_restart_recovers_from_them() {
    let mut cluster = Cluster::new();
    fill(&mut cluster, 0, 3000);
    cluster.run(in_step);
    for disk in &mut cluster.disks {
        let log = files(disk, "wal-");
        assert!(log.len() <= 16, "{log:?}");
        assert!(!log.contains(&"wal-0-0000000000000001.seg".into()), "{log:?}");
        assert_eq!(files(disk, "manifest").len(), 4, "two of each group");
    }
    for at in 0..3 {
        cluster.kill(at);
    }
    for at in 0..3 {
        cluster.start(at);
        let report = &cluster.nodes[at].as_ref().unwrap().report;
        assert!(report.contains("from a checkpoint"), "{report}");
    }
    assert_eq!(cluster.get(1, "a").as_deref(), Some(VALUES[1].as_bytes()));
    assert_eq!(cluster.get(2, "e").as_deref(), Some(VALUES[2].as_bytes()));
    cluster.run(in_step);
}

/// A leader can commit and apply entries that only its followers have synced.
#[test]
fn a_checkpoint_waits_until_the_local_log_is_durable() {
    let mut cluster = Cluster::new();
    fill(&mut cluster, 0, 1);
    let leader = cluster.leader();
    let written = |cluster: &mut Cluster| files(&mut cluster.disks[leader], "state-1-").len();
    cluster.stalled.insert(leader);
    fill(&mut cluster, leader, 500);
    let end = cluster.now + std::time::Duration::from_millis(100);
    cluster.run(|cluster| cluster.now >= end);
    assert_eq!(written(&mut cluster), 0);
    cluster.unstall();
    let end = cluster.now + std::time::Duration::from_secs(1);
    cluster.run(|cluster| cluster.now >= end);
    assert_ne!(written(&mut cluster), 0, "a checkpoint was due");
}

/// Regression test: only the bodies of entries were counted, so even an empty store had a log many
/// times larger than intended, which every start had to read.
#[test]
#[ignore = "long"]
fn the_log_stays_short_under_many_small_writes() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    for _ in 0..3000 {
        cluster.execute(0, harness::delete("nothing"));
    }
    cluster.run(in_step);
    for disk in &mut cluster.disks {
        let log = files(disk, "wal-");
        assert!(log.len() <= 6, "{log:?}");
    }
}

#[test]
#[ignore = "long"]
fn a_lagging_node_installs_a_checkpoint_while_the_others_keep_serving() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    let mut cluster = Cluster::new();
    cluster.put(0, "a", "old");
    cluster.run(in_step);
    let lost = (cluster.leader() + 1) % 3;
    let other = (lost + 1) % 3;
    cluster.kill(lost);
    fill(&mut cluster, other, 3000);
    let installed = base::check::Mark::CheckpointInstalled.count();
    cluster.start(lost);
    for round in 0..20 {
        fill(&mut cluster, other, 10);
        assert!(cluster.get(other, "a").is_some(), "round {round}");
    }
    cluster.run(in_step);
    assert!(base::check::Mark::CheckpointInstalled.count() > installed);
    assert!(cluster.get(lost, "e").is_some());
    // The node can restart from an installed checkpoint just like from its own.
    cluster.kill(lost);
    cluster.start(lost);
    cluster.run(in_step);
    let expected = cluster.get(other, "a").unwrap();
    assert_eq!(cluster.get(lost, "a"), Some(expected));
}

/// Returns a cluster in which a node with a large state has just discovered that it needs a
/// checkpoint.
fn returning_with_old_data() -> (Cluster, usize) {
    let mut cluster = Cluster::new();
    cluster.put(0, "large", "x".repeat(20_000).leak());
    cluster.put(0, "a", "old");
    cluster.run(in_step);
    let lost = (cluster.leader() + 1) % 3;
    cluster.kill(lost);
    fill(&mut cluster, (lost + 1) % 3, 3000);
    cluster.start(lost);
    (cluster, lost)
}

/// Runs until the node has freed its old state, and withholds the result of the job that loads the
/// new state.
fn hold_loaded_state(cluster: &mut Cluster, at: usize) -> (usize, node::event::Event) {
    let is_loaded = |(to, event): &(usize, node::event::Event)| {
        let node::event::Event::JobDone(done) = event else { return false };
        *to == at && format!("{done:?}").contains("Installed { group: g1")
    };
    cluster.run(|cluster| cluster.outgoing.front().is_some_and(is_loaded));
    cluster.outgoing.pop_front().unwrap()
}

#[test]
#[ignore = "long"]
fn requests_wait_while_a_large_state_is_replaced_and_never_see_an_empty_store() {
    let (mut cluster, lost) = returning_with_old_data();
    let loaded = hold_loaded_state(&mut cluster, lost);
    let requested = [
        get("large", Consistency::EVENTUAL),
        get("large", Consistency::LINEARIZABLE),
        harness::put("new", "1"),
    ];
    let requested = requested.map(|request| cluster.submit(lost, request));
    assert!(cluster.status(lost).state.bytes > 20_000, "the status is that of the old state");
    let later = cluster.now + std::time::Duration::from_millis(100);
    cluster.run(|cluster| cluster.now >= later);
    cluster.outgoing.push_back(loaded);
    cluster.run(|cluster| requested.iter().all(|id| cluster.responses.contains_key(id)));
    for read in &requested[..2] {
        assert!(
            format!("{:?}", cluster.responses[read]).contains("xxxx"),
            "{:?}",
            cluster.responses[read]
        );
    }
    assert_eq!(cluster.get(lost, "new").as_deref(), Some(&b"1"[..]));
    cluster.run(in_step);
}

#[test]
#[ignore = "long"]
fn a_node_stops_if_a_verified_checkpoint_becomes_unreadable_and_recovers_on_restart() {
    use journal::disk::DiskOp;
    let (mut cluster, lost) = returning_with_old_data();
    let is_verified = |(to, event): &(usize, node::event::Event)| {
        let node::event::Event::JobDone(done) = event else { return false };
        *to == lost && format!("{done:?}").contains("Ok(Fetched(")
    };
    cluster.run(|cluster| cluster.outgoing.front().is_some_and(is_verified));
    cluster.sick = Some(Box::new(move |at, op, _| {
        at == lost && matches!(op, DiskOp::Read { file, .. } if file.starts_with("state-1-"))
    }));
    cluster.run(|cluster| !cluster.halts.is_empty());
    cluster.sick = None;
    cluster.kill(lost);
    cluster.start(lost);
    cluster.run(in_step);
}

/// The in-memory log is almost empty and no checkpoint is due, so one must be created for the
/// follower.
#[test]
fn a_checkpoint_is_created_on_demand_for_a_follower_behind_the_log() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    let mut cluster = Cluster::started(|name, seed| BootOptions {
        held_bytes: 0,
        checkpoint_bytes: 1 << 30,
        ..harness::options(name, seed)
    });
    fill(&mut cluster, 0, 300);
    cluster.run(in_step);
    // Over the next ticks, the logs drop the entries that all nodes have.
    let later = cluster.now + std::time::Duration::from_secs(1);
    cluster.run(|cluster| cluster.now >= later);
    assert_eq!(files(&mut cluster.disks[0], "manifest"), [""; 0]);
    let lost = (cluster.leader() + 1) % 3;
    cluster.kill(lost);
    cluster.disks[lost] = MemoryDisk::default();
    let installed = base::check::Mark::CheckpointInstalled.count();
    cluster.start(lost);
    cluster.run(in_step);
    assert!(base::check::Mark::CheckpointInstalled.count() > installed);
    assert!(cluster.get(lost, "e").is_some());
}

#[test]
#[ignore = "long"]
fn boot_skips_one_damaged_checkpoint_and_starts_a_repair_if_both_are_damaged() {
    let mut cluster = Cluster::new();
    fill(&mut cluster, 0, 3000);
    cluster.run(in_step);
    cluster.kill(0);
    let options = harness::options("a", 99);
    let chunks = files(&mut cluster.disks[0], ".chunk");
    let of = |slot: &str| {
        let begins = format!("state-1-{slot}-");
        chunks.iter().filter(|name| name.starts_with(&begins)).cloned().collect::<Vec<_>>()
    };
    let slots = ["a", "b"].map(of);
    assert!(slots.iter().all(|names| !names.is_empty()), "{chunks:?}");
    let mut reported = 0;
    for names in &slots {
        let mut disk = cluster.disks[0].clone();
        assert!(disk.rot(&names[0], 70, 0x40));
        let booted = boot(&mut disk, &options, cluster.now).unwrap();
        let told = booted.report.contains(&names[0]);
        let newest = booted.report.contains("skipped a damaged checkpoint");
        assert_eq!(told, newest, "{}", booted.report);
        reported += usize::from(told);
    }
    assert!(reported > 0, "the damage of the newest checkpoint is reported");
    let mut disk = cluster.disks[0].clone();
    for names in &slots {
        assert!(disk.rot(&names[0], 70, 0x40));
    }
    let booted = boot(&mut disk, &options, cluster.now).unwrap();
    assert!(booted.lane.is_under_repair());
    assert!(slots.iter().all(|names| booted.report.contains(&names[0])), "{}", booted.report);
}

/// The log does not reach back past a fetched checkpoint, so a second checkpoint is the only
/// fallback.
#[test]
#[ignore = "long"]
fn a_node_that_has_fetched_a_checkpoint_survives_damage_to_any_chunk() {
    let mut cluster = Cluster::new();
    fill(&mut cluster, 0, 3000);
    cluster.run(in_step);
    let behind = (cluster.leader() + 1) % 3;
    cluster.kill(behind);
    let leader = cluster.leader();
    fill(&mut cluster, leader, 20_000);
    cluster.start(behind);
    cluster.run(in_step);
    let later = cluster.now + std::time::Duration::from_secs(1);
    cluster.run(|cluster| cluster.now >= later && in_step(cluster));
    cluster.kill(behind);
    let options = harness::options(["a", "b", "c"][behind], 99);
    for name in files(&mut cluster.disks[behind], ".chunk") {
        let mut disk = cluster.disks[behind].clone();
        assert!(disk.rot(&name, 30, 0x40));
        let booted = boot(&mut disk, &options, cluster.now).unwrap();
        assert!(!booted.lane.is_under_repair(), "{}", booted.report);
    }
}

#[test]
fn leadership_transfers_to_a_valid_target_and_away_from_a_leaving_node() {
    use node::event::{Body, Event, RequestError, Response};
    let mut cluster = Cluster::new();
    cluster.put(0, "a", "1");
    cluster.run(in_step);
    let leader = cluster.leader();
    let next = (leader + 1) % 3;
    let to = cluster.nodes[next].as_ref().unwrap().me;
    let nobody = plain(Body::MoveLeader(base::NodeId(77)));
    assert_eq!(
        cluster.execute(next, plain(Body::MoveLeader(to))),
        Response::Error(RequestError::Unavailable(Unavailable::NotLeader))
    );
    assert_eq!(
        cluster.execute(leader, nobody),
        Response::Error(RequestError::Bad(BadRequest::BadTransferee))
    );
    assert_eq!(cluster.execute(leader, plain(Body::MoveLeader(to))), Response::Done);
    assert_eq!(cluster.leader(), next);
    cluster.step(next, Event::Leave);
    cluster.run(|cluster| {
        let led = |it: &node::lane::boot::Booted| it.lane.leads(GroupId::DEFAULT);
        !led(cluster.nodes[next].as_ref().unwrap())
    });
    cluster.put(next, "a", "2");
    assert_ne!(cluster.leader(), next);
}

pub(crate) fn three_voters(name: &str, seed: u64) -> BootOptions {
    let options = crate::harness::options(name, seed);
    BootOptions { repair: ReplacementPolicy { voters: Some(3), ..options.repair }, ..options }
}

/// Regression test: the last entry of a voter that became a standby is never committed or
/// truncated, so it pinned every later segment.
#[test]
#[ignore = "long"]
fn an_entry_that_is_never_committed_does_not_pin_the_log_of_other_groups() {
    let mut cluster = Cluster::started(three_voters);
    cluster.run(Cluster::led);
    grow(&mut cluster, 4, false);
    cluster.put(0, "k", "committed");
    let old = cluster.leader();
    cluster.cut = Some(old);
    cluster.submit(old, crate::harness::put("k", "never committed"));
    wait(&mut cluster, Duration::from_millis(50));
    cluster.kill(old);
    cluster.cut = None;
    wait(&mut cluster, Duration::from_secs(30));
    cluster.start(old);
    create(&mut cluster, old, 1, 4);
    wait(&mut cluster, Duration::from_secs(30));
    assert!(!lane(&cluster, old).holds(GroupId::DEFAULT));

    for _ in 0..600 {
        let put = Body::Write(Command::Put(pair("k", &"v".repeat(1000))).into());
        crate::harness::revision(&cluster.execute(old, about(KeyspaceId::named("orders"), put)));
    }
    let disk = &cluster.disks[old];
    let segments = disk.contents().filter(|(name, _)| name.ends_with(".seg")).count();
    assert!(segments < 15, "{segments} segments");
    assert!(file_with(disk, b"never committed").is_some());
    cluster.kill(old);
    cluster.start(old);
    assert!(!lane(&cluster, old).is_under_repair());
}

/// Regression test: every checkpoint round of the small group read all of `default`, even if
/// `default` had only had one write.
#[test]
fn a_small_busy_group_only_forces_checkpoints_of_a_large_group_to_release_the_log() {
    let mut cluster = Cluster::started(harness::all_in_memory);
    cluster.run(Cluster::led);
    create(&mut cluster, 0, 1, 3);
    let value = "v".repeat(10_000);
    for number in 0..200 {
        harness::revision(&cluster.execute(0, harness::put(&number.to_string(), &value)));
    }
    let manifests = Rc::new(Cell::new(0));
    let counted = Rc::clone(&manifests);
    cluster.sick = Some(Box::new(move |at, op, _| {
        let is_of_default =
            |file: &str| file.starts_with("state-1-") && file.ends_with(".manifest");
        let counts = matches!(op, DiskOp::Replace { file, .. } if at == 0 && is_of_default(file));
        counted.set(counted.get() + usize::from(counts));
        false
    }));
    let mut most_segments = 0;
    for _ in 0..300 {
        let put = Body::Write(Command::Put(pair("k", &value)).into());
        let revision =
            harness::revision(&cluster.execute(0, about(KeyspaceId::named("orders"), put)));
        let compact =
            Body::Write(Command::Compact(etcd::Compact { revision, physical: true }).into());
        cluster.execute(0, about(KeyspaceId::named("orders"), compact));
        cluster.put(0, "small", "change");
        most_segments = most_segments.max(files(&mut cluster.disks[0], ".seg").len());
    }
    assert!(manifests.get() <= 12, "{} checkpoints for 3 MB of log", manifests.get());
    assert!(most_segments < 64, "{most_segments} segments of 32 KiB beside 2 MB");
}

#[test]
#[ignore = "long"]
fn a_large_group_releases_its_pinned_log_when_the_disk_is_full() {
    // The disk has no space for a modified chunk of the in-memory values.
    let nothing =
        etcd::DeleteRange { range: etcd::KeyRange::One("none".into()), want_previous: false };
    fill_the_disk_after(Command::DeleteRange(nothing), harness::all_in_memory);
}

#[test]
#[ignore = "long"]
fn a_group_with_large_values_releases_the_log_when_the_disk_is_full() {
    fill_the_disk_after(Command::Put(pair("small", "change")), harness::options);
}

fn fill_the_disk_after(change: Command, options: fn(&str, u64) -> node::lane::boot::BootOptions) {
    let mut cluster = Cluster::bootstrapped(1, options);
    cluster.run(Cluster::led);
    create(&mut cluster, 0, 1, 1);
    let value = "v".repeat(10_000);
    for number in 0..200 {
        harness::revision(&cluster.execute(0, harness::put(&number.to_string(), &value)));
    }
    let write = |cluster: &mut Cluster, command: Command| {
        let request = about(KeyspaceId::named("orders"), Body::Write(command.into()));
        let responses = (0..30).map(|_| {
            wait(cluster, Duration::from_millis(100));
            cluster.execute(0, request.clone())
        });
        let mut done = responses.filter(|it| matches!(it, Response::Service(_)));
        harness::revision(&done.next().expect("the log is released"))
    };
    let churn = |cluster: &mut Cluster| {
        for _ in 0..600 {
            let revision = write(cluster, Command::Put(pair("k", &value[..3_000])));
            write(cluster, Command::Compact(etcd::Compact { revision, physical: true }));
        }
    };
    churn(&mut cluster);
    cluster.execute(0, harness::plain(Body::Write(change.into())));
    let used = cluster.disks[0].used();
    cluster.disks[0].limit(Some(used + 500_000));
    churn(&mut cluster);
}
