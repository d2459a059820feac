//! Every node of a cluster is replaced by another one while clients write: the cluster goes
//! on, and has everything that was acknowledged.

use crate::harness::zookeeper;
use crate::harness::{Cluster, PATIENCE, port, run, send, wait_until};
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
        // A client knows the nodes of its time.
        writers.push(runtime.spawn(write(old, endpoints, stop.clone(), written.clone())));
        let count = || written.lock().expect("no writer panics").len();
        let enough = count() + 20;
        wait_until("clients write", || count() >= enough);
        let output = cluster.dev(&["join"]).ok();
        assert!(output.contains(&format!("{new} is ready at")), "{output}");
        if old == "n2" {
            // One that is dead for good is let go like any other.
            send(cluster.node(old).pid.expect("it runs"), Signal::KILL);
        }
        let output = cluster.dev(&["leave", old]).ok();
        assert!(output.contains(&format!("{old} left; 3 members remain")), "{output}");
        endpoints = cluster.endpoints();
    }
    stop.store(true, Ordering::Relaxed);
    // What is written last is acknowledged before anybody looks.
    writers.into_iter().for_each(|writer| runtime.block_on(writer).expect("no writer panics"));
    let names: Vec<String> = cluster.ps().into_iter().map(|node| node.name).collect();
    assert_eq!(names, ["n4", "n5", "n6"]);
    let found = runtime.block_on(keys(&endpoints));
    let written = written.lock().expect("no writer panics");
    assert_eq!(written.difference(&found).collect::<Vec<_>>(), Vec::<&String>::new());
    // What they have is on their disks too.
    cluster.dev(&["stop"]).ok();
    cluster.dev(&["-d"]).ok();
    assert!(written.is_subset(&runtime.block_on(keys(&endpoints))));
}

#[test]
fn an_update_of_peer_urls_that_would_leave_no_quorum_is_refused() {
    let cluster = Cluster::up("members-update", 3);
    let endpoint = &cluster.endpoints()[2];
    let call = |words: &[&str]| run(&[&["--endpoints", endpoint], words].concat());
    let members = call(&["ctl", "member", "list"]).ok();
    let own = members.lines().find(|it| it.contains(", n1, ")).expect("n1 is listed");
    let own = own.split(", ").nth(3).expect("its peer URL");
    let update = |name: &str, url: &str| call(&["member", "update", name, "--peer-urls", url]);
    // The response may be lost with the leader.
    let wrong = format!("http://127.0.0.1:{}", port());
    wait_until("the others are a quorum", || update("n1", &wrong).code == Some(0));
    // Nobody listens at the first, and another member at the second.
    for url in [&format!("http://127.0.0.1:{}", port()), own] {
        wait_until("it is refused", || {
            update("n2", url).err.contains("voters would be unreachable")
        });
    }
    wait_until("it is corrected", || update("n1", own).code == Some(0));
}

/// Writes one key after another until it is stopped or its nodes are gone.
async fn write(
    name: &'static str,
    endpoints: Vec<String>,
    stop: Arc<AtomicBool>,
    written: Arc<Mutex<BTreeSet<String>>>,
) {
    let client = Client::new(&endpoints).expect("endpoints are fine");
    for number in 0u64.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let key = format!("{name}/{number}");
        let request = PutRequest { key: key.clone().into(), ..PutRequest::default() };
        match client.send(request).await {
            Ok(_) => drop(written.lock().expect("no writer panics").insert(key)),
            // Perhaps all nodes that it knows are gone.
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

async fn keys(endpoints: &[String]) -> BTreeSet<String> {
    let client = Client::builder(endpoints).timeout(PATIENCE).build().expect("endpoints are fine");
    let all = RangeRequest {
        key: b"n".to_vec().into(),
        range_end: b"o".to_vec().into(),
        keys_only: true,
        ..RangeRequest::default()
    };
    let found = client.send(all).await.expect("the cluster answers").kvs;
    found.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect()
}

/// The list was renewed only while a client was connected.
#[test]
#[ignore = "long"]
fn a_short_session_of_zookeeper_reads_the_present_members() {
    let cluster = Cluster::up("members-config", 1);
    let servers = || {
        let mut client = zookeeper::Client::connect(cluster.ports("zookeeper")[0], 0, None);
        let config = client.text("/zookeeper/config").unwrap();
        client.close().unwrap();
        config.matches("server.").count()
    };
    assert_eq!(servers(), 1);
    cluster.dev(&["join"]).ok();
    // A slow node lets a client in before the list is renewed.
    assert!((0..3).any(|_| servers() == 2));
}
