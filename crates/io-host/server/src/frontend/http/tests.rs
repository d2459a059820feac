//! Tests which port serves each path, with which permissions, and in which connection slot.

use crate::os::process::files_max;
use crate::{Listeners, Server, ServerConfig};
use proto::client::AuthClient;
use proto::etcdserverpb::{AuthUserAddRequest, AuthenticateRequest};
use std::fs;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A single-node cluster whose data is deleted on drop.
struct TestNode {
    server: Option<Server>,
    home: std::path::PathBuf,
    client: SocketAddr,
    metrics: SocketAddr,
}

impl TestNode {
    async fn start(name: &str, has_users: bool) -> Self {
        let home = std::env::temp_dir().join(format!("trimaran-{name}-{}", std::process::id()));
        fs::create_dir_all(&home).unwrap();
        fs::write(home.join("password"), "pw").unwrap();
        let any = || vec![SocketAddr::from(([127, 0, 0, 1], 0)).into()];
        let hosts = vec!["t".to_owned(), "127.0.0.1".to_owned()];
        let config = ServerConfig {
            guard: ingress::guard::Guard { hosts, ..Default::default() },
            listen_client: any(),
            listen_metrics: any(),
            initial_cluster: vec![config::MemberSpec {
                name: name.into(),
                peer_urls: vec!["http://127.0.0.1:1".into()],
            }],
            root_password: has_users.then(|| home.join("password")),
            password_cost: 4,
            segment_bytes: 4 << 20,
            ..ServerConfig::new(name, home.join("data"))
        };
        let listeners = Listeners::bind(&config).unwrap();
        let [client, metrics] = [&listeners.client, &listeners.metrics]
            .map(|all| all.first().unwrap().listen.address.tcp().unwrap());
        let server = Server::start_on(&config, listeners).unwrap();
        assert!(server.ready().await);
        Self { server: Some(server), home, client, metrics }
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        drop(self.server.take());
        let _ = fs::remove_dir_all(&self.home);
    }
}

async fn send(socket: &mut TcpStream, line: &str, headers: &str, body: &str) {
    let request = format!("{line} HTTP/1.1\r\nhost: t\r\n{headers}\r\n{body}");
    socket.write_all(request.as_bytes()).await.unwrap();
}

async fn begin(address: SocketAddr, line: &str, headers: &str, body: &str) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.unwrap();
    send(&mut socket, line, headers, body).await;
    socket
}

/// Reads a small response, which the server sends in a single write. Returns an empty string if the
/// connection is closed.
async fn receive(socket: &mut TcpStream) -> String {
    let mut response = Vec::with_capacity(1024);
    let _ = socket.read_buf(&mut response).await;
    String::from_utf8(response).unwrap()
}

/// Sends a request such as `GET /health` over both HTTP/1 and HTTP/2, and returns the responses.
async fn over_both(
    address: SocketAddr,
    line: &str,
    token: Option<&str>,
    body: &'static str,
) -> [String; 2] {
    let mut headers = format!("content-length: {}\r\n", body.len());
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = http::Request::builder().method(method).uri(format!("http://t{path}"));
    if let Some(token) = token {
        headers += &format!("token: {token}\r\n");
        request = request.header("token", token);
    }
    let http1 = receive(&mut begin(address, line, &headers, body).await).await;

    let socket = TcpStream::connect(address).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let (response, mut sending) = client.send_request(request.body(()).unwrap(), false).unwrap();
    sending.send_data(body.into(), true).unwrap();
    let (head, mut body) = response.await.unwrap().into_parts();
    let body = if body.is_end_stream() { "".into() } else { body.data().await.unwrap().unwrap() };
    [http1, format!("{} {:?}\r\n{}", head.status, head.headers, String::from_utf8_lossy(&body))]
}

#[tokio::test]
async fn pages_are_found_by_method_and_path() {
    let node = TestNode::start("pages", false).await;
    for (line, in_head, end) in [
        ("GET /version", "application/json", "}"),
        ("HEAD /version", "content-length", "\r\n"),
        ("GET /readyz/voting?exclude=voting", "200 OK", "ok\n"),
        ("GET /livez/voting", "404", "404 page not found\n"),
        ("GET /health/", "404", "404 page not found\n"),
        ("HEAD /other", "404", "\r\n"),
        ("PUT /health", "GET,HEAD", "Method Not Allowed\n"),
        ("GET /problems", "405", "Method Not Allowed\n"),
    ] {
        for address in [node.client, node.metrics] {
            for response in over_both(address, line, None, "").await {
                assert!(
                    response.contains(in_head) && response.ends_with(end),
                    "{line}: {response}"
                );
            }
        }
    }
}

/// Regression test: a route that followed the pattern of the probe routes ran with the node's own
/// permissions, even on the metrics port.
#[tokio::test]
async fn route_runs_with_the_callers_permissions_and_not_on_the_metrics_port() {
    let node = TestNode::start("rights", true).await;
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{}", node.client));
    let mut auth = AuthClient::new(channel.unwrap().connect_lazy());
    let login = |name: &str| AuthenticateRequest { name: name.into(), password: "pw".into() };
    let root = auth.authenticate(login("root")).await.unwrap().into_inner().token;
    let ann =
        AuthUserAddRequest { name: "ann".into(), password: "pw".into(), ..Default::default() };
    let mut add = tonic::Request::new(ann);
    add.metadata_mut().insert("token", root.parse().unwrap());
    auth.user_add(add).await.unwrap();
    let ann = auth.authenticate(login("ann")).await.unwrap().into_inner().token;
    for (address, token, expected) in [
        (node.client, None, "user name is empty"),
        (node.client, Some("forged"), "401 Unauthorized"),
        (node.client, Some(&*ann), "permission denied"),
        (node.client, Some(&*root), "revision"),
        (node.metrics, Some(&*root), "404 Not Found"),
    ] {
        for response in over_both(address, "POST /v3/kv/put", token, r#"{"key":"aw=="}"#).await {
            assert!(response.contains(expected), "{expected}: {response}");
        }
    }
}

/// Regression test: all HTTP/1 connections shared one set of slots, in which a new connection
/// evicted the oldest.
#[tokio::test]
async fn long_polls_and_probes_do_not_evict_each_other() {
    let node = TestNode::start("polls", false).await;
    // This request stays in progress until its body is sent.
    let long_poll = async || {
        let headers = "content-length: 1\r\nexpect: 100-continue\r\n";
        let mut socket = begin(node.client, "POST /v3/watch", headers, "").await;
        assert!(receive(&mut socket).await.contains("100 Continue"));
        socket
    };
    let slots = (files_max() / 16).clamp(4, 1024);
    let mut polls = vec![long_poll().await];
    let mut probes = Vec::new();
    for _ in 0..=slots {
        let mut probe = begin(node.client, "GET /version", "", "").await;
        assert!(receive(&mut probe).await.contains("200 OK"));
        probes.push(probe);
    }
    assert_eq!(receive(probes.first_mut().unwrap()).await, "", "probes evict probes");
    for _ in 0..slots {
        polls.push(long_poll().await);
    }
    let newest = probes.last_mut().unwrap();
    send(newest, "GET /livez", "", "").await;
    assert!(receive(newest).await.starts_with("HTTP/1.1"), "a long poll evicted a probe");
    for poll in &mut polls {
        poll.write_all(b"x").await.unwrap();
        assert!(receive(poll).await.contains("invalid JSON"), "a long poll was evicted");
    }
}

/// Regression test: browsers use HTTP/2 over TLS, and their POST requests were mistaken for gRPC,
/// which broke logins.
#[tokio::test]
async fn dashboard_api_is_served_over_http2() {
    let node = TestNode::start("ui", false).await;
    let (mut client, connection) =
        h2::client::handshake(TcpStream::connect(node.client).await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    let mut call = async |path: &str, json: &'static str| {
        let request = http::Request::post(format!("http://{}/ui/api/v3/{path}", node.client));
        let request =
            request.header("trimaran-dashboard", "1").header("origin", "http://127.0.0.1");
        let (response, mut body) = client.send_request(request.body(()).unwrap(), false).unwrap();
        body.send_data(json.into(), true).unwrap();
        let response = response.await.unwrap();
        assert_eq!(response.status(), 200, "{path}");
        response.into_body()
    };
    let mut watch = call("watch", r#"{"create_request":{"key":"aw=="}}"#).await;
    drop(call("kv/txn", r#"{"success":[{"request_put":{"key":"aw=="}}]}"#).await);
    while !watch.data().await.unwrap().unwrap().escape_ascii().to_string().contains("events") {}
}
