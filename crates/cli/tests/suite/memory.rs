//! Tests the memory usage of a server.

use crate::harness::{
    Cluster, Running, TIMEOUT, command, consul, process_status, run, send, wait_until, zookeeper,
};
use base::memory::MemoryShares;
use client::Client;
use client::wire::request_op::Request as Op;
use client::wire::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use rustix::process::Signal;
use serde_json::json;
use std::time::Duration;
use tokio::runtime::Runtime;

/// Reads a field of `/proc/PID/status`, in KiB.
fn kibibytes(pid: i32, field: &str) -> u64 {
    process_status(pid, field).expect("read process status")
}

/// Regression test: startup read each log segment into memory in full, which took at least 64 MiB
/// even for an empty store. Under a memory limit, a stopped server could not start again.
#[test]
fn restart_peak_memory_stays_near_steady_state_memory() {
    let cluster = Cluster::up("memory", 1);
    let node = cluster.ps().remove(0);
    let put = || {
        let words = ["--endpoints", &node.endpoint, "put", "k", "v"];
        command().args(words).output().expect("run command").status.success()
    };
    assert!(put());
    let running = kibibytes(node.pid.expect("node is running"), "VmRSS");
    send(node.pid.expect("node is running"), Signal::KILL);
    wait_until("the node exits", || cluster.node(&node.name).pid.is_none());
    cluster.dev(&["start", &node.name]).ok();
    wait_until("the server accepts requests", put);
    let most = kibibytes(cluster.node(&node.name).pid.expect("node is running"), "VmHWM");
    assert!(most < running + (32 << 10), "{most} KiB, up from {running}");
}

fn txn(ops: impl IntoIterator<Item = Op>) -> TxnRequest {
    let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
    TxnRequest { success, ..Default::default() }
}

/// Regression test: 20 x 20 x 20 nested ranges over 1,000 keys used more than a gigabyte on every
/// node, and did so again on each restart.
#[test]
#[ignore = "long"]
fn nested_range_transaction_uses_bounded_memory() {
    let cluster = Cluster::up("costly-txn", 3);
    let nodes = cluster.ps();
    let put = |key: String| Op::RequestPut(PutRequest { key: key.into(), ..Default::default() });
    let range = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let many = |op, count| Op::RequestTxn(txn(vec![op; count]));
    let peak = |at: usize| kibibytes(nodes[at].pid.expect("node is running"), "VmHWM") >> 10;
    Runtime::new().expect("a runtime").block_on(async {
        // Use a long timeout. A timed-out attempt would be retried on another node, which would
        // then also build the response.
        let connect = |at: usize| Client::builder([&nodes[at].endpoint]).timeout(TIMEOUT).build();
        let clients = [0, 1, 2].map(|at| connect(at).expect("the endpoint is valid"));
        for hundred in 0..10 {
            let puts = (0..100).map(|at| put(format!("k{hundred}{at:02}")));
            clients[0].send(txn(puts)).await.expect("send txn");
        }
        let before = [0, 1, 2].map(peak);
        let ranges = Op::RequestRange(range.clone());
        let cubed = many(many(many(ranges.clone(), 20), 20), 20);
        let rejected = clients[0].send(txn([put("k-mark".into()), cubed])).await;
        let rejected = rejected.expect_err("txn reads too much").to_string();
        assert!(rejected.contains("reads too much data"), "{rejected}");

        // A transaction within the limit gets a full response, which only the receiving node
        // builds.
        let fits = txn([many(many(ranges, 20), 10), put("other".into())]);
        assert!(
            prost::Message::encoded_len(
                &clients[0].send(fits).await.expect("request within limit")
            ) > 2 << 20
        );
        for (at, client) in clients.iter().enumerate().skip(1) {
            assert_eq!(client.send(range.clone()).await.expect("read range").count, 1000);
            assert!(peak(at) < before[at] + 16, "{} MiB, up from {}", peak(at), before[at]);
        }

        let RangeRequest { key, range_end, .. } = range;
        let delete = DeleteRangeRequest { key, range_end, prev_kv: true };
        assert_eq!(clients[1].send(delete).await.expect("delete keys").prev_kvs.len(), 1000);
    });
}

/// Regression test: the member kept its old state in memory while building the fetched one, and ran
/// out of memory on every start.
#[test]
#[ignore = "long"]
fn lagging_member_frees_its_old_state_before_installing_a_checkpoint() {
    const KEYS: u64 = 1000;
    const VALUE_KIB: u64 = 56;
    let small_log = [
        "--with",
        "checkpoint-bytes=4000000",
        "--with",
        "segment-bytes=8388608",
        "--election-timeout",
        "2000",
    ];
    let cluster = Cluster::up_with("memory-returns", 3, &small_log);
    let nodes = cluster.endpoints();
    let pids = cluster.pids();
    let words = |pid| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).expect("read file");
    let words: Vec<String> = pids.iter().map(words).collect();
    let start = |at: usize| {
        let mut server = command();
        server.args(words[at].split_terminator('\0').skip(1)).stderr(std::process::Stdio::null());
        Running::start(server)
    };
    let query = |words: &[&str]| {
        run(&[&["--endpoints", &nodes[0], "--command-timeout", "60s"], words].concat())
    };
    let revision = |at: usize| {
        let json = run(&["--endpoints", &nodes[at], "ctl", "endpoint", "status", "-w", "json"]).out;
        json.split_once("\"revision\":")?.1.split([',', '}']).next()?.parse::<u64>().ok()
    };
    // `bench get` first writes every key once.
    let keys = KEYS.to_string();
    let bytes = (VALUE_KIB << 10).to_string();
    let load = ["--keys", &keys, "--val-size", &bytes, "--clients", "4", "--seconds", "1"];
    let fill = || query(&[&["bench", "get", "--rate", "1"][..], &load].concat()).ok();
    fill();
    wait_until("the node has the data", || revision(2) > Some(KEYS));
    send(pids[2], Signal::KILL);
    wait_until("the data is deleted", || query(&["del", "--prefix", "bench/"]).code == Some(0));
    query(&["put", "k", "v"]).ok();
    query(&["ctl", "compaction", &revision(0).expect("a revision").to_string()]).ok();
    fill();
    // After a restart, the other members no longer have the log entries that the lagging member
    // needs.
    cluster.dev(&["stop"]).ok();

    let returning = start(2);
    wait_until("the node loads its old data", || revision(2).is_some());
    std::fs::write(format!("/proc/{}/clear_refs", returning.pid()), "5")
        .expect("the peak is reset");
    let before = kibibytes(returning.pid(), "VmRSS");
    let _others = [start(0), start(1)];
    wait_until("the node has the new data", || revision(2) > Some(2 * KEYS));
    let most = kibibytes(returning.pid(), "VmHWM");
    println!("peak: {most} KiB; with the old data: {before} KiB");
    assert!(
        most < before + KEYS * VALUE_KIB / 2,
        "peak: {most} KiB; with the old data: {before} KiB"
    );
}

/// Regression test: the documented memory requirement was 1.5 times the quota, but a restart also
/// loads the log since the latest checkpoint.
#[test]
#[ignore = "long"]
fn restart_at_full_quota_stays_within_the_documented_memory() {
    const KEYS: u64 = 2000;
    const VALUE_BYTES: u64 = 56 << 10;
    const QUOTA: u64 = KEYS * VALUE_BYTES / 100 * 115;
    // The only checkpoint begins just before the last key is written.
    let checkpoint = format!("checkpoint-bytes={}", (KEYS - 20) * VALUE_BYTES);
    let flags = ["--with", &checkpoint, "--with", &format!("quota-backend-bytes={QUOTA}")];
    let cluster = Cluster::up_with("memory-restart", 1, &flags);
    let node = cluster.node("n1");
    let empty = kibibytes(node.pid.expect("node is running"), "VmRSS") << 10;
    Runtime::new().expect("a runtime").block_on(async {
        let timeout = Duration::from_secs(60);
        let client = Client::builder([&node.endpoint])
            .timeout(timeout)
            .build()
            .expect("the endpoint is valid");
        let value = bytes::Bytes::from(vec![b'x'; VALUE_BYTES as usize]);
        for batch in (0..KEYS).chain(0..KEYS / 2).collect::<Vec<_>>().chunks(20) {
            let put = |key: &u64| {
                let key = key.to_string().into();
                let value = value.clone();
                Op::RequestPut(PutRequest { key, value, ..Default::default() })
            };
            let header =
                client.send(txn(batch.iter().map(put))).await.expect("request within limit").header;
            let revision = header.expect("a header").revision;
            client.send(CompactionRequest { revision, physical: true }).await.expect("compact");
        }
    });
    wait_until("the node writes a checkpoint", || {
        cluster.dir.join("n1/member/snap/db/state-1-a.manifest").exists()
    });
    cluster.dev(&["kill", "n1"]).ok();
    cluster.dev(&["start", "n1"]).ok();
    let peak = kibibytes(cluster.node("n1").pid.expect("node is running"), "VmHWM") << 10;
    println!("peak: {} MiB; when empty: {} MiB", peak >> 20, empty >> 20);
    // Compare only the growth, because the fixed overhead would hide the part that depends on the
    // quota.
    assert!(
        peak - empty < MemoryShares::limit_for(QUOTA) - MemoryShares::limit_for(0),
        "{peak} bytes, up from {empty}"
    );
}

fn peak_mebibytes(cluster: &Cluster) -> Vec<u64> {
    cluster.pids().into_iter().map(|pid| kibibytes(pid, "VmHWM") >> 10).collect()
}

/// Regression test: each response was encoded before it was charged to the budget, and was retained
/// while its connection was being closed. This used 1,250 MB.
#[test]
#[ignore = "long"]
fn unread_zookeeper_responses_stay_within_their_budget() {
    let cluster = Cluster::up("unread-replies", 1);
    let port = cluster.ports("zookeeper")[0];
    let mut clients: Vec<_> = (0..50).map(|_| zookeeper::Client::connect(port, 0, None)).collect();
    clients[0].set("/large", &"x".repeat(1_000_000)).expect("request within limit");
    let before = peak_mebibytes(&cluster)[0];
    let get_data = [vec![0, 0, 0, 4, 0, 0, 0, 0, 0], zookeeper::string("/large"), vec![0]].concat();
    let reads = [get_data.repeat(32), vec![0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0, 0]].concat();
    clients.iter_mut().for_each(|it| it.call_without_reading(22, &reads));
    let peak = peak_mebibytes(&cluster)[0];
    println!("{peak} MiB, up from {before}");
    // A single client address may use two thirds of the 512 MiB budget.
    assert!(peak < before + 400, "{peak} MiB, up from {before}");
    assert!(zookeeper::Client::connect(port, 0, None).get("/zookeeper").is_ok());
}

/// Regression test: a request was charged only for its frame size, but the `auth` ACL scheme
/// expanded it 30-fold, to 150 MB per connection.
#[test]
#[ignore = "long"]
fn queued_zookeeper_requests_are_charged_for_their_decoded_size() {
    use zookeeper::string;
    let cluster = Cluster::up("waiting-requests", 1);
    let port = cluster.ports("zookeeper")[0];
    let mut clients: Vec<_> = (0..4).map(|_| zookeeper::Client::connect(port, 0, None)).collect();
    clients[0].set("/large", &"x".repeat(1_000_000)).expect("request within limit");
    let before = peak_mebibytes(&cluster)[0];
    let acl = |permissions| [vec![0, 0, 0, permissions], string("auth"), string("")].concat();
    let acls = [vec![0, 0, 0, 8], (1..=8).flat_map(acl).collect()].concat();
    let header = vec![0, 0, 0, 1, 0, 0, 0, 0, 0];
    let create = [header, string("/a"), string(""), acls, vec![0; 4]].concat();
    let creates = [create.repeat(700), vec![0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0, 0]].concat();
    for client in &mut clients {
        for user in 0..15 {
            let secret = string([b'a' + user, 0xff]);
            client.call(100, &[&[0; 4], &string("digest"), &secret]).expect("add auth");
        }
        // The unread responses keep the client's later requests queued.
        client.send_repeatedly(4, &[string("/large"), vec![0]].concat(), 32);
        client.send_repeatedly(14, &creates, 200);
    }
    let peak = peak_mebibytes(&cluster)[0];
    assert!(peak < before + 150, "{peak} MiB, up from {before}");
}

/// Regression test: write responses were never subject to the budget, and an HTTP/1 connection that
/// stopped reading was never closed.
#[test]
#[ignore = "long"]
fn unread_consul_responses_stay_within_their_budget_and_are_dropped() {
    let cluster = Cluster::up("unread-results", 1);
    let port = cluster.ports("consul")[0];
    let status = |request, body| consul::call(port, request, body, TIMEOUT).map(|it| it.status);
    let value = "x".repeat(500_000);
    wait_until("the write succeeds", || status("PUT /v1/kv/large", &value) == Some(200));
    let op = |verb, key| json!({ "KV": { "Verb": verb, "Key": key } });
    let ops = json!([vec![op("get", "large"); 64], vec![op("set", "mark")]].concat()).to_string();
    let used = || {
        let page = crate::harness::http::page(&cluster.node("n1").endpoint, "/metrics");
        let is_output =
            |it: &&str| it.starts_with("trimaran_client_budget_used") && it.contains("output");
        let value = |line: &str| line.rsplit(' ').next()?.parse::<u64>().ok();
        page.lines().filter(is_output).filter_map(value).sum::<u64>()
    };
    let send = |_| {
        let socket = consul::send(&format!("127.0.0.1:{port}"), "PUT /v1/txn", &ops, TIMEOUT);
        let socket = socket.expect("connect");
        socket.peek(&mut [0]).expect("start of response");
        // A single client address may use two thirds of the budget.
        assert!(used() < 360 << 20, "{} bytes", used());
        socket
    };
    let _unread: Vec<_> = (0..12).map(send).collect();
    wait_until("memory is no longer scarce", || used() < 270 << 20);
}

/// Regression test: when responding to a member without a replica, the replica encoded the 128
/// checks separately for each of the 2,000 instances.
#[test]
#[ignore = "long"]
fn consul_catalog_is_read_through_every_member_within_bounded_memory() {
    let cluster = Cluster::up_with("crowded-catalog", 4, &["--with", "voters=3"]);
    let ports = cluster.ports("consul");
    let call = |port, request: &str, body: &str| {
        consul::call(port, request, body, TIMEOUT).expect("a response")
    };
    let put = |path: &str, body: serde_json::Value| {
        wait_until("the write succeeds", || {
            call(ports[0], &format!("PUT /v1/{path}"), &body.to_string()).status == 200
        });
    };
    let text = "x".repeat(4096);
    for id in 0..128 {
        let check =
            json!({ "CheckID": id.to_string(), "Name": "c", "Notes": text, "Output": text });
        put("catalog/register", json!({ "Node": "n", "Address": "n", "Check": check }));
    }
    let instance = |id: u32| json!({ "Service": { "Verb": "set", "Node": "n", "Service": { "ID": id.to_string(), "Service": "web" } } });
    for first in (0..2000).step_by(100) {
        put("txn", (first..first + 100).map(instance).collect());
    }
    let before = peak_mebibytes(&cluster);
    for port in ports.iter().copied() {
        let listed = call(port, "GET /v1/catalog/service/web", "").json();
        assert_eq!(listed.as_array().map(Vec::len), Some(2000));
        assert_eq!(call(port, "GET /v1/health/service/web", "").status, 413);
    }
    let peak = peak_mebibytes(&cluster);
    assert!(
        peak.iter().zip(&before).all(|(peak, before)| *peak < before + 64),
        "{peak:?} MiB, up from {before:?}"
    );
}
