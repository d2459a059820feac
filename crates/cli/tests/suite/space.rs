//! Tests real processes on small file systems: catching up, freeing space, and reporting a full
//! disk.
//!
//! Segments, checkpoints and the data set are all scaled down to 1/32 of their normal size.

use crate::harness::{Cluster, Output, TIMEOUT, http, output, run, text, wait_until};
use ::placement::sizing::DataSize;
use client::Client;
use client::wire::request_op::Request;
use client::wire::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::Command;
use tokio::runtime::Runtime;

const MIB: u64 = 1 << 20;
const SEGMENT_BYTES: u64 = 2 * MIB;
const VALUE_BYTES: u64 = 100_000;
const FULL: &str = "the disk of this member is full";

/// A dev cluster in which each node has its own file system.
struct SmallDisks {
    cluster: Cluster,
    names: Vec<String>,
    endpoints: Vec<String>,
}

impl SmallDisks {
    fn up(name: &str, nodes: usize, mib: u64, flags: &[&str]) -> Self {
        Self::up_with(name, nodes, mib, flags, &[])
    }

    /// Starts the cluster. `flags` are passed to the servers, and `dev_words` to the `dev` command.
    fn up_with(name: &str, nodes: usize, mib: u64, flags: &[&str], dev_words: &[&str]) -> Self {
        let sizes = ["segment-bytes", "checkpoint-bytes"].map(|it| format!("{it}={SEGMENT_BYTES}"));
        let flags = sizes.iter().map(String::as_str).chain(flags.iter().copied());
        let words: Vec<&str> = flags.flat_map(|it| ["--with", it]).collect();
        let cluster = Cluster::up_with(name, nodes, &[dev_words, &words].concat());
        let names: Vec<String> = cluster.ps().into_iter().map(|it| it.name).collect();
        let disks = Self { endpoints: cluster.endpoints(), cluster, names };
        disks.cluster.dev(&["stop"]).ok();
        for name in &disks.names {
            let script = r#"mv "$1" "$1.old" && mkdir "$1" && mount -t tmpfs -o "size=$2m" tmpfs "$1" && cp -a "$1.old/." "$1" && rm -r "$1.old""#;
            output(
                Command::new("sh"),
                &["-c", script, "sh", text(&disks.dir(name)), &mib.to_string()],
            )
            .ok();
        }
        disks.cluster.dev(&[&["-d", "--direct"], &words[..]].concat()).ok();
        disks
    }

    fn dir(&self, name: &str) -> PathBuf {
        self.cluster.dir.join(name)
    }

    fn used(&self, name: &str) -> u64 {
        let found = rustix::fs::statvfs(self.dir(name)).unwrap();
        (found.f_blocks - found.f_bfree) * found.f_frsize
    }

    fn resize(&self, name: &str, bytes: u64) {
        let option = format!("remount,size={bytes}");
        output(Command::new("mount"), &["-o", &option, text(&self.dir(name))]).ok();
    }

    /// Fills a node's disk completely, as another program might.
    fn fill(&self, name: &str) {
        let mut file =
            File::options().create(true).append(true).open(self.dir(name).join(".other")).unwrap();
        io::copy(&mut io::repeat(0), &mut file).unwrap_err();
    }

    fn cli(&self, line: &str) -> Output {
        Self::cli_at(&self.endpoints.join(","), line)
    }

    fn cli_at(endpoints: &str, line: &str) -> Output {
        let words: Vec<&str> = line.split(' ').collect();
        run(&[&["--endpoints", endpoints, "--command-timeout=60s"], &words[..]].concat())
    }

    fn status_of(&self, name: &str) -> String {
        Self::cli_at(&self.cluster.node(name).endpoint, "ctl endpoint status").out
    }

    fn log(&self, name: &str) -> String {
        fs::read_to_string(self.cluster.dir.join(format!("{name}.log"))).unwrap()
    }

    /// Writes these keys, stopping if one is rejected because the disk is full. Returns true if all
    /// writes succeeded.
    fn put(&self, keyspace: &str, keys: impl Iterator<Item = u64>) -> bool {
        Runtime::new().unwrap().block_on(async {
            let client = Client::builder(&self.endpoints)
                .keyspace(keyspace)
                .timeout(TIMEOUT)
                .build()
                .unwrap();
            for (count, key) in keys.enumerate() {
                let value =
                    format!("{key:010}{count:010}").repeat(VALUE_BYTES as usize / 20).into();
                match client
                    .send(PutRequest { key: format!("k{key}").into(), value, ..Default::default() })
                    .await
                {
                    Ok(_) => {}
                    Err(why) if why.to_string().contains("space exceeded") => return false,
                    Err(why) => panic!("{why}"),
                }
            }
            true
        })
    }

    /// Sends these transactions in order. Returns true if none was rejected for lack of space.
    fn transact(&self, keyspace: &str, transactions: impl Iterator<Item = Vec<Request>>) -> bool {
        Runtime::new().unwrap().block_on(async {
            let builder = Client::builder(&self.endpoints).keyspace(keyspace).timeout(TIMEOUT);
            let client = builder.build().unwrap();
            for requests in transactions {
                let success = requests.into_iter().map(|it| RequestOp { request: Some(it) });
                let txn = TxnRequest { success: success.collect(), ..Default::default() };
                match client.send(txn).await {
                    Ok(_) => {}
                    Err(why) if why.to_string().contains("space exceeded") => return false,
                    Err(why) => panic!("{why}"),
                }
            }
            true
        })
    }

    fn page(&self, name: &str, path: &str) -> String {
        http::page(&self.cluster.node(name).endpoint, path)
    }

    fn compact(&self, keyspace: &str) {
        let found = self.cli(&format!("--keyspace {keyspace} get none -w json")).ok();
        let found: serde_json::Value = serde_json::from_str(&found).unwrap();
        let revision = &found["header"]["revision"];
        let output = self.cli(&format!("--keyspace {keyspace} ctl compaction {revision}"));
        // A dev cluster has a retention period, so it compacts automatically when its disks are
        // full.
        assert!(output.code == Some(0) || output.err.contains("has been compacted"), "{output:?}");
    }

    fn delete_and_compact(&self, keyspace: &str) {
        wait_until("the keys are deleted", || {
            self.cli(&format!("--keyspace {keyspace} del k --prefix")).code == Some(0)
        });
        self.compact(keyspace);
    }

    fn await_health(&self) {
        wait_until("the cluster is healthy", || self.cli("status").out.contains("healthy"));
    }
}

impl Drop for SmallDisks {
    fn drop(&mut self) {
        let _ = self.cluster.dev(&["stop"]);
        for name in &self.names {
            let _ = Command::new("umount").arg("--lazy").arg(self.dir(name)).output();
        }
    }
}

/// Regression test: the follower fetched the store, ran out of space and retried forever, while
/// `/readyz` reported `disk_space ok`.
#[test]
#[ignore = "needs the right to mount"]
fn a_follower_reports_insufficient_space_and_catches_up_with_the_recommended_disk_size() {
    let disks = SmallDisks::up("space-copy", 3, 400, &[]);
    let keys = 300;
    assert!(disks.put("default", 0..keys));
    disks.cluster.dev(&["kill", "n3"]).ok();
    // Write more than the log retains for an absent follower.
    for round in 0..8 {
        assert!(disks.put("default", (0..30).map(|it| (it * 7 + round * 31) % keys)));
        disks.compact("default");
    }
    disks.resize("n3", disks.used("n3") + 20 * MIB);
    disks.cluster.dev(&["start", "n3"]);
    wait_until("status reports the lack of space", || {
        disks.status_of("n3").contains("has no room to catch up")
    });
    let readiness =
        http::page(&disks.cluster.node("n3").endpoint, "/readyz?verbose&exclude=linearizable_read");
    assert!(readiness.contains("[-]disk_space failed: this member needs"), "{readiness}");
    assert!(disks.cli("doctor").out.contains("free up space on the disk, or enlarge it"));
    assert!(!disks.log("n3").contains("No space left"), "the copy should not have started");

    let size = DataSize { small: keys * 300, large: keys * VALUE_BYTES };
    disks.resize("n3", size.disk_bytes(1, SEGMENT_BYTES));
    disks.await_health();
    let count = "get k --prefix --keys-only --consistency s";
    let endpoint = disks.cluster.node("n3").endpoint;
    wait_until("the node installs the snapshot", || disks.log("n3").contains("installed"));
    assert_eq!(SmallDisks::cli_at(&endpoint, count).ok().matches('k').count() as u64, keys);
}

/// Regression test: a checkpoint round was aborted at the first checkpoint that failed.
#[test]
#[ignore = "needs the right to mount"]
fn deleting_one_keyspace_frees_a_disk_that_another_has_filled() {
    let disks = SmallDisks::up("space-keyspaces", 1, 80, &[]);
    disks.cli("keyspace create o --shards 1").ok();
    assert!(disks.put("o", 0..100));
    assert!(!disks.put("default", 0..));
    disks.delete_and_compact("o");
    wait_until("writes succeed", || disks.put("default", 1_000..1_030));
}

/// Regression test: there was no space for a checkpoint, so no file could be removed.
#[test]
#[ignore = "needs the right to mount"]
fn deleting_keys_frees_disks_that_other_files_have_filled() {
    let disks = SmallDisks::up("space-other-files", 3, 100, &[]);
    assert!(disks.put("default", 0..200));
    disks.names.iter().for_each(|it| disks.fill(it));
    assert!(!disks.put("default", 200..));
    disks.cluster.dev(&["kill", "n2"]).ok();
    disks.names.iter().for_each(|it| disks.fill(it));
    disks.cluster.dev(&["start", "n2"]).ok();
    assert!(disks.cli("doctor").out.contains("delete keys, then run `trimaran ctl compaction`"));
    disks.delete_and_compact("default");
    wait_until("all disks have free space", || {
        disks.names.iter().all(|it| disks.used(it) < 90 * MIB)
    });
    disks.await_health();
    assert!(disks.put("default", 0..20));
}

/// Regression test: every six seconds, the node reported that it was healthy and had free space.
#[test]
#[ignore = "needs the right to mount"]
fn a_completely_full_disk_stays_reported_as_full_until_space_is_freed() {
    let disks = SmallDisks::up("space-no-byte", 3, 60, &[]);
    assert!(disks.put("default", 0..10));
    disks.await_health();
    disks.names.iter().for_each(|it| disks.fill(it));
    wait_until("all nodes report a full disk", || {
        disks.names.iter().all(|it| disks.status_of(it).contains(FULL))
    });
    for _ in 0..100 {
        assert!(!disks.cli("status").out.contains("healthy"));
    }
    assert!(!disks.put("default", 0..1));
    for name in &disks.names {
        assert!(!disks.log(name).contains("free space again"));
        fs::remove_file(disks.dir(name).join(".other")).unwrap();
    }
    disks.await_health();
}

fn assert_rejected_with_figures(output: &Output, resource: &str) {
    let has_figures = output.err.contains("nothing was changed")
        && output.err.contains(&format!("MB of {resource}"));
    assert!(output.code != Some(0) && has_figures, "{output:?}");
}

/// Regression test: every keyspace rejected writes as full for ten seconds.
#[test]
#[ignore = "needs the right to mount"]
fn a_rebuild_that_does_not_fit_is_rejected_with_the_required_size() {
    let disks = SmallDisks::up("space-reshape", 1, 200, &[]);
    disks.cli("keyspace create o --shards 1").ok();
    assert!(disks.put("o", 0..200));
    let backup = disks.cluster.dir.join("backup");
    disks.cli(&format!("--keyspace o snapshot save {}", text(&backup))).ok();
    disks.resize("n1", disks.used("n1") + 25 * MIB);
    wait_until("the dry run detects the lack of space", || {
        disks.cli("keyspace set o --shards 4 --dry-run").code != Some(0)
    });
    let restore = format!("recover keyspace o --as copy --from {}", text(&backup));
    for line in ["keyspace set o --shards 4", &restore] {
        assert_rejected_with_figures(&disks.cli(&format!("{line} --dry-run")), "disk");
        assert_rejected_with_figures(&disks.cli(&format!("{line} --yes")), "disk");
    }
    assert!(!disks.log("n1").contains("disk is full"));

    disks.resize("n1", 200 * MIB);
    wait_until("the dry run succeeds", || {
        disks.cli("keyspace set o --shards 4 --dry-run").code == Some(0)
    });
    assert!(!disks.cli("keyspace list").ok().contains("+new"));
    disks.cli("keyspace set o --shards 4 --yes").ok();
}

/// Returns the members that hold the first shard of a keyspace.
fn holders(disks: &SmallDisks, keyspace: &str) -> Vec<String> {
    let shards = disks.cli(&format!("shard list {keyspace}")).ok();
    let words = shards.lines().nth(1).unwrap().split_whitespace();
    words.skip(4).take(3).map(String::from).collect()
}

/// Regression test: the recovery permanently removed two members and then failed.
#[test]
#[ignore = "needs the right to mount"]
fn a_recovery_that_does_not_fit_removes_no_member() {
    let disks = SmallDisks::up("space-recover", 5, 200, &[]);
    disks.cli("keyspace create o --shards 1 --replicas 3").ok();
    assert!(disks.put("o", 0..200));
    let holders = holders(&disks, "o");
    disks.resize(&holders[2], disks.used(&holders[2]) + 20 * MIB);
    holders[..2].iter().for_each(|it| drop(disks.cluster.dev(&["kill", it]).ok()));
    let recover = format!("recover shards o --remove {} --yes", holders[..2].join(","));
    // A node with ample space only measures its disk once per election timeout, so the failures
    // can be detected before the smaller disk is.
    wait_until("the dry run detects the loss and the lack of space", || {
        let dry_run = disks.cli("recover shards o --dry-run");
        dry_run.out.contains("will be removed permanently") && dry_run.err.contains("MB of disk")
    });
    assert_rejected_with_figures(&disks.cli(&recover), "disk");
    assert_eq!(disks.cli("ctl member list").ok().lines().count(), 5);

    disks.resize(&holders[2], 200 * MIB);
    wait_until("the dry run succeeds", || disks.cli("recover shards o --dry-run").code == Some(0));
    disks.cli(&recover).ok();
    assert_eq!(disks.cli("--keyspace o get k --prefix --keys-only").ok().matches('k').count(), 200);
}

/// Regression test: a rebuild placed shards on the full member, and the member kept its vote
/// although a standby was available.
#[test]
#[ignore = "needs the right to mount"]
fn a_member_with_a_full_disk_gets_no_new_shards_and_gives_up_its_vote() {
    let disks = SmallDisks::up("space-one-full", 4, 100, &["voters=3"]);
    let row = |name: &str| {
        let status = disks.cli("status").out;
        status
            .lines()
            .find(|it| it.split_whitespace().next() == Some(name))
            .unwrap_or_default()
            .to_owned()
    };
    wait_until("one member is a standby", || {
        disks.names.iter().any(|it| row(it).contains("standby"))
    });
    let full = disks.names.iter().find(|it| !row(it).contains("standby")).unwrap();
    disks.cli("keyspace create o --shards 1 --replicas 3").ok();
    assert!(disks.put("o", 0..10));
    disks.fill(full);
    assert!(disks.put("default", 0..60));
    wait_until("status reports the lack of space", || disks.status_of(full).contains(FULL));

    disks.cli("keyspace set o --shards 4 --yes").ok();
    let shards = disks.cli("shard list o").ok();
    assert!(!shards.split_whitespace().any(|it| it == full), "{shards}");
    wait_until("the member is a standby", || row(full).contains("standby"));
}

/// Regression test: the check assumed that all uploaded shards had the same size, so it passed and
/// the copy then failed.
#[test]
#[ignore = "needs the right to mount"]
fn restoring_a_skewed_keyspace_needs_space_for_its_largest_shard() {
    let disks = SmallDisks::up("space-skewed", 3, 200, &[]);
    // All keys have the same partition key.
    disks.cli("keyspace create o --shards 3 --replicas 1 --partition 1").ok();
    assert!(disks.put("o", 1000..1200));
    let backup = disks.cluster.dir.join("backup");
    let save = format!("--keyspace o snapshot save {}", text(&backup));
    SmallDisks::cli_at(&disks.endpoints[0], &save).ok();
    for name in &disks.names {
        disks.resize(name, disks.used(name) + 42 * MIB);
    }
    let restore = format!("recover keyspace o --from {} --dry-run", text(&backup));
    wait_until("the restore detects the lack of space", || disks.cli(&restore).code != Some(0));
    assert_rejected_with_figures(&disks.cli(&restore), "disk");
}

/// Regression test: the drain started and never finished.
#[test]
#[ignore = "needs the right to mount"]
fn a_drain_or_move_that_does_not_fit_is_rejected_with_the_required_size() {
    let disks = SmallDisks::up("space-drain", 4, 200, &[]);
    disks.cli("keyspace create o --shards 1 --replicas 3").ok();
    assert!(disks.put("o", 0..200));
    let holders = holders(&disks, "o");
    let target = disks.names.iter().find(|it| !holders.contains(it)).unwrap();
    disks.resize(target, disks.used(target) + 15 * MIB);
    let dry_run = format!("shard plan --without {}", holders[0]);
    let drain = format!("member maintenance --drain {}", holders[0]);
    let remove = format!("member remove {}", holders[0]);
    let by_hand = format!("shard move o 0 {target} {}", holders[1..].join(" "));
    wait_until("the dry run detects the lack of space", || disks.cli(&dry_run).code != Some(0));
    for line in [&dry_run, &drain, &remove, &by_hand] {
        assert_rejected_with_figures(&disks.cli(line), &format!("disk space on {target}"));
    }

    disks.resize(target, 200 * MIB);
    wait_until("the dry run succeeds", || disks.cli(&dry_run).code == Some(0));
    disks.cli(&drain).ok();
}

fn deletion(key: String) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest { key: key.into(), ..Default::default() })
}

/// The only node in its zone. It holds every shard, while each of the other nodes holds half of
/// them.
const LONE: &str = "n3";

/// More keys than fit on the disks of [`zones_of_two_two_and_one`].
const KEYS_MAX: u64 = 600;

/// Starts five nodes with 32 MiB each, and creates a sharded keyspace `o`.
fn zones_of_two_two_and_one(name: &str) -> SmallDisks {
    let disks = SmallDisks::up_with(name, 5, 32, &[], &["--zones", "a,b,c"]);
    disks.cli("keyspace create o --shards 4 --replicas 3").ok();
    disks
}

/// Regression test: the lone node filled its log with writes that the others had committed without
/// it, and then had no space for the deletions. Its disk stayed full forever, while it kept
/// reporting that it was ready.
#[test]
#[ignore = "needs the right to mount"]
fn a_node_that_fills_up_before_the_others_frees_its_disk_after_a_deletion() {
    let disks = zones_of_two_two_and_one("space-lone-node");
    assert!(!disks.put("o", 0..KEYS_MAX));
    assert!(disks.status_of(LONE).contains(FULL));

    assert!(disks.transact("o", (0..KEYS_MAX).map(|key| vec![deletion(format!("k{key}"))])));
    // History is compacted early only while a disk is full, so the node may keep the values that
    // were deleted after that.
    wait_until("the lone node frees disk space", || {
        disks.used(LONE) <= 32 * MIB - SEGMENT_BYTES && !disks.status_of(LONE).contains(FULL)
    });
    disks.await_health();
    wait_until("the server is ready", || disks.page(LONE, "/readyz").ends_with("ok\n"));
    SmallDisks::cli_at(&disks.cluster.node(LONE).endpoint, "--keyspace o put k v").ok();
}

/// Regression test: the node stayed ready although it could not store anything. Its drain stalled
/// because it could not store metadata either.
#[test]
#[ignore = "needs the right to mount"]
fn a_node_without_space_to_keep_up_is_not_ready_and_can_be_drained() {
    let disks = zones_of_two_two_and_one("space-drain-full");
    for name in disks.names.iter().filter(|it| *it != LONE) {
        disks.resize(name, 200 * MIB);
    }
    assert!(disks.put("o", 0..350));
    wait_until("the node is not ready", || {
        disks.page(LONE, "/readyz").contains("[-]disk_space failed")
    });
    wait_until("the health check reports the reason", || {
        disks.page(LONE, "/health").contains("enough disk space to keep up")
    });
    let lone = disks.cluster.node(LONE).endpoint;
    SmallDisks::cli_at(&lone, "--keyspace o put k v").ok();

    disks.cli(&format!("member maintenance --drain {LONE}")).ok();
    wait_until("the node frees disk space", || !disks.status_of(LONE).contains(FULL));
    wait_until("the server is ready", || disks.page(LONE, "/readyz").ends_with("ok\n"));
}

/// Regression test: once the log had used up the reserve, there was no space for a checkpoint and
/// deletions were rejected. The only fix was a larger disk.
#[test]
#[ignore = "needs the right to mount"]
fn deleting_keys_frees_full_disks_after_deletions_have_used_up_the_reserve() {
    const KEYS: usize = 10_000;
    let disks = SmallDisks::up("space-reserve-used-up", 3, 80, &[]);
    // Small values are stored in both checkpoints, each of which is larger than the reserve.
    let put = |key: usize| {
        let value = vec![b'v'; 900].into();
        Request::RequestPut(PutRequest {
            key: format!("k{key:05}").into(),
            value,
            ..Default::default()
        })
    };
    let batches = (0..KEYS).step_by(100).map(|first| (first..first + 100).map(put).collect());
    assert!(disks.transact("default", batches));
    disks.cli("ctl defrag --cluster").ok();
    disks.names.iter().for_each(|it| disks.fill(it));
    wait_until("all disks are full", || {
        disks.names.iter().all(|it| disks.status_of(it).contains(FULL))
    });

    // These deletions free almost nothing, but change every chunk of the next checkpoint.
    let scattered = (0..KEYS).step_by(250).map(|key| deletion(format!("k{key:05}"))).collect();
    assert!(disks.transact("default", [scattered].into_iter()));
    // These deletions free nothing, and write more log data than fits on the disks and in the
    // reserve.
    for _ in 0..100 {
        wait_until("the log has space for a deletion", || {
            disks.transact("default", [vec![deletion("x".repeat(100_000))]].into_iter())
        });
    }
    disks.delete_and_compact("default");
    disks.await_health();
    assert!(disks.put("default", 0..20));
}
