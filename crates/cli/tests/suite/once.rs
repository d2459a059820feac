//! Tests that a write whose response is lost is retried on another node and applied exactly once,
//! and that a write that no node could start is reported as a definite failure.

use crate::harness::{Cluster, TIMEOUT, run, send, wait_until};
use client::Client;
use client::wire::{PutRequest, RangeRequest};
use rustix::process::Signal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};

/// The number of writes whose response is dropped. Half of them are sent to a follower.
const WRITES: usize = 24;

/// A TCP relay in front of a node. On request, it drops the next response and closes the
/// connection.
struct ResponseDropper {
    address: String,
    steals: Arc<AtomicBool>,
}

impl ResponseDropper {
    async fn before(node: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("local address").to_string();
        let steals = Arc::new(AtomicBool::new(false));
        let told = Arc::clone(&steals);
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(pass(caller, node.clone(), Arc::clone(&told)));
            }
        });
        Self { address, steals }
    }
}

async fn pass(caller: TcpStream, node: String, steals: Arc<AtomicBool>) {
    let Ok(node) = TcpStream::connect(node).await else { return };
    let (mut from_caller, mut to_caller) = caller.into_split();
    let (mut from_node, mut to_node) = node.into_split();
    let requests = copy(&mut from_caller, &mut to_node);
    let responses = async {
        let mut bytes = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from_node.read(&mut bytes).await {
            let response = bytes.get(..count).unwrap_or_default();
            let passes = !steals.swap(false, Ordering::SeqCst);
            if !passes || to_caller.write_all(response).await.is_err() {
                return;
            }
        }
    };
    tokio::select! { _ = requests => (), () = responses => () }
}

fn put(key: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: "v".into(), ..PutRequest::default() }
}

#[test]
#[ignore = "long"]
fn write_with_a_lost_response_is_applied_once() {
    let cluster = Cluster::up("once", 3);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let mut thieves = Vec::new();
        for endpoint in cluster.endpoints() {
            thieves.push(ResponseDropper::before(endpoint).await);
        }
        let mut last = 0;
        for number in 0..WRITES {
            let way: Vec<&ResponseDropper> = thieves.iter().cycle().skip(number).take(3).collect();
            let endpoints: Vec<&String> = way.iter().map(|thief| &thief.address).collect();
            let client =
                Client::builder(&endpoints).timeout(TIMEOUT).build().expect("valid endpoints");
            client.send(put("before")).await.expect("initial put");
            way[0].steals.store(true, Ordering::SeqCst);
            let response = client.send(put(&format!("once/{number}"))).await.expect("put key");
            assert!(!way[0].steals.load(Ordering::SeqCst), "a response should have been dropped");
            last = response.header.expect("response header").revision;
        }
        let all = RangeRequest {
            key: "once/".into(),
            range_end: "once0".into(),
            ..RangeRequest::default()
        };
        let client =
            Client::builder(cluster.endpoints()).timeout(TIMEOUT).build().expect("valid endpoints");
        let found = client.send(all).await.expect("put key");
        let versions: Vec<i64> = found.kvs.iter().map(|kv| kv.version).collect();
        assert_eq!(versions, [1; WRITES], "each key should be written once");
        // Each round writes twice, and there are no other writes.
        assert_eq!(last, 1 + 2 * WRITES as i64);
    });
}

/// Regression test: after several seconds, the write was reported as "may have happened", although
/// the node had never proposed it.
#[test]
#[ignore = "long"]
fn write_without_a_leader_fails_without_an_unknown_outcome() {
    let cluster = Cluster::up("leaderless", 3);
    let nodes = cluster.ps();
    for node in &nodes[1..] {
        send(node.pid.expect("node is running"), Signal::KILL);
    }
    let put = || run(&["--endpoints", &nodes[0].endpoint, "put", "a", "b"]);
    wait_until("writes are rejected", || put().err.contains("no leader"));
    let rejected = put();
    assert!(
        rejected.code != Some(0) && !rejected.err.contains("may have been applied"),
        "{rejected:?}"
    );
}
