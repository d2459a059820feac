//! Tests authentication in a real cluster in which one node loses its user data.

use crate::harness::http::page;
use crate::harness::{Cluster, Output, TIMEOUT, consul, run, send, wait_until};
use rustix::process::Signal;
use std::{fs, thread};

fn call(endpoint: &str, words: &str) -> Output {
    run(&Vec::from_iter(["--endpoints", endpoint].into_iter().chain(words.split(' '))))
}

/// Returns true if the node has a pending request.
fn has_request(endpoint: &str) -> bool {
    let page = page(endpoint.trim_start_matches("http://"), "/metrics");
    page.lines()
        .any(|line| line.strip_prefix("trimaran_requests_in_flight ").is_some_and(|it| it != "0"))
}

/// Regression test: the request was queued on the wiped node, and the other nodes applied it once
/// they resumed.
#[test]
fn wiped_node_rejects_an_unauthenticated_auth_disable() {
    let cluster = Cluster::up("forgotten-users", 3);
    let [first, second, empty] = ["n1", "n2", "n3"].map(|name| cluster.node(name));
    call(&first.endpoint, "ctl user add root:pw").ok();
    call(&first.endpoint, "auth enable").ok();
    send(empty.pid.expect("node is running"), Signal::KILL);
    wait_until("the node exits", || cluster.node("n3").pid.is_none());
    fs::remove_dir_all(cluster.dir.join("n3")).expect("remove directory");
    let others = [&first, &second].map(|it| it.pid.expect("node is running"));
    others.iter().for_each(|pid| send(*pid, Signal::STOP));
    let disabled = thread::scope(|scope| {
        // The command waits for the node to be ready.
        scope.spawn(|| cluster.dev(&["start", "n3"]));
        wait_until("the server is listening", || {
            call(&empty.endpoint, "ctl endpoint status").code == Some(0)
        });
        let disable = scope.spawn(|| call(&empty.endpoint, "auth disable"));
        wait_until("the request waits", || disable.is_finished() || has_request(&empty.endpoint));
        others.iter().for_each(|pid| send(*pid, Signal::CONT));
        disable.join().expect("join thread")
    });
    assert_ne!(disabled.code, Some(0), "{disabled:?}");
    wait_until("authentication is still enabled", || {
        call(&empty.endpoint, "--user root:pw auth status").out.contains("Status: true")
    });
}

/// Regression test: the signing key is stored on every member's disk, so a removed member's disk
/// could be used to sign tokens for `root` forever.
#[test]
fn removing_a_member_rotates_the_token_signing_key() {
    let cluster = Cluster::up("removed-signer", 3);
    let endpoint = cluster.node("n1").endpoint;
    call(&endpoint, "ctl user add root:pw").ok();
    call(&endpoint, "auth enable").ok();
    let port = endpoint.rsplit(':').next().unwrap().parse().unwrap();
    let login = r#"{"name":"root","password":"pw"}"#;
    let response = consul::call(port, "POST /v3/auth/authenticate", login, TIMEOUT).unwrap().json();
    let read = format!("--auth-jwt-token {} get k", response["token"].as_str().unwrap());
    call(&endpoint, &read).ok();

    call(&endpoint, "--user root:pw member remove n3").ok();
    wait_until("the old token is rejected", || {
        call(&endpoint, &read).err.contains("invalid auth token")
    });
    call(&endpoint, "--user root:pw put k v").ok();
}
