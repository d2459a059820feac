//! Tests the output of `status` as a cluster loses nodes one at a time and then recovers.

use crate::harness::http::page;
use crate::harness::{
    Cluster, Output, Running, command, directory, port, ports, run, send, text, wait_until,
};
use rustix::process::Signal;
use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;

/// Runs `status` with long timeouts, so that a slow machine does not make members look
/// unresponsive.
fn status(cluster: &Cluster, words: &[&str]) -> Output {
    let endpoints = cluster.endpoints().join(",");
    let long_timeout = ["--dial-timeout", "60s", "--command-timeout", "60s", "status"];
    let mut command = command();
    command.args(["--endpoints", &endpoints]).args(long_timeout).args(words);
    command.output().expect("run command").into()
}

#[test]
#[ignore = "long"]
fn status_headline_reports_the_remaining_fault_tolerance() {
    let cluster = Cluster::up("status", 3);
    let output = status(&cluster, &["--wait"]).ok();
    assert!(output.starts_with("healthy: can tolerate 1 member failure\n"), "{output}");
    let leader = cluster.leader().name;
    let row = output.lines().find(|line| line.starts_with(&leader)).expect("the leader's row");
    let row: Vec<&str> = row.split_whitespace().collect();
    assert_eq!(
        row[2..7],
        ["voter", "up", "active", "1", "1"],
        "the node should lead `default`: {output}"
    );
    let others: Vec<_> = cluster.ps().into_iter().filter(|node| node.name != leader).collect();

    cluster.dev(&["kill", &others[0].name]).ok();
    let output = status(&cluster, &[]).ok();
    assert!(output.starts_with("degraded: cannot tolerate another member failure\n"), "{output}");
    assert!(output.contains(&format!("  {} is down\n", others[0].name)), "{output}");

    send(others[1].pid.expect("node is running"), Signal::KILL);
    wait_until("two nodes exit", || cluster.pids().len() == 1);
    let output = status(&cluster, &["-w", "json"]);
    assert_eq!(output.code, Some(5), "{output:?}");
    // The last member cannot distinguish this from a network partition.
    assert!(output.out.starts_with("{\"state\":\"unknown\",\"spare\":0,"), "{output:?}");
    assert!(output.out.contains(&format!("{leader} is cut off from")), "{output:?}");

    others.iter().for_each(|node| drop(cluster.dev(&["start", &node.name]).ok()));
    let output = status(&cluster, &["--wait"]).ok();
    assert!(output.starts_with("healthy: can tolerate 1 member failure\n"), "{output}");
}

/// Regression test: no member has published its client URLs yet, so all three were reported as
/// unresponsive.
#[test]
fn before_the_first_election_only_the_absent_member_is_reported() {
    let home = directory("status-early");
    let [c1, c2, p1, p2, p3] = ports().map(|port| format!("http://127.0.0.1:{port}"));
    let all = format!("n1={p1},n2={p2},n3={p3}");
    let _running = [("n1", &c1, &p1), ("n2", &c2, &p2)].map(|(name, client, peer)| {
        let mut server = command();
        server.args(["server", "--name", name, "--data-dir", text(&home.join(name))]);
        server.args(["--listen-client-urls", client, "--listen-peer-urls", peer]);
        server.args(["--initial-cluster", &all]).stderr(Stdio::null());
        Running::start(server)
    });
    let endpoints = format!("{c1},{c2}");
    wait_until("only n3 is missing", || {
        let output = run(&["--endpoints", &endpoints, "status"]).out;
        output.contains("n3 has no known client URL")
            && output.contains("n1, n2: etcdserver: no leader")
    });
}

/// A three-member cluster in which the command can only reach n1.
struct Firewalled {
    home: PathBuf,
    endpoint: String,
    servers: Vec<Running>,
}

impl Firewalled {
    /// Starts the cluster. Nothing listens on the client URLs that the `hidden` members advertise.
    fn start(name: &str, hidden: &[&str]) -> Self {
        let home = directory(name);
        std::fs::create_dir_all(&home).expect("create directory");
        let url = |port| format!("http://127.0.0.1:{port}");
        let [c1, c2, c3, p1, p2, p3] = ports().map(url);
        let all = format!("n1={p1},n2={p2},n3={p3}");
        let mut servers = Vec::new();
        for [name, client, peer] in [["n1", &c1, &p1], ["n2", &c2, &p2], ["n3", &c3, &p3]] {
            let advertised = if hidden.contains(&name) { url(port()) } else { client.to_owned() };
            let log = File::create(home.join(format!("{name}.log"))).expect("create file");
            let mut server = command();
            server.args(["server", "--name", name, "--data-dir", text(&home.join(name))]);
            server.args(["--listen-client-urls", client, "--listen-peer-urls", peer]);
            server.args(["--advertise-client-urls", &advertised, "--initial-cluster", &all]);
            server.stderr(log);
            servers.push(Running::start(server));
        }
        let cluster = Self { home, endpoint: c1, servers };
        wait_until("all members publish their client URLs", || {
            cluster.call(&["ctl", "member", "list"]).out.matches("http://").count() == 6
        });
        cluster
    }

    fn call(&self, words: &[&str]) -> Output {
        run(&[&["--endpoints", &self.endpoint, "--dial-timeout", "60s"], words].concat())
    }

    /// Repeats a command until it prints `expected`, and asserts that it never reports anything as
    /// lost.
    fn never_alarms(&self, words: &[&str], expected: &str) {
        wait_until(&format!("{words:?} prints {expected:?}"), || {
            let Output { out, err, .. } = self.call(words);
            let output = out + &err;
            for alarm in ["no quorum", "recover quorum", "member remove", "LOST"] {
                assert!(!output.contains(alarm), "{output}");
            }
            output.contains(expected)
        });
    }
}

/// Regression test: a healthy cluster was reported as having no quorum, and `doctor` suggested
/// `recover quorum`.
#[test]
#[ignore = "long"]
fn members_that_only_the_command_cannot_reach_are_not_reported_as_down() {
    // In the second case, no member advertises the endpoint, as with a tunnel.
    for hidden in [&["n2", "n3"][..], &["n1", "n2", "n3"]] {
        let cluster = Firewalled::start("status-firewall", hidden);
        // No reachable member can report on the connection between n2 and n3.
        cluster.never_alarms(&["status"], "degraded: fault tolerance is unknown\n");
        for verb in ["status", "doctor"] {
            cluster.never_alarms(&[verb], "n3 cannot be queried, but other members can reach it");
        }
    }
}

/// Regression test: `recover shards` offered to recreate such shards empty and to remove their
/// members.
#[test]
#[ignore = "long"]
fn shards_on_members_that_the_command_cannot_reach_are_unknown_and_not_lost() {
    let cluster = Firewalled::start("status-firewall-shards", &["n2", "n3"]);
    // After creating the keyspace, the command keeps waiting for reports from the members that hold
    // it.
    let mut create = command();
    create.args(["--endpoints", &cluster.endpoint, "keyspace", "create", "orders"]);
    create.args(["--shards", "3", "--replicas", "1"]);
    let creating = Running::start(create);
    wait_until("the keyspace exists", || {
        cluster.call(&["keyspace", "list"]).out.contains("orders")
    });
    drop(creating);
    cluster
        .never_alarms(&["recover", "shards", "orders", "--dry-run"], "other members can reach it");
    cluster.never_alarms(&["status"], "orders: it is unknown whether a quorum is reachable");
    cluster.never_alarms(&["doctor"], "cannot determine whether there is a quorum for");
}

/// Regression test: nothing reported which voters were missing. In a later version, `status`
/// declared the whole cluster down based on a single member's report.
#[test]
#[ignore = "long"]
fn an_isolated_member_lists_its_unreachable_peers_and_does_not_declare_the_cluster_down() {
    let mut cluster = Firewalled::start("status-awaited", &["n2", "n3"]);
    cluster.servers.truncate(1);
    wait_until("n1 has no leader", || cluster.call(&["status"]).out.contains("n1: etcdserver"));
    wait_until("the log names the members for both groups", || {
        let log = std::fs::read_to_string(cluster.home.join("n1.log")).expect("read log");
        let lines = log.lines().filter(|line| line.contains("waiting for voters"));
        lines.filter(|line| line.contains("n2") && line.contains("n3")).count() >= 2
    });
    cluster.never_alarms(&["status"], "unknown: n1 is cut off, so");
    cluster.never_alarms(&["doctor", "--command-timeout", "1s"], "n1 is cut off from n2, n3");
}

/// Regression test: `status` evaluated shards against their target members instead of their current
/// ones, and suggested discarding data.
#[test]
#[ignore = "long"]
fn status_never_reports_no_quorum_while_members_join() {
    let cluster = Cluster::up("status-grows", 3);
    let endpoints = cluster.endpoints().join(",");
    let create = ["--endpoints", &endpoints, "keyspace", "create", "orders", "--shards", "12"];
    run(&create).ok();
    status(&cluster, &["--wait"]).ok();
    std::thread::scope(|scope| {
        let joins = scope.spawn(|| (0..2).for_each(|_| drop(cluster.dev(&["join"]).ok())));
        // Poll until both members have joined and received their shards.
        let mut moves = true;
        while !joins.is_finished() || moves {
            let output = run(&["--endpoints", &endpoints, "status"]);
            assert!(!output.out.starts_with("no quorum"), "{output:?}");
            assert!(!output.out.contains("trimaran recover"), "{output:?}");
            let orders = output.out.lines().find(|line| line.starts_with("orders"));
            moves = orders.and_then(|row| row.split_whitespace().nth(4)) != Some("0");
        }
    });
    let output = status(&cluster, &["--wait"]).ok();
    assert!(output.starts_with("healthy: can tolerate 1 member failure\n"), "{output}");
}

/// Regression test: logs and metrics showed member IDs in decimal, but lists showed them in
/// hexadecimal, so no single search found both.
#[test]
fn member_id_has_the_same_format_in_member_list_logs_and_metrics() {
    let cluster = Cluster::up("one-id", 3);
    let endpoints = cluster.endpoints();
    let listed = run(&["--endpoints", &endpoints[0], "ctl", "member", "list"]).ok();
    let ids: Vec<&str> = listed.lines().filter_map(|line| line.split(',').next()).collect();
    let names = listed.lines().filter_map(|line| line.split(", ").nth(2));
    let numbers = page(&endpoints[0], "/metrics");
    for (id, name) in ids.iter().zip(names) {
        let log = std::fs::read_to_string(cluster.dir.join(format!("{name}.log")));
        assert!(log.expect("read log").contains(id), "{id} of {name}");
        assert!(name == "n1" || numbers.contains(&format!("To=\"{id}\"")), "{id}: {numbers}");
    }
    assert_eq!(ids.len(), 3, "{listed}");
}

/// Regression test: no command explained why the cluster could not tolerate a failure, or why it
/// had no majority with two of three members running.
#[test]
#[ignore = "long"]
fn wiped_member_is_reported_as_non_voting() {
    let cluster = Cluster::up("status-wiped", 3);
    status(&cluster, &["--wait"]).ok();
    let at = cluster.node("n1").endpoint;
    let wiped = cluster.node("n3").pid.expect("node is running");
    let words = std::fs::read_to_string(format!("/proc/{wiped}/cmdline")).expect("read file");
    for name in ["n2", "n3"] {
        send(cluster.node(name).pid.expect("node is running"), Signal::KILL);
    }
    wait_until("two nodes exit", || cluster.pids().len() == 1);
    std::fs::remove_dir_all(cluster.dir.join("n3")).expect("remove directory");
    // Start the server directly, because `dev start` would wait for a leader.
    let mut server = command();
    server.args(words.split_terminator('\0').skip(1)).stderr(Stdio::null());
    let _server = Running::start(server);
    wait_until("status reports the problem", || {
        let output = run(&["--endpoints", &at, "status"]).out;
        output.starts_with("no quorum") && output.contains("n3: this member has no vote")
    });
    let output = run(&["--endpoints", &at, "--dial-timeout", "10s", "doctor"]).out;
    assert!(output.contains("n3: this member has no vote"), "{output}");
}

/// Regression test: each cluster was reported separately, and the new one was reported as healthy.
#[test]
#[ignore = "long"]
fn old_majority_is_reported_as_a_second_cluster_after_unsafe_recover() {
    let cluster = Cluster::up("status-split", 3);
    status(&cluster, &["--wait"]).ok();
    let old = cluster.node("n1").endpoint;
    let new = cluster.node("n3").endpoint;
    let members = run(&["--endpoints", &old, "ctl", "member", "list"]).ok();
    let peer =
        members.lines().find(|line| line.contains(", n3, ")).and_then(|it| it.split(", ").nth(3));
    let peer = peer.expect("peer URL");
    send(cluster.node("n3").pid.expect("node is running"), Signal::KILL);
    wait_until("the node exits", || cluster.pids().len() == 2);
    let left = cluster.dir.join("n3");
    let data = directory("status-split-new");
    let into = ["--into", text(&data), "--name", "n3", "--initial-advertise-peer-urls", peer];
    let recovered = run(&[&["recover", "quorum", text(&left)][..], &into].concat());
    assert!(recovered.code == Some(0) && recovered.err.contains("second cluster"), "{recovered:?}");
    let mut server = command();
    server.args(["server", "--data-dir", text(&data), "--listen-peer-urls", peer]);
    server.args(["--listen-client-urls", &format!("http://{new}")]).stderr(Stdio::null());
    let _server = Running::start(server);
    let both = format!("{new},{old}");
    for (at, said) in
        [(&old, "2 different clusters"), (&both, "2 different clusters"), (&new, "another cluster")]
    {
        for verb in ["status", "doctor"] {
            wait_until(&format!("{verb} at {at} reports the problem"), || {
                run(&["--endpoints", at, verb]).out.contains(said)
            });
        }
    }
    let output = run(&["--endpoints", &both, "--dial-timeout", "60s", "status"]);
    assert!(output.code == Some(5) && output.out.starts_with("split: "), "{output:?}");
}

/// Regression test: `status` showed a leaderless single-member cluster, without noting that the
/// cluster may have grown since.
#[test]
#[ignore = "long"]
fn status_from_a_diverged_sole_voter_is_marked_incomplete() {
    let cluster = Cluster::up("status-diverged", 1);
    let at = cluster.node("n1").endpoint;
    let pid = cluster.node("n1").pid.expect("node is running");
    let words = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).expect("read file");
    cluster.dev(&["stop"]).ok();
    // A node writes this file when a quorum contradicts its log.
    std::fs::write(cluster.dir.join("n1/member/snap/db/node.diverged"), "entry 7 differs")
        .expect("write file");
    let mut server = command();
    server.args(words.split_terminator('\0').skip(1)).stderr(Stdio::null());
    let _server = Running::start(server);
    for name in ["status", "doctor"] {
        let mut output = String::new();
        wait_until("the command reports the member", || {
            output = run(&["--endpoints", &at, "--command-timeout", "2s", name]).out;
            output.contains("n1: this member has stopped serving")
        });
        println!("{output}");
        let incomplete =
            "may be incomplete: the member list comes from n1, which has stopped serving";
        assert!(
            output.contains(incomplete) && output.contains("--endpoints set to another"),
            "{output}"
        );
    }
}
