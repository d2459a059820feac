//! Grows a three-zone cluster under load, permanently loses a zone, waits for automatic recovery,
//! and shrinks the cluster to five nodes. The test only starts, kills and removes nodes.
//!
//! Set `TRIMARAN_SOAK_NODES=30` to grow the cluster to 30 nodes, seven of which vote.

use super::load::{Load, Shared};
use super::stores::{NAME, Targets};
use crate::harness::{self, Output, command, directory, ports, text, wait_until};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::process::Child;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const ZONES: [&str; 3] = ["a", "b", "c"];

/// A running server, which is killed when dropped.
struct Server {
    process: Child,
    endpoint: String,
    zookeeper: u16,
    consul: u16,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

struct Fleet {
    dir: PathBuf,
    voters: usize,
    /// The running servers, by number. The number modulo three is the zone.
    servers: BTreeMap<usize, Server>,
    shared: Arc<Shared>,
}

#[test]
#[ignore = "long"]
fn a_cluster_grows_loses_a_zone_repairs_itself_and_shrinks() {
    let count = std::env::var("TRIMARAN_SOAK_NODES").map_or(9, |it| it.parse().expect("a number"));
    let dir = directory("growth");
    let voters = if count > 9 { 7 } else { 3 };
    let begun = Instant::now();
    std::fs::create_dir_all(&dir).expect("a directory");
    let mut fleet = Fleet { dir, voters, servers: BTreeMap::new(), shared: Arc::default() };
    (0..3).for_each(|number| fleet.start(number));
    fleet.wait_until_whole();
    fleet.output(&["keyspace", "create", NAME, "--shards", &(count * 2).to_string()]).ok();
    let load = Load::start(&fleet.shared);
    let report = |fleet: &Fleet, what: &str| {
        fleet.shared.go_on();
        println!("{:.0?}: {what}{}", begun.elapsed(), fleet.shared);
    };

    (3..count).for_each(|number| fleet.start(number));
    fleet.wait_until_whole();
    report(&fleet, &format!("{count} nodes"));
    assert!(!fleet.output(&["doctor"]).out.contains("zone"));

    fleet.shared.uses_short_timeouts.store(true, Ordering::Relaxed);
    fleet.servers.retain(|number, _| number % 3 != 0);
    report(&fleet, "a zone is lost");
    fleet.wait_until_whole();
    report(&fleet, "repaired");
    let events = fleet.output(&["events", "--limit", "0"]).ok();
    for step in ["n3 has been down for", "removed n3,"] {
        assert!(events.contains(step), "{step}: {events}");
    }
    // Any of the members in that zone may have been its voter.
    let is_replacement = |line: &str| line.contains(" as a voter: ") && line.ends_with(" is down");
    assert!(events.lines().any(is_replacement), "{events}");
    assert!(fleet.output(&["doctor"]).out.contains("add members in another zone"));

    while fleet.servers.len() > 5 {
        let (number, mut server) = fleet.servers.pop_first().expect("a server");
        fleet.tell_clients();
        fleet.output(&["member", "remove", &format!("n{number}")]).ok();
        wait_until("the removed node exits", || {
            server.process.try_wait().expect("poll child").is_some()
        });
    }
    fleet.wait_until_whole();
    report(&fleet, "5 nodes");
    load.finish();
    fleet.servers.clear();
    std::fs::remove_dir_all(&fleet.dir).expect("remove directory");
}

impl Fleet {
    /// Starts a node. Every node except the first joins the first.
    fn start(&mut self, number: usize) {
        let name = format!("n{number}");
        let [client, peer, zookeeper, consul] = ports();
        let endpoint = format!("127.0.0.1:{client}");
        let mut server = command();
        server.args(["server", "--name", &name, "--data-dir", text(&self.dir.join(&name))]);
        server.args(["--listen-client-urls", &format!("http://{endpoint}")]);
        server.args(["--listen-peer-urls", &format!("http://127.0.0.1:{peer}")]);
        server.arg("--open");
        server.args(["--listen-zookeeper-urls", &format!("tcp://127.0.0.1:{zookeeper}")]);
        server.args(["--listen-consul-urls", &format!("http://127.0.0.1:{consul}")]);
        server.args(["--zone", ZONES[number % 3], "--voters", &self.voters.to_string()]);
        server.args([
            "--replace-after",
            "5s",
            "--remove-after",
            "5s",
            "--segment-bytes",
            "1048576",
        ]);
        server.args(self.servers.get(&0).iter().flat_map(|first| ["--join", &first.endpoint]));
        let log = File::create(self.dir.join(format!("{name}.log"))).expect("a log");
        server.stdout(log.try_clone().expect("the same log")).stderr(log);
        let process = server.spawn().expect("spawn process");
        self.servers.insert(number, Server { process, endpoint, zookeeper, consul });
    }

    fn tell_clients(&self) {
        let servers = || self.servers.values();
        *self.shared.targets.write().expect("lock poisoned") = Targets {
            etcd: servers().map(|it| it.endpoint.clone()).collect(),
            zookeeper: servers().map(|it| it.zookeeper).collect(),
            consul: servers().map(|it| it.consul).collect(),
            ..Targets::default()
        };
    }

    fn output(&self, words: &[&str]) -> Output {
        let endpoints: Vec<&str> = self.servers.values().map(|it| it.endpoint.as_str()).collect();
        let mut command = command();
        command.args(["--endpoints", &endpoints.join(","), "--command-timeout", "60s"]);
        harness::output(command, words)
    }

    /// Waits until the members are exactly the running nodes, the number of voters is at its
    /// maximum, and votes and shards are spread out.
    fn wait_until_whole(&self) {
        wait_until("the cluster recovers", || {
            std::thread::sleep(Duration::from_millis(300));
            self.has_its_members() && self.has_spread_shards()
        });
        self.tell_clients();
    }

    fn has_its_members(&self) -> bool {
        let listed = self.output(&["member", "list", "-w=json"]).out;
        let listed: serde_json::Value = serde_json::from_str(&listed).unwrap_or_default();
        let rows = listed["members"].as_array().cloned().unwrap_or_default();
        let zones: BTreeSet<Option<&str>> = rows.iter().map(|row| row["zone"].as_str()).collect();
        let voters = rows.iter().filter(|row| row["role"] == "voter");
        let votes = |zone| voters.clone().filter(|row| row["zone"].as_str() == zone).count();
        let votes: Vec<usize> = zones.iter().copied().map(votes).collect();
        // A voter also holds `default`.
        let holds = |row: &serde_json::Value| {
            row["shards"] != if row["role"] == "voter" { "1" } else { "0" }
        };
        let has_shards = rows.iter().any(holds);
        rows.len() == self.servers.len()
            && rows.iter().all(|row| {
                row["health"] == "up" && row["mode"] == "active" && holds(row) == has_shards
            })
            && votes.iter().sum::<usize>() == self.voters.min(rows.len())
            && votes.iter().all(|most| votes.iter().all(|least| *most <= least + 1))
    }

    fn has_spread_shards(&self) -> bool {
        let zones: BTreeSet<usize> = self.servers.keys().map(|number| number % 3).collect();
        let is_spread = |line: &str| {
            // The line lists the leader and the three replicas.
            let nodes: Vec<usize> = line
                .split_whitespace()
                .filter_map(|it| it.strip_prefix('n')?.parse().ok())
                .collect();
            nodes.len() == 4
                && !line.contains("(moving)")
                && nodes.iter().map(|it| it % 3).collect::<BTreeSet<_>>() == zones
        };
        let shards = self.output(&["shard", "list"]);
        shards.code == Some(0) && shards.out.lines().skip(1).all(is_spread)
    }
}
