//! Tests how `doctor`, `service` and the dashboard present Consul hosts, sessions and keys.

use crate::harness::consul::{Response, send};
use crate::harness::http::Request;
use crate::harness::{
    Output, Running, TIMEOUT, command, directory, output, ports, text, wait_until,
};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::Stdio;

/// The server `n1`.
struct Site {
    home: PathBuf,
    at: String,
    _server: Running,
}

impl Site {
    fn new(name: &str) -> Self {
        let home = directory(name);
        let [port] = ports();
        let at = format!("127.0.0.1:{port}");
        let mut server = command();
        server.args(["server", "--open", "--name=n1", "--data-dir", text(&home.join("n1"))]);
        server.args(["--segment-bytes=1048576", "--listen-consul-urls=http://127.0.0.1:0"]);
        server.arg(format!("--listen-client-urls=http://{at}")).stderr(Stdio::null());
        let site = Self { home, at, _server: Running::start(server) };
        wait_until("the server accepts requests", || site.run("ctl member list").code == Some(0));
        site
    }

    /// Starts the agent for a host. Returns it with its address.
    fn agent(&self, name: &str) -> (Running, String) {
        let [port] = ports();
        let at = format!("127.0.0.1:{port}");
        let mut agent = command();
        agent.args(["agent", "--name", name, "--join", &self.at, "--listen-dns-urls=none"]);
        agent.args(["--data-dir", text(&self.home.join(name))]);
        agent.arg(format!("--listen-consul-urls=http://{at}")).stderr(Stdio::null());
        let agent = Running::start(agent);
        wait_until("the node joins", || self.state_of(name) == "alive");
        (agent, at)
    }

    fn run(&self, line: &str) -> Output {
        run_at(&self.at, "", line)
    }

    /// Retries a request until the cluster has a leader that can serve it.
    fn put(&self, path: &str, body: &str) -> Value {
        let mut last = None;
        wait_until(path, || {
            let socket = send(&self.at, &format!("PUT /v1/{path}"), body, TIMEOUT);
            last.insert(socket.and_then(Response::read).expect("a response")).status != 500
        });
        last.expect("a response").json()
    }

    /// Sends a dashboard request with one base64-encoded parameter.
    fn view(&self, start: &str, parameter: &str) -> Response {
        let line = format!("GET /ui/api/view/consul/{start}{}", BASE64_STANDARD.encode(parameter));
        let request = Request { headers: "trimaran-dashboard: 1\r\n", ..Request::new(&line) };
        request.send(&self.at).and_then(Response::read).expect("a response")
    }

    fn state_of(&self, host: &str) -> Value {
        let page = serde_json::from_str::<Value>(&self.view("hosts?search=", host).body);
        page.expect("JSON")["hosts"][0]["state"].clone()
    }
}

fn run_at(endpoints: &str, token: &str, line: &str) -> Output {
    let mut program = command();
    program.env("CONSUL_HTTP_TOKEN", token);
    let long_timeout = ["--endpoints", endpoints, "--dial-timeout=60s", "--command-timeout=60s"];
    output(program, &Vec::from_iter(long_timeout.into_iter().chain(line.split(' '))))
}

#[test]
fn deregister_contacts_or_names_the_agent_that_owns_the_instance() {
    let site = Site::new("hosts-deregister");
    let (_agent, at) = site.agent("h1");
    run_at(&at, "", "service register web --port 80").ok();
    wait_until("the service is in the catalog", || site.run("service show web").out.contains("h1"));

    let rejected = site.run("service deregister web --node h1");
    assert!(rejected.err.contains(r#"belongs to the agent on "h1" at 127.0.0.1"#), "{rejected:?}");
    assert!(site.run("service deregister web").err.contains(r#""n1" has no instance"#));
    assert!(site.run("service show web").ok().contains("h1"));
    run_at(&format!("{},{at}", site.at), "", "service deregister web --node H1").ok();
    assert!(run_at(&at, "", "service deregister web").err.contains(r#""h1" has no instance"#));

    site.put("catalog/register", r#"{"Node":"x","Address":"a","Service":{"Service":"db"}}"#);
    site.run("service deregister db --node x").ok();
    assert!(site.run("service show db").err.contains("has no instance"));
}

#[test]
fn doctor_lists_the_nodes_and_sessions_that_would_outlive_their_host() {
    let site = Site::new("hosts-doctor");
    let doctor = |token: &str| run_at(&site.at, token, "doctor").out;
    let unused = doctor("");
    assert!(!unused.is_empty() && !unused.contains("agents"), "{unused}");
    assert!(!site.run("status").out.contains("consul"), "doctor created the keyspace");

    site.run("service register db --check-ttl 1h").ok();
    site.run("service register unchecked").ok();
    assert!(site.run("status").out.contains("consul"));
    site.put("catalog/register", r#"{"Node":"external","Address":"a"}"#);
    let copied =
        r#"{"Node":"old\u001b","Address":"a","Check":{"CheckID":"serfHealth","Status":"passing"}}"#;
    site.put("catalog/register", copied);
    site.put("session/create", r#"{"TTL":"1h","NodeChecks":[]}"#);
    site.put("session/create", "{}");
    let passing = r#"{"Node":"external","Address":"a","Check":{"CheckID":"c","Status":"passing"}}"#;
    site.put("catalog/register", passing);
    let endless = site.put("session/create", r#"{"Node":"external","NodeChecks":["c"]}"#);
    let endless = endless["ID"].as_str().expect("an id");
    let has_both = |report: String| {
        let node = r"notice   1 node passes serfHealth without an agent (old\u{1b})";
        let session = format!("1 session has neither a TTL nor serfHealth ({endless} on external)");
        assert!(report.contains(node) && report.contains(&session), "{report}");
    };
    has_both(doctor(""));

    let secret = site.put("acl/bootstrap", "")["SecretID"].clone();
    let report = doctor("");
    let unknown = report.split_once("not enough data for:").expect(&report).1;
    assert!(unknown.contains("agents, agentless, sessions"), "{report}");
    has_both(doctor(secret.as_str().expect("a secret")));
}

#[test]
#[ignore = "long"]
fn doctor_and_dashboard_distinguish_spared_hosts_from_failed_hosts() {
    let site = Site::new("hosts-failed");
    let (first, at) = site.agent("h1");
    let (second, _) = site.agent("h2");
    run_at(&at, "", "service register web").ok();
    wait_until("the service is in the catalog", || site.run("service show web").code == Some(0));
    drop((first, second));
    let unheard =
        "fewer than half of the agents are sending heartbeats (1 responsive, 2 unresponsive";
    wait_until("both hosts are presumed alive", || site.run("doctor").out.contains(unheard));
    assert_eq!(site.state_of("h1"), "spared");

    let _second = site.agent("h2");
    wait_until("the host is marked as failed", || site.state_of("h1") == "failed");
    let report = site.run("doctor").out;
    assert!(report.contains("1 host has failed (h1 at 127.0.0.1)"), "{report}");
    assert!(!report.contains("fewer than half"), "{report}");
    let worst = &site.view("hosts?search=", "").json()["hosts"][0];
    assert_eq!((&worst["name"], &worst["services"]), (&json!("h1"), &json!(1)));
    assert_eq!(worst["worst_check"]["id"], "serfHealth");

    let removed = site.run("service deregister web --node h1");
    assert!(removed.code == Some(0) && removed.err.contains("if it recovers"), "{removed:?}");
}

#[test]
fn dashboard_lists_keys_by_folder_with_the_permissions_of_the_caller() {
    let site = Site::new("hosts-keys");
    for key in ["a", "a/", "a/%C3%BC/1", "a/%C3%BC/2", "a0"] {
        site.put(&format!("kv/{key}"), "");
    }
    wait_until("the server's agent has joined", || site.state_of("n1") == "alive");
    let session = site.put("session/create", r#"{"Name":"holder"}"#)["ID"].clone();
    let session = session.as_str().expect("an id");
    site.put(&format!("kv/a/lock?acquire={session}&flags={}", u64::MAX), "v");
    let entries = |prefix| site.view("keys?prefix=", prefix).json()["entries"].clone();
    let key = |key, is_locked| json!({ "key": key, "is_locked": is_locked });
    let folder = |key, count| json!({ "key": key, "count": count });
    assert_eq!(entries(""), json!([key("a", false), folder("a/", 4), key("a0", false)]));
    assert_eq!(entries("a/"), json!([key("a/", false), key("a/lock", true), folder("a/ü/", 2)]));

    let lock = site.view("key?key=", "a/lock").json();
    assert_eq!([&lock["value"], &lock["session"]], ["dg==", session]);
    assert_eq!(lock["flags"], u64::MAX.to_string());
    assert_eq!(site.view("key?key=", "b").json(), Value::Null);
    let holder = || site.view(&format!("session?id={session}"), "").json();
    assert_eq!(holder(), json!({ "name": "holder", "node": "n1", "ttl_ms": 0 }));

    site.put("acl/bootstrap", "");
    assert_eq!((entries(""), holder()), (json!([]), Value::Null));
    assert_eq!(site.view("key?key=", "a/lock").status, 403);
    assert_eq!(site.view("hosts?search=", "").json()["total"], 0);
}
