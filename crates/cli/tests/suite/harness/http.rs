//! Sends HTTP requests, each on a connection of its own.

use super::PATIENCE;
use std::io::{self, Write};
use std::net::TcpStream;
use std::time::Duration;

/// A request of HTTP/1.0, so that its response is not chunked and ends with the connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    /// The method and the target, such as `GET /health`.
    pub(crate) line: &'a str,
    /// Whole lines. A `host` among them replaces the address.
    pub(crate) headers: &'a str,
    pub(crate) body: &'a str,
    pub(crate) timeout: Duration,
}

impl<'a> Request<'a> {
    pub(crate) const fn new(line: &'a str) -> Self {
        Self { line, headers: "", body: "", timeout: PATIENCE }
    }

    /// Returns the socket, from which the response can be read.
    pub(crate) fn send(self, at: &str) -> io::Result<TcpStream> {
        let Self { line, headers, body, timeout } = self;
        let at = at.trim_start_matches("http://");
        let mut socket = TcpStream::connect(at)?;
        socket.set_read_timeout(Some(timeout))?;
        let host =
            if headers.contains("host:") { String::new() } else { format!("host: {at}\r\n") };
        let head = format!("{line} HTTP/1.0\r\n{host}{headers}content-length: {}", body.len());
        socket.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
        Ok(socket)
    }
}

/// The whole response to a `GET`.
pub(crate) fn page(at: &str, path: &str) -> String {
    let socket = Request::new(&format!("GET {path}")).send(at).expect("it listens");
    io::read_to_string(socket).expect("it responds")
}
