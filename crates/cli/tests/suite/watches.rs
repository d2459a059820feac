//! Tests watches with real processes.

use crate::harness::{Cluster, TIMEOUT, run, send};
use client::wire::{CompactionRequest, PutRequest, RangeRequest, WatchCreateRequest};
use client::{Client, WatchStream};
use rustix::process::Signal;
use tokio::runtime::Runtime;

fn connect(endpoint: &str) -> Client {
    Client::new([endpoint]).expect("the endpoint is valid")
}

async fn put(client: &Client, key: &str) -> i64 {
    let put = PutRequest { key: key.to_owned().into(), value: "v".into(), ..Default::default() };
    client.send(put).await.expect("send txn").header.expect("a header").revision
}

/// Returns the revisions of the next `count` events.
async fn events(watch: &mut WatchStream, count: usize) -> Vec<i64> {
    let mut revisions = Vec::new();
    while revisions.len() < count {
        for event in watch.next().await.expect("the watch is not cancelled").events {
            assert!(event.prev_kv.is_some(), "{event:?}");
            revisions.extend(event.kv.map(|kv| kv.mod_revision));
        }
    }
    revisions
}

/// Regression test: a follower applied the puts and the compaction in the same turn, and cancelled
/// the watch without delivering its events.
#[test]
fn a_watch_at_a_paused_follower_survives_a_compaction() {
    let cluster = Cluster::up("watch-compaction", 3);
    let leader = cluster.leader();
    let follower = cluster.ps().into_iter().find(|it| it.name != leader.name).expect("a follower");
    let pid = follower.pid.expect("node is running");
    Runtime::new().expect("a runtime").block_on(async {
        let writer = connect(&leader.endpoint);
        let start_revision = put(&writer, "k").await + 1;
        let create = WatchCreateRequest {
            key: "k".into(),
            prev_kv: true,
            start_revision,
            ..Default::default()
        };
        let mut watch = connect(&follower.endpoint).plain().send_watch(create);
        assert!(watch.next().await.expect("create watch").created);
        for _ in 0..5 {
            send(pid, Signal::STOP);
            let written = [put(&writer, "k").await, put(&writer, "k").await];
            let compact = CompactionRequest { revision: written[1], physical: true };
            writer.send(compact).await.expect("compact");
            send(pid, Signal::CONT);
            assert_eq!(events(&mut watch, 2).await, written);
        }
    });
}

/// Regression test: such a watch terminated its whole stream, so a client with only this endpoint
/// received neither events nor an error.
#[test]
#[ignore = "long"]
fn member_without_the_shard_relays_watches_and_ranges_across_a_failover() {
    let cluster = Cluster::up("watch-relay", 4);
    let nodes = cluster.ps();
    let all = cluster.endpoints().join(",");
    let trimaran = |words: &[&str]| run(&[&["--endpoints", &all], words].concat()).ok();
    trimaran(&["keyspace", "create", "orders", "--shards", "1"]);
    let shards = trimaran(&["shard", "list", "orders", "-w", "json"]);
    let field = |name: &str| {
        let value =
            shards.split(&format!("\"{name}\":\"")).nth(1).and_then(|it| it.split('"').next());
        value.expect("the shard is listed").to_owned()
    };
    let relay = nodes
        .iter()
        .find(|it| !field("members").contains(&it.name))
        .expect("a node without a replica");
    let leader = cluster.node(&field("leader")).pid.expect("node is running");
    Runtime::new().expect("a runtime").block_on(async {
        let client = Client::builder([&relay.endpoint]).timeout(TIMEOUT).build();
        let client = client.and_then(|it| it.in_keyspace("orders")).expect("a client").plain();
        put(&client, "k").await;
        let create = WatchCreateRequest { key: "k".into(), prev_kv: true, ..Default::default() };
        let mut watch = client.send_watch(create);
        assert!(watch.next().await.expect("create watch").created);
        let mut written = vec![put(&client, "k").await];
        for at in 0..9 {
            let key = format!("large/{at}").into();
            let value = vec![at; 1 << 20].into();
            client.send(PutRequest { key, value, ..Default::default() }).await.expect("a put");
        }
        let key = "large/".into();
        let range_end = "large0".into();
        let range = client.send(RangeRequest { key, range_end, ..Default::default() }).await;
        assert_eq!(range.expect("read range").kvs.len(), 9);
        send(leader, Signal::STOP);
        // The read is forwarded to another replica, and returns once there is a new leader.
        let read = RangeRequest { key: "k".into(), ..Default::default() };
        client.send(read).await.expect("get key");
        written.push(put(&client, "k").await);
        let received = events(&mut watch, 2).await;
        send(leader, Signal::CONT);
        assert_eq!(received, written);
        trimaran(&["keyspace", "remove", "orders", "--yes"]);
        let end = watch.next().await.expect_err("the watch ends").to_string();
        assert!(end.contains("keyspace"), "{end}");
    });
}

/// Returns how often the low-priority threads of a process have been scheduled. It finds them by
/// name as well, since they cannot be any nicer than a test that already runs at nice 19.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn low_priority_context_switches(pid: i32) -> u64 {
    use crate::harness::process_status;
    use rustix::process::{Pid, getpriority_process};
    let nice = |thread| getpriority_process(Pid::from_raw(thread)).ok();
    let mut switches = 0;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).expect("the node runs") {
        let name = thread.expect("a thread").file_name();
        let thread = name.to_string_lossy().parse().expect("a thread ID");
        let name = std::fs::read_to_string(format!("/proc/{thread}/comm")).unwrap_or_default();
        if nice(thread) > nice(pid) || name == "low-priority\n" {
            for field in ["voluntary_ctxt_switches", "nonvoluntary_ctxt_switches"] {
                switches += process_status(thread, field).unwrap_or(0);
            }
        }
    }
    assert!(switches > 0, "found no low-priority thread");
    switches
}

/// Regression test: a connection moved to a low-priority thread when it opened a watch. All of its
/// calls were then slower, and its lease renewals could starve on a busy machine.
#[test]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn calls_on_a_connection_with_a_watch_do_not_depend_on_low_priority_threads() {
    use client::wire::{LeaseGrantRequest, LeaseKeepAliveRequest};
    const ROUNDS: u64 = 200;
    let cluster = Cluster::up("watch-priority", 1);
    let node = cluster.leader();
    let pid = node.pid.expect("node is running");
    Runtime::new().expect("a runtime").block_on(async {
        let client = connect(&node.endpoint).plain();
        let create = WatchCreateRequest { key: "k".into(), prev_kv: true, ..Default::default() };
        put(&client, "k").await;
        let mut watch = client.send_watch(create);
        assert!(watch.next().await.expect("create watch").created);
        let id = client.send(LeaseGrantRequest { ttl: 600, id: 0 }).await.expect("grant").id;

        let before = low_priority_context_switches(pid);
        for _ in 0..ROUNDS {
            let revision = put(&client, "k").await;
            assert_eq!(events(&mut watch, 1).await, [revision]);
            client.send(RangeRequest { key: "k".into(), ..Default::default() }).await.expect("get");
            client.send(LeaseKeepAliveRequest { id }).await.expect("renew the lease");
        }
        let switches = low_priority_context_switches(pid) - before;
        assert!(switches < ROUNDS / 10, "{switches} context switches");
    });
}

/// A deletion of many keys is a single batch of any size, so it must not be encoded by a thread that
/// also handles heartbeats. The small events around it must still arrive in order.
#[test]
fn a_large_event_is_encoded_on_a_converter_thread_and_stays_in_order() {
    let cluster = Cluster::up("watch-large", 1);
    let node = cluster.leader();
    Runtime::new().expect("a runtime").block_on(async {
        let client = connect(&node.endpoint).plain();
        let start_revision = put(&client, "k").await + 1;
        let create = WatchCreateRequest {
            key: "k".into(),
            prev_kv: true,
            start_revision,
            ..Default::default()
        };
        let mut watch = client.send_watch(create);
        assert!(watch.next().await.expect("create watch").created);
        let mut written = vec![put(&client, "k").await];
        let large =
            PutRequest { key: "k".into(), value: vec![0; 300_000].into(), ..Default::default() };
        written.push(client.send(large).await.expect("put").header.expect("a header").revision);
        written.extend([put(&client, "k").await, put(&client, "k").await]);
        assert_eq!(events(&mut watch, written.len()).await, written);
    });
    let metrics = crate::harness::http::page(&node.endpoint, "/metrics");
    let conversions = metrics.lines().find_map(|it| it.strip_prefix("trimaran_conversions_total "));
    assert!(conversions.is_some_and(|it| it != "0"), "{conversions:?}");
}
