//! Tests that a full keyspace is reported, and that the fix suggested by `doctor` works.

use crate::dashboard::view_when;
use crate::harness::proxy::proxy;
use crate::harness::{Cluster, Output, consul, run, wait_until, zookeeper};
use std::time::Duration;

const QUOTA_FLAG: [&str; 2] = ["--with", "quota-backend-bytes=2000000"];

/// Twice as many values as fit in the quota.
const VALUES_MAX: usize = 40;
const VALUE_BYTES: usize = 100_000;

const TIMEOUT: Duration = Duration::from_secs(60);

fn at(endpoint: &str, words: &[&str]) -> Output {
    let timeouts = ["--dial-timeout", "60s", "--command-timeout", "60s"];
    run(&[&["--endpoints", endpoint], &timeouts[..], words].concat())
}

/// Calls `write` until it is rejected, and returns the number of values stored.
fn fill(mut write: impl FnMut(&str, &str) -> bool) -> usize {
    let value = "x".repeat(VALUE_BYTES);
    (0..VALUES_MAX).find(|number| !write(&format!("k{number}"), &value)).expect("the quota holds")
}

/// Returns the line of `doctor` output that contains `text`.
fn hint(endpoint: &str, text: &str) -> String {
    let output = at(endpoint, &["doctor"]);
    let line = output.out.lines().find(|line| line.contains(text));
    line.unwrap_or_else(|| panic!("{output:?}")).to_owned()
}

/// Runs the commands in a suggested fix.
fn perform(endpoint: &str, hint: &str) {
    for command in hint.split("trimaran ").skip(1) {
        let words = command.split(';').next().unwrap().split_whitespace();
        at(endpoint, &words.collect::<Vec<_>>()).ok();
    }
}

fn assert_reported(endpoint: &str, keyspace: &str) {
    let listed = at(endpoint, &["--keyspace", keyspace, "ctl", "alarm", "list"]).ok();
    assert!(listed.contains("alarm:NOSPACE"), "{listed}");
    let problem = format!("{keyspace}: writes that need more space are rejected");
    wait_until("status shows the problem", || at(endpoint, &["status"]).out.contains(&problem));
    let address = endpoint.trim_start_matches("http://");
    view_when(address, "the dashboard shows the problem", |view| {
        view.to_string().contains(&problem)
    });
    let listed = at(endpoint, &["ctl", "alarm", "list"]);
    assert!(listed.err.contains(&format!("keyspace {keyspace} has an alarm")), "{listed:?}");
}

#[test]
fn full_zookeeper_and_consul_keyspaces_are_reported_and_accept_writes_after_the_fix() {
    let cluster = Cluster::up_with("quota-apis", 1, &QUOTA_FLAG);
    let endpoint = &cluster.endpoints()[0];
    let mut client = zookeeper::Client::connect(cluster.ports("zookeeper")[0], 0, None);
    let port = cluster.ports("consul")[0];
    let mut create = |key: &str, value: &str| client.create(&format!("/{key}"), value, 0).is_ok();
    let mut put = |key: &str, value: &str| {
        consul::call(port, &format!("PUT /v1/kv/{key}"), value, TIMEOUT).unwrap().status == 200
    };
    type Write<'a> = &'a mut dyn FnMut(&str, &str) -> bool;
    let apis: [(&str, Write<'_>); 2] = [("zookeeper", &mut create), ("consul", &mut put)];
    for (keyspace, write) in apis {
        fill(&mut *write);
        assert_reported(endpoint, keyspace);
        let metrics = consul::send(endpoint, "GET /metrics", "", TIMEOUT);
        let metrics = std::io::read_to_string(metrics.unwrap()).unwrap();
        assert!(
            metrics.contains(&format!("trimaran_keyspace_alarms{{keyspace=\"{keyspace}\"}} 1"))
        );
        let health =
            std::io::read_to_string(consul::send(endpoint, "GET /health", "", TIMEOUT).unwrap());
        assert!(
            health.unwrap().contains(r#""health":"true""#),
            "etcd clients should still be served"
        );
        let event = format!("shard 0 of {keyspace} is rejecting writes");
        wait_until("the event is recorded", || at(endpoint, &["events"]).out.contains(&event));
        at(endpoint, &["--keyspace", keyspace, "ctl", "alarm", "disarm"]).ok();

        perform(endpoint, &hint(endpoint, &format!("keyspace set {keyspace}")));
        assert!(write("after", &"x".repeat(VALUE_BYTES)), "{keyspace}");
        wait_until("the cluster is healthy", || {
            at(endpoint, &["status"]).out.starts_with("healthy")
        });
    }
}

/// Regression test: idempotent writes, which the proxy uses, bypassed the quota check. Also, the
/// alarm of a shard could not be disarmed.
#[test]
#[ignore = "long"]
fn full_etcd_keyspaces_accept_proxied_writes_after_the_fix() {
    let cluster = Cluster::up_with("quota-etcd", 1, &QUOTA_FLAG);
    let endpoint = &cluster.endpoints()[0];
    let (_proxy, proxied) = proxy(&[format!("--endpoints={endpoint}")]);
    for (keyspace, shards) in [("one", "1"), ("two", "2")] {
        at(endpoint, &["keyspace", "create", keyspace, "--shards", shards, "--quota", "1000000"])
            .ok();
        assert!(at(endpoint, &["keyspace", "show", keyspace]).ok().contains(" 1.0 MB "));
        let call = |words: &[&str]| at(&proxied, &[&["--keyspace", keyspace], words].concat());
        let put = |key: &str, value: &str| call(&["put", key, value]).code == Some(0);
        let stored = fill(put);
        assert!(stored <= 10, "{stored}");
        assert!(call(&["ctl", "alarm", "list"]).ok().contains("alarm:NOSPACE"));
        assert_reported(endpoint, keyspace);

        let deletion = match shards {
            "1" => "delete keys, or",
            _ => "delete keys (use `del --each-shard` for ranges), or",
        };
        assert!(hint(endpoint, &format!("keyspace set {keyspace}")).contains(deletion));
        (0..stored).for_each(|number| drop(call(&["del", &format!("k{number}")]).ok()));
        call(&["ctl", "alarm", "disarm"]).ok();
        wait_until("writes succeed", || put("after", "v"));

        fill(put);
        perform(endpoint, &hint(endpoint, &format!("keyspace set {keyspace}")));
        assert!(put("after", &"x".repeat(VALUE_BYTES)), "{keyspace}");
    }
}

#[test]
fn node_at_its_memory_limit_rejects_growth_until_keys_are_deleted() {
    let cluster = Cluster::up_with("quota-memory", 1, &["--with", "memory-limit=8000000"]);
    let endpoint = &cluster.endpoints()[0];
    let put = |key: &str, value: &str| at(endpoint, &["put", key, value]).code == Some(0);
    // Use large keys, because large values would be stored on disk.
    fill(|key, value| put(&format!("{key}{value}"), ""));
    assert!(at(endpoint, &["ctl", "alarm", "list"]).ok().contains("alarm:NOSPACE"));
    hint(endpoint, "n1 has reached its memory limit");
    hint(endpoint, "delete keys, or restart n1 with more memory");
    at(endpoint, &["del", "--prefix", "k"]).ok();
    wait_until("writes succeed", || put("after", "v"));
    wait_until("the alarm has cleared", || at(endpoint, &["ctl", "alarm", "list"]).ok().is_empty());
}
