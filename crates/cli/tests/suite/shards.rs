//! Tests a sharded keyspace with real processes. Nodes join, are drained, crash and leave while
//! clients write, and every acknowledged write must be readable on every node.

use crate::harness::{Cluster, Output, TIMEOUT, command, send, wait_until};
use client::Client;
use client::wire::{PutRequest, RangeRequest};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Runtime;

const NAME: &str = "orders";

fn at(cluster: &Cluster, words: &[&str]) -> Output {
    let running = cluster.ps().into_iter().filter(|node| node.state == "running");
    let endpoints: Vec<String> = running.map(|node| node.endpoint).collect();
    let long = ["--command-timeout", "60s"];
    let mut command = command();
    command.args(["--endpoints", &endpoints.join(",")]).args(long).args(words);
    command.output().expect("run command").into()
}

/// Returns the names of the nodes that hold at least one shard.
fn holders(cluster: &Cluster) -> BTreeSet<String> {
    let table = at(cluster, &["shard", "list", "-w", "json"]).ok();
    let nodes = table.split("\"members\":\"").skip(1).filter_map(|rest| rest.split('"').next());
    let moving = |word: &&str| *word != "(moving)";
    nodes.flat_map(|names| names.split(' ').filter(moving).map(str::to_owned)).collect()
}

#[test]
#[ignore = "long"]
fn shards_lose_no_write_through_join_drain_and_node_replacement() {
    let runtime = Runtime::new().expect("a runtime");
    let cluster = Cluster::up_with("shards", 3, &["--with", "replace-after=5s"]);
    let output = at(&cluster, &["keyspace", "create", NAME, "--shards", "6"]).ok();
    assert!(output.contains("6 shards, ready in"), "{output}");
    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(Mutex::new(BTreeSet::new()));
    let writer = runtime.spawn(write(cluster.endpoints(), stop.clone(), written.clone()));
    let some = |more: usize| {
        let count = || written.lock().expect("no writer panics").len();
        let enough = count() + more;
        wait_until("clients write", || count() >= enough);
    };
    some(50);
    // The new node receives its share of the shards, and the drained node keeps none.
    cluster.dev(&["join"]).ok();
    wait_until("n4 holds shards", || holders(&cluster).contains("n4"));
    let output = at(&cluster, &["member", "maintenance", "--drain", "n1"]).ok();
    assert!(output.contains("n1 is drained\n"), "{output}");
    assert!(!holders(&cluster).contains("n1"));
    let second = at(&cluster, &["member", "maintenance", "--drain", "n2"]);
    assert!(second.err.contains("a keyspace has 3 replicas"), "{second:?}");
    some(50);
    at(&cluster, &["member", "activate", "n1"]).ok();
    // A crashed node is replaced if it stays down.
    send(cluster.node("n2").pid.expect("node is running"), Signal::KILL);
    wait_until("the shards move off n2", || !holders(&cluster).contains("n2"));
    some(50);
    cluster.dev(&["leave", "n2"]).ok();
    stop.store(true, Ordering::Relaxed);
    runtime.block_on(writer).expect("no writer panics");
    let written = written.lock().expect("no writer panics");
    for node in cluster.ps() {
        let found = runtime.block_on(keys(&node.endpoint));
        let lost: Vec<&String> = written.difference(&found).collect();
        assert!(lost.is_empty(), "{} is missing {lost:?}", node.name);
    }
}

fn client(endpoints: &[String], timeout: Duration) -> Client {
    let client = Client::builder(endpoints).timeout(timeout).build().expect("valid endpoints");
    client.in_keyspace(NAME).expect("a name")
}

/// Writes a sequence of keys until stopped.
async fn write(
    endpoints: Vec<String>,
    stop: Arc<AtomicBool>,
    written: Arc<Mutex<BTreeSet<String>>>,
) {
    let client = client(&endpoints, Duration::from_secs(5));
    for number in 0u64.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let key = format!("k{number}");
        let request = PutRequest { key: key.clone().into(), ..PutRequest::default() };
        match client.send(request).await {
            Ok(_) => drop(written.lock().expect("no writer panics").insert(key)),
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

async fn keys(endpoint: &str) -> BTreeSet<String> {
    let all = RangeRequest {
        key: b"k".to_vec().into(),
        range_end: b"l".to_vec().into(),
        keys_only: true,
        ..RangeRequest::default()
    };
    let found = client(&[endpoint.to_owned()], TIMEOUT).send(all).await;
    let found = found.expect("read keys").kvs;
    found.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect()
}

/// Returns the number of the first segment of a node's log, and the size in bytes of the floor file
/// that records it.
fn log_start(cluster: &Cluster, node: &str) -> (u64, usize) {
    let file = std::fs::read(cluster.dir.join(node).join("member/snap/db/wal-0.floor"))
        .unwrap_or_default();
    let number = file.get(66..74).map(|bytes| bytes.try_into().expect("eight bytes"));
    (number.map_or(0, u64::from_le_bytes), file.len())
}

/// Regression test: the floor file kept a vote for every shard that had ever existed. After about
/// 20,000 shards it was too large to write, and all nodes crashed on every start.
#[test]
#[ignore = "long"]
fn log_start_file_drops_the_votes_of_deleted_shards() {
    let small = ["--with", "segment-bytes=65536", "--with", "checkpoint-bytes=65536"];
    let cluster = Cluster::up_with("forgets", 3, &small);
    let nodes = ["n1", "n2", "n3"];
    let value = "v".repeat(30_000);
    for name in ["one", "two", "three"] {
        at(&cluster, &["keyspace", "create", name, "--shards", "30"]).ok();
        at(&cluster, &["keyspace", "remove", name]).ok();
    }
    let newest = |node: &&str| {
        let files = std::fs::read_dir(data_dir::files_in(&cluster.dir.join(node)))
            .expect("a data directory");
        let name =
            |file: std::io::Result<std::fs::DirEntry>| file.ok()?.file_name().into_string().ok();
        let digits =
            |name: String| Some(name.strip_prefix("wal-0-")?.strip_suffix(".seg")?.to_owned());
        let number = |name: String| u64::from_str_radix(&digits(name)?, 16).ok();
        files.filter_map(name).filter_map(number).max().expect("a log")
    };
    let newest = nodes.iter().map(newest).max().expect("three nodes");
    wait_until("the logs are truncated past the shard assignments", || {
        at(&cluster, &["put", "key", &value]).ok();
        nodes.iter().all(|node| {
            let (first, bytes) = log_start(&cluster, node);
            first > newest && bytes < 1000
        })
    });
}

/// Regression test: a shard that no member reported on was treated as empty.
#[test]
fn a_keyspace_that_may_have_keys_is_deleted_only_by_force() {
    let cluster = Cluster::up("rm-unknown", 3);
    at(&cluster, &["keyspace", "create", "orders", "--shards", "1", "--replicas", "1"]).ok();
    let holder = holders(&cluster).pop_first().expect("a member holds the shard");
    cluster.dev(&["kill", &holder]).ok();
    let removal = at(&cluster, &["keyspace", "remove", "orders"]);
    assert!(removal.err.contains("orders may contain keys"), "{removal:?}");
    at(&cluster, &["keyspace", "remove", "orders", "--yes"]).ok();
}

/// Regression test: the client blocked on a linearizable read of the keyspace list.
#[test]
fn shard_takes_writes_while_the_voters_have_no_quorum() {
    let cluster = Cluster::up("shards-no-voters", 3);
    let at = |name: &str, words: &[&str]| {
        let endpoint = cluster.node(name).endpoint;
        crate::harness::run(&[&["--endpoints", &endpoint], words].concat()).ok()
    };
    at("n1", &["keyspace", "create", "orders", "--shards", "1", "--replicas", "1"]);
    at("n1", &["--keyspace", "orders", "put", "key", "before"]);
    let shards = at("n1", &["shard", "list", "orders"]);
    let names = ["n1", "n2", "n3"];
    let holder = names.into_iter().find(|name| shards.contains(name)).unwrap();
    at(holder, &["--keyspace", "orders", "get", "key"]);
    for name in names.into_iter().filter(|name| *name != holder) {
        cluster.dev(&["kill", name]).ok();
    }
    at(holder, &["--keyspace", "orders", "put", "key", "after"]);
}
