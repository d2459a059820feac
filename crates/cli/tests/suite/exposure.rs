//! Tests how `doctor` and `status` report unauthenticated access, and what a closed cluster exposes
//! to unauthenticated callers.

use crate::harness::agent::Agent;
use crate::harness::consul::Response;
use crate::harness::http::{Request, page};
use crate::harness::proxy::proxy;
use crate::harness::{Output, Running, command, directory, etcdctl, output, ports, wait_until};
use serde_json::{Value, json};
use std::fs::{self, File};

const ANY: &str = "0.0.0.0";
const LOOPBACK: &str = "127.0.0.1";
const CONSUL: &str = "--listen-consul-urls=http://127.0.0.1:0 --consul-acl-default-policy";
const ZOOKEEPER: &str = "--listen-zookeeper-urls=tcp://127.0.0.1:0";

/// A single server.
struct Exposed {
    at: String,
    _process: Running,
}

fn as_stranger(at: &str, line: &str) -> Output {
    let mut program = command();
    program.env("TRIMARAN_SOCKET", "off");
    program.args(["--endpoints", at, "--dial-timeout=60s", "--command-timeout=60s"]);
    output(program, &Vec::from_iter(line.split(' ')))
}

impl Exposed {
    fn up(name: &str, client_host: &str, peer_host: &str, flags: &str) -> Self {
        let dir = directory(name);
        fs::create_dir_all(&dir).expect("a new directory");
        let [client, peer] = ports();
        let at = format!("{LOOPBACK}:{client}");
        let line = format!(
            "server --name=n1 --insecure --segment-bytes=1048576 {flags} \
             --listen-client-urls=http://{client_host}:{client} --advertise-client-urls=http://{at} \
             --listen-peer-urls=http://{peer_host}:{peer} --initial-advertise-peer-urls=http://{LOOPBACK}:{peer}"
        );
        if peer_host != LOOPBACK {
            let mut init = command();
            init.current_dir(&dir).args(line.split_whitespace());
            output(init, &["--init"]).ok();
        }
        let mut server = command();
        server.current_dir(&dir).args(line.split_whitespace());
        server.stderr(File::create(dir.join("log")).expect("a log"));
        let mut process = Running::start(server);
        process.until(&client.to_string());
        wait_until("the server is ready", || page(&at, "/readyz").contains("200 OK"));
        as_stranger(&at, "status --wait").ok();
        Self { at, _process: process }
    }

    fn http(&self, line: &str, body: &str) -> Response {
        let request = Request { headers: "trimaran-dashboard: 1\r\n", body, ..Request::new(line) };
        request.send(&self.at).and_then(Response::read).expect("a response")
    }

    fn run(&self, line: &str) -> Output {
        as_stranger(&self.at, line)
    }

    #[track_caller]
    fn fails_doctor(&self, problem: &str) {
        let report = self.run("doctor");
        assert_eq!(report.code, Some(5), "{report:?}");
        assert!(report.out.contains(&format!("critical {problem}")), "{report:?}");
    }
}

#[test]
fn doctor_fails_on_open_remote_administration_unless_it_was_explicitly_allowed() {
    let problem = "anyone who can reach n1 has full access";
    Exposed::up("exposure-insecure", ANY, LOOPBACK, "").fails_doctor(problem);
    let chosen = Exposed::up("exposure-chosen", ANY, ANY, "--open");
    assert!(chosen.run("doctor").ok().contains(&format!("notice   {problem}")));
    assert!(chosen.run("status").ok().contains("\nopen: "));
}

#[test]
fn doctor_accepts_a_plain_peer_port_on_a_trusted_network_and_describes_each_api() {
    let server = Exposed::up("exposure-peer", ANY, ANY, ZOOKEEPER);
    let summary = "administration requires a member's Unix socket\n\
                   unauthenticated etcd clients: no access\n\
                   unauthenticated ZooKeeper clients: can read and write everything\n";
    for verb in ["status", "doctor"] {
        let report = server.run(verb).ok();
        assert!(report.contains(summary), "{report}");
    }
    let report = server.run("doctor -w json").ok();
    assert!(report.contains("the peer port of n1"), "{report}");
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["access"], "closed");
    assert_eq!(report["unauthenticated"], json!({ "etcd": "none", "zookeeper": "full" }));
    let row = |it: &Value| json!([it["listener"], it["read"], it["write"], it["administer"]]);
    let expected = json!([
        ["client", "status", "nothing", "nothing"],
        ["zookeeper", "metrics, zookeeper", "zookeeper", "nothing"],
        ["peer", "everything", "everything", "everything"],
        ["socket", "owner only", "owner only", "owner only"],
    ]);
    assert_eq!(Value::from_iter(report["listeners"].as_array().unwrap().iter().map(row)), expected);
}

#[test]
fn doctor_fails_until_consul_acls_are_bootstrapped_with_default_deny() {
    for policy in ["deny", "allow"] {
        let name = format!("exposure-{policy}");
        let server = Exposed::up(&name, ANY, LOOPBACK, &format!("{CONSUL}={policy}"));
        // The ACL state is unknown until the new shard has a leader.
        wait_until("the keyspace serves", || server.http("GET /v1/kv/k", "").status < 500);
        let power = if policy == "deny" { "bootstrap" } else { "remove servers" };
        server.fails_doctor(&format!("anyone who can reach n1 can {power}"));
        server.http("PUT /v1/acl/bootstrap", "").json();
        if policy == "deny" {
            server.run("doctor").ok();
        } else {
            server.fails_doctor("anyone who can reach n1 can remove servers");
        }
    }
}

/// Regression test: the dashboard exposed ZooKeeper and Consul data on a port that enforces the
/// access control of neither API.
#[test]
fn the_dashboard_of_a_closed_cluster_shows_the_overview_and_no_data() {
    let flags = format!("{ZOOKEEPER} {CONSUL}=allow");
    let server = Exposed::up("exposure-views", LOOPBACK, LOOPBACK, &flags);
    server.http("PUT /v1/kv/k", "v").json();
    let large = format!(r#"{{"key":"{}"}}"#, "aaaa".repeat(8_000));
    for (line, body) in [
        ("GET /ui/api/view/consul/keys", ""),
        ("GET /ui/api/view/zookeeper/sessions", ""),
        ("POST /ui/api/v3/kv/range", r#"{"key":"aw=="}"#),
        ("POST /v3/kv/put", &large),
    ] {
        let response = server.http(line, body);
        assert!(
            response.status == 403 && response.body.contains("is closed"),
            "{line}: {response:?}"
        );
    }
    assert_eq!(server.http("GET /ui/", "").status, 200);
    assert_eq!(server.http("GET /ui/api/cluster", "").json()["seen_from"], "n1");
    let session = server.http("GET /ui/api/session", "").json();
    assert_eq!(session["closed"], json!({"etcd": true, "views": true}));
}

#[test]
fn a_proxy_and_an_agent_work_with_a_closed_cluster_and_forward_its_rejections() {
    let server = Exposed::up("exposure-proxy", LOOPBACK, LOOPBACK, &format!("{CONSUL}=allow"));
    let (_proxy, proxied) = proxy(&[format!("--endpoints={}", server.at)]);
    let large = format!("put k {}", "v".repeat(50_000));
    for at in [&server.at, &proxied] {
        for line in ["get k", "put k v", &large, "watch k", "ctl lease grant 9", "ctl defrag"] {
            let rejected = as_stranger(at, line);
            assert!(rejected.err.contains("the cluster is closed"), "{line:.20}: {rejected:?}");
        }
        as_stranger(at, "ctl member list").ok();
        as_stranger(at, "ctl endpoint health").ok();
        assert!(page(at, "/health").contains("200 OK"));
    }
    // The Consul API still gets the full-size budgets.
    Agent::up("exposure", &server.at).put("kv/large", &"v".repeat(500_000));
}

#[test]
#[ignore = "needs etcdctl"]
fn etcdctl_finds_a_closed_cluster_healthy() {
    let server = Exposed::up("exposure-etcdctl", LOOPBACK, LOOPBACK, ZOOKEEPER);
    let health = output(etcdctl(), &["--endpoints", &server.at, "endpoint", "health"]);
    assert_eq!(health.code, Some(0), "{health:?}");
}
