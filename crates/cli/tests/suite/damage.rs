//! Tests disk damage on real nodes. A node with a damaged log must start and repair it from its
//! peers automatically. A node that lost large values must report the loss.

use crate::harness::{Cluster, Output, command, run, send, text, wait_until};
use client::wire::{DeleteRangeRequest, PutRequest};
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};

/// Runs `trimaran --endpoints … WORDS` and returns its output, or `None` if it fails.
fn at(endpoint: &str, words: &[&str]) -> Option<String> {
    let all = [&["--endpoints", endpoint], words].concat();
    let output = command().args(all).output().expect("run command");
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

fn files(dir: &Path, what: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(data_dir::files_in(dir)).expect("a data directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.filter(|path| text(path).rsplit('/').next().is_some_and(|it| it.contains(what))).collect()
}

fn hash(endpoint: &str) -> Option<String> {
    let output = at(endpoint, &["ctl", "endpoint", "hashkv"])?;
    output.split(',').nth(1).map(|hash| hash.trim().to_owned())
}

#[test]
fn corrupt_log_is_repaired_from_peers() {
    let cluster = Cluster::up("damage", 3);
    let leader = cluster.leader();
    for number in 0..50 {
        let key = format!("key{number}");
        let value = format!("value {number} of fifty");
        at(&leader.endpoint, &["put", &key, &value]).expect("a put");
    }
    let hurt = cluster.ps().into_iter().find(|node| !node.leads).expect("a follower");
    wait_until("the follower catches up", || {
        at(&hurt.endpoint, &["get", "key49", "--consistency", "s"])
            .is_some_and(|it| it.contains("49"))
    });
    send(hurt.pid.expect("node is running"), Signal::KILL);
    wait_until("the node exits", || cluster.node(&hurt.name).pid.is_none());
    let dir = cluster.dir.join(&hurt.name);
    let holds = |segment: PathBuf| {
        let content = fs::read(&segment).expect("read file");
        let place = content.windows(16).position(|it| it == b"value 7 of fifty")?;
        Some((segment, content, place))
    };
    // One of the segments may be preallocated and still empty.
    let found = files(&dir, "wal-0-").into_iter().find_map(holds);
    let (segment, mut content, place) = found.expect("the value is in the log");
    content.get_mut(place..place + 3).expect("offset is in range").fill(b'X');
    fs::write(&segment, &content).expect("write file");

    cluster.dev(&["start", &hurt.name]).ok();
    let log = cluster.dir.join(format!("{}.log", hurt.name));
    let output = |what: &str| fs::read_to_string(&log).unwrap_or_default().contains(what);
    wait_until("the node reports the damage", || output("is damaged at byte"));
    wait_until("the log is repaired", || output("repaired the log from peers"));
    wait_until("no quarantined files remain", || {
        files(&dir, "lost-").is_empty() && files(&dir, "node.healing").is_empty()
    });
    let endpoints = cluster.endpoints();
    wait_until("all hashes match", || {
        let hashes: Vec<_> = endpoints.iter().map(|endpoint| hash(endpoint)).collect();
        hashes.first().is_some_and(Option::is_some)
            && hashes.windows(2).all(|it| it.first() == it.last())
    });
    let get = at(&hurt.endpoint, &["get", "key7"]).expect("a read");
    assert!(get.contains("value 7 of fifty"), "{get}");

    // Check that the repaired node votes again: with another node down, it is needed for a
    // majority.
    let other = cluster.ps().into_iter().find(|node| node.name != hurt.name).expect("another node");
    send(other.pid.expect("node is running"), Signal::KILL);
    wait_until("writes succeed", || at(&hurt.endpoint, &["put", "after", "wards"]).is_some());
}

/// The message that `status` prints for a member with missing values.
const UNREADABLE: &str = "this member cannot read some large values";

const SMALL_CHECKPOINTS: [&str; 2] = ["--with", "checkpoint-bytes=65536"];

fn run_cli(cluster: &Cluster, node: &str, words: &[&str]) -> Output {
    run(&[&["--endpoints", &cluster.node(node).endpoint], words].concat())
}

fn large(key: &str) -> String {
    key.repeat(2_000 / key.len())
}

/// Writes large values, and then more log entries until both checkpoints on every node include the
/// values.
fn store(cluster: &Cluster, keyspace: &str, keys: &[String]) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _entered = runtime.enter();
    let client = client::Client::builder(cluster.endpoints()).keyspace(keyspace);
    let client = client.timeout(crate::harness::TIMEOUT).build().expect("valid endpoints");
    for key in keys {
        let value = large(key).into();
        let put = PutRequest { key: key.clone().into(), value, ..Default::default() };
        runtime.block_on(client.send(put)).expect("put key");
    }
    // Deleting long keys that do not exist fills the log without changing the state.
    let fill_log = || {
        for key in keys.iter().take(8) {
            let delete = DeleteRangeRequest { key: key.repeat(2_000).into(), ..Default::default() };
            runtime.block_on(client.send(delete)).expect("send delete");
        }
    };
    for node in cluster.ps() {
        let manifests = || {
            let all = files(&cluster.dir.join(&node.name), ".manifest").into_iter();
            let of_data = all.filter(|it| !text(it).contains("/state-0-"));
            Vec::from_iter(of_data.map(|it| fs::read(it).unwrap_or_default()))
        };
        // The first of these checkpoints may have started before the last value was written.
        for _ in 0..6 {
            let before = manifests();
            wait_until("the node writes a checkpoint", || {
                fill_log();
                manifests() != before
            });
        }
    }
}

fn lose_values(cluster: &Cluster, node: &str) {
    let lost = files(&cluster.dir.join(node), "-values-");
    assert!(!lost.is_empty());
    lost.iter().for_each(|file| fs::remove_file(file).expect("remove file"));
}

fn wait_until_reported(cluster: &Cluster, node: &str, in_log: &str, in_events: &str) {
    let log = cluster.dir.join(format!("{node}.log"));
    wait_until(in_log, || fs::read_to_string(&log).unwrap_or_default().contains(in_log));
    wait_until(in_events, || run_cli(cluster, node, &["events"]).out.contains(in_events));
}

fn wait_until_complete(cluster: &Cluster, node: &str) {
    let in_log = "large values are no longer missing";
    wait_until_reported(cluster, node, in_log, "are available again");
    wait_until("the cluster is healthy", || {
        run_cli(cluster, node, &["status"]).out.starts_with("healthy")
    });
    let doctor = run_cli(cluster, node, &["doctor"]).out;
    assert!(!doctor.contains("--lost-keys"), "{doctor}");
    assert!(doctor.contains(&format!("{node} has detected a damaged checkpoint")), "{doctor}");
    assert_eq!(run_cli(cluster, node, &["doctor", "--lost-keys"]).ok(), "");
}

/// Regression test: the member repaired its values silently, and was reported as healthy during the
/// repair.
#[test]
#[ignore = "long"]
fn a_member_that_lost_its_values_reports_the_damage_and_the_repair() {
    let cluster = Cluster::up_with("lost-values", 3, &SMALL_CHECKPOINTS);
    let keys = Vec::from_iter((0..140).map(|it| format!("key{it:03}")));
    store(&cluster, "default", &keys);
    for node in ["n1", "n2", "n3"] {
        cluster.dev(&["kill", node]).ok();
    }
    lose_values(&cluster, "n1");

    // The peers are down, so the repair cannot finish before the test observes it.
    cluster.dev(&["start", "n1"]).ok();
    let mut status = String::new();
    wait_until("the server responds", || {
        status = run_cli(&cluster, "n1", &["ctl", "endpoint", "status"]).out;
        !status.is_empty()
    });
    assert!(status.contains(UNREADABLE), "{status}");
    let in_log = "large values are missing from disk";
    wait_until_reported(&cluster, "n1", in_log, "are missing from the disk");

    for node in ["n2", "n3"] {
        cluster.dev(&["start", node]).ok();
    }
    wait_until_complete(&cluster, "n1");
    for key in [&keys[0], &keys[139]] {
        let get = ["get", key, "--consistency", "s", "--print-value-only"];
        assert_eq!(run_cli(&cluster, "n1", &get).ok().trim(), large(key));
    }
}

/// Destroys the values of `count` keys on the only node, checks that all of the keys are listed,
/// and deletes them.
fn lose_list_and_delete(cluster: &Cluster, keyspace: &str, count: usize) {
    let endpoint = cluster.node("n1").endpoint;
    let run_cli = |words: &[&str]| run(&[&["--endpoints", &endpoint], words].concat());
    let keys = Vec::from_iter((0..count).map(|it| format!("key{it:03}")));
    store(cluster, keyspace, &keys);
    cluster.dev(&["kill", "n1"]).ok();
    lose_values(cluster, "n1");
    cluster.dev(&["start", "n1"]).ok();
    let intact = ["--keyspace", keyspace, "put", "intact", &large("intact")];
    wait_until("the server accepts requests", || run_cli(&intact).code == Some(0));

    let status = run_cli(&["status"]).out;
    assert!(!status.starts_with("healthy") && status.contains(UNREADABLE), "{status}");
    let doctor = run_cli(&["doctor"]);
    assert!(doctor.code == Some(5) && doctor.out.contains("--lost-keys"), "{doctor:?}");
    let listed = run_cli(&["doctor", "--lost-keys", "--command-timeout", "10s"]);
    assert_eq!(listed.code, Some(5), "{listed:?}");
    assert_eq!(listed.out, String::from_iter(keys.iter().map(|it| format!("{keyspace} {it}\n"))));
    for (keyspace, key) in listed.out.lines().filter_map(|it| it.split_once(' ')) {
        run_cli(&["--keyspace", keyspace, "del", key]).ok();
    }
}

/// Regression test: the log listed only 16 of 140 lost keys, and there was no way to find the
/// others.
#[test]
#[ignore = "long"]
fn all_lost_keys_are_listed_and_the_suggested_fix_makes_a_single_node_healthy() {
    let cluster = Cluster::up_with("lost-keys", 1, &SMALL_CHECKPOINTS);
    // 600 keys span two pages of results.
    lose_list_and_delete(&cluster, "default", 600);
    let get = run_cli(&cluster, "n1", &["get", "intact", "-w", "json"]).ok();
    let get: serde_json::Value = serde_json::from_str(&get).expect("parse JSON");
    run_cli(&cluster, "n1", &["ctl", "compaction", &get["header"]["revision"].to_string()]).ok();
    wait_until_complete(&cluster, "n1");
}

#[test]
#[ignore = "long"]
fn lost_keys_in_several_shards_are_listed_and_cleared_by_automatic_compaction() {
    let flags = [SMALL_CHECKPOINTS, ["--with", "auto-compaction-retention=1s"]].concat();
    let cluster = Cluster::up_with("lost-keys-of-shards", 1, &flags);
    run_cli(&cluster, "n1", &["keyspace", "create", "orders", "--shards", "2"]).ok();
    lose_list_and_delete(&cluster, "orders", 140);
    wait_until_complete(&cluster, "n1");
}

/// Regression test: Linux keeps the pages of a failed write in the page cache, and a later sync
/// succeeds. The restarted node appended after records that were not on disk, so its log was
/// damaged after the next reboot.
#[test]
#[ignore = "needs a target directory on a disk, and /proc/PID/io"]
fn a_restart_after_a_failed_write_cannot_read_its_log_from_the_page_cache() {
    const VALUE_BYTES: usize = 100_000;
    let cluster = Cluster::up("damage-cache", 1);
    let node = cluster.leader();
    at(&node.endpoint, &["put", "key", &"x".repeat(VALUE_BYTES)]).expect("a put");
    send(node.pid.expect("node is running"), Signal::KILL);
    wait_until("the node exits", || cluster.node(&node.name).pid.is_none());
    for segment in files(&cluster.dir.join(&node.name), "wal-0-") {
        fs::read(segment).expect("read file");
    }

    cluster.dev(&["start", &node.name]).ok();
    let pid = cluster.leader().pid.expect("node is running");
    let counts = fs::read_to_string(format!("/proc/{pid}/io")).expect("read I/O counters");
    let read = counts.lines().find_map(|line| line.strip_prefix("read_bytes: "));
    let from_disk: usize = read.expect("a count").parse().expect("a number");
    assert!(from_disk >= VALUE_BYTES, "{counts}");
}
