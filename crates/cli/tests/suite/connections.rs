//! Tests that excess connections cannot lock out other clients, health checks, metrics or peers.

use crate::harness::http::page;
use crate::harness::{Running, command, wait_until, with_clean_env};
use crate::logs::{server_of, serves};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

/// The HTTP/2 client preface, followed by an empty SETTINGS frame.
const HELLO: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Starts a server with a limit of 400 open files. Returns it with its client and peer addresses.
fn small_server(name: &str) -> (Running, String, String) {
    let mut shell = with_clean_env(Command::new("sh"));
    shell.args(["-c", "ulimit -n 400; exec \"$0\" \"$@\""]).arg(command().get_program());
    shell.stderr(Stdio::null());
    let (server, client, peer) = server_of(shell, name);
    wait_until("the server accepts requests", || serves(&client));
    (server, client, peer)
}

fn connect(address: &str) -> TcpStream {
    TcpStream::connect(address).expect("connect")
}

/// Blocks until the server sends data or closes the connection. Returns true if it closed the
/// connection.
pub(crate) fn is_closed(mut socket: &TcpStream) -> bool {
    !matches!(socket.read(&mut [0]), Ok(1))
}

#[test]
#[ignore = "long"]
fn idle_connections_time_out_and_do_not_block_clients() {
    let (_server, client, _) = small_server("connections-silent");
    // Connect and disconnect immediately, like a TCP health check.
    (0..1000).for_each(|_| drop(connect(&client)));
    let unresponsive: Vec<_> = (0..600).map(|_| connect(&client)).collect();
    assert!(serves(&client));
    assert!(page(&client, "/health").starts_with("HTTP/1.0 200 OK"));
    assert!(unresponsive.iter().all(is_closed), "the remaining connections should time out");
}

#[test]
fn health_metrics_and_peer_port_respond_at_the_client_connection_limit() {
    let (_server, client, peer) = small_server("connections-clients");
    let greet = |_| {
        let mut socket = connect(&client);
        socket.write_all(HELLO).expect("write to socket");
        socket
    };
    let all: Vec<_> = (0..600).map(greet).collect();
    let rejected = all.iter().filter(|socket| is_closed(socket)).count();
    assert!((1..600).contains(&rejected), "{rejected} of 600 rejected");
    assert!(page(&client, "/health").starts_with("HTTP/1.0 200 OK"));
    let metrics = page(&client, "/metrics");
    let counted = format!("trimaran_client_connections_refused_total {rejected}\n");
    assert!(metrics.contains(&counted), "{counted} in {metrics}");
    let mut not_a_peer = connect(&peer);
    not_a_peer.write_all(&[0; 64]).expect("write to socket");
    assert!(is_closed(&not_a_peer), "an invalid peer should be disconnected");
    drop(all);
    wait_until("new clients are accepted again", || serves(&client));
}
