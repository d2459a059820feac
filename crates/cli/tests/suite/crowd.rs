//! Tests a real server with very many connections, and with ports and directories that are already
//! in use.

use crate::harness::{Running, TIMEOUT, command, directory, port, text, wait_until};
use client::Client;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tokio::runtime::Runtime;

/// The HTTP/2 client preface, followed by an empty SETTINGS frame.
const HELLO: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// The number of clients in a busy cluster.
const CROWD: usize = 10_000;

struct Server {
    running: Running,
    port: u16,
    log: PathBuf,
}

/// Returns the arguments for a single-node server.
fn words(dir: &Path, port: u16) -> Vec<String> {
    let client = format!("http://127.0.0.1:{port}");
    let all = [
        "server",
        "--data-dir",
        text(dir),
        "--listen-client-urls",
        &client,
        "--advertise-client-urls",
        &client,
        "--listen-peer-urls",
        "http://127.0.0.1:0",
        "--segment-bytes=1048576",
    ];
    all.map(str::to_owned).into()
}

impl Server {
    /// Starts a server, optionally with a limit on file descriptors.
    fn up(name: &str, descriptors: Option<u32>) -> Self {
        let dir = directory(name);
        let port = port();
        let log = dir.with_extension("log");
        let mut server = match descriptors {
            None => command(),
            Some(count) => {
                let mut shell = crate::harness::with_clean_env(Command::new("sh"));
                shell.args(["-c", &format!("ulimit -n {count}; exec \"$0\" \"$@\"")]);
                shell.arg(env!("CARGO_BIN_EXE_trimaran"));
                shell
            }
        };
        server.args(words(&dir, port));
        server.stderr(std::fs::File::create(&log).expect("a log"));
        let server = Self { running: Running::start(server), port, log };
        wait_until("the server is ready", || {
            server.log().contains("ready to serve client requests")
        });
        server
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    fn client(&self) -> Client {
        Client::builder([format!("127.0.0.1:{}", self.port)])
            .timeout(TIMEOUT)
            .build()
            .expect("an endpoint")
    }

    /// Opens an HTTP/2 connection and leaves it idle. Returns `None` if the server closed it.
    fn idle(&self) -> Option<TcpStream> {
        let mut socket = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok()?;
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        socket.write_all(HELLO).ok()?;
        let mut first = [0; 9];
        match socket.read_exact(&mut first) {
            Ok(()) => Some(socket),
            Err(why) => {
                assert!(
                    why.kind() != ErrorKind::WouldBlock,
                    "the connection was neither served nor closed"
                );
                None
            }
        }
    }

    /// Returns the number of file descriptors that the process has open.
    fn descriptors(&self) -> usize {
        let open = std::fs::read_dir(format!("/proc/{}/fd", self.running.pid()));
        open.expect("list open files").count()
    }
}

fn put(runtime: &Runtime, client: &Client, value: &str) -> i64 {
    let request = client::wire::PutRequest {
        key: "k".into(),
        value: value.to_owned().into(),
        ..Default::default()
    };
    let done = runtime.block_on(client.send(request)).expect("send request");
    done.header.expect("a header").revision
}

#[test]
fn at_the_descriptor_limit_new_connections_close_and_old_ones_are_served() {
    let runtime = Runtime::new().expect("a runtime");
    let server = Server::up("crowd-few", Some(300));
    let before = server.descriptors();
    let client = server.client();
    let first = put(&runtime, &client, "before");
    let mut crowd: Vec<TcpStream> = Vec::new();
    while let Some(socket) = server.idle() {
        crowd.push(socket);
        assert!(crowd.len() < 300, "the server exceeded its connection limit");
    }
    assert!(crowd.len() > 50, "only {} connections were accepted", crowd.len());
    // Every further connection is closed immediately.
    assert!((0..50).all(|_| server.idle().is_none()));
    assert!(server.descriptors() < 300 - 64, "descriptors should be reserved for peers and files");
    assert_eq!(put(&runtime, &client, "full"), first + 1);
    crowd.truncate(crowd.len() / 2);
    wait_until("a connection slot is free", || server.idle().is_some());
    assert_eq!(put(&runtime, &server.client(), "again"), first + 2);
    drop((crowd, client));
    wait_until("all connection slots are free", || server.descriptors() <= before + 8);
}

#[test]
#[ignore = "needs 10,000 file descriptors"]
fn ten_thousand_idle_connections_do_not_block_writes() {
    let runtime = Runtime::new().expect("a runtime");
    let server = Server::up("crowd-many", None);
    let before = server.descriptors();
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .expect("raise open file limit");
    let crowd: Vec<TcpStream> = (0..CROWD).map_while(|_| server.idle()).collect();
    assert_eq!(crowd.len(), CROWD, "all connections should be accepted: {}", server.log());
    let client = server.client();
    let first = put(&runtime, &client, "0");
    for number in 1..=100 {
        assert_eq!(put(&runtime, &client, &number.to_string()), first + number);
    }
    assert!(server.descriptors() >= CROWD, "all connections should still be open");
    drop((crowd, client));
    wait_until("the file descriptors are released", || server.descriptors() <= before + 8);
}

/// Runs a server that is expected to refuse to start, and returns its error output.
fn rejection(words: &[String]) -> String {
    let mut second = command();
    let output = second.args(words).stdin(Stdio::null()).output().expect("run command");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(output.stdout.is_empty(), "unexpected banner: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn second_server_reports_a_port_or_data_directory_in_use() {
    let runtime = Runtime::new().expect("a runtime");
    let mut server = Server::up("crowd-taken", None);
    let dir = directory("crowd-taken-other");
    let output = rejection(&words(&dir, server.port));
    let address = format!("127.0.0.1:{}", server.port);
    assert!(output.contains(&address) && output.contains("Address already in use"), "{output}");
    let dir = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("crowd-taken");
    let output = rejection(&words(&dir, port()));
    assert!(output.contains("in use by another process"), "{output}");
    put(&runtime, &server.client(), "kept");
    server.running.child.kill().expect("kill process");
    server.running.wait();
    let mut again = command();
    again.args(words(&dir, server.port)).stderr(Stdio::null());
    let _again = Running::start(again);
    wait_until("the server restarts with its data", || {
        let range = client::wire::RangeRequest { key: "k".into(), ..Default::default() };
        let found = runtime.block_on(server.client().send(range));
        found.is_ok_and(|found| found.count == 1)
    });
}
