//! Tests the dashboard API of nodes and of `dev`. `cargo xtask interop dashboard` tests the page
//! itself in a browser.

use crate::harness::http::Request;
use crate::harness::{Cluster, lives, run, text, wait_until};
use serde_json::{Value, json};
use std::fs;

/// Sends a request and returns the status, headers and body. Uses POST if there is a body.
fn fetch(at: &str, path: &str, headers: &str, body: &str) -> (u16, String, String) {
    let line = format!("{} {path}", if body.is_empty() { "GET" } else { "POST" });
    let socket = Request { headers, body, ..Request::new(&line) }.send(at).expect("send request");
    let response = std::io::read_to_string(socket).expect("read response");
    let (head, body) = response.split_once("\r\n\r\n").expect(&response);
    (
        head.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a status"),
        head.into(),
        body.into(),
    )
}

/// Calls the API the way the dashboard page does. `Value::Null` means no body.
fn call(at: &str, path: &str, token: Option<&str>, body: Value) -> (u16, Value) {
    let token = token.map(|it| format!("authorization: {it}\r\n")).unwrap_or_default();
    let headers = format!("trimaran-dashboard: 1\r\norigin: http://{at}\r\n{token}");
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, _, body) = fetch(at, &format!("/ui/api/{path}"), &headers, &body);
    (status, serde_json::from_str(&body).expect(&body))
}

pub(crate) fn view_when(at: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let mut view = Value::Null;
    wait_until(what, || {
        let status;
        (status, view) = call(at, "cluster", None, Value::Null);
        status == 200 && holds(&view)
    });
    view
}

/// Returns the address and process ID of the `dev` dashboard.
fn page_of(cluster: &Cluster) -> (String, i32) {
    let state = fs::read_to_string(cluster.dir.join("cluster")).expect("a state");
    let page = serde_json::from_str::<Value>(&state).expect("JSON")["page"].take();
    (format!("127.0.0.1:{}", page[1]), page[0]["pid"].as_i64().expect("a pid") as i32)
}

fn log_in(at: &str, name: &str, password: &str) -> String {
    let (_, response) =
        call(at, "v3/auth/authenticate", None, json!({ "name": name, "password": password }));
    response["token"].as_str().unwrap_or_else(|| panic!("{response}")).to_owned()
}

#[test]
#[ignore = "long"]
fn cluster_view_matches_status_and_shows_shards_zones_and_load() {
    let cluster = Cluster::up_with("ui-view", 3, &["--zones", "east,west"]);
    let endpoints = cluster.endpoints().join(",");
    let at = cluster.node("n1").endpoint;
    let ours = |words: &[&str]| run(&[&["--endpoints", &endpoints], words].concat());
    ours(&["keyspace", "create", "orders", "--shards", "4"]).ok();
    ours(&["--keyspace", "orders", "put", "a", "1"]).ok();
    let view = view_when(&at, "the view has the put", |view| {
        let requests = view["series"]["requests"].as_array().expect("points");
        view["health"]["state"] == "healthy"
            && view["keyspaces"][1]["keys"] == 1
            && requests.iter().any(|it| it.as_f64() > Some(0.0))
    });
    assert_eq!(view["health"]["sentence"], "healthy: can tolerate 1 member failure");
    assert_eq!([0, 1, 2].map(|it| &view["nodes"][it]["zone"]), ["east", "west", "east"]);
    assert_eq!(view["keyspaces"][1]["shards"].as_array().map(Vec::len), Some(4));
    cluster.dev(&["kill", "n3"]).ok();
    view_when(&at, "the view and `status` agree on a dead node", |view| {
        let health = &view["health"];
        let node = &view["nodes"][2];
        let status = ours(&["status"]).out;
        let is_found = view["doctor"]["findings"]
            .as_array()
            .expect("a list")
            .iter()
            .any(|it| it["check"] == "members");
        health["state"] == "degraded"
            && health["sentence"].as_str() == status.lines().next()
            && node["health"] == "down"
            && is_found
            && view["nodes"][0]["links"][1]
                == json!({ "to": 2, "is_up": false, "round_trip_ms": null })
    });
}

#[test]
#[ignore = "long"]
fn each_protocol_reports_why_its_leader_changed() {
    for protocol in ["raft", "paxos", "zab"] {
        // Use a long election timeout, so that a busy machine does not cause spurious elections.
        let cluster = Cluster::up_with(
            &format!("ui-{protocol}"),
            3,
            &["--protocol", protocol, "--election-timeout", "2000"],
        );
        let (page, _) = page_of(&cluster);
        let shows = |cause: &str, from: &str| {
            let is_it = |it: &&Value| {
                it["keyspace"] == "default" && it["cause"] == cause && it["from"] == from
            };
            let find = |view: &Value| {
                view["failovers"].as_array().expect("a list").iter().find(is_it).cloned()
            };
            let view = view_when(&page, &format!("{protocol}: {cause} is shown"), |view| {
                find(view).is_some()
            });
            let times = ["detected_ms", "elected_ms", "outage_ms"]
                .map(|name| find(&view).and_then(|it| it[name].as_f64()));
            assert!(times.is_sorted() && (times[0] > Some(0.0) || cause != "silent"), "{view}");
        };
        let settle = || {
            view_when(&page, "the cluster is healthy", |view| view["health"]["state"] == "healthy")
        };
        for (fault, cause, hint) in
            [("kill", "disconnected", "start"), ("pause", "silent", "resume")]
        {
            settle();
            let leader = cluster.leader().name;
            assert_eq!(call(&page, "dev", None, json!([fault, leader])).1["is_done"], true);
            shows(cause, &leader);
            cluster.dev(&[hint, &leader]).ok();
        }
        let view = settle();
        let leader = cluster.leader();
        let other = view["nodes"]
            .as_array()
            .expect("a list")
            .iter()
            .find(|it| it["name"] != *leader.name)
            .expect("a lost shard");
        wait_until("the leader moves", || {
            run(&[
                "--endpoints",
                &leader.endpoint,
                "ctl",
                "move-leader",
                other["id"].as_str().expect("an id"),
            ])
            .code
                == Some(0)
        });
        shows("transfer", &leader.name);
    }
}

#[test]
fn only_the_dev_dashboard_has_fault_controls_and_it_outlives_its_nodes() {
    let cluster = Cluster::up("ui-dev", 1);
    let (page, pid) = page_of(&cluster);
    let node = cluster.node("n1").endpoint;
    assert_eq!(call(&node, "dev", None, json!(["kill", "n1"])).0, 404);
    for words in
        [json!(["remove"]), json!(["kill", "--dir", "x"]), json!(["on", "n1", "lock"]), json!({})]
    {
        assert_eq!(call(&page, "dev", None, words).0, 400);
    }
    for at in [&page, &node] {
        let (status, head, _) = fetch(at, "/ui/", "", "");
        assert!(status == 200 && head.contains("frame-ancestors 'none'"), "{head}");
        assert_eq!(
            fetch(at, "/ui/api/cluster", "host: evil.example\r\ntrimaran-dashboard: 1\r\n", "").0,
            421
        );
        assert_eq!(fetch(at, "/ui/api/v3/kv/txn", "origin: http://evil.example\r\n", "{}").0, 403);
    }
    call(&page, "dev", None, json!(["kill", "n1"]));
    assert_eq!(call(&page, "dev", None, Value::Null).1["nodes"][0]["state"], "down");
    assert_eq!(call(&page, "cluster", None, Value::Null).0, 502);
    call(&page, "dev", None, json!(["start", "n1"]));
    assert_eq!(call(&page, "cluster", None, Value::Null).0, 200);
    for words in [
        &["ctl", "user", "add", "root:pw"][..],
        &["ctl", "user", "grant-role", "root", "root"],
        &["auth", "enable"],
    ] {
        run(&[&["--endpoints", &node], words].concat());
    }
    assert_eq!(call(&page, "dev", None, json!(["kill", "n1"])).0, 403, "the cluster now has users");
    cluster.dev(&["stop"]).ok();
    assert!(!lives(pid));
}

#[test]
fn dev_dashboard_uses_the_permissions_of_the_logged_in_user() {
    let cluster = Cluster::up_with("ui-users", 2, &["--secure", "--with", "bcrypt-cost=4"]);
    let (page, _) = page_of(&cluster);
    let files = [("cacert", "ca.crt"), ("cert", "root.crt"), ("key", "root.key")];
    let [ca, cert, key] =
        files.map(|(flag, name)| format!("--{flag}={}/certs/{name}", text(&cluster.dir)));
    let endpoint = cluster.node("n1").endpoint;
    let as_root = |verb, user| {
        run(&["--endpoints", &endpoint, &ca, &cert, &key, "ctl", "user", verb, user]).ok()
    };
    as_root("add", "ann:pw");
    let password = fs::read_to_string(cluster.dir.join("certs/root.password")).expect("a password");
    let ann = log_in(&page, "ann", "pw");
    let root = log_in(&page, "root", password.trim());
    for (token, user, [cluster_status, range, control]) in [
        (None, Value::Null, [401, 400, 403]),
        (Some("forged"), Value::Null, [401, 401, 403]),
        (Some(&*ann), json!("ann"), [200, 403, 403]),
        (Some(&*root), json!("root"), [200, 200, 200]),
    ] {
        assert_eq!(call(&page, "session", token, Value::Null).1["user"], user);
        let calls = [
            ("cluster", Value::Null),
            ("v3/kv/range", json!({ "key": "YQ==" })),
            ("dev", json!(["heal"])),
        ];
        assert_eq!(
            calls.map(|(path, body)| call(&page, path, token, body).0),
            [cluster_status, range, control],
            "{token:?}"
        );
    }
    wait_until("the members report over TLS", || {
        call(&page, "cluster", Some(&ann), Value::Null).1["health"]["state"] == "healthy"
    });
    as_root("delete", "ann");
    assert_eq!(call(&page, "session", Some(&ann), Value::Null).1["user"], Value::Null);
}

#[test]
fn ui_flag_makes_the_dashboard_read_only_or_disables_it() {
    let put = json!({ "success": [{ "request_put": { "key": "YQ==" } }] });
    for (mode, expected) in [("read-only", [200, 403]), ("off", [404, 404])] {
        let cluster =
            Cluster::up_with(&format!("ui-{mode}"), 1, &["--with", &format!("ui={mode}")]);
        let at = cluster.node("n1").endpoint;
        assert_eq!(
            [
                call(&at, "cluster", None, Value::Null).0,
                call(&at, "v3/kv/txn", None, put.clone()).0
            ],
            expected
        );
        if mode == "read-only" {
            assert_eq!(call(&page_of(&cluster).0, "dev", None, json!(["load", "on"])).0, 403);
        }
        let rejected = run(&["server", "--data-dir", text(&cluster.dir), "--ui", "sometimes"]);
        assert!(rejected.err.contains("expected on, read-only or off"), "{rejected:?}");
    }
}
