//! Tests the `--consistency` and `--session-file` flags.

use crate::harness::{Cluster, Output, command, run, text};
use serde_json::Value;
use std::fs::{self, File};

fn at(endpoint: &str, words: &[&str]) -> Output {
    run(&[&["--endpoints", endpoint, "--command-timeout", "60s"], words].concat())
}

fn fails(output: &Output, code: i32, part: &str) {
    assert!(output.code == Some(code) && output.err.contains(part), "{output:?}");
}

#[test]
fn get_prints_the_served_consistency_level_and_rejects_invalid_ones() {
    let cluster = Cluster::up("levels", 1);
    let node = cluster.node("n1").endpoint;
    at(&node, &["put", "k", "v"]).ok();
    let get = |levels, format| at(&node, &["get", "k", "--consistency", levels, "-w", format]);
    for quiet in ["l", "s", "linearizable"] {
        let simple = get(quiet, "simple");
        assert_eq!((simple.out.as_str(), simple.err.as_str()), ("k\nv\n", ""));
        assert!(!get(quiet, "json").ok().contains("consistency"));
    }
    let simple = get("linearizable<1m,eventual", "simple");
    assert_eq!(simple.err, format!("served as linearizable by {node}, at most 0 ms old\n"));
    assert_eq!(simple.ok(), "k\nv\n");
    let json: Value = serde_json::from_str(&get("bounded=1h", "json").ok()).expect("JSON");
    assert!(json["consistency"] == "bounded=1h" && json["age_ms"].is_u64(), "{json}");
    assert!(get("eventual", "fields").ok().contains("\"Consistency\" : \"eventual\"\n"));
    fails(&get("strong", "simple"), 4, "use linearizable, session");
    fails(&get("eventual<1s,session", "simple"), 4, "strongest level first");

    let txn = |lines: &str, levels| {
        let input = cluster.dir.with_extension("txn");
        fs::write(&input, lines).expect("write file");
        let mut program = command();
        program.stdin(File::open(input).expect("open file"));
        crate::harness::output(
            program,
            &["--endpoints", &node, "ctl", "txn", "--consistency", levels],
        )
    };
    let read = txn("\nget k\n\n\n", "session");
    assert!(read.err.starts_with("served as session") && read.out.ends_with("k\nv\n"), "{read:?}");
    assert_eq!(txn("\nget k --consistency s\n\n\n", "l").err, "");
    fails(&txn("\nget k --consistency session\n\n\n", "l"), 128, "txn --consistency");
}

#[test]
#[ignore = "long"]
fn session_file_prevents_a_session_read_from_a_stale_node() {
    let cluster = Cluster::up("session-file", 3);
    let leader = cluster.leader();
    let followers: Vec<_> = cluster.ps().into_iter().filter(|it| it.name != leader.name).collect();
    let [stale, other] = &followers[..] else { panic!("{followers:?}") };
    let file = cluster.dir.with_extension("session");
    let _ = fs::remove_file(&file);
    let with_file = |endpoint, words: &[&str]| {
        at(endpoint, &[words, &["--session-file", text(&file)]].concat())
    };
    with_file(&leader.endpoint, &["put", "k", "old"]).ok();
    let own = with_file(&stale.endpoint, &["get", "k", "--consistency", "session"]);
    assert!(own.out == "k\nold\n" && own.err.starts_with("served as session"), "{own:?}");

    // The stale node misses a write, and restarts when no other node is running to catch it up.
    cluster.dev(&["kill", &stale.name]).ok();
    with_file(&leader.endpoint, &["put", "k", "new"]).ok();
    cluster.dev(&["kill", &other.name]).ok();
    cluster.dev(&["kill", &leader.name]).ok();
    cluster.dev(&["start", &stale.name]).ok();
    let list = ["get", "k", "--consistency", "session<50ms,eventual"];
    let weak = with_file(&stale.endpoint, &list);
    assert!(weak.err.starts_with("served as eventual") && !weak.out.contains("new"), "{weak:?}");
    let fresh = at(&stale.endpoint, &list);
    assert!(
        fresh.err.starts_with("served as session"),
        "a new session should not have to wait: {fresh:?}"
    );
    for level in ["session<50ms", "session"] {
        let only = ["get", "k", "--consistency", level, "--command-timeout", "4s"];
        fails(&with_file(&stale.endpoint, &only), 1, "try: raise the time limit");
    }

    fs::write(&file, "notes").expect("write file");
    fails(&with_file(&stale.endpoint, &["put", "k", "v"]), 3, "does not contain a session token");
    assert_eq!(fs::read_to_string(&file).expect("read file"), "notes");
}
