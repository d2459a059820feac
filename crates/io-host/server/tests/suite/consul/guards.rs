//! Tests how the HTTP listeners treat cross-site requests and unauthorized callers, and what the
//! audit log records.

use crate::world::World;
use crate::world::consul::{Consul, eventually};
use crate::world::http1::send;
use config::AuditConfig;
use serde_json::{Value as Json, json};
use std::fs;
use std::net::SocketAddr;

/// Sends a request with these header lines and no body, and returns the response status.
fn status(address: SocketAddr, line: &str, headers: &str) -> u16 {
    send(address, line, headers, "").respond().status
}

/// Regression test: only the JSON gateway checked `Origin`, so a web page could register a health
/// check that called other ports.
#[test]
fn no_path_serves_cross_site_requests() {
    let world = World::with_consul("consul-pages", 1, |_| {});
    let consul = world.consul(0);
    consul.ok("PUT", "kv/k", "v");
    let rebound = "host: evil.example\r\norigin: http://evil.example\r\n";
    let rebound_read = "host: evil.example\r\naccept-language: en\r\n";
    let cross_site = "host: 127.0.0.1\r\norigin: http://evil.example\r\n";
    for line in
        ["PUT /v1/agent/check/register", "GET /v1/kv/k", "POST /v3/kv/range", "GET /metrics"]
    {
        let all = [rebound, rebound_read, cross_site].map(|it| status(consul.address, line, it));
        assert_eq!(all, [421, 421, 403], "{line}");
    }
    for line in ["GET /v1/kv/k", "GET /metrics"] {
        assert_eq!(status(consul.address, line, "host: consul.service.consul\r\n"), 200, "{line}");
    }
}

/// Regression test: the caller got the budgets of an authenticated user, and its body was parsed
/// before its token was checked.
#[test]
fn an_unauthorized_caller_has_small_budgets_and_is_rejected_before_its_body_is_read() {
    let world = World::with_consul("consul-rightless", 1, |_| {});
    let anonymous = world.consul(0);
    anonymous.ok("PUT", "acl/bootstrap", "");
    eventually("the node looks at the token again", || {
        anonymous.call("PUT", "agent/service/register", "not JSON").status == 403
    });
    assert!(anonymous.call("PUT", "acl/bootstrap", "").body.contains("no longer allowed"));
    let _held = anonymous.send("GET", "kv/?keys&index=999999999", "");
    eventually("it is held", || anonymous.metric("trimaran_consul_blocking_queries") == 1);
    let page = anonymous.call("GET", "/metrics", "").body;
    let used = |callers: &str| {
        let is_wanted = |it: &&str| {
            it.starts_with("trimaran_client_budget_used")
                && it.contains("watches")
                && it.contains(callers)
        };
        page.lines().find(is_wanted).unwrap().rsplit(' ').next().unwrap() != "0"
    };
    assert_eq!((used("unauthenticated"), used("users")), (true, false));
}

/// Creates a token that may write the service `web`.
fn web_token(root: &Consul) -> Json {
    let policy = json!({ "Name": "web", "Rules": r#"service "web" { policy = "write" }"# });
    root.ok("PUT", "acl/policy", &policy.to_string());
    root.ok("PUT", "acl/token", r#"{"Policies":[{"Name":"web"}]}"#)
}

fn with_token(consul: &Consul, token: &Json) -> Consul {
    consul.with("x-consul-token", token["SecretID"].as_str().unwrap())
}

#[test]
fn a_deleted_token_immediately_loses_access_to_the_agent_of_a_member() {
    let world = World::with_consul("consul-revoked", 3, |_| {});
    let root = with_token(&world.consul(0), &world.consul(0).ok("PUT", "acl/bootstrap", ""));
    let token = web_token(&root);
    let callers = [0, 1, 2].map(|node| with_token(&world.consul(node), &token));
    for caller in &callers {
        caller.ok("PUT", "agent/service/register", r#"{"Name":"web","Check":{"TTL":"1h"}}"#);
        eventually("its agent is heard", || caller.metric("trimaran_agent_heard") == 1);
    }
    root.ok("DELETE", &format!("acl/token/{}", token["AccessorID"].as_str().unwrap()), "");
    for caller in &callers {
        for path in ["agent/check/pass/service:web", "agent/service/deregister/web"] {
            assert_eq!(caller.call("PUT", path, "").status, 403, "{path}");
        }
    }
}

/// Regression test: the query kept the permissions that it had started with, and returned a later
/// definition.
#[test]
fn a_blocking_query_for_a_local_service_ends_when_its_token_is_deleted() {
    let world = World::with_consul("consul-held", 1, |_| {});
    let root = with_token(&world.consul(0), &world.consul(0).ok("PUT", "acl/bootstrap", ""));
    let token = web_token(&root);
    let caller = with_token(&world.consul(0), &token);
    root.ok("PUT", "agent/service/register", r#"{"Name":"web"}"#);
    let known = caller.ok("GET", "agent/service/web", "");
    let path = format!("agent/service/web?hash={}", known["ContentHash"].as_str().unwrap());
    let held = caller.send("GET", &path, "");
    eventually("it is held", || {
        let page = root.call("GET", "/metrics", "").body;
        let mut used = page.lines().filter(|it| it.starts_with("trimaran_client_budget_used"));
        used.any(|it| it.contains("watches") && !it.ends_with(" 0"))
    });
    root.ok("DELETE", &format!("acl/token/{}", token["AccessorID"].as_str().unwrap()), "");
    root.ok("PUT", "agent/service/register", r#"{"Name":"web","Port":80}"#);
    assert_eq!(held.respond().status, 403);
}

/// Regression test: the agent syncs most changes to the catalog with the node's own permissions, so
/// they were missing from the audit log.
#[test]
fn each_change_to_the_agent_of_a_member_is_audited_with_its_caller() {
    let home = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("consul-audit-files");
    let _ = fs::remove_dir_all(&home);
    fs::create_dir_all(&home).unwrap();
    fs::write(home.join("password"), "secret").unwrap();
    let file = Some(home.join("audit"));
    let audit = AuditConfig { file, reads: false, writes: true, prefix: vec![] };
    let world = World::with_consul("consul-audit", 1, |config| {
        config.root_password = Some(home.join("password"));
        config.audit = Some(audit.clone());
        config.trusted_proxies = vec!["127.0.0.1".into()];
    });
    let anonymous = world.consul(0).with("trimaran-caller-address", "192.0.2.1");
    let login =
        anonymous.ok("POST", "/v3/auth/authenticate", r#"{"name":"root","password":"secret"}"#);
    let root = anonymous.with("x-consul-token", login["token"].as_str().unwrap());
    root.ok("PUT", "acl/bootstrap", "");
    let token = web_token(&root);
    let holder = with_token(&anonymous, &token);
    let accessor = format!("token:{}", token["AccessorID"].as_str().unwrap());

    let is_audited = |user: &str, operation: &str, key: &str, result: &str| {
        let lines = fs::read_to_string(home.join("audit")).unwrap();
        lines.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok()).any(|it| {
            let found = ["user", "from", "operation", "result"].map(|name| it[name].as_str());
            found == [user, "192.0.2.1", operation, result].map(Some)
                && it["keys"].as_array().unwrap().contains(&format!("catalog/n1/{key}").into())
        })
    };
    for (caller, user) in [(&root, "root"), (&holder, &accessor)] {
        for (path, operation, key) in [
            ("service/register", "Register", "web"),
            ("check/pass/service:web", "CheckUpdate", "service:web"),
            ("service/maintenance/web?enable=true", "Maintenance", "web"),
            ("check/deregister/service:web", "Deregister", "service:web"),
            ("service/deregister/web", "Deregister", "web"),
        ] {
            caller.ok("PUT", &format!("agent/{path}"), r#"{"Name":"web","Check":{"TTL":"1h"}}"#);
            eventually(&format!("{path} of {user}"), || is_audited(user, operation, key, "ok"));
        }
    }
    assert_eq!(holder.call("PUT", "agent/service/register", r#"{"Name":"db"}"#).status, 403);
    eventually("the refusal", || is_audited(&accessor, "Register", "db", "permission denied"));
}
