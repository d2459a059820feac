//! Tests that a member and a proxy stay within their memory limits, however many clients connect.

use crate::harness::http::page;
use crate::harness::proxy::proxy;
use crate::harness::zookeeper::string;
use crate::harness::{Running, command, directory, ports, process_status, run, text, wait_until};
use crate::readers::{call, respond};
use crate::tls::certs;
use bytes::Bytes;
use client::wire::watch_request::RequestUnion;
use client::wire::{PutRequest, WatchCreateRequest, WatchRequest};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use h2::client::SendRequest;
use std::any::Any;
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use tls::{Files, Options, Security};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

const CLIENTS: usize = 10_000;
pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";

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

/// An admitted client, which stays connected until it is dropped.
type Admitted = Box<dyn Any + Send>;

impl Member {
    pub(crate) fn start(name: &str, limit_mib: u64, is_secure: bool) -> Self {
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
        wait_until("the member accepts writes", || crate::logs::serves(&address));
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

    /// Connects [`CLIENTS`] clients, and checks that the member remains usable.
    fn withstands(&self, connect: impl AsyncFn(&Self) -> Option<Admitted>) {
        let runtime = Runtime::new().unwrap();
        let mut early = runtime.block_on(http2(None, &format!("http://{}", self.address)));
        let before = anonymous_kib(self.process.pid());
        let crowd = self.within_limit(|| runtime.block_on(crowd(|| connect(self))));
        let bytes = (anonymous_kib(self.process.pid()) - before) << 10;
        println!(
            "{} of {CLIENTS} admitted, at {} bytes each",
            crowd.len(),
            bytes / crowd.len() as u64
        );
        let charged = self.metric("trimaran_client_memory_bytes");
        println!("{} bytes charged for each", charged / crowd.len() as u64);
        assert!(bytes <= self.metric("trimaran_client_memory_max_bytes"));
        assert!(crowd.len() >= 1000);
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
    let socket = tls::dial(security, url).await.expect("connect");
    let handshake = ingress::http2::client().handshake(socket);
    let (client, connection) = handshake.await.expect("HTTP/2 handshake");
    tokio::spawn(connection);
    client.ready().await.expect("client is ready")
}

/// Returns the clients that were admitted.
async fn crowd<F: Future<Output = Option<Admitted>>>(connect: impl Fn() -> F) -> Vec<Admitted> {
    let all = stream::iter(0..CLIENTS).map(|_| connect()).buffer_unordered(16);
    all.filter_map(std::future::ready).collect().await
}

/// Opens a connection with one watch. It must either succeed or get a gRPC error.
async fn watch(security: Option<&Security>, url: &str) -> Option<Admitted> {
    let mut client = http2(security, url).await;
    let create = WatchCreateRequest { key: "watched".into(), ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let response = call(&mut client, "/etcdserverpb.Watch/Watch", &[], &request).await;
    let (head, mut body) = response.expect("a response").into_parts();
    if let Some(code) = head.headers.get("grpc-status") {
        let why = head.headers["grpc-message"].to_str().unwrap().replace("%20", " ");
        assert!(code == "14" && why.contains("too many connections"), "{head:?}");
        return None;
    }
    body.data().await.expect("the watch is created").unwrap();
    Some(Box::new((client, body)))
}

/// Starts a blocking query. An ordinary read comes first, whose response tells whether the
/// connection was admitted.
async fn blocking_query(member: &Member) -> Option<Admitted> {
    let mut socket = tls::dial(member.security.as_deref(), &member.consul).await.unwrap();
    let get = |query| format!("GET /v1/kv/watched{query} HTTP/1.1\r\nhost: localhost\r\n\r\n");
    socket.write_all(get("").as_bytes()).await.unwrap();
    let mut response = [0; 1024];
    let bytes = socket.read(&mut response).await.unwrap();
    if response.starts_with(b"HTTP/1.1 503") {
        return None;
    }
    assert!(response.starts_with(b"HTTP/1.1 404"), "{}", response[..bytes].escape_ascii());
    socket.write_all(get("?index=999999999&wait=10m").as_bytes()).await.unwrap();
    Some(Box::new(socket))
}

/// Opens a session. The protocol rejects a client by closing its connection.
async fn session(member: &Member) -> Option<Admitted> {
    let mut socket = tls::dial(member.security.as_deref(), &member.zookeeper).await.unwrap();
    let request = [&[0; 12][..], &600_000i32.to_be_bytes(), &[0; 8], &string([0; 16])].concat();
    socket.write_all(&string(request)).await.ok()?;
    socket.read_exact(&mut [0; 40]).await.ok()?;
    Some(Box::new(socket))
}

#[test]
#[ignore = "long"]
fn ten_thousand_watchers_fit_or_are_rejected() {
    for (name, is_secure) in [("crowd-watches", false), ("crowd-watches-tls", true)] {
        let member = Member::start(name, 512, is_secure);
        member.withstands(async |it| watch(it.security.as_deref(), &it.etcd).await);
    }
}

#[test]
#[ignore = "long"]
fn ten_thousand_blocking_queries_fit_or_are_rejected() {
    for (name, is_secure) in [("crowd-queries", false), ("crowd-queries-tls", true)] {
        Member::start(name, 512, is_secure).withstands(blocking_query);
    }
}

#[test]
#[ignore = "long"]
fn ten_thousand_zookeeper_sessions_fit_or_are_rejected() {
    for (name, is_secure) in [("crowd-sessions", false), ("crowd-sessions-tls", true)] {
        Member::start(name, 512, is_secure).withstands(session);
    }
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
    let crowd = within_limit(process.pid(), 256, || runtime.block_on(crowd(|| watch(None, &url))));
    println!("{} of {CLIENTS} admitted", crowd.len());
    assert!((1000..CLIENTS).contains(&crowd.len()));
    assert!(metric(&url, "trimaran_proxy_connection_bytes_refused_total") > 0);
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
        let _crowd = runtime.block_on(crowd(|| watch(None, &member.etcd)));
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
