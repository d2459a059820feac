//! Replaces every node of a cluster while clients are writing, and checks that the cluster stays
//! available and loses no acknowledged write.

use crate::harness::zookeeper;
use crate::harness::{Cluster, TIMEOUT, port, run, send, wait_until};
use client::Client;
use client::wire::{PutRequest, RangeRequest};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Runtime;

#[test]
#[ignore = "long"]
fn replacing_every_initial_member_loses_no_acknowledged_write() {
    let runtime = Runtime::new().expect("a runtime");
    let cluster = Cluster::up("members", 3);
    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(Mutex::new(BTreeSet::new()));
    let mut endpoints = cluster.endpoints();
    let mut writers = Vec::new();
    for (old, new) in [("n1", "n4"), ("n2", "n5"), ("n3", "n6")] {
        // Each writer only knows the nodes that existed when it started.
        writers.push(runtime.spawn(write(old, endpoints, stop.clone(), written.clone())));
        let count = || written.lock().expect("no writer panics").len();
        let enough = count() + 20;
        wait_until("clients write", || count() >= enough);
        let output = cluster.dev(&["join"]).ok();
        assert!(output.contains(&format!("{new} is ready at")), "{output}");
        if old == "n2" {
            // A permanently dead member is removed in the same way as a running one.
            send(cluster.node(old).pid.expect("node is running"), Signal::KILL);
        }
        let output = cluster.dev(&["leave", old]).ok();
        assert!(output.contains(&format!("{old} left; 3 members remain")), "{output}");
        endpoints = cluster.endpoints();
    }
    stop.store(true, Ordering::Relaxed);
    // Wait for the last writes to be acknowledged before checking the data.
    writers.into_iter().for_each(|writer| runtime.block_on(writer).expect("no writer panics"));
    let names: Vec<String> = cluster.ps().into_iter().map(|node| node.name).collect();
    assert_eq!(names, ["n4", "n5", "n6"]);
    let found = runtime.block_on(keys(&endpoints));
    let written = written.lock().expect("no writer panics");
    assert_eq!(written.difference(&found).collect::<Vec<_>>(), Vec::<&String>::new());
    // Restart the cluster to check that the data is also on disk.
    cluster.dev(&["stop"]).ok();
    cluster.dev(&["-d"]).ok();
    assert!(written.is_subset(&runtime.block_on(keys(&endpoints))));
}

#[test]
fn a_peer_url_update_that_would_break_the_quorum_is_rejected() {
    let cluster = Cluster::up("members-update", 3);
    let endpoint = &cluster.endpoints()[2];
    let call = |words: &[&str]| run(&[&["--endpoints", endpoint], words].concat());
    let members = call(&["ctl", "member", "list"]).ok();
    let own = members.lines().find(|it| it.contains(", n1, ")).expect("n1 is listed");
    let own = own.split(", ").nth(3).expect("peer URL");
    let update = |name: &str, url: &str| call(&["member", "update", name, "--peer-urls", url]);
    // Retry, because the response may be lost in a leader change.
    let wrong = format!("http://127.0.0.1:{}", port());
    wait_until("the other members form a quorum", || update("n1", &wrong).code == Some(0));
    // Nothing listens on the first URL, and the second belongs to another member.
    for url in [&format!("http://127.0.0.1:{}", port()), own] {
        wait_until("the request is rejected", || {
            update("n2", url).err.contains("voters would be unreachable")
        });
    }
    wait_until("the peer URL is corrected", || update("n1", own).code == Some(0));
}

/// Writes a sequence of keys until it is stopped or its nodes are gone.
async fn write(
    name: &'static str,
    endpoints: Vec<String>,
    stop: Arc<AtomicBool>,
    written: Arc<Mutex<BTreeSet<String>>>,
) {
    let client = Client::new(&endpoints).expect("valid endpoints");
    for number in 0u64.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let key = format!("{name}/{number}");
        let request = PutRequest { key: key.clone().into(), ..PutRequest::default() };
        match client.send(request).await {
            Ok(_) => drop(written.lock().expect("no writer panics").insert(key)),
            // All of this writer's nodes may have been removed.
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

async fn keys(endpoints: &[String]) -> BTreeSet<String> {
    let client = Client::builder(endpoints).timeout(TIMEOUT).build().expect("valid endpoints");
    let all = RangeRequest {
        key: b"n".to_vec().into(),
        range_end: b"o".to_vec().into(),
        keys_only: true,
        ..RangeRequest::default()
    };
    let found = client.send(all).await.expect("read keys").kvs;
    found.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect()
}

/// Regression test: the server list was only refreshed while a client was connected.
#[test]
#[ignore = "long"]
fn a_short_zookeeper_session_sees_the_current_members() {
    let cluster = Cluster::up("members-config", 1);
    let servers = || {
        let mut client = zookeeper::Client::connect(cluster.ports("zookeeper")[0], 0, None);
        let config = client.text("/zookeeper/config").unwrap();
        client.close().unwrap();
        config.matches("server.").count()
    };
    assert_eq!(servers(), 1);
    cluster.dev(&["join"]).ok();
    // A slow node may accept a client before the list is refreshed.
    assert!((0..3).any(|_| servers() == 2));
}
