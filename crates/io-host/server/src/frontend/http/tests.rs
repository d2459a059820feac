//! What a new route gets, shown with routes that only these tests have.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::os::process::files_max;
use crate::{Listeners, Server, ServerConfig};
use axum::Router;
use axum::extract::State;
use axum::routing::get;
use proto::client::AuthClient;
use proto::etcdserverpb::{AuthUserAddRequest, AuthenticateRequest, PutRequest};
use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};

/// A cluster of one node, whose data goes with it.
struct TestNode {
    server: Option<Server>,
    home: std::path::PathBuf,
    client: SocketAddr,
    metrics: SocketAddr,
}

impl TestNode {
    async fn start(name: &str, has_users: bool, routes: Router<Dispatcher>) -> Self {
        let home = std::env::temp_dir().join(format!("trimaran-{name}-{}", std::process::id()));
        fs::create_dir_all(&home).unwrap();
        fs::write(home.join("password"), "pw").unwrap();
        let any = || vec![SocketAddr::from(([127, 0, 0, 1], 0)).into()];
        let hosts = vec!["t".to_owned(), "127.0.0.1".to_owned()];
        let config = ServerConfig {
            guard: ingress::guard::Guard { hosts, ..Default::default() },
            listen_client: any(),
            listen_metrics: any(),
            initial_cluster: vec![(name.into(), vec!["http://127.0.0.1:1".into()])],
            root_password: has_users.then(|| home.join("password")),
            password_cost: 4,
            segment_bytes: 4 << 20,
            ..ServerConfig::new(name, home.join("data"))
        };
        let listeners = Listeners::bind(&config).unwrap();
        let [client, metrics] = [&listeners.client, &listeners.metrics]
            .map(|all| all.first().unwrap().listen.address.tcp().unwrap());
        let server = Server::start_with(&config, listeners, routes).unwrap();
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

async fn send(socket: &mut TcpStream, path: &str, token: Option<&str>) {
    let token = token.map(|token| format!("token: {token}\r\n")).unwrap_or_default();
    let request = format!("GET {path} HTTP/1.1\r\nhost: t\r\n{token}\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
}

async fn begin(address: SocketAddr, path: &str, token: Option<&str>) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.unwrap();
    send(&mut socket, path, token).await;
    socket
}

/// A small response, which the server writes in one piece. Empty if the connection is closed.
async fn receive(socket: &mut TcpStream) -> String {
    let mut response = Vec::with_capacity(1024);
    let _ = socket.read_buf(&mut response).await;
    String::from_utf8(response).unwrap()
}

async fn over_http2(address: SocketAddr, path: &str, token: Option<&str>) -> String {
    let socket = TcpStream::connect(address).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::get(format!("http://t{path}"));
    let request = token.into_iter().fold(request, |it, token| it.header("token", token));
    let response = client.send_request(request.body(()).unwrap(), true).unwrap().0;
    let (head, mut body) = response.await.unwrap().into_parts();
    format!("{} {}", head.status, body.data().await.unwrap().unwrap().escape_ascii())
}

async fn put(State(dispatcher): State<Dispatcher>, call: Call) -> String {
    let put = api::etcd::kv::put(
        PutRequest { key: "k".into(), ..Default::default() },
        api::etcd::kv::RequestLimits::DEFAULT,
    )
    .unwrap();
    dispatcher.kv(&call, put).await.map_or_else(|why| why.text.into_owned(), |_| "written".into())
}

/// A route that was written like its neighbours acted as the node, also on the metrics port.
#[tokio::test]
async fn route_runs_with_the_callers_permissions_and_not_on_the_metrics_port() {
    let node = TestNode::start(
        "rights",
        true,
        Router::new().route("/put", get(put)).route("/careless", get(async || "secret")),
    )
    .await;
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
        (node.client, Some(&*root), "written"),
        (node.metrics, Some(&*root), "404 Not Found"),
    ] {
        let http1 = receive(&mut begin(address, "/put", token).await).await;
        for response in [http1, over_http2(address, "/put", token).await] {
            assert!(response.contains(expected), "{expected}: {response}");
        }
    }
    for (token, expected) in [(None, "401"), (Some("forged"), "401"), (Some(&*ann), "secret")] {
        let response = receive(&mut begin(node.client, "/careless", token).await).await;
        assert!(response.contains(expected), "a handler that takes no `Call`: {response}");
    }
}

/// All HTTP/1 connections shared one set of slots, in which a new one evicted the oldest.
#[tokio::test]
async fn long_polls_and_probes_do_not_evict_each_other() {
    let (begun, mut has_begun) = mpsc::unbounded_channel();
    let gate = Arc::new(Semaphore::new(0));
    let closed = Arc::clone(&gate);
    let poll = async move |_: Call| {
        begun.send(()).unwrap();
        drop(closed.acquire().await);
        "changed"
    };
    let node = TestNode::start("polls", false, Router::new().route("/poll", get(poll))).await;
    let mut long_poll = async || {
        let socket = begin(node.client, "/poll", None).await;
        has_begun.recv().await.unwrap();
        socket
    };
    let slots = (files_max() / 16).clamp(4, 1024);
    let mut polls = vec![long_poll().await];
    let mut probes = Vec::new();
    for _ in 0..=slots {
        let mut probe = begin(node.client, "/version", None).await;
        assert!(receive(&mut probe).await.contains("200 OK"));
        probes.push(probe);
    }
    assert_eq!(receive(probes.first_mut().unwrap()).await, "", "probes evict probes");
    for _ in 0..slots {
        polls.push(long_poll().await);
    }
    let newest = probes.last_mut().unwrap();
    send(newest, "/livez", None).await;
    assert!(receive(newest).await.starts_with("HTTP/1.1"), "a long poll evicted a probe");
    gate.close();
    for poll in &mut polls {
        assert!(receive(poll).await.ends_with("changed"), "a long poll was evicted");
    }
}

/// Browsers use HTTP/2 with TLS. Its POSTs were taken for gRPC, so nobody could log in there.
#[tokio::test]
async fn dashboard_api_is_served_over_http2() {
    let node = TestNode::start("ui", false, Router::new()).await;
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
