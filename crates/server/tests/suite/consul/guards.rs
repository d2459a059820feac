//! What a web page, or a caller without rights, gets at the HTTP listeners.

use crate::world::World;
use crate::world::http1::send;
use std::net::SocketAddr;

/// The status of the response to a request without a body, with these header lines.
fn status(address: SocketAddr, line: &str, headers: &str) -> u16 {
    send(address, line, headers, "").answer().status
}

/// Only the JSON gateway looked at `Origin`, so a page could register a health check that called other ports.
#[test]
fn no_path_serves_the_page_of_another_site() {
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

/// It had a user's budgets, and its body was parsed before its token was looked at.
#[test]
fn a_caller_without_rights_is_refused_before_its_body_and_has_small_budgets() {
    let world = World::with_consul("consul-rightless", 1, |_| {});
    let anonymous = world.consul(0);
    anonymous.ok("PUT", "acl/bootstrap", "");
    crate::world::consul::eventually("the node looks at the token again", || {
        anonymous.call("PUT", "agent/service/register", "not JSON").status == 403
    });
    assert!(anonymous.call("PUT", "acl/bootstrap", "").body.contains("no longer allowed"));
    let _held = anonymous.send("GET", "kv/?keys&index=999999999", "");
    crate::world::consul::eventually("it is held", || {
        anonymous.metric("trimaran_consul_blocking_queries") == 1
    });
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
