//! Sends HTTP/1 requests, each on its own connection.

use super::LONG;
use serde_json::Value as Json;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};

/// A request whose response has not been read.
pub(crate) struct Sent(TcpStream);

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

/// Sends a request. `line` contains the method and target. `headers` are complete lines, and a
/// `host` header overrides `localhost`.
pub(crate) fn send(address: SocketAddr, line: &str, headers: &str, body: &str) -> Sent {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(LONG)).unwrap();
    let host = if headers.contains("host:") { "" } else { "host: localhost\r\n" };
    let head = format!("{host}{headers}connection: close\r\ncontent-length: {}\r\n", body.len());
    socket.write_all(format!("{line} HTTP/1.1\r\n{head}\r\n{body}").as_bytes()).unwrap();
    Sent(socket)
}

impl Sent {
    pub(crate) fn respond(self) -> Reply {
        let text = io::read_to_string(self.0).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Reply { status: head[9..12].parse().unwrap(), head: head.into(), body: body.into() }
    }
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Json {
        assert_eq!(self.status, 200, "{self:?}");
        serde_json::from_str(&self.body).unwrap_or_default()
    }
}
