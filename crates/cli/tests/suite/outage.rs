//! Measures how long shards are unavailable after the loss of a node that leads a third of them,
//! and checks that brief pauses cause no reassignment.
//!
//! `TRIMARAN_SOAK_OUTAGE=30` repeats the measurement 30 times and prints the results.
//! `TRIMARAN_SOAK_STUTTER=10` pauses processes for 80 ms at a time for 10 minutes.

use crate::harness::{Cluster, Node, command, send, wait_until};
use client::Client;
use client::wire::PutRequest;
use placement::partition::shard;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const NAME: &str = "orders";
const SHARDS: usize = 12;
const STALL: Duration = Duration::from_millis(80);

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|it| it.parse().expect("a number"))
}

fn output(cluster: &Cluster, words: &[&str]) -> String {
    let running = cluster.ps().into_iter().filter(|node| node.state == "running");
    let endpoints: Vec<String> = running.map(|node| node.endpoint).collect();
    let mut command = command();
    command.args(["--endpoints", &endpoints.join(",")]).args(words);
    crate::harness::Output::from(command.output().expect("run command")).ok()
}

/// Starts three nodes that lead four shards each.
fn sharded(name: &str) -> Cluster {
    let cluster = Cluster::up(name, 3);
    output(&cluster, &["keyspace", "create", NAME, "--shards", "12"]);
    wait_until("each node leads a third of the shards", || leads_third(&cluster));
    cluster
}

fn leads_third(cluster: &Cluster) -> bool {
    let table = output(cluster, &["shard", "list", "-w", "json"]);
    let led = |node: &str| table.matches(&format!("\"leader\":\"{node}\"")).count();
    ["n1", "n2", "n3"].into_iter().all(|node| led(node) == SHARDS / 3)
}

/// Returns one key for each shard.
fn keys() -> Vec<String> {
    let of = |wanted| {
        let mut names = (0..).map(|number: u64| format!("k{number}"));
        names.find(|name| shard(name.as_bytes(), SHARDS) == wanted).expect("a key in the shard")
    };
    (0..SHARDS).map(of).collect()
}

/// Writes `key` until it succeeds, and returns the time from `since` to the acknowledgement.
async fn written(endpoints: Vec<String>, key: String, since: Instant) -> Duration {
    let timeout = Duration::from_secs(5);
    let client =
        Client::builder(&endpoints).timeout(timeout).build().expect("valid endpoints").plain();
    let client = client.in_keyspace(NAME).expect("a name");
    let put = PutRequest { key: key.into(), value: b"v".to_vec().into(), ..PutRequest::default() };
    while client.send(put.clone()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    since.elapsed()
}

/// Sends `signal` to a node and returns how long each shard was unavailable.
fn outage(runtime: &Runtime, cluster: &Cluster, victim: &Node, signal: Signal) -> Vec<Duration> {
    let others = cluster.ps().into_iter().filter(|node| node.name != victim.name);
    let endpoints: Vec<String> = others.map(|node| node.endpoint).collect();
    let since = Instant::now();
    send(victim.pid.expect("node is running"), signal);
    let tasks: Vec<_> = { keys().into_iter() }
        .map(|key| runtime.spawn(written(endpoints.clone(), key, since)))
        .collect();
    tasks.into_iter().map(|task| runtime.block_on(task).expect("put key")).collect()
}

fn tell(what: &str, mut took: Vec<Duration>) {
    took.sort_unstable();
    let at = |part: usize| took[(took.len() * part / 100).min(took.len() - 1)].as_millis();
    println!(
        "{what}: {} shards writable again after {} ms median, {} p99, {} max",
        took.len(),
        at(50),
        at(99),
        at(100)
    );
}

#[test]
#[ignore = "long"]
fn every_shard_recovers_when_its_leader_is_killed_or_paused() {
    let rounds = setting("TRIMARAN_SOAK_OUTAGE");
    let runtime = Runtime::new().expect("a runtime");
    let cluster = sharded("outage");
    for (signal, what) in [(Signal::KILL, "killed"), (Signal::STOP, "frozen")] {
        let mut took = Vec::new();
        for round in 0..rounds.unwrap_or(1) {
            let victim = cluster.node(["n1", "n2", "n3"][(round % 3) as usize]);
            took.extend(outage(&runtime, &cluster, &victim, signal));
            if signal == Signal::KILL {
                cluster.dev(&["start", &victim.name]).ok();
            } else {
                send(victim.pid.expect("node is running"), Signal::CONT);
            }
            wait_until("each node leads a third of the shards again", || leads_third(&cluster));
        }
        tell(what, took);
    }
}

/// Short pauses must never cause a shard to be reassigned. Whether they cause an election depends
/// on the machine, so only soak runs check that.
#[test]
#[ignore = "long"]
fn short_pauses_of_a_node_cause_no_shard_reassignment() {
    let minutes = setting("TRIMARAN_SOAK_STUTTER");
    let cluster = sharded("stutter");
    let told = |code| output(&cluster, &["events", "--code", code, "--limit", "0"]).lines().count();
    let before = (told("leader"), told("assigned"));
    let pids = cluster.pids();
    let mut stalls = 0;
    let until = Instant::now() + Duration::from_secs(60 * minutes.unwrap_or(0));
    while stalls < 4 * pids.len() || Instant::now() < until {
        for pid in &pids {
            send(*pid, Signal::STOP);
            std::thread::sleep(STALL);
            send(*pid, Signal::CONT);
            std::thread::sleep(STALL * 3);
            stalls += 1;
        }
    }
    let after = (told("leader"), told("assigned"));
    assert_eq!(after.1, before.1, "after {stalls} stalls");
    if minutes.is_some() {
        assert_eq!(after.0, before.0, "after {stalls} stalls");
    }
    let long = STALL.as_millis();
    let led = after.0 - before.0;
    println!("{stalls} stalls of {long} ms: no shards moved, {led} leader changes");
}
