//! Tests that real processes give the same guarantees with Multi-Paxos and Zab as with Raft, and
//! that a data directory keeps its protocol.

use crate::harness::{Cluster, directory, listing, run, send, text, wait_until};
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
    let output = run(&["ctl", "endpoint", "status", "--protocol", "--endpoints", &endpoints]).ok();
    let last = |line: &str| line.rsplit(", ").next() == Some(protocol);
    assert!(output.lines().count() == 3 && output.lines().all(last), "{output}");
    let leader = cluster.leader();
    send(leader.pid.expect("leader is running"), Signal::KILL);
    wait_until("writes are accepted again", || put("without"));
    assert_ne!(cluster.leader().name, leader.name, "the leader should have changed");
    cluster.dev(&["start", &leader.name]).ok();
    let all = |endpoint: &str| {
        let output = run(&["get", "", "--from-key", "--keys-only", "--endpoints", endpoint]);
        let keys = output.out.lines().filter(|line| !line.is_empty()).map(ToString::to_string);
        keys.collect::<Vec<_>>()
    };
    wait_until("the killed node has caught up", || all(&leader.endpoint).len() == 2);
    let words = ["ctl", "move-leader", &leader.name, "--endpoints", &endpoints];
    wait_until("the node becomes leader again", || run(&words).code == Some(0));
    cluster.dev(&["stop"]).ok();

    let output = cluster.dev(&["-d"]).ok();
    assert!(output.contains(&format!("3 members · {protocol}")), "{output}");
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
        output.err.contains(&format!("created for {protocol}"))
            && output.err.contains("--protocol"),
        "{output:?}"
    );
}

/// Using majority quorums on such a directory could lose entries that were committed by a smaller
/// quorum.
#[test]
fn a_directory_with_flexible_quorums_is_rejected_unchanged() {
    let data = directory("flexible-quorums").join("data");
    let files = data.join("member/snap/db");
    std::fs::create_dir_all(&files).unwrap();
    // Release 0.2.0 wrote this file for `--protocol paxos --quorums 3/2`.
    let identity = include_bytes!("../../../../tests/golden/flexible-quorums/node.id");
    std::fs::write(files.join("node.id"), identity).unwrap();
    std::fs::write(files.join(".lock"), "").unwrap();
    let before = listing(&files);

    let mut words = vec!["server", "--name", "a", "--data-dir", text(&data)];
    words.extend(["--listen-peer-urls", "http://127.0.0.1:0"]);
    words.extend(["--listen-client-urls", "http://127.0.0.1:0"]);
    let output = run(&words);
    assert!(output.code != Some(0) && output.err.contains("trimaran snapshot save"), "{output:?}");
    assert_eq!(listing(&files), before);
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
