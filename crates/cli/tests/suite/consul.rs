//! End-to-end tests of the Consul API with `dev`, `service`, `import`, `agent` and backups.

use crate::harness::agent::Agent;
use crate::harness::consul::{Response, count_instances, send};
use crate::harness::http::Request;
use crate::harness::proxy::proxy;
use crate::harness::{
    Cluster, Output, Running, TIMEOUT, command, directory, output, ports, run, text, wait_until,
};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

fn begin(at: &str, request: &str, body: &str) -> TcpStream {
    send(at, request, body, TIMEOUT).expect("send request")
}

pub(crate) fn http(at: &str, request: &str, body: &str) -> Response {
    Response::read(begin(at, request, body)).expect("a response")
}

/// Retries a request until the cluster has a leader that can serve it.
pub(crate) fn served(at: &str, request: &str, body: &str) -> Response {
    let mut last = None;
    wait_until(request, || last.insert(http(at, request, body)).status != 500);
    last.expect("a response")
}

fn ours(at: &str, words: &[&str]) -> Output {
    let mut program = command();
    program.env_remove("CONSUL_HTTP_TOKEN");
    let long_timeout = ["--endpoints", at, "--dial-timeout=60s", "--command-timeout=60s"];
    output(program, &[&long_timeout, words].concat())
}

fn failure(output: Output) -> String {
    assert_ne!(output.code, Some(0), "{output:?}");
    output.err
}

/// Starts a node with these extra flags. Returns it with its client address.
pub(crate) fn node(data: &Path, flags: &[&str]) -> (Running, String) {
    let [port] = ports();
    let mut server = command();
    server
        .args(["server", "--data-dir", text(data)])
        .args(flags)
        .env("TRIMARAN_SEGMENT_BYTES", "1048576");
    server.arg(format!("--listen-client-urls=http://127.0.0.1:{port}")).stderr(Stdio::null());
    let running = Running::start(server);
    let at = format!("127.0.0.1:{port}");
    wait_until("the server accepts requests", || {
        ours(&at, &["ctl", "member", "list"]).code == Some(0)
    });
    (running, at)
}

pub(crate) const CONSUL: &str = "--listen-consul-urls=http://127.0.0.1:0";

#[test]
fn dev_prints_its_consul_and_dns_addresses() {
    let cluster = Cluster { dir: directory("consul-banner") };
    let banner = cluster.dev(&["-d", "-n", "1", "--ports", "auto"]).ok();
    let after = |start| banner.split_once(start).and_then(|it| it.1.split_whitespace().next());
    let at = after("export CONSUL_HTTP_ADDR=").expect(&banner);
    assert_eq!(served(at, "PUT /v1/kv/k", "v").json(), true);

    let port = after("dig @127.0.0.1 -p ").and_then(|it| it.parse().ok()).expect(&banner);
    wait_until("the DNS query from the banner succeeds", || {
        count_instances(port, "consul", TIMEOUT).expect("a response") == 1
    });
}

#[test]
fn services_are_registered_listed_and_deregistered() {
    let (_node, at) = node(&directory("consul-services"), &["--open", CONSUL]);
    let service =
        |line: &str| ours(&at, &Vec::from_iter(["service"].into_iter().chain(line.split(' '))));
    assert_eq!(service("register web --port 80 --tag a --meta k=v=w").ok(), "Registered web\n");
    service("register web --id web/2? --address ::1 --port 81 --tag b --check-ttl 1h").ok();

    let listed: Value = serde_json::from_str(&service("list -w json").ok()).expect("JSON");
    let web =
        json!({ "name": "web", "passing": 1, "warning": 0, "critical": 1, "tags": ["a", "b"] });
    assert_eq!((&listed[0]["name"], &listed[1]), (&json!("consul"), &web));
    let shown = service("show web").ok();
    let name = http(&at, "GET /v1/agent/self", "").json()["Config"]["NodeName"].clone();
    let name = name.as_str().expect("a name");
    let rows = shown.lines().skip(1).map(|it| Vec::from_iter(it.split_whitespace()).join(" "));
    assert_eq!(
        Vec::from_iter(rows),
        [
            format!("web {name} 127.0.0.1:80 passing a"),
            format!("web/2? {name} [::1]:81 critical b service:web/2?")
        ]
    );
    assert!(service("show web -w json").ok().contains(r#""meta":{"k":"v=w"}"#));

    assert!(failure(service("deregister db")).contains("no instance with ID"));
    service("deregister web/2?").ok();
    service(&format!("deregister web --node {name}")).ok();
    assert!(failure(service("show web")).contains("has no instance"));

    let secret = http(&at, "PUT /v1/acl/bootstrap", "").json()["SecretID"].clone();
    assert!(failure(service("register web")).contains("--token"));
    service(&format!("register web --token {}", secret.as_str().expect("a secret"))).ok();
}

#[test]
fn disabled_consul_api_returns_an_error_instead_of_key_not_found() {
    let (_node, at) = node(&directory("consul-off"), &[]);
    assert!(failure(ours(&at, &["service", "list"])).contains("--listen-consul-urls"));
    let mut agent = Agent::new("consul-off", &at);
    agent.start();
    assert_eq!(served(&agent.address(), "GET /v1/kv/k", "").status, 501);
    agent.wait_until_logged("--listen-consul-urls");
}

#[test]
fn consul_import_keeps_flags_and_replaces_keys_only_with_overwrite() {
    let home = directory("consul-import");
    let (_node, at) = node(&home.join("data"), &[CONSUL]);
    let file = home.join("export.json");
    let import = |pairs: &[(String, u64, Vec<u8>)], flags: &[&str]| {
        let pairs = pairs.iter().map(|(key, flags, value)| {
            json!({ "key": key, "flags": flags, "value": BASE64_STANDARD.encode(value) })
        });
        fs::write(&file, Value::from_iter(pairs).to_string()).expect("write file");
        ours(&at, &[&["snapshot", "import", text(&file)], flags].concat())
    };
    let mut pairs = Vec::from_iter((0..100).map(|it| (format!("n/{it}"), 0, vec![it, 0xff])));
    pairs.push(("folder/".into(), 0, Vec::new()));
    pairs.push(("large ü?%".into(), u64::MAX - 1, vec![7; 512 << 10]));
    pairs.push(("z".into(), u64::MAX, b"old".into()));
    assert!(import(&pairs, &[]).ok().ends_with("103 new, 0 replaced, 0 unchanged\n"));
    let entry = |key: &str| http(&at, &format!("GET /v1/kv/{key}"), "").json()[0].clone();
    assert_eq!(entry("z")["Flags"], u64::MAX);
    assert_eq!(entry("large%20%C3%BC%3F%25")["Flags"], u64::MAX - 1);

    pairs[0].1 = 1;
    pairs[102].2 = b"new".into();
    pairs.push(("added".into(), 0, Vec::new()));
    assert!(failure(import(&pairs, &[])).contains(r#"for "n/0", "z""#));
    assert_eq!(http(&at, "GET /v1/kv/added", "").status, 404);
    assert!(import(&pairs, &["--overwrite"]).ok().ends_with("1 new, 2 replaced, 101 unchanged\n"));
    assert_eq!(http(&at, "GET /v1/kv/z?raw", "").body, "new");
    assert!(failure(import(&pairs, &["--data-dir", "nowhere"])).contains("running cluster"));
}

/// Kills each member in turn. This covers both the leader and the member that holds the blocking
/// query.
#[test]
#[ignore = "long"]
fn a_blocking_query_and_a_session_at_an_agent_survive_each_member_restart() {
    let cluster = Cluster::up("consul-restarts", 3);
    let agent = Agent::up("consul-restarts", &cluster.endpoints().join(","));
    let url = agent.address();
    let session = served(&url, "PUT /v1/session/create", r#"{"TTL":"1h"}"#).json()["ID"].clone();
    let session = session.as_str().expect("an id");
    assert_eq!(http(&url, &format!("PUT /v1/kv/lock?acquire={session}"), "old").json(), true);
    let index = http(&url, "GET /v1/kv/lock", "").json()[0]["ModifyIndex"].clone();
    let query = begin(&url, &format!("GET /v1/kv/lock?index={index}&wait=10m"), "");

    let metric = |name: &str| {
        let page = http(&url, "GET /metrics", "").body;
        let line = page.lines().find_map(|it| it.strip_prefix(&format!("trimaran_proxy_{name} ")));
        line.and_then(|it| it.parse::<u64>().ok()).expect("a counter")
    };
    for node in cluster.ps() {
        cluster.dev(&["kill", &node.name]).ok();
        served(&url, &format!("PUT /v1/session/renew/{session}"), "").json();
        // This write would return false if it were applied twice.
        assert_eq!(http(&url, &format!("PUT /v1/kv/{}?cas=0", node.name), "").json(), true);
        cluster.dev(&["start", &node.name]).ok();
        served(&node.endpoint, "GET /v1/kv/lock?consistent", "").json();
    }
    assert_eq!(http(&url, "PUT /v1/kv/lock", "new").json(), true);
    let response = Response::read(query).expect("a response");
    assert!(response.head.contains("x-consul-index: "), "{response:?}");
    let entry = &response.json()[0];
    assert_eq!((&entry["Value"], &entry["Session"]), (&json!("bmV3"), &json!(session)));
    assert!(metric("retries_total") > 0 && metric("writers_total") > 0);
}

/// Agent retries depend on this deduplication, and on the response echoing the sequence number.
#[test]
fn retry_with_the_same_sequence_number_creates_no_second_session() {
    let (_node, at) = node(&directory("consul-once"), &[CONSUL]);
    let numbered = |sequence: u8, path: &str, body: &str| {
        let headers = &format!("trimaran-number: 7.{sequence}\r\n");
        let socket = Request { headers, body, ..Request::new(&format!("PUT /v1/{path}")) }
            .send(&at)
            .expect("send request");
        Response::read(socket).expect("a response")
    };
    served(&at, "PUT /v1/kv/k", "").json();
    // A read-only transaction creates no log entry and does not consume its sequence number, so the
    // response must not echo the number.
    let read = r#"[{"KV":{"Verb":"get","Key":"k"}}]"#;
    assert!(!numbered(1, "txn", read).head.contains("trimaran-number"));
    let create = |sequence| {
        let response = numbered(sequence, "session/create", "");
        assert!(response.head.contains(&format!("trimaran-number: 7.{sequence}")), "{response:?}");
        response.json()
    };
    let [first, retried, second] = [1, 1, 2].map(create);
    assert!(first == retried && first != second, "{first} {retried} {second}");
    assert_eq!(http(&at, "GET /v1/session/list", "").json().as_array().map(Vec::len), Some(2));
}

/// The backup also contains services registered through an agent, but the agent is authoritative
/// for those. The `matrix` tests cover that case.
#[test]
#[ignore = "long"]
fn a_backup_preserves_consul_keys_and_services() {
    let home = directory("consul-backup");
    let (old, at) = node(&home.join("old"), &[CONSUL]);
    assert_eq!(served(&at, "PUT /v1/kv/k?flags=7", "v").json(), true);
    let external = r#"{"Node":"x","Address":"10.0.0.1","Service":{"Service":"web","Port":80}}"#;
    assert_eq!(http(&at, "PUT /v1/catalog/register", external).json(), true);
    let file = home.join("backup.snap");
    ours(&at, &["snapshot", "save", text(&file)]).ok();
    let restore = |data: &Path| {
        run(&["recover", "cluster", "--bump-revision=0", text(&file), "--data-dir", text(data)])
            .ok();
        node(data, &[CONSUL])
    };

    let (_new, restored) = restore(&home.join("new"));
    let entry = |at| served(at, "GET /v1/kv/k", "").json();
    assert_eq!(entry(&restored), entry(&at));
    assert!(ours(&restored, &["service", "show", "web"]).ok().contains("10.0.0.1:80"));

    // An in-place restore keeps the services of the server's built-in agent.
    assert_eq!(http(&at, "PUT /v1/agent/service/register", r#"{"Name":"db"}"#).status, 200);
    drop(old);
    fs::remove_dir_all(home.join("old/member")).expect("remove directory");
    let (_same, restored) = restore(&home.join("old"));
    wait_until("the newer service is back", || {
        served(&restored, "GET /v1/catalog/service/db", "").json() != json!([])
    });
}

/// Regression test: any caller on the client port could read the keys with `snapshot save` or
/// delete them with `keyspace remove`. The proxy represents any caller that the node cannot
/// identify as its owner.
#[test]
fn only_the_owner_of_a_node_administers_a_keyspace_with_acls() {
    let home = directory("consul-owner");
    let (_node, at) = node(&home.join("data"), &[CONSUL, "--consul-acl-default-policy=deny"]);
    let (_proxy, proxied) = proxy(&[format!("--endpoints={at}")]);
    let root = served(&at, "PUT /v1/acl/bootstrap", "").json();
    for line in [
        "keyspace remove consul --yes",
        "keyspace set consul --quota 1000000",
        "ctl user add root:pw",
    ] {
        let rejected = failure(ours(&proxied, &Vec::from_iter(line.split(' '))));
        assert!(rejected.contains("closed"), "{line}: {rejected}");
    }
    let through_gateway = http(&at, "POST /v3/auth/user/add", r#"{"name":"root","password":"pw"}"#);
    assert_eq!(through_gateway.status, 403);

    ours(&at, &["snapshot", "save", text(&home.join("all.snap"))]).ok();
    let anonymous = format!(
        "PUT /v1/acl/token/00000000-0000-0000-0000-000000000002?token={}",
        root["SecretID"].as_str().expect("a secret")
    );
    served(&at, &anonymous, r#"{"Policies":[{"Name":"global-management"}]}"#).json();
    let gap = "the anonymous token has read and write access to keyspace consul";
    let doctor = ours(&at, &["doctor"]);
    assert!(doctor.out.contains(gap), "{doctor:?}");
    ours(&at, &["ctl", "user", "add", "root:pw"]).ok();
    let enabled = ours(&at, &["auth", "enable"]);
    assert!(enabled.code == Some(0) && enabled.err.contains(gap), "{enabled:?}");
}

#[test]
fn service_node_and_session_rules_are_case_insensitive_like_the_catalog() {
    let cluster = Cluster::up("consul-case", 1);
    let at = format!("127.0.0.1:{}", cluster.ports("consul")[0]);
    let put = |path: &str, token: &str, body: Value| {
        let request = format!("PUT /v1/{path}?token={token}");
        Response::read(send(&at, &request, &body.to_string(), TIMEOUT).expect("a connection"))
            .expect("a response")
    };
    let secret =
        |response: Response| response.json()["SecretID"].as_str().expect("a secret").to_owned();
    let instance = |node: &str, name: &str| json!({"Node": node, "Address": "10.0.0.1", "Service": {"Service": name}});
    let root = secret(put("acl/bootstrap", "", json!({})));
    put("catalog/register", &root, instance("victim", "db")).json();
    let rules = r#"
        node_prefix "" { policy = "write" }
        node "Closed" { policy = "deny" }
        service_prefix "" { policy = "write" }
        service "db" { policy = "read" }
        session_prefix "" { policy = "write" }
        session "victim" { policy = "deny" }"#;
    put("acl/policy", &root, json!({"Name": "most", "Rules": rules})).json();
    let token = secret(put("acl/token", &root, json!({"Policies": [{"Name": "most"}]})));
    for (path, body, status) in [
        ("catalog/register", instance("other", "Web"), 200),
        ("catalog/register", instance("other", "DB"), 403),
        ("catalog/register", instance("closed", "web"), 403),
        ("session/create", json!({"Node": "VICTIM", "NodeChecks": []}), 403),
    ] {
        assert_eq!(put(path, &token, body.clone()).status, status, "{body}");
    }
}
