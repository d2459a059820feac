//! Processes that speak another protocol than Raft keep the same promises, and a
//! data directory keeps its protocol.

use crate::harness::{Cluster, directory, run, send, text, wait_until};
use rustix::process::Signal;

#[test]
fn paxos_survives_leader_loss_and_a_full_restart() {
    survives_its_leader_and_a_restart_of_all("paxos");
}

#[test]
fn zab_survives_leader_loss_and_a_full_restart() {
    survives_its_leader_and_a_restart_of_all("zab");
}

fn survives_its_leader_and_a_restart_of_all(protocol: &str) {
    let cluster = Cluster::up_with(protocol, 3, &["--protocol", protocol]);
    let endpoints = cluster.endpoints().join(",");
    let put = |key: &str| {
        let output = run(&["put", key, "here", "--endpoints", &endpoints]);
        output.code == Some(0) && output.out == "OK\n"
    };
    assert!(put("before"));
    let output = run(&["endpoint", "status", "--protocol", "--endpoints", &endpoints]).ok();
    let last = |line: &str| line.rsplit(", ").next() == Some(protocol);
    assert!(output.lines().count() == 3 && output.lines().all(last), "{output}");
    let leader = cluster.leader();
    send(leader.pid.expect("the leader runs"), Signal::KILL);
    wait_until("writes are accepted again", || put("without"));
    assert_ne!(cluster.leader().name, leader.name, "another node leads");
    cluster.dev(&["start", &leader.name]).ok();
    let all = |endpoint: &str| {
        let output = run(&["get", "", "--from-key", "--keys-only", "--endpoints", endpoint]);
        let keys = output.out.lines().filter(|line| !line.is_empty()).map(ToString::to_string);
        keys.collect::<Vec<_>>()
    };
    wait_until("the killed node has caught up", || all(&leader.endpoint).len() == 2);
    let words = ["move-leader", &leader.name, "--endpoints", &endpoints];
    wait_until("it leads again", || run(&words).code == Some(0));
    cluster.dev(&["stop"]).ok();

    let output = cluster.dev(&["-d"]).ok();
    assert!(output.contains(&format!("3 nodes · {protocol}")), "{output}");
    assert!(put("again"));
    for endpoint in cluster.endpoints() {
        assert_eq!(all(&endpoint), ["again", "before", "without"]);
    }
    cluster.dev(&["stop"]).ok();

    let data = cluster.dir.join("n1");
    let data = data.to_str().expect("a name in UTF-8");
    let words = ["server", "--name", "n1", "--protocol", "raft", "--data-dir", data];
    let output = run(&words);
    assert_ne!(output.code, Some(0), "{output:?}");
    assert!(
        output.err.contains(&format!("made for {protocol}")) && output.err.contains("--protocol"),
        "{output:?}"
    );
}

/// Four of five elect, two commit: with three nodes lost at once the leader writes on.
#[test]
#[ignore = "long"]
fn flexible_quorum_commits_with_a_majority_down_if_the_leader_is_up() {
    let words = ["--protocol", "paxos", "--with", "quorums=4/2"];
    let cluster = Cluster::up_with("flexible", 5, &words);
    let leader = cluster.leader();
    let others: Vec<_> =
        cluster.ps().into_iter().filter(|node| node.name != leader.name).take(3).collect();
    for node in &others {
        send(node.pid.expect("it runs"), Signal::KILL);
    }
    let put = |key: &str| run(&["put", key, "here", "--endpoints", &leader.endpoint]);
    assert_eq!(put("two-are-enough").ok(), "OK\n");
    send(leader.pid.expect("the leader runs"), Signal::KILL);
    for name in others.iter().map(|node| node.name.as_str()).chain([leader.name.as_str()]) {
        cluster.dev(&["start", name]).ok();
    }
    wait_until("all serve again", || put("again").code == Some(0));
    let output =
        run(&["get", "two-are-enough", "--print-value-only", "--endpoints", &leader.endpoint]);
    assert_eq!(output.ok(), "here\n");
}

#[test]
fn invalid_quorums_are_rejected_before_the_node_is_initialized() {
    let data = directory("apart").join("data");
    let members = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";
    for (more, why) in [
        (&["--protocol", "paxos", "--quorums", "2/1"][..], "must be at least 4"),
        (&["--protocol", "paxos", "--quorums", "3/1"], "on one disk"),
        (&["--protocol", "paxos", "--votes", "d=2"], "\"d\" has a vote"),
        (&["--protocol", "zab", "--quorums", "1/3"], "other quorums need paxos"),
        (&["--quorums", "4"], "expected ELECT/COMMIT"),
    ] {
        let mut words = vec!["server", "--name", "a", "--initial-cluster", members];
        words.extend(["--initial-advertise-peer-urls", "http://127.0.0.1:1"]);
        words.extend(["--listen-peer-urls", "http://127.0.0.1:0"]);
        words.extend(["--listen-client-urls", "http://127.0.0.1:0"]);
        words.extend(["--data-dir", text(&data)]);
        words.extend(more);
        let output = run(&words);
        assert!(output.code != Some(0) && output.err.contains(why), "{more:?}: {output:?}");
        assert!(!data.join("member/snap/db/node.id").exists(), "{more:?}");
    }
}

#[test]
fn unknown_protocol_error_lists_the_valid_ones() {
    for words in
        [&["server", "--protocol", "pigeons"][..], &["sim", "run", "--protocol", "pigeons"]]
    {
        let output = run(words);
        assert_ne!(output.code, Some(0), "{output:?}");
        assert!(output.err.contains("expected one of raft, paxos, zab"), "{output:?}");
    }
}
