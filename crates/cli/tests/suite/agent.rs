//! Tests the agent as a real process: configuration files, the data directory, tokens, and failures
//! of the agent or a server.

use crate::certificates::{N1, authority, files, serving};
use crate::consul::{CONSUL, node, served};
use crate::harness::agent::Agent;
use crate::harness::consul::{Response, dns_code};
use crate::harness::proxy::proxy;
use crate::harness::{Cluster, Running, TIMEOUT, directory, run, send, text, wait_until};
use crate::machines::play;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};

const SERVFAIL: u8 = 2;
const NXDOMAIN: u8 = 3;
const REGISTER: &str = "agent/service/register";
const WEB: &str = r#"{"Name":"web","Port":80}"#;
const SCRIPT: &str = r#"service {
  name = "web"
  check {
    args = ["/bin/sh", "-c", "echo half full; exit 1"]
    interval = "1s"
  }
}"#;

/// A single-node cluster whose server is named `n1`.
struct Server {
    process: Running,
    at: String,
}

impl Server {
    fn start(name: &str, flags: &[&str]) -> Self {
        let (process, at) = node(&directory(name), &[&[CONSUL, "--name=n1"], flags].concat());
        Self { process, at }
    }

    fn get(&self, path: &str) -> Value {
        get(&self.at, path)
    }

    fn put(&self, path: &str, body: &Value) -> Value {
        served(&self.at, &format!("PUT /v1/{path}"), &body.to_string()).json()
    }

    /// Waits until the catalog lists exactly these services for a node, ignoring the servers' own
    /// service.
    fn wait_for_services(&self, node: &str, wanted: &[&str]) {
        wait_until(&format!("{node} has {wanted:?}"), || {
            let found = self.get(&format!("catalog/node/{node}"));
            let ids = found["Services"].as_object().into_iter().flat_map(|it| it.keys());
            ids.filter(|id| *id != "consul").eq(wanted)
        });
    }

    /// Creates a token with these rules and returns its secret.
    fn token(&self, management: &str, name: &str, rules: &str) -> String {
        let policy = json!({ "Name": name, "Rules": rules });
        self.put(&format!("acl/policy?token={management}"), &policy);
        let token = json!({ "Policies": [{ "Name": name }] });
        secret(&self.put(&format!("acl/token?token={management}"), &token))
    }
}

fn get(at: &str, path: &str) -> Value {
    served(at, &format!("GET /v1/{path}"), "").json()
}

fn secret(token: &Value) -> String {
    token["SecretID"].as_str().unwrap().to_owned()
}

/// Acquires the lock `lock` with a session that depends only on the host's health. Returns the
/// session ID.
fn take_lock(agent: &Agent) -> Value {
    let session = agent.put("session/create", "")["ID"].clone();
    assert_eq!(agent.put(&format!("kv/lock?acquire={}", session.as_str().unwrap()), ""), true);
    session
}

fn lock_holder(at: &str) -> Value {
    get(at, "kv/lock?consistent")[0]["Session"].clone()
}

/// Returns the `serfHealth` check of a node.
fn node_check(at: &str, node: &str) -> Value {
    let checks = get(at, &format!("health/node/{node}"));
    let found = checks.as_array().unwrap().iter().find(|it| it["CheckID"] == "serfHealth");
    found.cloned().unwrap_or_default()
}

#[track_caller]
fn assert_rejected(response: &Response, status: u16, part: &str) {
    assert!(response.status == status && response.body.contains(part), "{response:?}");
}

#[test]
fn services_and_a_script_check_from_files_reach_the_catalog_and_dns() {
    let server = Server::start("agent-files", &[]);
    let mut agent = Agent::new("agent-files", &server.at);
    agent.write("conf/web.hcl", SCRIPT);
    agent.write("conf/db.json", r#"{"service":{"name":"db"},"node_meta":{"rack":"r1"}}"#);
    agent.add_flags(&["--enable-local-script-checks"]);
    agent.start();

    let check = || server.get("health/checks/web")[0].clone();
    wait_until("the script has run", || check()["Status"] == "warning");
    assert_eq!((&check()["Node"], &check()["Output"]), (&json!("h1"), &json!("half full\n")));
    server.wait_for_services("h1", &["db", "web"]);
    assert_eq!(server.get("catalog/node/h1")["Node"]["Meta"]["rack"], "r1");
    assert_eq!(["db", "web"].map(|name| agent.count_instances(name)), [1, 1]);
}

#[test]
fn a_reload_applies_new_files_and_rejects_an_invalid_one_with_its_line_number() {
    let server = Server::start("agent-reload", &[]);
    let mut agent = Agent::new("agent-reload", &server.at);
    agent.write("conf/a.hcl", r#"service { name = "old" }"#);
    agent.start();
    agent.wait_until_heard();
    agent.put(REGISTER, WEB);

    agent.write("conf/a.hcl", r#"service { name = "new" }"#);
    for (file, content) in [
        ("syntax.hcl", "service { name = \"b\" }\n\nservice { name = = }"),
        ("syntax.json", "{\n\"service\":\n{\"name\" \"b\"}}"),
        ("setting.hcl", "\n\nnode_nmae = \"b\""),
        ("field.hcl", "\n\nservice { name = \"b\" chek { ttl = \"1h\" } }"),
        ("mesh.hcl", "\n\nservice { name = \"b\" kind = \"mesh-gateway\" }"),
    ] {
        let path = format!("conf/{file}");
        let place = format!("{file}:3");
        agent.write(&path, content);
        agent.signal(Signal::HUP);
        agent.wait_until_logged(&place);
        assert_rejected(&agent.call("PUT /v1/agent/reload", ""), 500, &place);
        assert_eq!(agent.services(), ["old", "web"], "{file}");
        fs::remove_file(agent.path(&path)).unwrap();
    }
    server.wait_for_services("h1", &["old", "web"]);

    agent.signal(Signal::HUP);
    server.wait_for_services("h1", &["new", "web"]);
    fs::remove_file(agent.path("conf/a.hcl")).unwrap();
    agent.put("agent/reload", "");
    server.wait_for_services("h1", &["web"]);
}

#[test]
fn script_checks_need_a_flag_and_are_always_rejected_over_http() {
    let server = Server::start("agent-scripts", &[]);
    let mut agent = Agent::new("agent-scripts", &server.at);
    agent.write("conf/web.hcl", SCRIPT);
    let rejection = agent.rejection();
    assert!(rejection.contains("web.hcl:1: Scripts are disabled"), "{rejection}");

    // Write access to a service file must not be enough to enable scripts with a reload.
    agent.write("conf/web.hcl", "");
    agent.start();
    agent.wait_until_heard();
    agent.write("conf/web.hcl", &format!("{SCRIPT}\nenable_local_script_checks = true"));
    assert_rejected(&agent.call("PUT /v1/agent/reload", ""), 500, "Scripts are disabled");

    agent.stop(Signal::TERM);
    agent.start();
    agent.wait_until_heard();
    for at in [&agent.address(), &server.at] {
        for field in ["Args", "ScriptArgs", "args"] {
            let check = json!({ "Name": "c", field: ["/bin/true"], "Interval": "1s" });
            let service = json!({ "Name": "db", "Checks": [check] });
            for (path, body) in [("agent/check/register", &check), (REGISTER, &service)] {
                let response = served(at, &format!("PUT /v1/{path}"), &body.to_string());
                assert_rejected(&response, 403, "Scripts are disabled");
            }
        }
    }
    assert_eq!(agent.services(), ["web"]);
}

#[test]
fn a_restart_keeps_services_statuses_and_sessions() {
    let server = Server::start("agent-restart", &[]);
    let mut agent = Agent::up("agent-restart", &server.at);
    agent.put(REGISTER, r#"{"Name":"web","Check":{"TTL":"1h"}}"#);
    agent.put("agent/check/pass/service:web?note=fine", "");
    wait_until("the check passes", || server.get("health/service/web?passing") != json!([]));
    let session = agent.put("session/create", r#"{"Checks":["serfHealth","service:web"]}"#);
    agent.put(&format!("kv/lock?acquire={}", session["ID"].as_str().unwrap()), "");
    let id = agent.get("agent/self")["Config"]["NodeID"].clone();

    // The first shutdown saves the check status. A registration is persisted before it is
    // acknowledged.
    for (signal, code, added) in [(Signal::TERM, Some(0), "a"), (Signal::KILL, None, "b")] {
        agent.put(REGISTER, &json!({ "Name": added }).to_string());
        let services = agent.services();
        assert_eq!(agent.stop(signal), code);
        agent.start();
        agent.wait_until_heard();
        assert_eq!(agent.services(), services);
        assert_eq!(agent.get("agent/self")["Config"]["NodeID"], id);
        let check = &agent.get("agent/checks")["service:web"];
        assert_eq!((&check["Status"], &check["Output"]), (&json!("passing"), &json!("fine")));
    }
    // Once this change reaches the catalog, the new process has completed a reconciliation.
    agent.put("agent/service/deregister/a", "");
    server.wait_for_services("h1", &["b", "web"]);
    assert_eq!(lock_holder(&server.at), session["ID"]);
}

#[test]
fn an_acknowledged_check_status_survives_an_agent_crash() {
    let server = Server::start("agent-crash", &[]);
    let mut agent = Agent::up("agent-crash", &server.at);
    agent.put(REGISTER, r#"{"Name":"web","Check":{"TTL":"1h"}}"#);
    for update in ["pass", "fail", "warn"] {
        agent.put(&format!("agent/check/{update}/service:web"), "");
    }
    agent.stop(Signal::KILL);
    agent.start();
    agent.wait_until_heard();
    assert_eq!(agent.get("agent/checks")["service:web"]["Status"], "warning");

    // A new check with the same ID must not inherit the saved status.
    agent.put("agent/service/deregister/web", "");
    agent.put(REGISTER, r#"{"Name":"web","Check":{"TTL":"1h"}}"#);
    agent.stop(Signal::KILL);
    agent.start();
    agent.wait_until_heard();
    assert_eq!(agent.get("agent/checks")["service:web"]["Status"], "critical");
}

/// Kills each server in turn. This covers both the leader and the only server that the agent was
/// configured with.
#[test]
#[ignore = "long"]
fn killing_any_server_does_not_affect_a_host() {
    let cluster = Cluster::up("agent-failover", 3);
    let agent = Agent::up("agent-failover", &cluster.endpoints()[0]);
    let at = agent.address();
    agent.put(REGISTER, r#"{"Name":"web","Check":{"TTL":"1h","Status":"passing"}}"#);
    let session = take_lock(&agent);
    wait_until("the service is in DNS", || agent.count_instances("web") == 1);
    wait_until("the agent has discovered the servers", || {
        let metrics = agent.call("GET /metrics", "").body;
        metrics.lines().filter(|it| it.starts_with("trimaran_proxy_member_healthy{")).count() == 3
    });
    for (endpoint, port) in cluster.endpoints().iter().zip(1..) {
        let service = json!({ "Name": "db", "Port": port }).to_string();
        assert_eq!(served(endpoint, &format!("PUT /v1/{REGISTER}"), &service).status, 200);
    }
    wait_until("the servers' services are in DNS", || agent.count_instances("db") == 3);
    let before = agent.get("health/service/web");

    for server in cluster.ps() {
        cluster.dev(&["kill", &server.name]).ok();
        // By the time the killed server is critical, the host would be too if its heartbeats had
        // been lost.
        wait_until("the server's own node is critical", || {
            assert_eq!(agent.count_instances("web"), 1);
            node_check(&at, &server.name)["Status"] == "critical"
        });
        wait_until("the service fails along with its node", || agent.count_instances("db") == 2);
        cluster.dev(&["start", &server.name]).ok();
        wait_until("the service instance is back", || agent.count_instances("db") == 3);
    }
    assert_eq!(
        agent.get("health/service/web"),
        before,
        "the service and its indexes should be unchanged"
    );
    assert_eq!(lock_holder(&at), session);
}

#[test]
#[ignore = "long"]
fn a_paused_host_is_removed_from_dns_then_loses_its_lock_and_recovers_when_resumed() {
    let server = Server::start("agent-frozen", &[]);
    let agent = Agent::up("agent-frozen", &server.at);
    let mut other = Agent::new("agent-frozen-other", &server.at);
    other.add_flags(&["--name=h2"]);
    other.start();
    agent.put(REGISTER, WEB);
    take_lock(&agent);
    wait_until("the service is in DNS", || other.count_instances("web") == 1);

    agent.signal(Signal::STOP);
    let mut unresponsive = Value::Null;
    wait_until("the host is critical", || {
        unresponsive = node_check(&server.at, "h1");
        unresponsive["Status"] == "critical"
    });
    wait_until("the service has left DNS", || other.count_instances("web") == 0);
    wait_until("the lock is free", || lock_holder(&server.at).is_null());
    let released = server.get("kv/lock")[0]["ModifyIndex"].as_u64();
    assert!(unresponsive["ModifyIndex"].as_u64() < released, "{unresponsive} {released:?}");

    agent.signal(Signal::CONT);
    wait_until("the service is back", || other.count_instances("web") == 1);
    assert_eq!(server.get("session/list"), json!([]));
}

#[test]
fn a_second_agent_with_the_same_name_is_rejected_and_changes_nothing() {
    let server = Server::start("agent-name", &[]);
    let first = Agent::up("agent-name", &server.at);
    first.put(REGISTER, WEB);
    let session = take_lock(&first);
    server.wait_for_services("h1", &["web"]);
    let before = server.get("catalog/node/h1");

    let mut second = Agent::new("agent-name-second", &server.at);
    second.start();
    second.wait_until_logged("The node name h1 is in use by another agent");
    assert!(!second.is_heard());
    second.put(REGISTER, r#"{"Name":"db"}"#);
    second.put("agent/leave", "");
    second.wait();
    assert_eq!(server.get("catalog/node/h1"), before);
    assert_eq!(lock_holder(&server.at), session);
}

/// Regression test: the agent used to create such a session, which was then invalidated as soon as
/// the servers accepted the agent.
#[test]
#[ignore = "long"]
fn an_agent_creates_no_session_for_its_host_until_the_servers_accept_it() {
    let server = Server::start("agent-unaccepted", &[]);
    let _first = Agent::up("agent-unaccepted", &server.at);
    let mut second = Agent::new("agent-unaccepted-second", &server.at);
    second.start();
    assert_rejected(&second.call("PUT /v1/session/create", ""), 500, "in use by another agent");
    second.put("session/create", r#"{"Node":"n1"}"#);
}

#[test]
fn a_second_agent_with_the_same_directory_does_not_start() {
    let mut first = Agent::new("agent-directory", "127.0.0.1:1");
    first.start();
    let mut second = Agent::new("agent-directory-second", "127.0.0.1:1");
    second.add_flags(&["--name=h2", "--data-dir", text(&first.path("data"))]);
    let rejection = second.rejection();
    assert!(rejection.contains("data: another agent is using this directory"), "{rejection}");
    first.stop(Signal::KILL);
    second.start();
}

#[test]
fn a_damaged_file_in_the_data_directory_is_reported_and_left_unchanged() {
    let server = Server::start("agent-damage", &[]);
    let mut agent = Agent::up("agent-damage", &server.at);
    agent.put(REGISTER, r#"{"Name":"web","Check":{"TTL":"1h"}}"#);
    agent.put("agent/check/pass/service:web", "");
    agent.stop(Signal::TERM);
    let mode = fs::metadata(agent.path("data/registry")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "the registry contains token secrets");

    for name in ["data/registry", "data/node-id"] {
        let path = agent.path(name);
        let good = fs::read(&path).unwrap();
        let mut flipped = good.clone();
        flipped[good.len() / 2] ^= 0x80;
        for damaged in [&flipped[..], &good[..good.len() - 1]] {
            fs::write(&path, damaged).unwrap();
            let rejection = agent.rejection();
            assert!(rejection.contains(name) && rejection.contains("try: remove"), "{rejection}");
            assert_eq!(fs::read(&path).unwrap(), damaged);
        }
        fs::write(&path, good).unwrap();
    }
    // If its saved status is unreadable, a check starts from its initial status.
    agent.write("data/statuses", "damaged");
    agent.start();
    agent.wait_until_heard();
    assert_eq!(agent.get("agent/checks")["service:web"]["Status"], "critical");
}

#[test]
fn an_empty_file_is_quarantined_unless_it_holds_the_node_id() {
    let mut agent = Agent::new("agent-emptied", "127.0.0.1:1");
    fs::create_dir(agent.path("data")).unwrap();
    for content in ["", "\n", "\0\0\0\0"] {
        agent.write("data/registry", content);
        agent.write("data/learned", content);
        agent.start();
        agent.stop(Signal::TERM);
        assert_eq!(agent.log().matches("is empty or zeroed").count(), 2);
        assert_eq!(fs::read_to_string(agent.path("data/registry.emptied")).unwrap(), content);
    }
    agent.write("data/node-id", "");
    assert!(agent.rejection().contains("node-id: expected a UUID"));
}

#[test]
fn a_full_data_directory_rejects_registrations_but_allows_deregistration() {
    let server = Server::start("agent-full", &[]);
    let mut agent = Agent::new("agent-full", &server.at);
    // Makes the next write of a file fail with ENOSPC.
    let fill = |agent: &Agent, name: &str| {
        symlink("/dev/full", agent.path(&format!("data/{name}.new"))).unwrap();
    };
    fs::create_dir(agent.path("data")).unwrap();
    fill(&agent, "node-id");
    let rejection = agent.rejection();
    assert!(rejection.contains("node-id: No space left"), "{rejection}");

    agent.start();
    agent.wait_until_heard();
    agent.put(REGISTER, WEB);
    fill(&agent, "registry");
    let response = agent.call(&format!("PUT /v1/{REGISTER}"), r#"{"Name":"db"}"#);
    assert_rejected(&response, 507, "nothing was registered");
    agent.wait_until_logged("No space left");
    assert_eq!(agent.services(), ["web"]);

    fill(&agent, "registry");
    let response = agent.call("PUT /v1/agent/service/deregister/web", "");
    assert_rejected(&response, 507, "will be lost when the agent restarts");
    server.wait_for_services("h1", &[]);
    agent.put(REGISTER, r#"{"Name":"db"}"#);
    server.wait_for_services("h1", &["db"]);
}

#[test]
fn a_join_from_another_host_is_rejected_without_acls() {
    let server = Server::start("agent-remote-join", &[]);
    let agent = Agent::up("agent-remote-join", &server.at);
    for query in ["", "?token=invented"] {
        let join = format!("PUT /v1/agent/join/127.0.0.1:1{query}");
        assert_rejected(
            &agent.call_with("trimaran-via: 1\r\n", &join, ""),
            403,
            "requires an ACL token",
        );
    }
}

#[test]
fn a_check_reaches_loopback_unless_its_registration_was_forwarded() {
    let server = Server::start("agent-loopback", &[]);
    let mut agent = Agent::up("agent-loopback", &server.at);
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = target.local_addr().unwrap().to_string();
    for (id, headers) in [("own", ""), ("forwarded", "trimaran-via: 1\r\n")] {
        let check = json!({ "Name": id, "TCP": target, "Interval": "1s" }).to_string();
        assert_eq!(agent.call_with(headers, "PUT /v1/agent/check/register", &check).status, 200);
    }
    // The restriction is persisted with the check.
    agent.stop(Signal::KILL);
    _ = fs::remove_file(agent.path("data/statuses"));
    agent.start();
    agent.wait_until_heard();
    wait_until("both checks have run", || {
        let checks = agent.get("agent/checks");
        let rejection = checks["forwarded"]["Output"].as_str().unwrap();
        checks["own"]["Status"] == "passing" && rejection.contains("may not reach 127.0.0.1")
    });
}

#[test]
#[ignore = "needs network namespaces"]
fn a_check_may_reach_loopback_only_if_registered_from_the_local_host() {
    let output = play(
        r#"
start n1 'trimaran server --insecure --listen-client-urls http://10.0.0.1:2379 --listen-consul-urls http://0.0.0.0:8500'
start n2 'trimaran agent --insecure --name h1 --join 10.0.0.1 --data-dir agent --listen-consul-urls http://0.0.0.0:8500'
register() {
    until on "$1" curl -sf -X PUT "$2:8500/v1/agent/check/register" \
        -d '{"Name":"'$1'","TCP":"127.0.0.1:8500","Interval":"1s"}'; do sleep 0.1; done
}
register n2 10.0.0.2
register n1 10.0.0.1
register n3 10.0.0.2
shows() { until on n1 curl -sf 127.0.0.1:8500/v1/$1 | grep -o "$2"; do sleep 0.1; done; }
shows health/state/passing '"CheckID":"n1"'
shows health/state/passing '"CheckID":"n2"'
shows health/state/critical 'may not reach 127.0.0.1'
on n1 curl -sf 127.0.0.1:8500/v1/catalog/node/h1
"#,
    );
    assert!(output.contains(r#""Address":"10.0.0.2""#), "{output}");
}

#[test]
fn without_servers_dns_serves_cached_responses_and_fails_for_other_names() {
    let server = Server::start("agent-dns", &[]);
    let agent = Agent::up("agent-dns", &server.at);
    let mut strict = Agent::new("agent-dns-strict", &server.at);
    strict.add_flags(&["--name=h2", "--dns-max-stale=500ms"]);
    strict.start();
    agent.put(REGISTER, WEB);
    let code = |agent: &Agent, name| dns_code(agent.dns, name, TIMEOUT).unwrap();
    for agent in [&agent, &strict] {
        wait_until("the service is in DNS", || agent.count_instances("web") == 1);
    }
    assert_eq!(code(&agent, "absent"), NXDOMAIN);

    drop(server);
    wait_until("the strict agent rejects its stale response", || code(&strict, "web") == SERVFAIL);
    wait_until("the other agent detects the disconnection", || !agent.is_heard());
    assert_eq!([agent.count_instances("web"), agent.count_instances("web")], [1, 1]);
    assert_eq!([code(&agent, "absent"), code(&agent, "unasked")], [NXDOMAIN, SERVFAIL]);
}

#[test]
fn registrations_during_an_outage_reach_the_catalog_afterwards() {
    let cluster = Cluster::up("agent-outage", 1);
    let agent = Agent::up("agent-outage", &cluster.endpoints()[0]);
    agent.put(REGISTER, r#"{"Name":"old"}"#);
    wait_until("the service is in DNS", || agent.count_instances("old") == 1);
    cluster.dev(&["stop"]).ok();
    agent.put(REGISTER, WEB);
    agent.put("agent/service/deregister/old", "");
    cluster.dev(&["-d", "--direct"]).ok();
    wait_until("DNS has both changes", || {
        ["old", "web"].map(|name| agent.count_instances(name)) == [0, 1]
    });
}

#[test]
fn heartbeats_require_a_token_with_node_write_permission() {
    let server = Server::start("agent-token", &["--open"]);
    let management = secret(&server.put("acl/bootstrap", &json!({})));
    let rules = r#"node "h1" { policy = "read" } node "h2" { policy = "write" }"#;
    let weak = server.token(&management, "weak", rules);
    let own = server.token(&management, "own", r#"node "h1" { policy = "write" }"#);
    let listed = || server.get(&format!("catalog/node/h1?token={management}"));

    let mut agent = Agent::new("agent-token", &server.at);
    agent.write("token", &weak);
    agent.add_flags(&["--token-file", text(&agent.path("token"))]);
    agent.start();
    agent.wait_until_logged("Permission denied");
    assert!(!agent.is_heard() && listed().is_null());

    let body = json!({ "Token": own }).to_string();
    for path in ["token/agent", "token/default", "reload", "leave"] {
        for token in ["", &own] {
            let response = agent.call(&format!("PUT /v1/agent/{path}?token={token}"), &body);
            assert_rejected(&response, 403, "Permission denied");
        }
    }
    agent.put(&format!("agent/token/agent?token={management}"), &body);
    agent.wait_until_heard();
    assert_eq!(listed()["Node"]["Node"], "h1");
    assert_eq!(
        agent.get("catalog/nodes"),
        json!([]),
        "callers must not get the agent's permissions"
    );
    assert!(!agent.log().contains(&own) && !agent.log().contains(&weak));
}

#[test]
fn requests_fall_back_to_the_default_token_and_services_keep_their_own_token() {
    let server = Server::start("agent-default", &["--open"]);
    let management = secret(&server.put("acl/bootstrap", &json!({})));
    let own = server.token(&management, "own", r#"node "h1" { policy = "write" }"#);
    let db = server.token(&management, "db", r#"service "db" { policy = "write" }"#);
    let rules = r#"service "web" { policy = "write" } key "k" { policy = "write" }
        node_prefix "" { policy = "read" }"#;
    let default = server.token(&management, "default", rules);
    let mut agent = Agent::new("agent-default", &server.at);
    let tokens = json!({ "acl": { "tokens": { "agent": own, "default": default } } });
    agent.write("conf/acl.json", &tokens.to_string());
    agent.start();
    agent.wait_until_heard();

    agent.put("kv/k", "v");
    assert_eq!(agent.call("PUT /v1/kv/other", "").status, 403);
    assert_eq!(agent.call(&format!("PUT /v1/kv/k?token={db}"), "").status, 403);
    agent.put(REGISTER, WEB);
    assert_eq!(agent.call(&format!("PUT /v1/{REGISTER}"), r#"{"Name":"db"}"#).status, 403);
    agent.put(&format!("{REGISTER}?token={db}"), r#"{"Name":"db"}"#);
    assert_eq!(agent.services(), ["web"]);
    wait_until("DNS has the default token", || agent.count_instances("web") == 1);
    assert_eq!(agent.count_instances("db"), 0);

    // Neither of the agent's tokens may write `db`, so only the token saved with the service can
    // register it again.
    agent.stop(Signal::TERM);
    let service = json!({ "Node": "h1", "ServiceID": "db" });
    server.put(&format!("catalog/deregister?token={management}"), &service);
    agent.start();
    wait_until("the service is back in the catalog", || {
        server.get(&format!("catalog/service/db?token={management}")) != json!([])
    });
}

#[test]
#[ignore = "long"]
fn the_agent_stops_accepting_a_deleted_token() {
    let server = Server::start("agent-revoked", &["--open"]);
    let management = secret(&server.put("acl/bootstrap", &json!({})));
    let token = server.token(&management, "web", r#"service "web" { policy = "write" }"#);
    let accessor = server.get(&format!("acl/token/self?token={token}"))["AccessorID"].clone();
    let mut agent = Agent::new("agent-revoked", &server.at);
    agent.write("token", &management);
    agent.add_flags(&["--token-file", text(&agent.path("token"))]);
    agent.start();
    agent.wait_until_heard();
    let register = format!("{REGISTER}?token={token}");
    agent.put(&register, WEB);
    let listed = || server.get(&format!("catalog/service/web?token={management}"))[0].clone();
    wait_until("the service is in the catalog", || !listed().is_null());

    let delete = format!("DELETE /v1/acl/token/{}?token={management}", accessor.as_str().unwrap());
    served(&server.at, &delete, "").json();
    wait_until("the agent rejects the registration", || {
        agent.call(&format!("PUT /v1/{register}"), r#"{"Name":"web","Port":81}"#).status == 403
    });
    assert_eq!(listed()["ServicePort"], 80, "the servers should have rejected the update");
}

#[test]
fn an_agent_verifies_the_servers_and_presents_its_own_certificate() {
    let dir = authority("agent-tls", &["h1"]);
    let stranger = authority("agent-tls-stranger", &[]);
    let flags = [files(&dir, &N1), vec![CONSUL.into()]].concat();
    let (_server, at, _) = serving("agent-tls-data", &flags);
    let trusted = files(&dir, &[("cacert", "ca.crt")]);
    let own = files(&dir, &[("cert", "h1.crt"), ("key", "h1.key")]);

    let without_certificate = trusted.clone();
    let of_another_ca = [files(&stranger, &[("cacert", "ca.crt")]), own.clone()].concat();
    for flags in [without_certificate, of_another_ca] {
        let mut agent = Agent::new("agent-tls", &at);
        agent.add_flags(&flags);
        agent.start();
        agent.wait_until_logged("certificate");
        assert!(!agent.is_heard());
    }
    let mut agent = Agent::new("agent-tls", &at);
    agent.add_flags(&[trusted, own].concat());
    agent.start();
    agent.wait_until_heard();
    agent.put(REGISTER, WEB);
    wait_until("the service is in DNS", || agent.count_instances("web") == 1);
}

#[test]
fn the_name_in_an_agent_certificate_grants_no_permissions_to_its_callers() {
    let dir = authority("agent-user", &["root"]);
    fs::write(dir.join("password"), "secret").unwrap();
    let mut flags = files(&dir, &[&N1[..], &[("root-password-file", "password")]].concat());
    flags.extend([CONSUL, "--client-cert-auth", "--bcrypt-cost=4"].map(String::from));
    let (_server, at, _) = serving("agent-user-data", &flags);
    let mut agent = Agent::new("agent-user", &at);
    agent.add_flags(&files(
        &dir,
        &[("cacert", "ca.crt"), ("cert", "root.crt"), ("key", "root.key")],
    ));
    agent.start();
    for path in ["kv/k", "acl/bootstrap", REGISTER] {
        let response = served(&agent.address(), &format!("PUT /v1/{path}"), WEB);
        assert_eq!(response.status, 403, "{path}: {response:?}");
    }
}

#[test]
fn a_leave_deregisters_the_host_and_ends_its_sessions_until_the_agent_restarts() {
    let server = Server::start("agent-leave", &[]);
    let mut agent = Agent::new("agent-leave", &server.at);
    agent.add_flags(&["--leave-on-terminate"]);
    agent.start();
    agent.wait_until_heard();
    agent.put(REGISTER, WEB);
    let by_request = |agent: &Agent| drop(agent.put("agent/leave", ""));
    let by_signal = |agent: &Agent| agent.signal(Signal::TERM);
    for leave in [by_request, by_signal] {
        agent.put("session/create", "");
        leave(&agent);
        assert_eq!(agent.wait(), Some(0));
        assert_eq!(server.get("catalog/node/h1"), Value::Null);
        assert_eq!(server.get("session/list"), json!([]));
        let left = |it: &Value| it["Name"] == "h1" && it["Status"] == 3;
        assert!(server.get("agent/members").as_array().unwrap().iter().any(left));
        agent.start();
        server.wait_for_services("h1", &["web"]);
    }
}

#[test]
fn a_server_reads_and_reloads_the_services_in_its_consul_config_dir() {
    let conf = directory("agent-embedded-conf");
    fs::create_dir_all(&conf).unwrap();
    let write = |content: &str| fs::write(conf.join("a.hcl"), content).unwrap();
    write(&format!("{SCRIPT}\nenable_local_script_checks = true"));
    let server = Server::start("agent-embedded", &["--consul-config-dir", text(&conf)]);
    wait_until("the script has run", || server.get("health/checks/web")[0]["Status"] == "warning");

    write("\nservice {");
    assert_rejected(&crate::consul::http(&server.at, "PUT /v1/agent/reload", ""), 500, "a.hcl:2");
    server.wait_for_services("n1", &["web"]);
    write(r#"service { name = "db" }"#);
    send(server.process.pid(), Signal::HUP);
    server.wait_for_services("n1", &["db"]);
    assert_rejected(&served(&server.at, "PUT /v1/agent/leave", ""), 501, "member remove");
}

#[test]
fn the_proxy_rejects_the_consul_api_and_suggests_the_agent() {
    let server = Server::start("agent-proxy", &[]);
    let (_proxy, url) = proxy(&[format!("--endpoints={}", server.at)]);
    for request in ["GET /v1/kv/k", "PUT /v1/kv/k", "POST /v1/query", "GET /v1/agent/self"] {
        assert_rejected(&served(&url, request, ""), 501, "trimaran agent");
    }
}

#[test]
fn an_agent_serves_no_other_api() {
    let server = Server::start("agent-only", &[]);
    let agent = Agent::up("agent-only", &server.at);
    let put = r#"{"key":"aw==","value":"dg=="}"#;
    for request in ["POST /v3/kv/put", "GET /version", "GET /ui/", "POST /v1/../v3/kv/put"] {
        assert_eq!(agent.call(request, put).status, 404, "{request}");
    }
    let over_grpc =
        run(&["--endpoints", &agent.address(), "--command-timeout=1s", "put", "k", "v"]);
    assert_ne!(over_grpc.code, Some(0), "{over_grpc:?}");
    assert_eq!(run(&["--endpoints", &server.at, "--command-timeout=60s", "get", "k"]).ok(), "");
    assert!(agent.call("GET /metrics", "").body.contains("trimaran_agent_heard 1"));
}

/// Regression test: a server treated every HTTP/2 `POST` as a gRPC call, so requests forwarded by
/// an agent failed with status 415.
#[test]
fn a_post_gets_the_same_response_from_an_agent_and_a_server() {
    let server = Server::start("agent-post", &[]);
    let agent = Agent::up("agent-post", &server.at);
    for request in ["POST /v1/query", "POST /v1/acl/login", "POST /v1/kv/k"] {
        let direct = served(&server.at, request, "{}");
        let forwarded = agent.call(request, "{}");
        assert_eq!((forwarded.status, forwarded.body), (direct.status, direct.body), "{request}");
    }
}

#[test]
fn an_agent_listens_on_non_loopback_addresses_only_if_explicitly_allowed() {
    for flag in ["--listen-consul-urls=http://0.0.0.0:0", "--listen-dns-urls=dns://0.0.0.0:0"] {
        let mut agent = Agent::new("agent-open", "127.0.0.1:1");
        agent.add_flags(&[flag]);
        assert!(agent.rejection().contains("--insecure"), "{flag}");
    }
}
