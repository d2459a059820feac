//! Tests keys, sessions, services and checks.

use super::{Site, text_of};
use consul::Read;
use model::contract::DataModel;
use serde_json::json;

#[test]
fn kv_supports_key_listing_separator_cas_and_recursive_delete() {
    let mut site = Site::new();
    for key in ["a/b/c", "a/b/d", "a/e", "f%20g"] {
        assert_eq!(site.put(&format!("kv/{key}?flags=18446744073709551615&cas=0"), "v"), true);
    }
    assert_eq!(site.get("kv/a/?keys&separator=/"), json!(["a/b/", "a/e"]));
    let entry = json!({ "Key": "f g", "Value": "dg==", "Flags": u64::MAX, "LockIndex": 0, "CreateIndex": 5, "ModifyIndex": 5 });
    assert_eq!(site.get("kv/f%20g"), json!([entry]));
    assert_eq!(
        (site.put("kv/a/e?cas=0", "w"), site.put("kv/a/e?cas=4", "w")),
        (false.into(), true.into())
    );
    assert_eq!(text_of(&site.call("GET", "kv/a/e?raw", "")), "w");
    site.call("DELETE", "kv/a/b?recurse", "");
    assert_eq!(site.get("kv/?keys"), json!(["a/e", "f g"]));
}

#[test]
fn a_failed_transaction_reports_every_error_and_leaves_no_trace() {
    let mut site = Site::new();
    let before = site.machine.summary();
    let ops = r#"[{"KV":{"Verb":"set","Key":"a"}},{"kv":{"verb":"get","key":"b"}},{"KV":{"Verb":"cas","Key":"a","Index":9}}]"#;
    let reply = site.call("PUT", "txn", ops);
    assert_eq!((reply.status, text_of(&reply).matches("OpIndex").count()), (409, 2));
    assert_eq!(site.machine.summary(), before);
}

#[test]
fn a_session_lives_twice_its_ttl_and_its_lock_delay_survives_a_restart() {
    let mut site = Site::with_hosts(1);
    let first = site.session(r#"{"ttl":"10.0s","lockdelay":5}"#);
    let second = site.session("");
    assert_eq!(site.put(&format!("kv/lock?acquire={first}"), ""), true);
    assert_eq!(site.put("kv/lock", "a plain write keeps the lock"), true);
    site.wait(19_999);
    assert_eq!(site.get("kv/lock")[0]["Session"], first);
    site.wait(1);
    assert_eq!(site.call("PUT", &format!("session/renew/{first}"), "").status, 404);
    site.restart();
    site.wait(4_999);
    assert_eq!(site.put(&format!("kv/lock?acquire={second}"), ""), false);
    site.now_ms += 1;
    assert_eq!(site.put(&format!("kv/lock?acquire={second}"), ""), true);
    assert_eq!(site.get("kv/lock")[0]["LockIndex"], 2);
}

#[test]
fn expired_ttl_check_invalidates_sessions_then_deregisters_its_service() {
    let mut site = Site::with_hosts(1);
    site.put("agent/service/register", r#"{"name":"db","id":"db/1","check":{"ttl":"5s","deregister_critical_service_after":"1m"}}"#);
    assert_eq!(site.call("PUT", "session/create", r#"{"Checks":["service:db/1"]}"#).status, 500);
    site.put("agent/check/pass/service%3Adb/1", "");
    let session = site.session(r#"{"Checks":["service:db/1"],"Behavior":"delete"}"#);
    site.put(&format!("kv/leader?acquire={session}"), "");
    assert_eq!(site.get("health/service/DB?passing")[0]["Service"]["ID"], "db/1");
    site.wait(5_000);
    assert_eq!(
        (site.get("health/service/db?passing"), site.call("GET", "kv/leader", "").status),
        (json!([]), 404)
    );
    site.wait(59_999);
    assert_eq!(site.get("catalog/services"), json!({ "db": [] }));
    site.wait(1);
    assert_eq!(site.get("catalog/services"), json!({}));
}

#[test]
fn two_hosts_register_the_same_id_and_each_removes_its_own() {
    let mut site = Site::with_hosts(2);
    site.put("agent/service/register", r#"{"Name":"web","Port":1}"#);
    site.visit(1);
    assert_eq!(site.call("PUT", "agent/service/deregister/web", "").status, 404);
    site.put("agent/service/register", r#"{"Name":"web","Port":2}"#);
    assert_eq!(site.get("catalog/service/web")[1]["Address"], "10.0.0.2");
    site.put("agent/service/deregister/web", "");
    assert_eq!(
        site.get("catalog/service/web")
            .as_array()
            .unwrap()
            .iter()
            .map(|it| &it["ServicePort"])
            .collect::<Vec<_>>(),
        [1]
    );
}

#[test]
fn index_does_not_decrease_when_its_tombstone_is_dropped() {
    let mut site = Site::new();
    site.put("kv/first", "");
    site.call("DELETE", "kv/first", "");
    for batch in 0..130 {
        let ops: Vec<_> = (0..128)
            .map(|key| json!({ "KV": { "Verb": "set", "Key": format!("many/{batch}/{key}") } }))
            .collect();
        site.put("txn", &json!(ops).to_string());
    }
    let scans = json!(vec![json!({ "KV": { "Verb": "get-tree", "Key": "" } }); 16]);
    assert_eq!(
        site.call("PUT", "txn", &scans.to_string()).status,
        413,
        "too many rows are visited"
    );
    let full = site.machine.summary().bytes;
    site.call("DELETE", "kv/many/?recurse", "");
    assert!(site.machine.summary().bytes < full * 3 / 2, "all tombstones are kept");
    site.restart();
    site.machine.validate();
    for read in [Read::Pair("first".into()), Read::Pairs("fir".into())] {
        assert!(site.machine.query(&read.into()).index.0 >= 3);
    }
}

#[test]
fn invalid_or_unsupported_requests_get_their_status_and_change_nothing() {
    let mut site = Site::with_hosts(1);
    let checks = vec![json!({ "TTL": "1s" }); 100];
    let copied_tags = json!({ "Name": "a", "Tags": vec!["t"; 1000], "Checks": checks }).to_string();
    let large = "x".repeat(524_289);
    for (method, path, body, status, text) in [
        ("PUT", "kv/k", large.as_str(), 413, "too large"),
        ("PUT", "agent/service/register", &copied_tags, 500, "bytes of tags"),
        (
            "PUT",
            "agent/check/register",
            r#"{"Name":"_service_maintenance:b","ServiceID":"a","TTL":"1s"}"#,
            400,
            "reserved",
        ),
        ("PUT", "kv/", "", 400, "Missing key name"),
        ("PUT", "kv/%ff", "", 400, "UTF-8"),
        ("PUT", "kv/k?cas=1&acquire=x", "", 400, "Conflicting flags"),
        ("PUT", "kv/k?acquire=x", "", 500, "invalid session"),
        ("GET", "kv/k?index=-1", "", 400, "Invalid index"),
        ("GET", "kv/k?index=1&wait=1", "", 400, "Invalid wait time"),
        (
            "GET",
            "kv/k?index=1&wait=9999999999999999999999999999999999999h",
            "",
            400,
            "Invalid wait time",
        ),
        ("GET", "kv/k?stale&consistent", "", 400, "conflicting"),
        ("GET", "kv/k?dc=other", "", 500, "No path to datacenter"),
        ("POST", "kv/k", "", 405, "not allowed"),
        ("GET", "nothing", "", 404, "Invalid URL path"),
        ("PUT", "session/create", r#"{"TTL":"9s"}"#, 500, "Invalid Session TTL"),
        ("PUT", "session/create", "{", 400, "decode failed"),
        ("PUT", "agent/service/register", r#"{"Name":"a\u0000b"}"#, 400, "null bytes"),
        ("PUT", "agent/service/register", r#"{"Name":"a","Port":65536}"#, 400, "Invalid port"),
        (
            "PUT",
            "agent/service/register",
            r#"{"Name":"a","Check":{"Args":["sh"],"Interval":"1s"}}"#,
            403,
            "Script",
        ),
        (
            "PUT",
            "agent/service/register",
            r#"{"Name":"a","Connect":{"Native":true}}"#,
            501,
            "service mesh",
        ),
        (
            "PUT",
            "agent/check/register",
            r#"{"Name":"a","TTL":"1s","ServiceID":"none"}"#,
            404,
            "Unknown service ID",
        ),
        ("GET", "session/list?filter=Port==1", "", 501, "filter"),
        ("GET", "query", "", 501, "prepared queries"),
    ] {
        let reply = site.call(method, path, body);
        assert!(
            reply.status == status && text_of(&reply).contains(text),
            "{path}: {} {}",
            reply.status,
            text_of(&reply)
        );
    }
    assert_eq!(site.machine.summary(), Site::with_hosts(1).machine.summary());
    assert_eq!([site.names("agent/services"), site.names("agent/checks")], ["", ""]);
}

#[test]
fn a_session_depends_on_the_same_checks_as_in_consul() {
    let mut site = Site::with_hosts(1);
    for id in ["x", "y"] {
        site.put(
            "agent/check/register",
            &format!(r#"{{"Name":"{id}","TTL":"1h","Status":"passing"}}"#),
        );
    }
    for (body, checks) in [
        ("{}", json!(["serfHealth"])),
        (r#"{"Checks":["x"]}"#, json!(["serfHealth", "x"])),
        (r#"{"Checks":["x","serfHealth"]}"#, json!(["serfHealth", "x"])),
        (r#"{"Checks":["x"],"NodeChecks":["y"]}"#, json!(["y", "x"])),
        (r#"{"Checks":["serfHealth"],"NodeChecks":["y"]}"#, json!(["y"])),
        (r#"{"Checks":["x"],"NodeChecks":[]}"#, json!([])),
        (r#"{"Checks":[]}"#, json!([])),
    ] {
        let id = site.session(body);
        assert_eq!(site.get(&format!("session/info/{id}"))[0]["NodeChecks"], checks, "{body}");
    }
}

#[test]
fn a_request_for_other_data_is_never_answered_with_an_empty_or_local_result() {
    let mut site = Site::new();
    for (path, status) in [("kv?keys", 301), ("/kv/a", 400), ("kv/a?datacenter=dc2", 500)] {
        assert_eq!(site.call("GET", path, "").status, status, "{path}");
    }
}

#[test]
fn a_small_lock_delay_is_in_seconds_however_it_is_written() {
    let mut site = Site::with_hosts(1);
    for delay in ["15", "15.0", "1.5e10", "15000000000", "\"15s\""] {
        let id = site.session(&format!(r#"{{"LockDelay":{delay}}}"#));
        assert_eq!(site.get(&format!("session/info/{id}"))[0]["LockDelay"], 15_000_000_000_u64);
    }
}
