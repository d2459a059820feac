//! Tests that agents, proxies and `status` distinguish between clusters that have the same IDs.

use crate::as_etcd::words;
use crate::harness::agent::Agent;
use crate::harness::http::page;
use crate::harness::proxy::proxy;
use crate::harness::{Running, command, directory, ports, run, send, text, wait_until};
use rustix::process::Signal;
use std::path::Path;
use std::process::Stdio;

/// Bootstraps a single-node cluster and stores `name` under the key `k` in both APIs. Clusters that
/// advertise the same `peer` port get the same IDs.
fn bootstrap(name: &str, client: u16, peer: u16) -> Running {
    let [listen, consul] = ports();
    let mut server = command();
    server.args(["server", "--data-dir", text(&directory(name))]).stderr(Stdio::null());
    server.args(words(&format!(
        "--name n --listen-client-urls http://127.0.0.1:{client} --listen-consul-urls http://127.0.0.1:{consul} \
         --listen-peer-urls http://127.0.0.1:{listen} --initial-advertise-peer-urls http://127.0.0.1:{peer}"
    )));
    let server = Running::start(server);
    let at = format!("127.0.0.1:{client}");
    wait_until("the server accepts requests", || {
        run(&["--endpoints", &at, "put", "k", name]).code == Some(0)
    });
    wait_until("the server has an identity", || {
        page(&at, "/version").contains("trimaran-identity")
    });
    wait_until("the server serves the Consul API", || {
        let time_limit = std::time::Duration::from_secs(10);
        crate::harness::consul::call(consul, "PUT /v1/kv/k", name, time_limit)
            .is_some_and(|it| it.status == 200)
    });
    server
}

/// Regression test: the agent, the proxy and `status` treated the two servers as one cluster, so
/// requests went to either.
#[test]
#[ignore = "long"]
fn a_second_bootstrap_is_reported_and_gets_requests_only_after_the_first_cluster_stops() {
    let [one, other, peer] = ports();
    let both = format!("127.0.0.1:{one},127.0.0.1:{other}");
    let mut first = bootstrap("identity-first", one, peer);
    let (_proxy, url) = proxy(&[format!("--endpoints={both}"), "--policy=round-robin".into()]);
    let mut agent = Agent::up("identity-agent", &both);
    let are_served_by = |agent: &Agent, name: &str| {
        run(&["--endpoints", &url, "get", "k"]).out.contains(name)
            && agent.call("GET /v1/kv/k?raw", "").body == name
    };
    assert!(are_served_by(&agent, "identity-first"));
    wait_until("the agent has saved its servers", || agent.path("data/learned").exists());

    let _second = bootstrap("identity-second", other, peer);
    // Restart several times, because an agent picks its first server address at random.
    for _ in 0..4 {
        agent.stop(Signal::KILL);
        agent.start();
        agent.wait_until_heard();
        assert!((0..4).all(|_| are_served_by(&agent, "identity-first")));
    }
    for verb in ["status", "doctor"] {
        let output = run(&["--endpoints", &both, "--dial-timeout=60s", verb]);
        assert!(output.out.contains("2 different clusters"), "{output:?}");
    }

    send(first.pid(), Signal::KILL);
    first.wait();
    wait_until("the agent uses the second cluster", || are_served_by(&agent, "identity-second"));
}

/// Regression test: the proxy assumed that the server belonged to a cluster at version 1, discarded
/// the known identity, and sent it requests.
#[test]
#[ignore = "long"]
fn a_wiped_server_without_an_identity_gets_no_requests() {
    let [client, peer, absent] = ports();
    let at = format!("127.0.0.1:{client}");
    let first = bootstrap("identity-kept", client, peer);
    let (_proxy, url) = proxy(&[format!("--endpoints={at}")]);
    let responds = |at: &str| {
        run(&["--endpoints", at, "--command-timeout=2s", "ctl", "endpoint", "status"]).code
            == Some(0)
    };
    wait_until("the proxy serves", || responds(&url));
    drop(first);

    let start = |dir: &Path, flags: &str| {
        let mut server = command();
        server.args(["server", "--data-dir", text(dir)]).stderr(Stdio::null());
        server.args(words(&format!("--listen-client-urls http://{at} {flags}")));
        let server = Running::start(server);
        wait_until("the server responds", || responds(&at));
        assert!(!page(&at, "/version").contains("trimaran-identity"));
        server
    };
    let own = format!("http://127.0.0.1:{peer}");
    let flags = format!(
        "--name n --listen-peer-urls {own} --initial-advertise-peer-urls {own} \
         --initial-cluster n={own},m=http://127.0.0.1:{absent}"
    );
    let _wiped = start(&directory("identity-emptied"), &flags);
    assert!(!responds(&url));
}
