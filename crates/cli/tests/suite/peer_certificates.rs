//! Tests nodes that use peer TLS, each with its own host address.

use crate::harness::http::page;
use crate::harness::{Output, Running, command, directory, ports, run, text, wait_until};
use crate::tls::certs;
use std::fs;
use std::path::PathBuf;

const NODES: usize = 3;

struct TlsCluster {
    dir: PathBuf,
    client_ports: [u16; NODES],
    peer_ports: [u16; NODES],
}

fn host(node: usize) -> String {
    format!("127.0.0.{}", 11 + node)
}

impl TlsCluster {
    fn new(name: &str) -> Self {
        let dir = directory(name);
        certs(&dir, &["init"]).ok();
        for node in 0..NODES {
            certs(&dir, &["node", &format!("n{node}"), &host(node)]).ok();
        }
        Self { dir, client_ports: ports(), peer_ports: ports() }
    }

    fn peer_url(&self, node: usize) -> String {
        format!("https://{}:{}", host(node), self.peer_ports[node])
    }

    fn start(&self, node: usize) -> Running {
        let dir = text(&self.dir);
        let all = Vec::from_iter((0..NODES).map(|it| format!("n{it}={}", self.peer_url(it))));
        let mut program = command();
        program.args([
            "server".into(),
            format!("--name=n{node}"),
            format!("--data-dir={dir}/n{node}"),
            format!("--initial-cluster={}", all.join(",")),
            format!("--listen-client-urls=http://127.0.0.1:{}", self.client_ports[node]),
            format!("--listen-peer-urls={}", self.peer_url(node)),
            format!("--initial-advertise-peer-urls={}", self.peer_url(node)),
            format!("--peer-cert-file={dir}/n{node}.crt"),
            format!("--peer-key-file={dir}/n{node}.key"),
            format!("--peer-trusted-ca-file={dir}/ca.crt"),
        ]);
        program.stderr(fs::File::create(format!("{dir}/n{node}.log")).expect("a log"));
        Running::start(program)
    }

    fn start_all(&self) -> Vec<Running> {
        let running = (0..NODES).map(|node| self.start(node)).collect();
        wait_until("the cluster is healthy", || self.call(&["status"]).out.starts_with("healthy"));
        running
    }

    fn call(&self, words: &[&str]) -> Output {
        run(&[&["--endpoints", &format!("127.0.0.1:{}", self.client_ports[0])], words].concat())
    }
}

#[test]
#[ignore = "long"]
fn a_node_that_was_removed_while_down_exits_on_restart() {
    let cluster = TlsCluster::new("peer-certificates-removed");
    let mut running = cluster.start_all();
    running.pop();
    wait_until("the member is removed", || {
        cluster.call(&["member", "remove", "n2"]).code == Some(0)
    });
    // The other nodes forget its host once no group refers to it.
    let metrics = || page(&format!("127.0.0.1:{}", cluster.client_ports[0]), "/metrics");
    wait_until("the removed peer's metric is dropped", || {
        metrics().matches("trimaran_peer_unresolved{").count() == 1
    });
    assert_eq!(cluster.start(2).wait(), Some(0));
}

#[test]
#[ignore = "long"]
fn status_and_doctor_report_a_new_ca_that_did_not_sign_the_certificates() {
    let cluster = TlsCluster::new("peer-certificates-authority");
    let _running = cluster.start_all();
    let is_reported =
        || cluster.call(&["doctor"]).out.contains("does not accept its own peer certificate");
    let trusted = cluster.dir.join("ca.crt");
    let other = cluster.dir.join("other");
    certs(&other, &["init"]).ok();
    fs::copy(&trusted, other.join("old.crt")).expect("copy file");
    fs::rename(other.join("ca.crt"), &trusted).expect("a file");
    wait_until("the problem is reported", is_reported);
    assert!(cluster.call(&["status"]).out.starts_with("degraded"));
    fs::rename(other.join("old.crt"), &trusted).expect("a file");
    wait_until("the problem is no longer reported", || !is_reported());
}
