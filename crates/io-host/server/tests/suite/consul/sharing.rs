//! Tests that identical blocking queries share their work, and that other queries share nothing.

use crate::world::World;
use crate::world::consul::{Consul, eventually};
use config::AuditConfig;
use serde_json::{Value as Json, json};
use std::fs;

const QUERIES: u64 = 50;

/// Registers an instance of `web`, whose metadata makes a list of a few instances large.
fn register(consul: &Consul, node: &str, tag: &str) {
    let meta: serde_json::Map<_, _> =
        (0..60).map(|it| (format!("key{it}"), json!("v".repeat(500)))).collect();
    let service = json!({ "Service": "web", "Tags": [tag], "Meta": meta });
    let body = json!({ "Node": node, "Address": "127.0.0.1", "Service": service });
    consul.ok("PUT", "catalog/register", &body.to_string());
}

/// Returns the path of a query that blocks until `web` changes.
fn blocking(consul: &Consul) -> String {
    let current = consul.call("GET", "health/service/web", "");
    format!("health/service/web?index={}", current.header("x-consul-index").unwrap())
}

fn wait_until_held(consul: &Consul, count: u64) {
    eventually("they are held", || consul.metric("trimaran_consul_blocking_queries") == count);
}

fn nodes(instances: &Json) -> Vec<&str> {
    instances.as_array().unwrap().iter().map(|it| it["Node"]["Node"].as_str().unwrap()).collect()
}

#[test]
fn identical_blocking_queries_share_one_rendering_and_are_each_audited() {
    let file = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("consul-sharing-audit");
    let _ = fs::remove_file(&file);
    let audit =
        AuditConfig { file: Some(file.clone()), reads: true, writes: false, prefix: vec![] };
    let world = World::with_consul("consul-sharing", 1, |it| it.audit = Some(audit.clone()));
    let consul = world.consul(0);
    (0..30).for_each(|it| register(&consul, &format!("host{it}"), "a"));
    let path = blocking(&consul);
    let held: Vec<_> = (0..QUERIES).map(|_| consul.send("GET", &path, "")).collect();
    wait_until_held(&consul, QUERIES);
    let before = consul.metric("trimaran_conversions_total");
    consul.ok("PUT", "catalog/deregister", r#"{"Node":"host7"}"#);
    for query in held {
        assert_eq!(nodes(&query.respond().json()).len(), 29);
    }
    let renderings = consul.metric("trimaran_conversions_total") - before;
    assert!(renderings <= QUERIES / 2, "{renderings} renderings");
    // Each query reads once before it blocks, and once after the change.
    eventually("every read is audited", || {
        fs::read_to_string(&file).unwrap().lines().count() as u64 >= 2 * QUERIES
    });
}

#[test]
fn blocking_queries_with_other_tokens_or_parameters_get_their_own_results() {
    let world = World::with_consul("consul-not-sharing", 1, |_| {});
    let with_token =
        |token: Json| world.consul(0).with("x-consul-token", token["SecretID"].as_str().unwrap());
    let root = with_token(world.consul(0).ok("PUT", "acl/bootstrap", ""));
    let rules = r#"service "web" { policy = "read" } node_prefix "open" { policy = "read" }"#;
    root.ok("PUT", "acl/policy", &json!({ "Name": "open", "Rules": rules }).to_string());
    let limited = with_token(root.ok("PUT", "acl/token", r#"{"Policies":[{"Name":"open"}]}"#));
    register(&root, "open1", "a");
    register(&root, "secret", "b");
    let near_secret = root.with("x-trimaran-agent", "secret");
    let path = blocking(&root);
    let kinds = [
        (&root, "", &["open1", "open2", "secret"][..]),
        (&limited, "", &["open1", "open2"]),
        (&root, "&tag=b", &["open2", "secret"]),
        (&root, "&near=_agent", &["open1", "open2", "secret"]),
        (&near_secret, "&near=_agent", &["secret", "open1", "open2"]),
    ];
    let all = kinds.iter().cycle().take(QUERIES as usize);
    let held: Vec<_> = all
        .map(|(caller, more, expected)| {
            (caller.send("GET", &format!("{path}{more}"), ""), expected)
        })
        .collect();
    wait_until_held(&root, QUERIES);
    register(&root, "open2", "b");
    for (query, expected) in held {
        assert_eq!(nodes(&query.respond().json()), *expected);
    }
}
