//! Tests that `dev` starts real processes, injects faults, and cleans up afterwards.

use crate::harness::{
    Cluster, Running, TIMEOUT, command, consul, directory, lives, output, run, send, text,
    wait_until,
};
use rustix::process::Signal;
use std::net::TcpListener;
use std::process::Stdio;
use std::time::{Duration, Instant};

#[test]
#[ignore = "long"]
fn background_cluster_supports_kill_start_pause_resume_and_stop() {
    let cluster = Cluster::relayed("dev-background", 3, &[]);
    let all = cluster.pids();
    assert_eq!(all.len(), 3);

    let leader = cluster.leader().name;
    let output = cluster.dev(&["kill", &leader]).ok();
    assert!(
        output.starts_with(&format!("+0 ms     {leader} killed (SIGKILL); it was the leader\n")),
        "{output}"
    );
    assert!(output.contains("is the leader (term "), "{output}");
    assert!(output.contains("writes accepted again"), "{output}");
    assert_eq!(cluster.node(&leader).state, "down");

    let output = cluster.dev(&["start", &leader]).ok();
    assert!(output.contains(&format!("{leader} is ready")), "{output}");
    assert_eq!(cluster.node(&leader).state, "running");

    let leader = cluster.leader().name;
    let output = cluster.dev(&["pause", &leader]).ok();
    assert!(output.contains("writes accepted again"), "{output}");
    assert_eq!(cluster.node(&leader).state, "paused");
    cluster.dev(&["resume", &leader]).ok();
    assert_eq!(cluster.node(&leader).state, "running");

    let pids = cluster.pids();
    assert_eq!(cluster.dev(&["stop"]).ok(), "stopped 3 members; data is kept\n");
    assert!(pids.into_iter().chain(all).all(|pid| !lives(pid)), "something was left running");
}

/// Uses TLS, because the relay then cannot see which node opened a connection.
#[test]
#[ignore = "long"]
fn a_partitioned_node_serves_no_linearizable_read_until_the_partition_heals() {
    let cluster = Cluster::relayed("dev-partition", 3, &["--secure"]);
    let on = |node: &str, words: &[&str]| cluster.dev(&[&["on", node], words].concat());
    let cut = cluster.leader().name;
    let other = if cut == "n1" { "n2" } else { "n1" };
    on(&cut, &["put", "k", "old"]).ok();
    let log = || std::fs::read_to_string(cluster.dir.join(format!("{cut}.log"))).expect("a log");
    let closed = || log().matches("incoming peer connection closed").count();
    let closed_before = closed();
    let output = cluster.dev(&["partition", &cut]).ok();
    assert!(
        output.contains("is the leader (term ") && output.contains("accepted again"),
        "{output}"
    );
    on(other, &["put", "k", "new"]).ok();
    assert_ne!(on(&cut, &["get", "k", "--command-timeout", "500ms"]).code, Some(0));
    assert_eq!(closed(), closed_before, "a partition should not close connections");
    assert!(cluster.dev(&["list"]).ok().contains(&format!("network: partition {cut} / ")));
    assert!(cluster.dev(&["join"]).err.contains("`heal` first"));

    // The partition persists across a restart, even though the node opens new connections.
    let output = cluster.dev(&["kill", other]).ok();
    assert!(
        output.contains("1 of 3 members are connected, but a quorum requires 2; try `heal`"),
        "{output}"
    );
    cluster.dev(&["start", other]).ok();
    wait_until("the majority serves", || on(other, &["get", "k"]).out == "k\nnew\n");
    assert_ne!(on(&cut, &["get", "k", "--command-timeout", "500ms"]).code, Some(0));

    cluster.dev(&["heal"]).ok();
    wait_until("the node catches up", || on(&cut, &["get", "k"]).out == "k\nnew\n");
}

#[test]
fn slow_command_delays_client_and_peer_traffic() {
    let cluster = Cluster::relayed("dev-slow", 2, &["--election-timeout", "1000"]);
    let leader = cluster.leader().name;
    let follower = if leader == "n1" { "n2" } else { "n1" };
    cluster.dev(&["slow", follower, "300ms"]).ok();
    // Check only lower bounds, which hold regardless of the machine's speed.
    for words in [["on", follower, "get", "k", "--consistency=s"], ["on", &leader, "put", "k", "v"]]
    {
        let begun = Instant::now();
        cluster.dev(&words).ok();
        assert!(begun.elapsed() >= Duration::from_millis(300), "{words:?}");
    }
    cluster.dev(&["slow", follower, "60s"]).ok();
    let read = ["on", follower, "get", "k", "--consistency=s"];
    assert_ne!(cluster.dev(&[&read[..], &["--command-timeout=200ms"]].concat()).code, Some(0));
    cluster.dev(&["heal"]).ok();
    assert_eq!(cluster.dev(&read).ok(), "k\nv\n");
}

/// A two-node cluster needs both nodes for every quorum, including the first election.
#[test]
fn two_node_cluster_accepts_writes() {
    let cluster = Cluster::up("dev-two", 2);
    let endpoints = cluster.endpoints().join(",");
    assert_eq!(run(&["put", "k", "v", "--endpoints", &endpoints]).ok(), "OK\n");
    cluster.dev(&["stop"]).ok();
}

/// Regression test: the rejected protocol was saved, so every later start failed too.
#[test]
fn a_rejected_protocol_leaves_the_cluster_startable() {
    let cluster = Cluster::up_with("dev-protocol", 1, &["--protocol", "raft"]);
    cluster.dev(&["stop"]).ok();
    for flag in ["--protocol=zab", "--with=protocol=paxos"] {
        let rejected = cluster.dev(&["-d", flag]);
        assert!(rejected.err.contains("contains a cluster that uses raft"), "{rejected:?}");
    }
    assert!(cluster.dev(&["-d"]).ok().contains("raft"));
}

#[test]
fn kill_leader_kills_the_current_leader() {
    let cluster = Cluster::up("dev-kill-leader", 3);
    cluster.leader();
    let output = cluster.dev(&["kill", "leader"]).ok();
    assert!(output.contains("killed (SIGKILL); it was the leader"), "{output}");
    assert_eq!(cluster.pids().len(), 2);
}

#[test]
fn invalid_dev_commands_fail_with_an_explanation() {
    let cluster = Cluster::up("dev-refused", 1);
    for (words, part) in [
        (&["-d"][..], "is already running"),
        (&["remove"], "is still running"),
        (&["kill", "n9"], "the members are n1"),
        (&["start", "n1"], "is already running"),
        (&["resume", "n1"], "is not paused"),
        (&["slow", "n9", "5ms"], "the members are n1"),
        (&["slow", "n1", "5"], "is not a duration"),
        (&["slow", "n1", "2m"], "the maximum delay is 60s"),
        (&["slow", "n1", "5ms"], "without --direct"),
        (&["partition", "n1"], "two or more sides"),
        (&["on", "n1", "kill", "n1"], "a client command"),
    ] {
        let output = cluster.dev(words);
        assert_ne!(output.code, Some(0), "{words:?}");
        assert!(output.err.contains(part), "{words:?}: {output:?}");
    }
    let output = cluster.dev(&["kill", "n1"]).ok();
    assert!(
        output.contains(
            "writes are unavailable: 0 of 1 members are running, but a quorum requires 1"
        ),
        "{output}"
    );
    let output = cluster.dev(&["kill", "n1"]);
    assert!(output.err.contains("n1 is down"), "{output:?}");
    cluster.dev(&["start", "n1"]).ok();
    cluster.dev(&["stop"]).ok();
    let output = cluster.dev(&["-d", "-n", "3"]);
    assert!(output.err.contains("contains a cluster of 1 member"), "{output:?}");
}

#[test]
fn data_is_kept_between_runs_and_deleted_only_on_request() {
    let cluster = Cluster::up("dev-kept", 1);
    let endpoint = cluster.endpoints().remove(0);
    run(&["put", "kept", "yes", "--endpoints", &endpoint]).ok();
    cluster.dev(&["stop"]).ok();
    cluster.dev(&["-d"]).ok();
    let output = run(&["get", "kept", "--endpoints", &endpoint]).ok();
    assert_eq!(output, "kept\nyes\n");
    let port = cluster.ports("consul")[0];
    let added = consul::call(port, "PUT /v1/agent/service/register", r#"{"Name":"web"}"#, TIMEOUT);
    assert_eq!(added.map(|it| it.status), Some(200));
    cluster.dev(&["stop"]).ok();
    std::fs::write(cluster.dir.join("mine"), "not dev's").expect("a file");
    cluster.dev(&["remove"]).ok();
    let left: Vec<_> = std::fs::read_dir(&cluster.dir).expect("read directory").collect();
    assert_eq!(left.len(), 1, "only unrelated files should remain");
    assert!(cluster.dev(&["list"]).err.contains("there is no dev cluster"));
    std::fs::remove_dir_all(&cluster.dir).expect("remove directory");
}

#[test]
fn events_are_listed_without_a_majority() {
    let cluster = Cluster::up("dev-events-alone", 2);
    cluster.dev(&["kill", "n2"]).ok();
    assert!(run(&["--endpoints", &cluster.node("n1").endpoint, "events"]).ok().contains("n1"));
}

#[test]
fn writes_survive_killing_all_nodes() {
    let cluster = Cluster::up("dev-all-killed", 3);
    let endpoints = cluster.endpoints().join(",");
    for number in 0..20 {
        let key = format!("key{number:02}");
        run(&["put", &key, "kept", "--endpoints", &endpoints]).ok();
    }
    let pids = cluster.pids();
    pids.iter().for_each(|pid| send(*pid, Signal::KILL));
    wait_until("all nodes exit", || pids.iter().all(|pid| !lives(*pid)));
    cluster.dev(&["-d"]).ok();
    for endpoint in cluster.endpoints() {
        let words = ["get", "--prefix", "key", "--print-value-only", "--endpoints", &endpoint];
        assert_eq!(run(&words).ok(), "kept\n".repeat(20), "at {endpoint}");
    }
}

#[test]
fn dev_reports_a_port_in_use() {
    let holder = TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = holder.local_addr().expect("local address").port();
    let dir = directory("dev-taken");
    let ports = format!("{taken},1");
    let output = run(&["dev", "-d", "-n", "1", "--dir", text(&dir), "--ports", &ports]);
    assert_eq!(output.code, Some(1));
    let part = format!("port {taken}, which n1 needs for clients, is in use");
    assert!(output.err.contains(&part), "{output:?}");
}

/// Starts `trimaran dev` in the foreground, with stdin connected to a pipe.
fn foreground(name: &str) -> (Running, Cluster) {
    let cluster = Cluster { dir: directory(name) };
    let mut command = command();
    command.args(["dev", "--ports", "auto", "--dir", text(&cluster.dir)]);
    command.stdin(Stdio::piped());
    let mut dev = Running::start(command);
    let block = dev.until("For development only");
    assert!(block.len() <= 25, "the block can be read: {block:?}");
    assert!(block.iter().any(|line| line.contains("export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=")));
    (dev, cluster)
}

#[test]
fn foreground_dev_runs_commands_from_stdin_and_stops_nodes_at_eof() {
    let (mut dev, cluster) = foreground("dev-foreground");
    let pids = cluster.pids();
    for (line, response) in [
        ("put greeting 'hello world'", "OK"),
        ("get greeting", "hello world"),
        ("list", "n3"),
        ("kill n1", "writes accepted"),
        ("start n1", "n1 is ready"),
        ("slow n2 1ms", "delayed by 1 ms"),
        ("on n2 get greeting", "hello world"),
        ("heal", "healed"),
        ("del greeting", "1"),
        ("help", "recover, bench, ctl"),
    ] {
        dev.tell(line);
        dev.until(response);
    }
    let pids: Vec<i32> = pids.into_iter().chain(cluster.pids()).collect();
    drop(dev.child.stdin.take());
    assert_eq!(dev.line(), "stopped 3 members; data is kept");
    assert_eq!(dev.wait(), Some(0));
    assert!(pids.into_iter().all(|pid| !lives(pid)), "something was left running");
}

/// Regression test: two handlers listened for Ctrl-C. The running command ended first, and the
/// other handler then took the same signal as a request to stop the cluster.
#[test]
fn ctrl_c_ends_a_watch_but_not_the_cluster() {
    let (mut dev, _cluster) = foreground("dev-watch");
    dev.tell("put watched 1");
    dev.until("OK");
    for round in 0..10 {
        dev.tell("watch watched --rev 2");
        dev.until("PUT");
        send(dev.pid(), Signal::INT);
        dev.tell(&format!("put after-{round} 1"));
        dev.until("OK");
    }
    drop(dev.child.stdin.take());
    dev.until("stopped 3 members");
    assert_eq!(dev.wait(), Some(0));
}

#[test]
#[ignore = "long"]
fn signalling_foreground_dev_stops_every_node_including_paused_ones() {
    for signal in [Signal::TERM, Signal::INT] {
        let (mut dev, cluster) = foreground(&format!("dev-signal-{}", signal.as_raw()));
        let pids = cluster.pids();
        cluster.dev(&["pause", "n2"]).ok();
        send(dev.pid(), signal);
        assert_eq!(dev.wait(), Some(0));
        assert!(pids.into_iter().all(|pid| !lives(pid)), "something was left running");
    }
}

#[test]
#[ignore = "long"]
fn nodes_exit_when_foreground_dev_is_killed() {
    let (mut dev, cluster) = foreground("dev-killed");
    let leader = cluster.leader().name;
    cluster.dev(&["kill", &leader]).ok();
    // This node is started by a separate command, but must still exit with the foreground process.
    cluster.dev(&["start", &leader]).ok();
    let pids = cluster.pids();
    assert_eq!(pids.len(), 3);
    send(dev.pid(), Signal::KILL);
    dev.wait();
    // A new `dev` waits for the nodes of the previous one to exit.
    cluster.dev(&["-d"]).ok();
    wait_until("the nodes exit", || pids.iter().all(|pid| !lives(*pid)));
    assert_eq!(cluster.pids().len(), 3);
}

#[test]
fn dev_stop_also_stops_a_foreground_dev() {
    let (mut dev, cluster) = foreground("dev-stop");
    let pids = cluster.pids();
    assert_eq!(cluster.dev(&["stop"]).ok(), "stopped 3 members; data is kept\n");
    assert_eq!(dev.wait(), Some(0));
    assert!(pids.into_iter().all(|pid| !lives(pid)), "something was left running");
}

/// Regression test: while a real server on the default port was down, commands such as
/// `snapshot save` succeeded against the dev cluster instead.
#[test]
#[ignore = "long"]
fn client_commands_do_not_fall_back_to_a_cluster_on_other_ports() {
    // This is the default directory of `dev` if `home` is the state directory.
    let cluster = Cluster { dir: directory("dev-other-ports/trimaran/dev") };
    let home = cluster.dir.ancestors().nth(2).unwrap();
    let run_at_home = |words: &[&str]| {
        let mut command = command();
        command.env("XDG_STATE_HOME", home);
        output(command, words)
    };
    run_at_home(&["dev", "-d", "-n", "1", "--ports", "auto"]).ok();
    run(&["--endpoints", &cluster.endpoints()[0], "put", "origin", "dev-other-ports"]).ok();

    let read = run_at_home(&["get", "origin", "--dial-timeout=1s", "--command-timeout=1s"]);
    assert!(!read.out.contains("dev-other-ports"), "{read:?}");
}
