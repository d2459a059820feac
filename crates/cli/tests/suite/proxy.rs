//! Tests `trimaran proxy` as a real process, with TLS on both sides and with paused members.

use crate::as_etcd::words;
use crate::certificates::{N1, authority, call, files, serving};
use crate::harness::http::{Request, page};
use crate::harness::proxy::proxy;
use crate::harness::{Cluster, Running, command, directory, ports, run, send, text, wait_until};
use proto::client::{MaintenanceClient, WatchClient};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{StatusRequest, WatchCreateRequest, WatchRequest};
use rustix::process::Signal;
use std::fs;
use std::net::TcpStream;
use std::time::Duration;
use tokio::time::timeout;
use tonic::transport::Channel;

/// The certificates of both proxies name a user with full permissions.
#[test]
#[ignore = "long"]
fn only_a_trusted_proxy_forwards_an_identity_and_never_uses_its_own() {
    let dir = authority("proxy-names", &["root", "edge", "ann"]);
    fs::write(dir.join("password"), "secret").expect("write file");
    let more = [("root-password-file", "password"), ("audit-log", "audit")];
    let mut flags = files(&dir, &[&N1[..], &more].concat());
    flags.extend(
        ["--client-cert-auth", "--bcrypt-cost=4", "--trusted-proxy=edge"].map(String::from),
    );
    let (_server, at, _) = serving("proxy-names-data", &flags);
    call(&dir, "root", &at, &["ctl", "user", "add", "edge", "--no-password"]).ok();
    call(&dir, "root", &at, &["ctl", "user", "grant-role", "edge", "root"]).ok();
    let start = |name: &str, for_clients: &[(&str, &str)]| {
        let certificate = format!("{name}.crt");
        let key = format!("{name}.key");
        let own = [("cacert", "ca.crt"), ("cert", &*certificate), ("key", &*key)];
        proxy(
            &[files(&dir, &own), files(&dir, for_clients), vec![format!("--endpoints={at}")]]
                .concat(),
        )
    };
    let trusted = start("edge", &N1);
    let untrusted = start("root", &N1);
    let open = start("edge", &N1[..2]);
    let nobody = "user name is empty";
    let denied = "permission denied";
    for (url, name, error) in [
        (&trusted.1, "root", ""),
        (&trusted.1, "ann", denied),
        (&untrusted.1, "root", nobody),
        (&open.1, "root", nobody),
        (&at, "edge", nobody),
    ] {
        let got = call(&dir, name, url, &["put", "k", "v"]);
        assert!(
            got.err.contains(error) && error.is_empty() == (got.code == Some(0)),
            "{name}: {got:?}"
        );
        call(&dir, name, url, &["--user", "root:secret", "put", "k", "v"]).ok();
    }
    let audit = || fs::read_to_string(dir.join("audit")).unwrap_or_default();
    wait_until("the audit log names the caller", || audit().contains("\"ann\""));

    let exposed = run(&["proxy", "--listen=0.0.0.0:0", "--cacert", text(&dir.join("ca.crt"))]);
    assert!(exposed.code == Some(128) && exposed.err.contains("--insecure"), "{exposed:?}");
}

#[test]
fn proxied_reads_and_writes_succeed_while_the_leader_is_paused() {
    let cluster = Cluster::up("proxy-paused", 3);
    let (_proxy, url) = proxy(&[format!("--endpoints={}", cluster.endpoints().join(","))]);
    let through =
        |words: &[&str]| run(&[&["--endpoints", &url, "--command-timeout=60s"], words].concat());
    through(&["put", "k", "v"]).ok();
    let leader = cluster.leader().pid.expect("node is running");
    send(leader, Signal::STOP);
    let mut results = vec![through(&["put", "k", "w"])];
    results.extend((0..6).map(|_| through(&["get", "k", "--consistency=s"])));
    send(leader, Signal::CONT);
    results.into_iter().for_each(|result| drop(result.ok()));
    assert!(through(&["get", "k", "-w", "json"]).ok().contains(r#""version":2"#));
}

/// Regression test: a partitioned leader still responds to the proxy, so a watch that did not
/// require a leader stayed there and received no events.
#[test]
#[ignore = "long"]
fn proxied_watch_moves_off_a_partitioned_member() {
    let cluster = Cluster::relayed("proxy-cut-off", 3, &[]);
    let (_proxy, url) = proxy(&[format!("--endpoints={}", cluster.endpoints().join(","))]);
    let put = |value| run(&["--endpoints", &url, "--command-timeout=60s", "put", "k", value]).ok();
    put("before");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let create = WatchCreateRequest { key: "k".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut events = runtime.block_on(async {
        let channel = Channel::from_shared(url.clone()).expect("a URL").connect().await;
        let mut watches = WatchClient::new(channel.expect("connect"));
        watches.watch(tokio_stream::iter([create])).await.expect("open watch").into_inner()
    });
    let mut next = || {
        let next =
            runtime.block_on(async { timeout(Duration::from_secs(60), events.message()).await });
        next.expect("a response").expect("no error").expect("stream is open")
    };
    assert!(next().created);
    let leader = cluster.leader().name;
    let others = ["n1", "n2", "n3"].into_iter().filter(|it| *it != leader);
    cluster.dev(&["partition", &leader, "/"].into_iter().chain(others).collect::<Vec<_>>()).ok();
    put("after");
    assert_eq!(next().events[0].kv.as_ref().expect("a pair").value, "after");
}

#[test]
fn a_keyspace_proxy_reports_the_health_and_status_of_its_keyspace() {
    let cluster = Cluster::up("proxy-health", 1);
    let at = cluster.endpoints().remove(0);
    let (_proxy, url) = proxy(&[format!("--endpoints={at}"), "--keyspace=orders".into()]);
    let is_healthy = || page(url.trim_start_matches("http://"), "/health").contains(r#""true""#);
    assert!(!is_healthy());
    run(&["--endpoints", &at, "keyspace", "create", "orders", "--quota", "7654321"]).ok();
    wait_until("the cluster is healthy", is_healthy);
    let status = run(&["--endpoints", &url, "ctl", "endpoint", "status", "-w", "json"]).ok();
    assert!(status.contains("7654321"), "{status}");
}

/// Regression test: the proxy only refreshed its member list on key-value requests, so a lease
/// expired and a watch stalled in a healthy cluster.
#[test]
#[ignore = "long"]
fn a_proxied_watch_survives_replacement_of_the_configured_member() {
    watch_while_the_only_member_is_replaced("proxy-turnover", true);
}

#[test]
#[ignore = "long"]
fn a_client_watch_survives_replacement_of_the_configured_member() {
    watch_while_the_only_member_is_replaced("client-turnover", false);
}

fn watch_while_the_only_member_is_replaced(name: &str, is_proxied: bool) {
    let cluster = Cluster::up(name, 1);
    let old = cluster.endpoints().remove(0);
    let call = |at: &str, line: &str| {
        run(&[&["--endpoints", at, "--user=root:secret"], &words(line)[..]].concat())
    };
    for line in ["ctl user add root:secret", "ctl user grant-role root root", "auth enable"] {
        run(&[&["--endpoints", &old], &words(line)[..]].concat()).ok();
    }
    call(&old, "put k before").ok();
    let (_proxy, url) = proxy(&[format!("--endpoints={old}")]);
    let mut watch = command();
    watch.args(["--endpoints", if is_proxied { &url } else { &old }]);
    watch.args(words("--user=root:secret watch k --rev=1"));
    let mut watch = Running::start(watch);
    watch.until("before");
    let dir = directory(&format!("{name}-new"));
    fs::create_dir_all(&dir).expect("a directory");
    fs::write(dir.join("password"), "secret").expect("write file");
    let [new, peer] = ports().map(|port| format!("127.0.0.1:{port}"));
    let mut server = command();
    server.current_dir(&dir).stderr(std::process::Stdio::null()).args([
        "server",
        "--name=n2",
        "--root-password-file=password",
    ]);
    server.args(words(&format!(
        "--join {old} --listen-client-urls http://{new} --listen-peer-urls http://{peer}"
    )));
    let _server = Running::start(server);
    // A proxy or client that discovers the new member sends it a status request.
    let series = r#"grpc_server_handled_total{grpc_type="unary",grpc_service="etcdserverpb.Maintenance",grpc_method="Status",grpc_code="OK"} "#;
    wait_until("the server is listening", || TcpStream::connect(&new).is_ok());
    wait_until("the proxy discovers the server", || {
        // A member that is still joining closes its connections when it begins to serve.
        let response = Request::new("GET /metrics").send(&new).and_then(std::io::read_to_string);
        let metrics = response.unwrap_or_default();
        metrics.lines().any(|it| it.strip_prefix(series).is_some_and(|count| count != "0"))
    });
    wait_until("the member is removed", || call(&new, "member remove n1").code == Some(0));
    wait_until("the server stops", || {
        TcpStream::connect(old.trim_start_matches("http://")).is_err()
    });
    wait_until("the new member accepts writes", || call(&new, "put k after").code == Some(0));
    watch.until("after");
}

/// A new member rejects a token that was only extended on the other members. The client must still
/// be able to learn which member is at that address.
#[test]
fn a_token_rejection_includes_the_member_id() {
    let cluster = Cluster::up("proxy-refusal", 1);
    let at = cluster.endpoints().remove(0);
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let url = format!("http://{}", at.trim_start_matches("http://"));
        let channel = Channel::from_shared(url).expect("a URL").connect().await;
        let mut client = MaintenanceClient::new(channel.expect("connect"));
        let header = client.status(StatusRequest {}).await.unwrap().into_inner().header.unwrap();
        for line in ["ctl user add root:secret", "ctl user grant-role root root", "auth enable"] {
            run(&[&["--endpoints", &at], &words(line)[..]].concat()).ok();
        }
        let mut request = tonic::Request::new(StatusRequest {});
        request.metadata_mut().insert("token", "expired".parse().unwrap());
        let rejection = client.status(request).await.unwrap_err();
        assert_eq!(client::driver::rejecting_member(&rejection), Some(header.member_id));
    });
}
