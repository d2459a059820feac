//! Sends HTTP requests, each on its own connection.

use super::TIMEOUT;
use std::io::{self, Write};
use std::net::TcpStream;
use std::time::Duration;

/// An HTTP/1.0 request. The response is therefore not chunked, and ends when the connection closes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    /// The method and the target, such as `GET /health`.
    pub(crate) line: &'a str,
    /// Complete header lines. A `host` header overrides the address.
    pub(crate) headers: &'a str,
    pub(crate) body: &'a str,
    pub(crate) timeout: Duration,
}

impl<'a> Request<'a> {
    pub(crate) const fn new(line: &'a str) -> Self {
        Self { line, headers: "", body: "", timeout: TIMEOUT }
    }

    /// Sends the request and returns the socket for reading the response.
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

/// Sends a `GET` and returns the entire response.
pub(crate) fn page(at: &str, path: &str) -> String {
    let socket = Request::new(&format!("GET {path}")).send(at).expect("send request");
    io::read_to_string(socket).expect("read response")
}
