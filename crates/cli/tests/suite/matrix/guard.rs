//! Tests that every entry point enforces the same security checks.

use super::driver::{KEY, Keyspace, served};
use super::site::{History, Site};
use crate::harness::{output, wait_until};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Command;

const ANONYMOUS_TOKEN: &str = "00000000-0000-0000-0000-000000000002";
const MANAGEMENT_POLICY: &str = "00000000-0000-0000-0000-000000000001";

/// Sends a request with exactly these header lines, and returns the response status.
fn status(port: u16, line: &str, headers: &str) -> u16 {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    write!(socket, "{line} HTTP/1.1\r\n{headers}\r\n").unwrap();
    let mut first = String::new();
    BufReader::new(socket).read_line(&mut first).unwrap();
    first.split(' ').nth(1).unwrap().parse().unwrap()
}

pub(super) fn no_entry_point_serves_cross_site_requests(site: &Site) {
    let rebound = "host: evil.example\r\norigin: http://evil.example\r\n";
    let cross_site = "host: 127.0.0.1\r\norigin: http://evil.example\r\n";
    let by_name = "host: store.example\r\n";
    let requests = [
        (Keyspace::Default, "POST /v3/kv/range", "GET /metrics"),
        (Keyspace::Consul, "PUT /v1/agent/check/register", "GET /v1/status/peers"),
    ];
    for (keyspace, change, read) in requests {
        for (way, port) in site.ways_in(keyspace) {
            for line in [change, read] {
                let rejections = [rebound, cross_site].map(|headers| status(port, line, headers));
                assert_eq!(rejections, [421, 403], "{way:?} {line}");
            }
            assert_eq!(status(port, read, by_name), 200, "{way:?} {read}");
        }
    }
}

/// Bootstraps ACLs and returns the management token. In a restored cluster, only an administrator
/// may do this.
fn bootstrap(site: &Site, port: u16) -> serde_json::Value {
    let reply = served(port, "PUT /v1/acl/bootstrap", "");
    if site.history != History::Restored {
        return reply.json();
    }
    assert_eq!(reply.status, 403);
    let mut curl = Command::new("curl");
    curl.current_dir(site.cluster.dir.join("n1"));
    curl.args(["-sSf", "-XPUT", "--retry", "5", "--unix-socket", "member/trimaran.sock"]);
    serde_json::from_str(&output(curl, &["http://localhost/v1/acl/bootstrap"]).ok()).unwrap()
}

pub(super) fn an_unauthorized_consul_caller_is_rejected_first_and_learns_no_key(site: &Site) {
    let ways_in = site.ways_in(Keyspace::Consul);
    let first = ways_in[0].1;
    let token = bootstrap(site, first);
    let token = token["SecretID"].as_str().unwrap();
    for (way, port) in ways_in {
        wait_until("the token is checked before the body", || {
            served(port, "PUT /v1/catalog/register", "not JSON").status == 403
        });
        let list = |query: &str| served(port, &format!("GET /v1/kv{query}"), "");
        let hidden = list(&format!("{KEY}?keys"));
        let absent = list("/absent?keys");
        assert_eq!((hidden.status, &hidden.body), (absent.status, &absent.body), "{way:?}");
        for name in ["x-consul-results-filtered-by-acls", "x-consul-index"] {
            assert_eq!(hidden.header(name), absent.header(name), "{way:?} {name}");
        }
        assert_eq!(list(&format!("{KEY}?keys&token={token}")).json()[0], KEY[1..], "{way:?}");
    }
    // Grant full access to the anonymous token, because the later rows use no token.
    let open = format!("PUT /v1/acl/token/{ANONYMOUS_TOKEN}?token={token}");
    let rights = format!(r#"{{"Policies":[{{"ID":"{MANAGEMENT_POLICY}"}}]}}"#);
    assert_eq!(served(first, &open, &rights).status, 200);
    for name in site.names() {
        wait_until("callers without a token are served again", || {
            served(site.port(&name, "consul"), &format!("PUT /v1/kv{KEY}"), "open").status == 200
        });
    }
}
