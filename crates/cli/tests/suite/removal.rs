//! Tests that removing members from a real cluster never reduces the number of replicas of a shard.

use crate::harness::{Cluster, Output, Running, command, send, wait_until};
use client::Client;
use client::own::ListKeyspacesRequest;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use tokio::runtime::Runtime;

const SHARDS: usize = 32;
const REPLICAS: usize = 3;

/// Runs a command against the given endpoints with a long timeout.
fn at(endpoints: &[String], words: &[&str]) -> Output {
    let mut command = command();
    command.args(["--endpoints", &endpoints.join(","), "--command-timeout", "60s"]).args(words);
    command.output().expect("run command").into()
}

fn sharded(name: &str, nodes: usize) -> (Cluster, Vec<String>) {
    let cluster = Cluster::up_with(name, nodes, &[]);
    let endpoints = cluster.endpoints();
    let shards = SHARDS.to_string();
    at(&endpoints, &["keyspace", "create", "orders", "--shards", &shards, "--replicas", "3"]).ok();
    (cluster, endpoints)
}

/// Returns the number of replicas of each shard, as reported by these nodes.
fn copies(runtime: &Runtime, endpoints: &[String]) -> BTreeMap<u64, usize> {
    let mut copies = BTreeMap::new();
    for endpoint in endpoints {
        let client = Client::new([endpoint]).expect("an endpoint");
        // A removed node has exited and does not respond.
        let held = runtime
            .block_on(
                client.send(ListKeyspacesRequest { serializable: false, lock_lifetimes: false }),
            )
            .map(|it| it.held)
            .unwrap_or_default();
        let shards = held.iter().filter(|held| held.group > 1);
        shards.for_each(|held| *copies.entry(held.group).or_default() += 1);
    }
    copies
}

#[test]
#[ignore = "long"]
fn removing_two_members_in_a_row_keeps_every_shard_fully_replicated() {
    let (cluster, endpoints) = sharded("removal", 5);
    let staying = &endpoints[..3];
    let over = AtomicBool::new(false);
    let looks = AtomicUsize::new(0);
    let gone = |name: &str| cluster.node(name).state == "removed";
    // Query the departing nodes first. Any replica that they have dropped already exists on another
    // node by the time it is queried.
    let order: Vec<String> = endpoints.iter().rev().cloned().collect();
    thread::scope(|scope| {
        let watching = scope.spawn(|| {
            let runtime = Runtime::new().expect("a runtime");
            let mut short = 0;
            while !over.load(Ordering::Relaxed) {
                let copies = copies(&runtime, &order);
                let whole = copies.len() == SHARDS && copies.values().all(|it| *it >= REPLICAS);
                short = if whole { 0 } else { short + 1 };
                // A shard may move between two nodes while they are being queried, but not three
                // times in a row.
                assert!(short < 3, "shards have lost copies: {copies:?}");
                looks.fetch_add(1, Ordering::Relaxed);
            }
        });
        for name in ["n4", "n5"] {
            let output = at(staying, &["member", "remove", name]).ok();
            assert!(output.contains(&format!("draining {name} before removing it")), "{output}");
            assert!(output.contains("removed from cluster"), "{output}");
        }
        // Replicas disappear when the removed process exits, which is later than the end of the
        // command.
        wait_until("the removed nodes exit", || gone("n4") && gone("n5"));
        let enough = looks.load(Ordering::Relaxed) + 5;
        let looked = || looks.load(Ordering::Relaxed) >= enough || watching.is_finished();
        wait_until("the shards are checked without the removed nodes", looked);
        over.store(true, Ordering::Relaxed);
        watching.join().expect("no shard has lost a copy");
    });
    // Three members are the minimum for three replicas.
    let output = at(staying, &["member", "remove", "n3"]);
    assert!(
        output.err.contains("too few members would remain") && output.out.is_empty(),
        "{output:?}"
    );
    // Removed members no longer count: two of three form a quorum, and a new member is the fourth.
    let output = cluster.dev(&["join"]).ok();
    assert!(output.contains("now has 4 members"), "{output}");
    let output = cluster.dev(&["leave", "n6"]).ok();
    assert!(output.contains("; 3 members remain"), "{output}");
    let output = cluster.dev(&["kill", "n2"]).ok();
    assert!(output.contains("writes accepted"), "{output}");
}

#[test]
#[ignore = "long"]
fn undrain_aborts_a_pending_drain_or_member_remove() {
    let (cluster, endpoints) = sharded("called-off", 4);
    // An unresponsive node is assigned no shards, so the shards on n4 cannot move.
    let n1 = cluster.node("n1").pid.expect("node is running");
    send(n1, Signal::STOP);
    let requested = &endpoints[1..3];
    for words in [&["member", "maintenance", "--drain", "n4"][..], &["member", "remove", "n4"]] {
        let mut draining = command();
        draining.args(["--endpoints", &requested.join(",")]).args(words);
        draining.stderr(std::process::Stdio::null());
        let mut draining = Running::start(draining);
        draining.until("remaining");
        at(requested, &["member", "activate", "n4"]).ok();
        assert_eq!(draining.wait(), Some(1), "{words:?}");
    }
    send(n1, Signal::CONT);
}

#[test]
#[ignore = "long"]
fn removal_of_an_unreachable_member_waits_for_new_replicas_when_possible() {
    let (cluster, endpoints) = sharded("dead", 4);
    let pid = cluster.node("n4").pid.expect("node is running");
    send(pid, Signal::KILL);
    crate::harness::wait_until("the process exits", || !crate::harness::lives(pid));
    let output = at(&endpoints[..3], &["member", "remove", "n4"]).ok();
    assert!(!output.contains("lost a replica"), "{output}");
    cluster.dev(&["kill", "n3"]).ok();
    let output = at(&endpoints[..2], &["member", "remove", "n3"]).ok();
    assert!(output.contains("n3 was unreachable and was removed without draining"), "{output}");
}
