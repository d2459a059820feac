//! Follows the recovery guides with real processes: `recover quorum` after all logs are damaged,
//! and `recover shards` after two of five nodes are damaged.

use crate::harness::{Cluster, Output, Running, command, port, run, send, text, wait_until};
use data_dir::files_in;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hasher};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

fn cli(endpoint: &str, line: &str) -> Output {
    run(&[&["--endpoints", endpoint], &line.split(' ').collect::<Vec<_>>()[..]].concat())
}

fn files(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(files_in(dir)).unwrap().map(|entry| entry.unwrap().path())
}

/// Returns the segment and offset at which a node's log contains `value`.
fn find_in_log(dir: &Path, value: &str) -> Option<(PathBuf, u64)> {
    files(dir).filter(|file| text(file).ends_with(".seg")).find_map(|file| {
        let mut start = Vec::new();
        File::open(&file).ok()?.take(1 << 20).read_to_end(&mut start).ok()?;
        let offset = start.windows(value.len()).position(|it| it == value.as_bytes())?;
        Some((file, offset as u64))
    })
}

/// Waits until these nodes have logged `value`, stops them, and corrupts that record.
fn stop_and_damage(cluster: &Cluster, names: &[&str], value: &str) {
    for name in names {
        wait_until("the value is in the log", || {
            find_in_log(&cluster.dir.join(name), value).is_some()
        });
    }
    let pids: Vec<i32> = names.iter().map(|name| cluster.node(name).pid.unwrap()).collect();
    // A clean shutdown records that the whole log is durable, so the damage cannot be mistaken for
    // a torn write.
    pids.into_iter().for_each(|pid| send(pid, Signal::TERM));
    for name in names {
        wait_until("the server stops", || cluster.node(name).pid.is_none());
        let (file, offset) = find_in_log(&cluster.dir.join(name), value).unwrap();
        File::options().write(true).open(file).unwrap().write_all_at(b"#", offset).unwrap();
    }
}

fn fingerprints(dirs: &[PathBuf]) -> BTreeMap<PathBuf, u64> {
    let fingerprint = |file: PathBuf| {
        let mut hasher = DefaultHasher::new();
        hasher.write(&fs::read(&file).unwrap());
        (file, hasher.finish())
    };
    // Opening a directory removes the temporary files of a killed process.
    let all = dirs.iter().flat_map(|dir| files(dir)).filter(|file| !text(file).ends_with(".new"));
    all.map(fingerprint).collect()
}

/// Regression test: release 0.2 only used the checkpoints of a damaged directory, and failed if
/// there were none.
#[test]
#[ignore = "long"]
fn unsafe_recover_loses_only_the_damaged_tail_of_three_logs() {
    let names = ["n1", "n2", "n3"];
    let cluster = Cluster::up("lost-majority", 3);
    let old = cluster.node("n1").endpoint;
    for line in ["put deleted old", "put kept new", "del deleted", "put last the-damaged-write"] {
        cli(&old, line).ok();
    }
    stop_and_damage(&cluster, &names, "the-damaged-write");
    // Restart two of the nodes, which quarantines their logs.
    let dirs = names.map(|name| cluster.dir.join(name));
    for dir in &dirs[..2] {
        let (_server, _) = serve(dir, &free_url());
        wait_until("the log is quarantined", || files_in(dir).join("lost-wal-0.durable").exists());
    }

    let before = fingerprints(&dirs);
    let recover = [&["recover", "quorum"], &dirs.each_ref().map(|it| text(it))[..]].concat();
    let quarantined_only = run(&recover[..3]);
    assert!(quarantined_only.err.contains("using a quarantined log"), "{quarantined_only:?}");
    let new = cluster.dir.join("recovered");
    let peer = free_url();
    let into = ["--into", text(&new), "--initial-advertise-peer-urls", &peer];
    let report = run(&[&recover[..], &into].concat());
    assert_eq!(report.code, Some(0), "{report:?}");
    for line in ["Keyspace default:\n", "  Kept: 1 key, up to revision 4", "  May be lost: "] {
        assert!(report.err.contains(line), "{report:?}");
    }
    assert_eq!(fingerprints(&dirs), before);

    let (_server, endpoint) = serve(&new, &peer);
    wait_until("the server accepts requests", || cli(&endpoint, "put again yes").code == Some(0));
    assert_eq!(cli(&endpoint, "get a z").ok(), "again\nyes\nkept\nnew\n");
}

fn free_url() -> String {
    format!("http://127.0.0.1:{}", port())
}

/// Starts a server on a data directory. Returns it and its client endpoint.
fn serve(dir: &Path, peer: &str) -> (Running, String) {
    let client = free_url();
    let mut server = command();
    server.args(["server", "--data-dir", text(dir)]);
    server.args(["--listen-client-urls", &client, "--listen-peer-urls", peer]);
    server.stderr(File::create(dir.with_extension("log")).unwrap());
    (Running::start(server), client)
}

/// Regression test: release 0.2 removed both damaged nodes, and lost the writes that the third
/// replica had missed.
#[test]
#[ignore = "long"]
fn shard_recover_uses_the_quarantined_logs_of_two_damaged_nodes_out_of_five() {
    let cluster = Cluster::up("two-of-five", 5);
    let at = cluster.endpoints().join(",");
    cli(&at, "keyspace create orders --shards 1").ok();
    cli(&at, "--keyspace orders put deleted old").ok();
    let shards = cli(&at, "shard list orders").ok();
    let holders: Vec<&str> =
        shards.lines().nth(1).unwrap().split_whitespace().skip(4).take(3).collect();
    let (damaged, lagging) = (&holders[..2], holders[2]);
    let other = cluster.ps().into_iter().find(|it| !holders.contains(&it.name.as_str())).unwrap();
    let at = other.endpoint;
    cluster.dev(&["kill", lagging]).ok();
    for line in ["put kept new", "del deleted", "put last the-damaged-write"] {
        wait_until(line, || cli(&at, &format!("--keyspace orders {line}")).code == Some(0));
    }
    stop_and_damage(&cluster, damaged, "the-damaged-write");
    for name in [lagging, damaged[0], damaged[1]] {
        // Run `dev start` in the background, because it waits for readiness and a damaged node is
        // not ready until it is repaired.
        let mut start = command();
        start.args(["dev", "--dir", text(&cluster.dir), "start", name]).stderr(Stdio::null());
        let _start = Running::start(start);
        wait_until("the node is running", || cluster.node(name).pid.is_some());
    }

    let mut plan = String::new();
    wait_until("the plan uses a quarantined log", || {
        let output = cli(&at, "recover shards orders --dry-run");
        plan = output.out + &output.err;
        plan.contains("in its quarantined log") && !plan.contains("will be removed permanently")
    });
    cli(&at, "recover shards orders --yes").ok();
    assert_eq!(cli(&at, "--keyspace orders get a z").ok(), "kept\nnew\n");
    for name in damaged {
        let marker = files_in(&cluster.dir.join(name)).join("node.healing");
        wait_until("the node is repaired", || !marker.exists());
    }
    assert_eq!(cli(&at, "ctl member list").ok().lines().count(), 5);
}

/// Regression test: in release 0.2 this repair never finished. It told the operator to start the
/// other members, and the only way out was to remove the node.
#[test]
#[ignore = "long"]
fn doctor_names_the_fix_if_a_shard_with_one_replica_blocks_a_log_repair() {
    let cluster = Cluster::up("one-replica", 3);
    let at = cluster.endpoints().join(",");
    cli(&at, "keyspace create scratch --shards 1 --replicas 1").ok();
    for line in ["put kept new", "put last the-damaged-write"] {
        cli(&at, &format!("--keyspace scratch {line}")).ok();
    }
    let shards = cli(&at, "shard list scratch").ok();
    let holder = shards.lines().nth(1).unwrap().split_whitespace().nth(4).unwrap();
    stop_and_damage(&cluster, &[holder], "the-damaged-write");
    let mut start = command();
    start.args(["dev", "--dir", text(&cluster.dir), "start", holder]).stderr(Stdio::null());
    let _start = Running::start(start);

    let fix = "waiting will not help; run: trimaran recover shards scratch";
    wait_until("doctor suggests the fix", || cli(&at, "doctor").out.contains(fix));
    cli(&at, "recover shards scratch --yes").ok();
    assert_eq!(cli(&at, "--keyspace scratch get a z").ok(), "kept\nnew\n");
    let marker = files_in(&cluster.dir.join(holder)).join("node.healing");
    wait_until("the node is repaired", || !marker.exists());
    assert_eq!(cli(&at, "ctl member list").ok().lines().count(), 3);
}
