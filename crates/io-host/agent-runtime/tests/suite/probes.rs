//! Tests single health check attempts against real sockets and processes.

use agent::{Outcome, Probe, ProbeTarget};
use agent_runtime::Prober;
use bytes::Bytes;
use consul::Health::{self, Critical, Passing, Warning};
use prost::Message;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tls::{Files, KeyPair, Options, Role, Security, Stream};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// Creates a probe with a timeout long enough that it never expires, unless a test overrides it.
fn probe(target: ProbeTarget) -> Probe {
    Probe {
        target,
        timeout_ms: 60_000,
        skips_verification: false,
        server_name: String::new(),
        output_bytes_max: 4096,
        is_remote: false,
    }
}

fn request(method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> Probe {
    probe(ProbeTarget::Http {
        url: url.into(),
        method: method.into(),
        headers: headers.iter().map(|it| (it.0.into(), vec![it.1.into()])).collect(),
        body: body.into(),
        follows_redirects: true,
    })
}

fn get(url: &str) -> Probe {
    request("", url, &[], "")
}

fn tcp(address: &str, uses_tls: bool) -> Probe {
    probe(ProbeTarget::Tcp { address: address.into(), uses_tls })
}

fn grpc(address: &str, uses_tls: bool) -> Probe {
    probe(ProbeTarget::Grpc { address: address.into(), uses_tls })
}

fn program(args: &[&str]) -> Probe {
    probe(ProbeTarget::Script { args: args.iter().map(|it| (*it).into()).collect() })
}

fn shell(script: &str) -> Probe {
    program(&["sh", "-c", script])
}

/// Runs a probe, asserts that it has the `wanted` status and that its output contains `text`, and
/// returns the output.
async fn expect(probe: Probe, wanted: Health, text: &str) -> String {
    let Outcome { status, output } = Prober::default().run(&probe, 0).await;
    assert!(status == wanted && output.contains(text), "{probe:?}: {status:?} {output:?}");
    assert!(output.len() as u64 <= probe.output_bytes_max, "{output:?}");
    output
}

async fn listen<F: Future<Output: Send> + Send + 'static>(
    host: &str,
    security: Option<Arc<Security>>,
    serve: impl Fn(Stream) -> F + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind((host, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            if let Ok(stream) = tls::accept(security.as_deref(), socket).await {
                tokio::spawn(serve(stream));
            }
        }
    });
    address
}

/// Reads a request, including its body.
async fn read_request(stream: &mut BufReader<Stream>) -> std::io::Result<String> {
    let mut request = String::new();
    while stream.read_line(&mut request).await? > 2 {}
    let length = request.lines().find_map(|it| it.strip_prefix("Content-Length: ")?.parse().ok());
    stream.take(length.unwrap_or(0)).read_to_string(&mut request).await?;
    Ok(request)
}

/// A test web server. `/CODE?LOCATION` redirects, `/hops/N` redirects N times, and any other path
/// echoes the request.
async fn web(stream: Stream) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let request = read_request(&mut stream).await?;
    let target = request.split(' ').nth(1).unwrap_or("/");
    let hops = target.strip_prefix("/hops/").map_or(0, |it| it.parse().unwrap());
    let response = match target[1..].split_once('?').filter(|it| it.0.len() == 3) {
        Some((code, location)) => format!("HTTP/1.1 {code} X\r\nLocation: {location}\r\n\r\n"),
        None if hops > 0 => format!("HTTP/1.1 302 X\r\nLocation: {}\r\n\r\n", hops - 1),
        None => format!("HTTP/1.0 200 OK\r\n\r\n{request}"),
    };
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await
}

async fn web_server() -> SocketAddr {
    listen("127.0.0.1", None, web).await
}

/// Returns a probe for a server that sends `start`, and then repeats `rest` forever unless it is
/// empty.
async fn responded(start: impl Into<Bytes>, rest: &'static [u8]) -> Probe {
    let start = start.into();
    let serve = move |stream| {
        let start = start.clone();
        async move {
            let mut stream = BufReader::new(stream);
            read_request(&mut stream).await?;
            stream.write_all(&start).await?;
            while !rest.is_empty() {
                stream.write_all(rest).await?;
            }
            stream.shutdown().await
        }
    };
    get(&format!("http://{}/", listen("127.0.0.1", None, serve).await))
}

fn gzipped_response(body: &[u8]) -> Vec<u8> {
    let head = b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\n\r\n".to_vec();
    let mut encoder = flate2::write::GzEncoder::new(head, flate2::Compression::fast());
    encoder.write_all(body).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test]
async fn urls_that_pass_in_consul_also_pass_here() {
    let port = web_server().await.port();
    for (url, sent) in [
        ("http://u:p%40@127.0.0.1:PORT/", "Authorization: Basic dTpwQA==\r\n"),
        ("http://u:p@ss@localhost:PORT", "Authorization: Basic dTpwQHNz\r\n"),
        ("http://u@:PORT/", "Authorization: Basic dTo=\r\n"),
        ("http://127.0.0.1:PORT?x=1#f", "GET /?x=1 HTTP/1.1\r\n"),
        ("HTTP://LOCALHOST:PORT/a b/é//c", "GET /a%20b/%C3%A9//c HTTP/1.1\r\n"),
        ("http://localhost:PORT/|{}[]^`\"<>?|{}[]^`\"<>\\ é", "User-Agent: Consul Health Check"),
        ("http://:PORT/", "Accept: text/plain, text/*, */*\r\n"),
    ] {
        expect(get(&url.replace("PORT", &port.to_string())), Passing, sent).await;
    }
}

#[tokio::test]
#[ignore = "needs IPv6"]
async fn ipv6_literals_and_the_second_address_of_a_name_are_reached() {
    let address = listen("::1", None, web).await;
    expect(get(&format!("http://{address}")), Passing, &format!("Host: {address}\r\n")).await;
    for host in ["[::1]", "[::1%1]", "localhost", ""] {
        expect(tcp(&format!("{host}:{}", address.port()), false), Passing, "Success").await;
    }
}

#[tokio::test]
async fn the_method_the_headers_and_the_body_are_sent() {
    let url = format!("http://u:p@{}/", web_server().await);
    let headers = [("host", "a.example"), ("Authorization", "own"), ("Content-Length", "9")];
    let output = expect(request("PUT", &url, &headers, "é"), Passing, "Output: PUT / ").await;
    for sent in ["Host: a.example\r\n", "Authorization: own\r\n", "Length: 2\r\n", "\r\n\r\né"] {
        assert!(output.contains(sent), "{output}");
    }
    assert_eq!(output.matches("Host:").count() + output.matches("Authorization:").count(), 2);
    expect(request("POST", &url, &[], ""), Passing, "Content-Length: 0\r\n").await;
}

#[tokio::test]
async fn only_the_status_code_determines_the_result() {
    for (response, status, text) in [
        ("HTTP/1.1 204 No Content\r\n\r\n", Passing, "/: 204 No Content Output: "),
        ("HTTP/1.1 429 Slow\r\n\r\nwait", Warning, "429 Slow Output: wait"),
        ("HTTP/1.1 503 Down\r\n\r\n", Critical, "503 Down"),
        ("HTTP/1.1 302 Nowhere\r\n\r\n", Critical, "302 Nowhere"),
        ("HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 200 OK\r\n\r\nhi", Passing, "200 OK Output: hi"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhi", Passing, "Output: hi"),
        ("HTTP/1.1 200\nA b: c\nX : y\nF: a\n b\n\nhi", Passing, "Output: hi"),
        (
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nh\r\n1\r\ni\r\n0\r\n\r\n",
            Passing,
            "Output: hi",
        ),
        ("SSH-2.0\r\n", Critical, "invalid HTTP version"),
        ("", Critical, "connection closed"),
    ] {
        expect(responded(response, b"").await, status, text).await;
    }
    expect(responded(gzipped_response(b"hi"), b"").await, Passing, "Output: hi").await;
}

#[tokio::test]
async fn endless_responses_are_not_read_to_their_end() {
    let unlimited = |probe| Probe { timeout_ms: u64::MAX, ..probe };
    let filler = &[b'x'; 4096];
    expect(unlimited(responded("HTTP/1.1 200 OK\r\n\r\n", filler).await), Passing, "xxx").await;
    expect(unlimited(responded("HTTP/1.1 200 OK\r\nA: ", filler).await), Critical, "large").await;
    let bomb = gzipped_response(&[vec![b'x'; 2 << 20], b"end".to_vec()].concat());
    assert!(expect(responded(bomb, b"").await, Passing, "xxx").await.ends_with('x'));
    let hints = responded("", b"HTTP/1.1 103 Hints\r\n\r\n").await;
    expect(Probe { timeout_ms: 100, ..hints }, Critical, "").await;
}

#[tokio::test]
async fn an_early_endless_response_passes() {
    let serve = |mut stream: Stream| async move {
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\nearly").await?;
        stream.read_to_end(&mut Vec::new()).await
    };
    let url = format!("http://{}", listen("127.0.0.1", None, serve).await);
    expect(Probe { timeout_ms: 2000, ..get(&url) }, Passing, "Output: early").await;
}

#[tokio::test]
async fn an_unresponsive_target_is_critical_after_the_timeout() {
    let unresponsive = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = unresponsive.local_addr().unwrap().to_string();
    for probe in [get(&format!("http://{address}")), grpc(&address, false), tcp(&address, true)] {
        let probe = Probe { timeout_ms: 50, skips_verification: true, ..probe };
        expect(probe, Critical, "no response within 50ms").await;
    }
}

#[tokio::test]
async fn ten_redirects_are_followed_unless_disabled() {
    let address = web_server().await;
    let at = |path| get(&format!("http://{address}/{path}"));
    expect(at("hops/10"), Passing, "GET /hops/0 ").await;
    expect(at("hops/11"), Critical, "stopped after 10 redirects").await;
    expect(at("302?file:///etc/passwd"), Critical, "invalid redirect: the URL must begin").await;
    let mut probe = at("hops/1");
    if let ProbeTarget::Http { follows_redirects, .. } = &mut probe.target {
        *follows_redirects = false;
    }
    expect(probe, Critical, "302").await;
}

#[tokio::test]
async fn a_redirect_does_not_send_credentials_to_another_host() {
    let address = web_server().await;
    let headers = [("Host", "own"), ("Cookie", "c"), ("X", "x")];
    let post = |path: &str| request("POST", &format!("http://u:p@{address}/{path}"), &headers, "!");
    let parts = ["Output: POST", "\n!", "Host: own", "Cookie", "Authorization", "X: x"];
    for (path, kept) in [
        ("307?/next".into(), [true; 6]),
        ("302?/next".into(), [false, false, true, true, true, true]),
        (format!("303?http://{address}/"), [false, false, false, true, false, true]),
        (format!("308?//localhost:{}/", address.port()), [true, true, false, false, false, true]),
    ] {
        let output = expect(post(&path), Passing, "").await;
        assert_eq!(parts.map(|it| output.contains(it)), kept, "{output}");
    }
}

#[tokio::test]
async fn errors_show_their_cause_and_no_secret() {
    for (probe, cause) in [
        (
            get("http://u:secret@127.0.0.1:1/a?secret#secret"),
            "HTTP GET http://127.0.0.1:1/a: dial tcp 127.0.0.1:1: Connection refused",
        ),
        (get("http://u:secret@host:99999/?secret"), "invalid port"),
        (get("u:secret@host/"), "must begin with"),
        (get("127.0.0.1/?secret"), "must begin with"),
        (get("http://xn--bcher-kva..invalid/?secret"), "lookup xn--bcher-kva..invalid"),
        (request("", "http://a/", &[("A", "secret\r\nB: b")], ""), "\"A\" has an invalid value"),
        (request("A B", "http://a/", &[], ""), "invalid HTTP method"),
        (tcp("localhost", false), "missing port"),
        (tcp("[::1]", false), "missing port"),
        (tcp("::1:81", false), "too many colons"),
        (grpc(":1", false), "refused"),
        (program(&["/no/such/program", "secret"]), "No such file"),
        (program(&[]), "does not specify a command"),
    ] {
        assert!(!expect(probe, Critical, cause).await.contains("secret"));
    }
}

#[tokio::test]
async fn output_keeps_its_tail_and_is_truncated_at_a_character_boundary() {
    let http = responded(format!("HTTP/1.1 200 é€\r\n\r\n{}!", "€".repeat(99)), b"").await;
    for output_bytes_max in 1..80 {
        let output = expect(Probe { output_bytes_max, ..http.clone() }, Passing, "H").await;
        assert!(!output.contains('\u{fffd}'), "{output}");
        assert!(output_bytes_max < 70 || output.ends_with("€!"), "{output}");
    }
    let binary = shell("printf '\\377\\377\\377\\377'");
    expect(Probe { output_bytes_max: 4, ..binary }, Passing, "\u{fffd}").await;
}

#[tokio::test]
async fn a_tcp_check_without_a_host_reaches_loopback() {
    let port = web_server().await.port();
    for host in ["", "localhost", "0.0.0.0", "127.1"] {
        let address = format!("{host}:{port}");
        expect(tcp(&address, false), Passing, &format!("TCP connect {address}: Success")).await;
    }
}

#[tokio::test]
async fn a_remote_check_cannot_reach_special_addresses_in_any_notation() {
    for (hosts, kind) in [
        ("127.0.0.1 127.9.9.9 localhost 127.1 2130706433 0x7f.1 ", "loopback"),
        // The resolver of macOS reads a leading zero as decimal, which gives a public address.
        #[cfg(target_os = "linux")]
        ("0177.0.0.1", "loopback"),
        ("[::1] [::ffff:127.0.0.1] [::ffff:7f00:1] [::127.0.0.1]", "loopback"),
        ("0.0.0.0 0 0.0.0.1 [::] [::ffff:0.0.0.0]", "unspecified"),
        ("169.254.169.254 2852039166 [fe80::1] [64:ff9b::169.254.169.254]", "link-local"),
        ("224.0.0.1 [ff02::1]", "multicast"),
        ("255.255.255.255", "broadcast"),
        ("[fd00:ec2::254] 100.100.100.200 [::ffff:168.63.129.16]", "cloud metadata"),
    ] {
        for address in hosts.split(' ').map(|host| format!("{host}:81")) {
            let url = format!("http://{address}/");
            for probe in [get(&url), tcp(&address, false), grpc(&address, false)] {
                expect(Probe { is_remote: true, ..probe }, Critical, kind).await;
            }
        }
    }
    expect(Probe { is_remote: true, ..program(&["true"]) }, Critical, "may not run").await;
}

async fn web_server_beyond_loopback() -> SocketAddr {
    // Connecting a UDP socket sends nothing, but reveals a non-loopback address of this host.
    let socket = std::net::UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect("192.0.2.1:9").unwrap();
    listen(&socket.local_addr().unwrap().ip().to_string(), None, web).await
}

/// Regression test: a remote check could call the local agent and register a second check that
/// was
/// allowed to reach loopback.
#[tokio::test]
#[ignore = "needs a default route"]
async fn the_requests_of_a_remote_check_are_marked_as_forwarded() {
    let outer = web_server_beyond_loopback().await;
    for path in ["/", "/307?/"] {
        let local = request("PUT", &format!("http://{outer}{path}"), &[], "{}");
        expect(Probe { is_remote: true, ..local.clone() }, Passing, "Trimaran-Via: check").await;
        assert!(!expect(local, Passing, "").await.contains("Trimaran-Via"));
    }
}

#[tokio::test]
#[ignore = "needs a default route"]
async fn a_remote_check_is_not_redirected_to_loopback() {
    let outer = web_server_beyond_loopback().await;
    let inner = web_server().await;
    let redirect = get(&format!("http://{outer}/302?http://{inner}/"));
    expect(Probe { is_remote: true, ..get(&format!("http://{outer}/hops/1")) }, Passing, "").await;
    expect(Probe { is_remote: true, ..redirect.clone() }, Critical, "loopback").await;
    expect(redirect, Passing, "").await;
}

/// A gRPC health service. The server itself is serving, the service `down` is not, and all other
/// services are unknown.
async fn health(stream: Stream) {
    let mut connection = h2::server::handshake(stream).await.unwrap();
    let (request, mut respond) = connection.accept().await.unwrap().unwrap();
    tokio::spawn(async move { connection.accept().await.is_some() });
    assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
    let frame = request.into_body().data().await.unwrap().unwrap();
    let status = match proto::health::HealthCheckRequest::decode(&frame[5..]).unwrap().service {
        service if service.is_empty() => 1,
        service if service == "down" => 2,
        _ => {
            let head = http::Response::builder().header("grpc-status", 5);
            let head = head.header("grpc-message", "no%20service").body(()).unwrap();
            respond.send_response(head, true).unwrap();
            return;
        }
    };
    let mut body = respond.send_response(http::Response::new(()), false).unwrap();
    body.send_data(Bytes::from(vec![0, 0, 0, 0, 2, 8, status]), false).unwrap();
    let trailers = [("grpc-status".parse().unwrap(), 0.into())];
    body.send_trailers(http::HeaderMap::from_iter(trailers)).unwrap();
}

#[tokio::test]
async fn a_grpc_check_passes_only_if_the_service_is_serving() {
    let port = listen("127.0.0.1", None, health).await.port();
    expect(grpc(&format!(":{port}"), false), Passing, "success").await;
    expect(grpc(&format!("localhost:{port}/down"), false), Critical, "NOT_SERVING").await;
    expect(grpc(&format!(":{port}/other"), false), Critical, "code = 5 desc = no service").await;
}

fn scratch(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("probes-{}-{name}", std::process::id()))
}

/// Runs a test from this file in a separate process, with an additional environment variable.
fn run_with_variable(test: &str, name: &str, value: &Path) {
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    let result = command.args(["--exact", &format!("probes::{test}")]).env(name, value).output();
    let output = String::from_utf8(result.unwrap().stdout).unwrap();
    assert!(output.contains("ok. 1 passed"), "{output}");
}

#[tokio::test]
async fn tls_is_verified_for_the_server_name_unless_disabled() {
    let trusted = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let trusted = trusted.filter(|it| it.extension().is_some_and(|it| it == "probe"));
    let certificate = trusted.clone().unwrap_or_else(|| scratch("tls.probe"));
    let key = certificate.with_extension("key");
    if trusted.is_none() {
        let days = tls::issue::Days { from: 0, until: 99 };
        let issued = tls::issue::for_hosts("test", &["a.example".into()], days).unwrap();
        std::fs::write(&certificate, issued.certificate).unwrap();
        std::fs::write(&key, issued.key).unwrap();
        let test = "tls_is_verified_for_the_server_name_unless_disabled";
        run_with_variable(test, "SSL_CERT_FILE", &certificate);
    }
    let files = Files { own: Some(KeyPair { certificate, key }), ..Files::default() };
    let role = Role::Server { client_certificates: false };
    let security = Security::new(Options { files, role, ..Options::default() }).ok();
    let web = listen("127.0.0.1", security.clone(), web).await.to_string();
    let health = listen("127.0.0.1", security, health).await.to_string();
    for probe in [get(&format!("https://{web}/hops/1")), tcp(&web, true), grpc(&health, true)] {
        let named = Probe { server_name: "a.example".into(), ..probe.clone() };
        expect(named, if trusted.is_some() { Passing } else { Critical }, "").await;
        assert!(!expect(probe.clone(), Critical, "TLS: ").await.contains("--cacert"));
        expect(Probe { skips_verification: true, ..probe }, Passing, "").await;
    }
}

#[tokio::test]
async fn the_exit_code_determines_the_status_of_a_script() {
    assert_eq!(expect(shell("echo a; echo b >&2; cat; echo c"), Passing, "").await, "a\nb\nc\n");
    expect(shell("echo low; exit 1"), Warning, "low").await;
    expect(shell("exec >&- 2>&-; exit 2"), Critical, "").await;
    expect(shell("kill -9 $$"), Critical, "SIGKILL").await;
    expect(program(&["echo", "$HOME; *"]), Passing, "$HOME; *").await;
    let long = expect(shell("seq 100000"), Passing, "Captured the end of 588895 bytes").await;
    assert!(long.ends_with("\n100000\n"));
}

#[tokio::test]
async fn a_script_does_not_inherit_trimaran_variables() {
    if std::env::var_os("TRIMARAN_SECRET").is_none() {
        run_with_variable(
            "a_script_does_not_inherit_trimaran_variables",
            "TRIMARAN_SECRET",
            Path::new("x"),
        );
    }
    expect(shell("echo ${TRIMARAN_SECRET-unset} ${PATH:+path}"), Passing, "unset path").await;
}

/// Waits until no process with any of these IDs remains, not even as a zombie.
async fn are_reaped(ids: &str) {
    assert!(!ids.trim().is_empty());
    let all = async {
        for id in ids.split_whitespace() {
            let id = rustix::process::Pid::from_raw(id.parse().unwrap()).unwrap();
            while rustix::process::test_kill_process(id).is_ok() {
                tokio::task::yield_now().await;
            }
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(30), all).await.unwrap();
}

#[tokio::test]
async fn the_processes_of_a_script_end_with_the_attempt() {
    // Make this process adopt orphans, as PID 1 does in a container.
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).unwrap();
    are_reaped(&expect(shell("sleep 600 & echo $$ $!"), Passing, "").await).await;

    let hanging = Probe { timeout_ms: 1000, ..shell("trap '' TERM; sleep 600 & echo $$ $!; wait") };
    let output = expect(hanging, Critical, "Timed out (1s) running check\n\n").await;
    are_reaped(output.lines().last().unwrap()).await;

    let file = scratch("ids");
    let script = shell(&format!("sleep 600 & echo $$ $! > '{}'; wait", file.display()));
    let attempt = tokio::spawn(async move { Prober::default().run(&script, 0).await });
    let ids = loop {
        match std::fs::read_to_string(&file) {
            Ok(ids) if ids.ends_with('\n') => break ids,
            _ => tokio::task::yield_now().await,
        }
    };
    attempt.abort();
    are_reaped(&ids).await;
}

#[tokio::test]
async fn a_process_outside_the_group_does_not_delay_the_result() {
    // Job control puts `yes` in its own process group. It exits when the pipe is closed.
    let script = program(&["bash", "-c", "set -m; yes & exit 1"]);
    expect(Probe { timeout_ms: u64::MAX, ..script }, Warning, "").await;
}

#[tokio::test]
async fn a_script_that_prints_endlessly_is_throttled() {
    let endless = Probe { timeout_ms: 500, ..program(&["yes"]) };
    let output = expect(endless, Critical, "Timed out").await;
    let total = output.split(' ').find_map(|it| it.parse::<u64>().ok());
    assert!(total.unwrap_or(0) < 8 << 20, "{total:?}");
}
