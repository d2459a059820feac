//! Tests a store that is several times larger than the memory of its nodes.

use crate::harness::{Cluster, TIMEOUT, process_status, run, text, wait_until};
use bytes::Bytes;
use client::Client;
use client::wire::{PutRequest, RangeRequest};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Runtime;

const KEYS: u64 = 2_000;
const VALUE_BYTES: usize = 200_000;

fn key(number: u64) -> Bytes {
    format!("large/{number:05}").into()
}

fn value(number: u64) -> Bytes {
    format!("{number:010}").repeat(VALUE_BYTES / 10).into()
}

fn client(endpoint: &str) -> Client {
    Client::builder([endpoint]).timeout(TIMEOUT).build().expect("the endpoint is valid")
}

/// Writes these keys until `is_over` is set.
fn write(endpoint: &str, numbers: impl Iterator<Item = u64>, is_over: &AtomicBool) {
    Runtime::new().expect("a runtime").block_on(async {
        let client = client(endpoint);
        for number in numbers.take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let put = PutRequest { key: key(number), value: value(number), ..Default::default() };
            client.send(put).await.expect("send txn");
        }
    });
}

/// Asserts that the node's local replica has all keys, reading them page by page.
fn assert_has_all(endpoint: &str) {
    Runtime::new().expect("a runtime").block_on(async {
        let client = client(endpoint).plain();
        for first in (0..KEYS).step_by(200) {
            let page = RangeRequest {
                key: key(first),
                range_end: key(first + 200),
                serializable: true,
                ..Default::default()
            };
            let pairs = client.send(page).await.expect("read range").kvs;
            assert!(
                pairs.into_iter().map(|it| it.value).eq((first..first + 200).map(value)),
                "from {first}"
            );
        }
    });
}

fn metric(cluster: &Cluster, node: &str, name: &str) -> Option<u64> {
    let page = crate::harness::http::page(&cluster.node(node).endpoint, "/metrics");
    page.lines().find_map(|it| it.strip_prefix(name)?.trim().parse().ok())
}

fn peak_bytes(cluster: &Cluster, name: &str) -> u64 {
    process_status(cluster.node(name).pid.expect("node is running"), "VmHWM")
        .expect("read process status")
        << 10
}

#[test]
#[ignore = "long"]
fn a_store_larger_than_memory_is_served_restarted_backed_up_and_copied() {
    let flags = ["checkpoint-bytes=4000000", "segment-bytes=8388608", "cache-bytes=2000000"];
    let cluster =
        Cluster::up_with("larger-than-memory", 1, &flags.map(|it| ["--with", it]).concat());
    let first = cluster.node("n1").endpoint;
    let empty = peak_bytes(&cluster, "n1");
    let assert_is_small = |name| {
        let grown = peak_bytes(&cluster, name).saturating_sub(empty);
        println!("{name} has grown by {} MiB", grown >> 20);
        assert!(grown < KEYS * VALUE_BYTES as u64 / 3, "{name} has grown by {grown} bytes");
    };
    let is_over = AtomicBool::new(false);
    write(&first, 0..KEYS, &is_over);
    assert_is_small("n1");

    cluster.dev(&["kill", "n1"]).ok();
    cluster.dev(&["start", "n1"]).ok();
    assert_has_all(&first);
    let backup = cluster.dir.join("backup");
    for format in ["trimaran", "etcd"] {
        run(&["--endpoints", &first, "snapshot", "save", text(&backup), "--format", format]).ok();
        assert!(std::fs::metadata(&backup).expect("stat file").len() > KEYS * VALUE_BYTES as u64);
    }
    assert_is_small("n1");

    std::thread::scope(|scope| {
        scope.spawn(|| write(&first, 0..KEYS / 4, &is_over));
        cluster.dev(&["join"]).ok();
        wait_until("the node has the values", || {
            metric(&cluster, "n2", "trimaran_value_stored_bytes") >= Some(KEYS * VALUE_BYTES as u64)
        });
        is_over.store(true, Ordering::Relaxed);
    });
    assert_has_all(&cluster.node("n2").endpoint);
    assert!(
        metric(&cluster, "n2", "trimaran_value_reads_total") > Some(KEYS / 2),
        "the node should serve the values locally"
    );
    assert_is_small("n2");
}
