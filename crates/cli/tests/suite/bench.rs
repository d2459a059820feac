//! Tests `bench` against a real cluster. The assertions do not depend on the machine's speed.

use crate::harness::{Cluster, run};
use serde_json::Value;
use std::net::{Ipv4Addr, TcpListener};

#[test]
#[ignore = "long"]
fn bench_counts_its_puts_and_gets() {
    let cluster = Cluster::up("bench", 3);
    let endpoints = cluster.endpoints().join(",");
    let common = ["--endpoints", &endpoints, "--seconds", "1", "--keys", "100", "-w", "json"];
    for words in [&["bench", "put"][..], &["bench", "get"], &["bench", "get", "--serializable"]] {
        let output = run(&[words, &common].concat()).ok();
        let seen: Value = serde_json::from_str(&output).expect("a line of JSON");
        assert!(
            seen["operations"].as_u64() > Some(0) && seen["errors"] == 0,
            "{words:?}: {output}"
        );
    }
    let output = run(&[&["bench", "put", "--rate", "123"], &common[..]].concat()).ok();
    let seen: Value = serde_json::from_str(&output).expect("a line of JSON");
    // Late operations are still sent, so the count does not depend on the machine's speed.
    assert_eq!(seen["operations"], 123, "{output}");

    let spread = ["bench", "get", "--rate=90", "--policy=round-robin", "--consistency=bounded=1m"];
    let output = run(&[&spread, &common[..]].concat()).ok();
    let seen: Value = serde_json::from_str(&output).expect("a line of JSON");
    let shares = ["n1", "n2", "n3"].map(|node| seen["nodes"][node].as_u64().unwrap_or_default());
    // The initial writes that populate the keys are not counted.
    assert!(shares.iter().sum::<u64>() == 90 && !shares.contains(&0), "{output}");
    assert_eq!(
        seen["levels"].as_object().map(|levels| levels.values().filter_map(Value::as_u64).sum()),
        Some(90),
        "{output}"
    );
}

#[test]
fn bench_exits_with_code_2_if_no_endpoint_is_reachable() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let address = listener.local_addr().expect("local address").to_string();
    drop(listener);
    let output = run(&["bench", "put", "--endpoints", &address]);
    assert_eq!(output.code, Some(2), "{output:?}");
}
