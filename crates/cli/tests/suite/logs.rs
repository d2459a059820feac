//! Tests that an unwritable log only loses log lines and does not affect the server.

use crate::harness::{Cluster, Running, command, directory, ports, run, send, text, wait_until};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::Signal;
use std::fs::File;
use std::io::{ErrorKind, Write, pipe};
use std::net::TcpStream;
use std::process::{Command, Stdio};

fn full_disk() -> File {
    File::options().write(true).open("/dev/full").expect("open /dev/full")
}

/// Starts a server that logs to `log`. Returns it with its client and peer addresses.
fn server(name: &str, log: impl Into<Stdio>) -> (Running, String, String) {
    let mut program = command();
    program.stderr(log);
    server_of(program, name)
}

/// Starts a server with the given command. Returns it with its client and peer addresses.
pub(crate) fn server_of(mut program: Command, name: &str) -> (Running, String, String) {
    let [client, peer] = ports().map(|port| format!("127.0.0.1:{port}"));
    program.args(["server", "--data-dir", text(&directory(name))]);
    program.args(["--listen-client-urls", &format!("http://{client}")]);
    program.args(["--listen-peer-urls", &format!("http://{peer}")]);
    (Running::start(program), client, peer)
}

pub(crate) fn serves(address: &str) -> bool {
    run(&["--endpoints", address, "put", "a", "b"]).code == Some(0)
}

#[test]
#[ignore = "long"]
fn server_serves_and_exits_cleanly_with_full_closed_or_blocked_stderr() {
    let closed = pipe().expect("a pipe").1;
    let (_reader, mut unread) = pipe().expect("a pipe");
    fcntl_setfl(&unread, OFlags::NONBLOCK).expect("set non-blocking");
    while unread.write(&[b'\n'; 512]).map_err(|error| error.kind()) != Err(ErrorKind::WouldBlock) {}
    fcntl_setfl(&unread, OFlags::empty()).expect("set blocking");
    let logs: [(&str, Stdio); 3] =
        [("full", full_disk().into()), ("closed", closed.into()), ("unread", unread.into())];
    for (name, log) in logs {
        let (mut server, client, _) = server(&format!("log-{name}"), log);
        wait_until(&format!("the server accepts requests with log output {name}"), || {
            serves(&client)
        });
        send(server.pid(), Signal::TERM);
        assert_eq!(server.wait(), Some(0), "log output: {name}");
    }
}

#[test]
fn failover_works_when_log_output_goes_to_a_full_disk() {
    let cluster = Cluster { dir: directory("log-cluster") };
    std::fs::create_dir_all(&cluster.dir).expect("a directory");
    for node in ["n1", "n2", "n3"] {
        let log = cluster.dir.join(format!("{node}.log"));
        std::os::unix::fs::symlink("/dev/full", log).expect("a link");
    }
    cluster.dev(&["-d", "--ports", "auto"]).ok();
    let first = cluster.leader();
    send(first.pid.expect("node is running"), Signal::TERM);
    wait_until("the node exits", || cluster.node(&first.name).pid.is_none());
    assert_ne!(cluster.leader().name, first.name);
    assert_eq!(cluster.pids().len(), 2, "the other nodes should keep running");
    run(&["--endpoints", &cluster.endpoints().join(","), "put", "a", "b"]).ok();
}

#[test]
fn warnings_about_rejected_peer_connections_are_rate_limited() {
    let path = directory("log-flood").with_extension("log");
    let (mut server, client, peer) = server("log-flood", File::create(&path).expect("a log"));
    wait_until("the server accepts requests", || serves(&client));
    for _ in 0..1000 {
        let mut not_a_peer = TcpStream::connect(&peer).expect("connect");
        let _ = not_a_peer.write_all(b"GET / HTTP/1.1\r\n\r\n");
    }
    send(server.pid(), Signal::TERM);
    assert_eq!(server.wait(), Some(0));
    let log = std::fs::read_to_string(&path).expect("the log");
    let warnings = log.lines().filter(|line| line.contains("rejected peer connection")).count();
    assert!((1..500).contains(&warnings), "{warnings} warnings");
}
