//! Tests the etcd JSON API, both on a member and through the proxy.

use crate::harness::http::Request;
use crate::harness::{Cluster, Running, command, run};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::net::TcpStream;

/// Sends a request. Returns the status and the socket, positioned at the start of the body.
pub(crate) fn open(
    endpoint: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> (u16, BufReader<TcpStream>) {
    let line = format!("{} {path}", if path.starts_with("/v3") { "POST" } else { "GET" });
    let headers = &format!("host: here\r\n{headers}");
    let socket =
        Request { headers, body, ..Request::new(&line) }.send(endpoint).expect("send request");
    let mut socket = BufReader::new(socket);
    let head: Vec<String> =
        socket.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    (
        head.first()
            .expect("status line")
            .split(' ')
            .nth(1)
            .and_then(|it| it.parse().ok())
            .expect("a status"),
        socket,
    )
}

fn next(socket: &mut impl BufRead) -> Value {
    let line = socket.lines().next().expect("a message").expect("read line");
    serde_json::from_str(&line).expect(&line)
}

fn post(endpoint: &str, path: &str, headers: &str, body: &str) -> (u16, Value) {
    let (status, mut socket) = open(endpoint, &format!("/v3/{path}"), headers, body);
    (status, next(&mut socket))
}

/// Starts a proxy in front of the member. Returns both endpoints and the proxy process.
fn both(cluster: &Cluster) -> ([String; 2], Running) {
    let member = cluster.endpoints().remove(0);
    let mut proxy = command();
    proxy.args(["proxy", "--listen=127.0.0.1:0", "--log-level=error", "--endpoints", &member]);
    let mut proxy = Running::start(proxy);
    let address = proxy.line().rsplit("://").next().expect("an address").to_owned();
    ([member, address], proxy)
}

#[test]
fn json_gateway_responses_streams_and_errors_match_the_etcd_format() {
    let cluster = Cluster::up("gateway-form", 1);
    let (endpoints, _proxy) = both(&cluster);
    for at in &endpoints {
        let call = |path, body: Value| post(at, path, "", &body.to_string());
        assert_eq!(next(&mut open(at, "/version", "", "").1)["etcdserver"], "3.7.0");
        let (status, mut watch) = open(at, "/v3/watch", "", r#"{"create_request":{"key":"aw=="}}"#);
        assert_eq!((status, &next(&mut watch)["result"]["created"]), (200, &json!(true)));
        let lease = call("lease/grant", json!({"TTL": 600})).1["ID"].clone();
        assert_eq!(call("lease/keepalive", json!({"ID": lease})).1["result"]["TTL"], "600");
        let put =
            call("kv/put", json!({"key": "aw==", "value": "dg==", "lease": lease, "unknown": [1]}));
        let revision = &put.1["header"]["revision"];
        assert_eq!(&next(&mut watch)["result"]["events"][0]["kv"]["mod_revision"], revision);
        let compare =
            json!([{"key": "aw==", "target": "MOD", "result": "EQUAL", "mod_revision": revision}]);
        let txn = call(
            "kv/txn",
            json!({"compare": compare, "success": [{"request_range": {"key": "aw=="}}]}),
        )
        .1;
        assert_eq!(txn["responses"][0]["response_range"]["kvs"][0]["lease"], lease, "{txn}");
        call("lease/revoke", json!({"ID": lease}));
        assert_eq!(next(&mut watch)["result"]["events"][0]["type"], "DELETE");
        let (status, error) = call("kv/put", json!({"key": "aw==", "lease": lease}));
        assert_eq!(
            (status, &error["code"], &error["message"]),
            (404, &json!(5), &json!("etcdserver: requested lease not found"))
        );
        let deep = format!(r#"{{"x":{}{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
        for bad in [
            r#"{"key":"!"}"#,
            r#"{"key":"aw==","lease":99999999999999999999}"#,
            r#"{"key":"aw==""#,
            "[]",
            &deep,
        ] {
            let (status, error) = post(at, "kv/put", "", bad);
            assert_eq!((status, &error["code"]), (400, &json!(3)), "{error}");
        }
        assert_eq!(post(at, "kv/range", "origin: http://page\r\n", r#"{"key":"aw=="}"#).0, 421);
    }
}

#[test]
fn json_gateway_enforces_authentication_and_permissions() {
    let cluster = Cluster::up("gateway-rights", 1);
    let (endpoints, _proxy) = both(&cluster);
    for line in [
        "auth user add root:secret",
        "auth user grant-role root root",
        "auth user add app:word",
        "auth role add reader",
        "auth role grant-permission reader read k",
        "auth user grant-role app reader",
        "auth enable",
    ] {
        run(&["--endpoints", &endpoints[0]].into_iter().chain(line.split(' ')).collect::<Vec<_>>())
            .ok();
    }
    for at in &endpoints {
        let key = r#"{"key":"aw=="}"#;
        assert_eq!(post(at, "kv/range", "", key).1["message"], "etcdserver: user name is empty");
        assert_eq!(post(at, "kv/range", "authorization: forged\r\n", key).0, 401);
        assert_eq!(
            post(at, "auth/authenticate", "", r#"{"name":"app","password":"other"}"#).0,
            400
        );
        let login = post(at, "auth/authenticate", "", r#"{"name":"app","password":"word"}"#).1;
        let token = format!("authorization: {}\r\n", login["token"].as_str().expect("a token"));
        assert_eq!(post(at, "kv/range", &token, key).0, 200);
        let large = format!(r#"{{"key":"aw==","value":"{}"}}"#, "AAAA".repeat(3000));
        assert_eq!(post(at, "kv/put", &format!("grpc-metadata-{token}"), &large).0, 403);
        assert_eq!(post(at, "maintenance/snapshot", &token, "{}").0, 403);
    }
}
