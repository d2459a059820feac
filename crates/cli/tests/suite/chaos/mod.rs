//! Applies random faults and maintenance operations to a cluster under load.
//!
//! Nodes are killed, paused, restarted, drained, replaced and added. Meanwhile, clients read and
//! write a keyspace with twelve shards, the `default` keyspace, the ZooKeeper tree and the Consul
//! keys.
//!
//! The first phase only adds, drains and removes nodes gracefully, and no etcd API call may fail
//! during it. The ZooKeeper and Consul clients do not retry, so they see errors when their node
//! leaves.
//!
//! The nodes use encryption at rest. Set `TRIMARAN_SOAK_CHAOS=60` to run for 60 minutes with nine
//! nodes instead of five. `TRIMARAN_SOAK_SEED` selects the sequence of faults.

mod growth;
pub(crate) mod load;
pub(crate) mod stores;

use crate::encryption::KeyFile;
use crate::harness::{Cluster, Node, command, send, wait_until};
use load::{Load, Shared};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use stores::{NAME, Targets};

/// The number of faults in a short run. `ORDERLY` of them are graceful. In a long run, one sixth is
/// graceful.
const FAULTS: u64 = 8;
const ORDERLY: u64 = 3;
/// The number of initial members. Any further nodes join later.
const INITIAL_MEMBERS: usize = 5;

#[test]
#[ignore = "long"]
fn cluster_under_load_survives_maintenance_and_random_faults() {
    let minutes = std::env::var("TRIMARAN_SOAK_CHAOS").ok();
    let minutes = minutes.map(|it| it.parse::<u64>().expect("minutes"));
    let seed = std::env::var("TRIMARAN_SOAK_SEED").map_or(7, |it| it.parse().expect("a number"));
    let begun = Instant::now();
    let length = Duration::from_secs(60 * minutes.unwrap_or_default());
    let mut life = ChaosRun::begin(seed, if minutes.is_some() { 9 } else { INITIAL_MEMBERS });
    let load = Load::start(&life.shared);
    life.live(&load, ORDERLY, begun + length / 6);
    let failed = life.shared.unknown.each_ref().map(|it| it.load(Ordering::Relaxed));
    assert_eq!(failed[..2], [0, 0], "after {:?}", life.faults);
    println!("after {:?}:{}", life.faults, life.shared);
    life.shared.uses_short_timeouts.store(true, Ordering::Relaxed);
    life.live(&load, FAULTS, begun + length);
    load.finish();
}

/// A cluster and the faults applied to it so far.
struct ChaosRun {
    cluster: Cluster,
    /// The initial number of nodes. The cluster sometimes has one more.
    size: usize,
    shared: Arc<Shared>,
    dice: u64,
    faults: BTreeMap<&'static str, u64>,
}

impl ChaosRun {
    fn begin(seed: u64, size: usize) -> Self {
        let key = KeyFile::new("chaos").setting();
        let flags = ["--with", "replace-after=10s", "--with", &key];
        let cluster = Cluster::up_with("chaos", INITIAL_MEMBERS, &flags);
        for _ in INITIAL_MEMBERS..size {
            cluster.dev(&["join"]).ok();
        }
        let shared = Arc::new(Shared::default());
        let faults = BTreeMap::new();
        let life = Self { cluster, size, shared, dice: seed, faults };
        life.tell_clients();
        life.output(&["keyspace", "create", NAME, "--shards", "12"]);
        life
    }

    fn tell_clients(&self) {
        let [zookeeper, consul] = ["zookeeper", "consul"].map(|api| self.cluster.ports(api));
        *self.shared.targets.write().expect("lock poisoned") =
            Targets { etcd: self.cluster.endpoints(), zookeeper, consul, ..Targets::default() };
    }

    /// Runs a command against all nodes with a long timeout.
    fn output(&self, words: &[&str]) -> String {
        let endpoints = self.cluster.endpoints().join(",");
        let mut command = command();
        command.args(["--endpoints", &endpoints, "--command-timeout", "60s"]).args(words);
        crate::harness::Output::from(command.output().expect("run command")).ok()
    }

    /// Returns a random number from Knuth's generator. The seed determines the sequence of faults,
    /// but not their timing.
    fn roll(&mut self, sides: usize) -> usize {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.dice >> 33).unwrap_or_default() % sides
    }

    /// Injects faults until there have been at least `faults` of them and `until` has passed.
    fn live(&mut self, load: &Load, faults: u64, until: Instant) {
        self.shared.go_on();
        while self.faults.values().sum::<u64>() < faults || Instant::now() < until {
            self.disturb();
            self.shared.go_on();
            load.check();
        }
    }

    /// Applies one random fault to one node, and returns when the fault is over.
    fn disturb(&mut self) {
        let nodes = self.cluster.ps();
        let at = self.roll(nodes.len());
        let Some(Node { name, pid: Some(pid), .. }) = nodes.get(at) else { return };
        let pause = Duration::from_millis(500 + 100 * self.roll(30) as u64);
        let orderly = !self.shared.uses_short_timeouts.load(Ordering::Relaxed);
        // A killed process keeps its sockets and files until its last sync has returned.
        let end = |signal| {
            send(*pid, signal);
            wait_until("the node exits", || !crate::harness::lives(*pid));
        };
        let what = match if orderly { 4 + 2 * self.roll(2) } else { self.roll(7) } {
            0 | 1 => {
                end(Signal::KILL);
                std::thread::sleep(pause);
                self.cluster.dev(&["start", name]).ok();
                "killed"
            }
            2 => {
                send(*pid, Signal::STOP);
                std::thread::sleep(pause);
                send(*pid, Signal::CONT);
                "frozen"
            }
            3 => {
                end(Signal::TERM);
                self.cluster.dev(&["start", name]).ok();
                "restarted"
            }
            // Each of the initial nodes may hold a replica of the ZooKeeper and Consul keyspaces,
            // so a drain needs an extra node.
            4 if nodes.len() > self.size => {
                self.output(&["member", "maintenance", "--drain", name]);
                self.output(&["member", "activate", name]);
                "drained"
            }
            5 => {
                // Destroy the node's disk and replace the node with another machine.
                self.wait_until_whole();
                end(Signal::KILL);
                self.cluster.dev(&["leave", name]).ok();
                self.cluster.dev(&["join"]).ok();
                "replaced"
            }
            _ if nodes.len() <= self.size => {
                self.cluster.dev(&["join"]).ok();
                "added"
            }
            _ => {
                self.wait_until_whole();
                self.cluster.dev(&["leave", name]).ok();
                "removed"
            }
        };
        println!("{name} {what}");
        *self.faults.entry(what).or_default() += 1;
        self.tell_clients();
    }

    /// Waits until each shard has three replicas and a leader. Losing two disks before that could
    /// cost a shard its quorum.
    fn wait_until_whole(&self) {
        let whole = |line: &str| {
            let nodes = line.split_whitespace().filter(|word| word.starts_with('n')).count();
            nodes == 4 && !line.contains("(moving)")
        };
        let all = || self.output(&["shard", "list", NAME]);
        wait_until("all shards are fully replicated", || all().lines().skip(1).all(whole));
    }
}

/// Prints the counts, even if the test failed.
impl Drop for ChaosRun {
    fn drop(&mut self) {
        println!("after {:?}:{}", self.faults, self.shared);
    }
}
