//! Tests that a member and a proxy stay within their memory limits, however many clients connect.

use crate::flow_control::{begin, renew};
use crate::harness::http::page;
use crate::harness::proxy::proxy;
use crate::harness::zookeeper::string;
use crate::harness::{Running, command, directory, ports, process_status, run, text, wait_until};
use crate::readers::{call, respond};
use crate::tls::certs;
use bytes::Bytes;
use client::wire::watch_request::RequestUnion;
use client::wire::{
    AuthenticateRequest, AuthenticateResponse, PutRequest, StatusRequest, WatchCreateRequest,
    WatchRequest,
};
use futures_util::future::{join_all, select_all};
use futures_util::{StreamExt, stream};
use h2::RecvStream;
use h2::client::SendRequest;
use ingress::frame::encode;
use prost::Message;
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use tls::{Files, Options, Security, Stream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;

const CLIENTS: usize = 10_000;
pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// A single member with a memory limit, and with listeners for all APIs.
pub(crate) struct Member {
    process: Running,
    limit_mib: u64,
    log: PathBuf,
    /// The address of the client port without TLS.
    pub(crate) address: String,
    /// The URLs that a crowd connects to.
    etcd: String,
    consul: String,
    zookeeper: String,
    security: Option<Arc<Security>>,
}

impl Member {
    pub(crate) fn start(name: &str, limit_mib: u64, is_secure: bool) -> Self {
        Self::start_with(name, limit_mib, is_secure, None)
    }

    fn start_with(name: &str, limit_mib: u64, is_secure: bool, password: Option<&str>) -> Self {
        config::raise_file_limit();
        let dir = directory(name);
        let [address, etcd, consul, zookeeper] = ports().map(|port| format!("127.0.0.1:{port}"));
        let (http, tcp) = if is_secure { ("https", "tls") } else { ("http", "tcp") };
        let mut program = command();
        program.args(["server", "--data-dir", text(&dir.join("data")), "--insecure", "--open"]);
        program.arg(format!("--memory-limit={limit_mib}MiB"));
        program.arg(format!("--listen-client-urls=http://{address},{http}://{etcd}"));
        program.arg(format!("--listen-consul-urls={http}://{consul}"));
        program.arg(format!("--listen-zookeeper-urls={tcp}://{zookeeper}"));
        // The sessions of a crowd send no pings.
        program.arg("--zookeeper-max-session-timeout=600000");
        fs::create_dir_all(&dir).unwrap();
        if let Some(password) = password {
            fs::write(dir.join("password"), password).unwrap();
            program.args(["--bcrypt-cost=4", "--root-password-file", text(&dir.join("password"))]);
        }
        let security = is_secure.then(|| {
            certs(&dir, &["init"]).ok();
            certs(&dir, &["node", "n1", "127.0.0.1"]).ok();
            program.args(["--cert-file", text(&dir.join("n1.crt"))]);
            program.args(["--key-file", text(&dir.join("n1.key"))]);
            let files = Files { authorities: Some(dir.join("ca.crt")), ..Files::default() };
            Security::new(Options { files, ..Options::default() }).unwrap()
        });
        let log = dir.join("log");
        program.stderr(File::create(&log).unwrap());
        let process = Running::start(program);
        wait_until("the member accepts writes", || match password {
            None => crate::logs::serves(&address),
            Some(password) => {
                let user = format!("--user=root:{password}");
                run(&["--endpoints", &address, &user, "put", "k", "v"]).code == Some(0)
            }
        });
        let [etcd, consul, zookeeper] =
            [etcd, consul, zookeeper].map(|it| format!("{http}://{it}"));
        Self { process, limit_mib, log, address, etcd, consul, zookeeper, security }
    }

    /// Runs `load`, and checks that the member's memory stays within its limit.
    pub(crate) fn within_limit<T>(&self, load: impl FnOnce() -> T) -> T {
        within_limit(self.process.pid(), self.limit_mib, load)
    }

    pub(crate) fn metric(&self, name: &str) -> u64 {
        metric(&self.address, name)
    }

    /// Connects [`CLIENTS`] clients, and checks that at least `admitted_min` are admitted and that
    /// the member remains usable. Returns the admitted clients.
    fn withstands<T>(
        &self,
        runtime: &Runtime,
        admitted_min: usize,
        connect: impl AsyncFn(&Self) -> Option<T>,
    ) -> Vec<T> {
        let mut early = runtime.block_on(http2(None, &format!("http://{}", self.address)));
        let before = anonymous_kib(self.process.pid());
        let crowd = self.within_limit(|| runtime.block_on(crowd(CLIENTS, || connect(self))));
        let bytes = (anonymous_kib(self.process.pid()) - before) << 10;
        println!(
            "{} of {CLIENTS} admitted, at {} bytes each",
            crowd.len(),
            bytes / crowd.len() as u64
        );
        let charged = self.metric("trimaran_client_memory_bytes");
        println!("{} bytes charged for each", charged / crowd.len() as u64);
        assert!(bytes <= self.metric("trimaran_client_memory_max_bytes"));
        assert!(crowd.len() >= admitted_min);
        if crowd.len() < CLIENTS {
            assert!(self.metric("trimaran_client_connections_refused_total") > 0);
            let log = fs::read_to_string(&self.log).unwrap();
            let lines = log.matches("too many connections for the memory limit").count();
            assert!((1..200).contains(&lines), "{lines} lines");
        }
        let outcome = runtime.block_on(respond(call(&mut early, PUT, &[], &put("large", 1 << 20))));
        assert_eq!(outcome.0, "0", "idle connections must leave memory for calls");
        assert!(page(&self.address, "/health").starts_with("HTTP/1.0 200 OK"));
        run(&["--endpoints", &self.address, "status"]).ok();
        runtime.block_on(renew(&mut early, 100));
        crowd
    }
}

fn metric(address: &str, name: &str) -> u64 {
    let metrics = page(address, "/metrics");
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.expect(name).parse().unwrap()
}

fn anonymous_kib(pid: i32) -> u64 {
    process_status(pid, "RssAnon").expect("the process is running")
}

fn within_limit<T>(pid: i32, limit_mib: u64, load: impl FnOnce() -> T) -> T {
    let (running, ended) = channel::<()>();
    let sampler = std::thread::spawn(move || {
        let mut peak = 0;
        while ended.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
            peak = peak.max(anonymous_kib(pid));
        }
        peak.max(anonymous_kib(pid)) >> 10
    });
    let outcome = load();
    drop(running);
    let peak = sampler.join().unwrap();
    println!("peak memory: {peak} MiB, limit: {limit_mib} MiB");
    assert!(peak <= limit_mib, "{peak} MiB exceed the limit of {limit_mib} MiB");
    outcome
}

pub(crate) fn put(key: &str, bytes: usize) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: vec![0; bytes].into(), ..Default::default() }
}

pub(crate) async fn http2(security: Option<&Security>, url: &str) -> SendRequest<Bytes> {
    handshake(tls::dial(security, url).await.expect("connect")).await
}

async fn handshake(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> SendRequest<Bytes> {
    // With this window, a response that is not read does not hold up the others.
    let handshake =
        ingress::http2::client().initial_connection_window_size(1 << 30).handshake(socket);
    let (client, connection) = handshake.await.expect("HTTP/2 handshake");
    tokio::spawn(connection);
    client.ready().await.expect("client is ready")
}

/// Returns the clients that were admitted.
async fn crowd<T, F: Future<Output = Option<T>>>(count: usize, connect: impl Fn() -> F) -> Vec<T> {
    let all = stream::iter(0..count).map(|_| connect()).buffer_unordered(16);
    all.filter_map(std::future::ready).collect().await
}

fn create(key: &str) -> WatchRequest {
    let create = WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

/// Opens a connection with one watch. It must either succeed or get a gRPC error.
async fn watch(security: Option<&Security>, url: &str) -> Option<(SendRequest<Bytes>, RecvStream)> {
    let mut client = http2(security, url).await;
    let response = call(&mut client, WATCH, &[], &create("watched")).await;
    let (head, mut body) = response.expect("a response").into_parts();
    if let Some(code) = head.headers.get("grpc-status") {
        let why = head.headers["grpc-message"].to_str().unwrap().replace("%20", " ");
        assert!(code == "14" && why.contains("too many connections"), "{head:?}");
        return None;
    }
    body.data().await.expect("the watch is created").unwrap();
    Some((client, body))
}

/// Changes the watched key, and checks that every watcher is told.
async fn notify(mut writer: SendRequest<Bytes>, watchers: &mut [(SendRequest<Bytes>, RecvStream)]) {
    assert_eq!(respond(call(&mut writer, PUT, &[], &put("watched", 1))).await.0, "0");
    for (_, events) in watchers {
        events.data().await.expect("the stream is open").expect("the watcher is connected");
    }
}

/// Opens a connection, and makes a call that needs neither admission nor a user.
async fn idle(url: &str) -> Option<SendRequest<Bytes>> {
    let mut client = http2(None, url).await;
    call(&mut client, "/no.Service/Method", &[], &()).await.ok().map(|_| client)
}

async fn request(socket: &mut Stream, line: &str) {
    let head = format!("{line} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n");
    socket.write_all(head.as_bytes()).await.unwrap();
}

/// Reads a short HTTP/1 response, and returns its status.
async fn status(socket: &mut Stream) -> u16 {
    let mut response = [0; 1024];
    assert!(socket.read(&mut response).await.unwrap() >= 12, "the connection was closed");
    str::from_utf8(&response[9..12]).unwrap().parse().unwrap()
}

/// Starts a blocking query. An ordinary read comes first, whose response tells whether the
/// connection was admitted.
async fn blocking_query(member: &Member) -> Option<Stream> {
    let mut socket = tls::dial(member.security.as_deref(), &member.consul).await.unwrap();
    request(&mut socket, "GET /v1/kv/watched").await;
    match status(&mut socket).await {
        503 => return None,
        status => assert_eq!(status, 404),
    }
    // Consul reports an index of 1 for a key that has never existed.
    request(&mut socket, "GET /v1/kv/watched?index=1&wait=10m").await;
    Some(socket)
}

/// Opens a session. The protocol rejects a client by closing its connection.
async fn session(member: &Member) -> Option<Stream> {
    let mut socket = tls::dial(member.security.as_deref(), &member.zookeeper).await.unwrap();
    let request = [&[0; 12][..], &600_000i32.to_be_bytes(), &[0; 8], &string([0; 16])].concat();
    socket.write_all(&string(request)).await.ok()?;
    socket.read_exact(&mut [0; 40]).await.ok()?;
    Some(socket)
}

#[test]
#[ignore = "long"]
fn ten_thousand_watchers_fit_or_are_rejected() {
    for (name, is_secure, least) in
        [("crowd-watches", false, 3600), ("crowd-watches-tls", true, 2900)]
    {
        let (member, runtime) = (Member::start(name, 512, is_secure), Runtime::new().unwrap());
        let writer = runtime.block_on(http2(member.security.as_deref(), &member.etcd));
        let connect = async |it: &Member| watch(it.security.as_deref(), &it.etcd).await;
        let mut crowd = member.withstands(&runtime, least, connect);
        member.within_limit(|| runtime.block_on(notify(writer, &mut crowd)));
    }
}

#[test]
#[ignore = "long"]
fn ten_thousand_blocking_queries_fit_or_are_rejected() {
    for (name, is_secure, least) in
        [("crowd-queries", false, 3700), ("crowd-queries-tls", true, 3000)]
    {
        let (member, runtime) = (Member::start(name, 512, is_secure), Runtime::new().unwrap());
        let mut writer = runtime.block_on(http2(member.security.as_deref(), &member.consul));
        let mut crowd = member.withstands(&runtime, least, blocking_query);
        let statuses = member.within_limit(|| {
            runtime.block_on(async {
                let write = http::Request::put(format!("{}/v1/kv/watched", member.consul));
                let (written, _) = writer.send_request(write.body(()).unwrap(), true).unwrap();
                assert_eq!(written.await.unwrap().status(), 200);
                join_all(crowd.iter_mut().map(status)).await
            })
        });
        let served = statuses.iter().filter(|it| **it == 200).count();
        println!("{served} queries saw the write");
        assert!(served >= least && statuses.iter().all(|it| [200, 429].contains(it)));
    }
}

#[test]
#[ignore = "long"]
fn ten_thousand_zookeeper_sessions_fit_or_are_rejected() {
    for (name, is_secure, least) in
        [("crowd-sessions", false, 7500), ("crowd-sessions-tls", true, 5000)]
    {
        Member::start(name, 512, is_secure).withstands(&Runtime::new().unwrap(), least, session);
    }
}

#[test]
#[ignore = "long"]
fn unauthenticated_connections_take_no_memory_from_users() {
    let member = Member::start_with("crowd-anonymous", 256, false, Some("password"));
    let runtime = Runtime::new().unwrap();
    let _crowd = member.within_limit(|| runtime.block_on(crowd(4000, || idle(&member.etcd))));
    runtime.block_on(async {
        let mut client = http2(None, &member.etcd).await;
        let login = AuthenticateRequest { name: "root".into(), password: "password".into() };
        let (_, body) =
            respond(call(&mut client, "/etcdserverpb.Auth/Authenticate", &[], &login)).await;
        let token = AuthenticateResponse::decode(&*body).unwrap().token;
        assert_eq!(
            respond(call(&mut client, PUT, &[("token", &token)], &put("k", 1))).await.0,
            "0"
        );
        let charged = r#"trimaran_client_budget_used{budget="connections",callers="users"}"#;
        assert!((1..1 << 20).contains(&member.metric(charged)));
    });
}

#[test]
fn a_client_that_cannot_open_another_watch_stream_can_renew_its_leases() {
    let member = Member::start("full-streams", 128, false);
    Runtime::new().unwrap().block_on(async {
        let mut client = http2(None, &member.etcd).await;
        let mut open = Vec::new();
        while let response = call(&mut client, WATCH, &[], &create("watched")).await.unwrap()
            && !response.headers().contains_key("grpc-status")
        {
            open.push(response);
        }
        renew(&mut client, 100).await;
    });
}

#[test]
fn streams_keep_working_while_the_budget_for_calls_is_exhausted() {
    let member = Member::start("full-calls", 128, false);
    Runtime::new().unwrap().block_on(async {
        let mut client = http2(None, &member.etcd).await;
        let (response, mut requests) = begin(&mut client, WATCH);
        let mut responses = response.await.unwrap().into_body();
        // Each of these puts is charged while the member waits for its request.
        let (puts, _open): (Vec<_>, Vec<_>) = (0..4000).map(|_| begin(&mut client, PUT)).unzip();
        let (rejected, _, _waiting) = select_all(puts).await;
        assert_eq!(rejected.unwrap().headers()["grpc-status"], "8");
        requests.send_data(encode(&create(&"k".repeat(8000))), false).unwrap();
        responses.data().await.expect("the watch is created").unwrap();
        renew(&mut client, 1000).await;
    });
}

#[test]
#[ignore = "long"]
fn bursts_of_calls_do_not_get_idle_watchers_evicted() {
    let member = Member::start("crowd-burst", 256, false);
    let runtime = Runtime::new().unwrap();
    let writer = runtime.block_on(http2(None, &member.etcd));
    let mut watchers = runtime.block_on(crowd(4000, || watch(None, &member.etcd)));
    let _busy = runtime.block_on(async {
        let elsewhere = async || {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
            Some(handshake(socket.connect(member.address.parse().unwrap()).await.unwrap()).await)
        };
        let mut busy = crowd(32, elsewhere).await;
        for client in &mut busy {
            // The puts stay open until the member has seen them all, and are then cancelled.
            let _burst = Vec::from_iter((0..1000).map(|_| begin(client, PUT)));
            call(client, "/no.Service/Method", &[], &()).await.unwrap();
        }
        busy
    });
    wait_until("the memory of the bursts is reclaimed", || {
        member.metric("trimaran_client_connections_evicted_total") > 0
    });
    runtime.block_on(notify(writer, &mut watchers));
}

#[test]
#[ignore = "long"]
fn rejected_clients_do_not_displace_an_operator() {
    const STATUS: &str = "/etcdserverpb.Maintenance/Status";
    let member = Member::start("crowd-operator", 128, false);
    Runtime::new().unwrap().block_on(async {
        let _watchers = crowd(1500, || watch(None, &member.etcd)).await;
        let mut operator = http2(None, &member.etcd).await;
        assert_eq!(respond(call(&mut operator, STATUS, &[], &StatusRequest {})).await.0, "0");
        let _probes = crowd(200, || idle(&member.etcd)).await;
        assert_eq!(respond(call(&mut operator, STATUS, &[], &StatusRequest {})).await.0, "0");
    });
}

#[test]
#[ignore = "long"]
fn ten_thousand_watchers_of_a_proxy_fit_or_are_rejected() {
    let member = Member::start("crowd-proxy", 512, false);
    let endpoints = format!("--endpoints={}", member.address);
    let flags = [endpoints, "--memory-limit=256MiB".into(), "--log-level=error".into()];
    let (process, url) = proxy(&flags);
    let runtime = Runtime::new().unwrap();
    let mut early = runtime.block_on(http2(None, &url));
    let before = anonymous_kib(process.pid());
    let connect = || runtime.block_on(crowd(CLIENTS, || watch(None, &url)));
    let crowd = within_limit(process.pid(), 256, connect);
    let bytes = ((anonymous_kib(process.pid()) - before) << 10) / crowd.len() as u64;
    println!("{} of {CLIENTS} admitted, at {bytes} bytes each", crowd.len());
    assert!((1000..CLIENTS).contains(&crowd.len()));
    assert!(metric(&url, "trimaran_proxy_connection_bytes_refused_total") > 0);
    assert!(metric(&url, "trimaran_proxy_connection_bytes") >= crowd.len() as u64 * (64 << 10));
    assert_eq!(
        runtime.block_on(respond(call(&mut early, PUT, &[], &put("large", 1 << 20)))).0,
        "0"
    );
}

#[test]
#[ignore = "long"]
fn idle_connections_are_closed_when_the_data_needs_their_memory() {
    let member = Member::start("crowd-shed", 512, false);
    let runtime = Runtime::new().unwrap();
    let mut writer = runtime.block_on(http2(None, &member.etcd));
    member.within_limit(|| {
        let _crowd = runtime.block_on(crowd(CLIENTS, || watch(None, &member.etcd)));
        // 80 MB, in keys, which always stay in memory.
        let padding = "k".repeat(8000);
        for batch in 0..2500 {
            let puts = (0..4).map(|n| put(&format!("{batch}-{n}-{padding}"), 0));
            let puts = puts.map(|it| respond(call(&mut writer, PUT, &[], &it)));
            assert!(runtime.block_on(join_all(puts)).iter().all(|it| it.0 == "0"));
        }
        wait_until("the clients fit in their share", || {
            let used = member.metric("trimaran_client_memory_bytes");
            used < member.metric("trimaran_client_memory_max_bytes") / 8 * 7
        });
    });
    assert!(member.metric("trimaran_client_connections_evicted_total") > 0);
    assert!(fs::read_to_string(&member.log).unwrap().contains("its memory is needed"));
}
