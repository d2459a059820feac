//! A minimal client for the Consul HTTP API that opens one connection per request.

use super::http::Request;
use serde_json::Value;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The status line and the headers, in lower case.
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Response {
    /// Reads the response. A truncated response is an error.
    pub(crate) fn read(mut socket: TcpStream) -> io::Result<Self> {
        let mut text = String::new();
        socket.read_to_string(&mut text)?;
        let (head, body) = text.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        let status = head.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a status");
        let response = Self { status, head: head.to_lowercase(), body: body.to_owned() };
        if response.header("content-length").is_some_and(|it| it != body.len().to_string()) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(response)
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub(crate) fn json(self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        serde_json::from_str(&self.body).expect("JSON")
    }
}

/// Sends `request`, such as `GET /v1/kv/k`.
pub(crate) fn send(
    at: &str,
    request: &str,
    body: &str,
    timeout: Duration,
) -> io::Result<TcpStream> {
    Request { headers: "host: localhost\r\n", body, timeout, ..Request::new(request) }.send(at)
}

/// Sends a request to this loopback port. Returns `None` if there is no response.
pub(crate) fn call(port: u16, request: &str, body: &str, timeout: Duration) -> Option<Response> {
    send(&format!("127.0.0.1:{port}"), request, body, timeout).and_then(Response::read).ok()
}

/// Queries the SRV records of a service over TCP, and returns their number.
pub(crate) fn count_instances(port: u16, service: &str, timeout: Duration) -> io::Result<u16> {
    let [.., high, low] = resolve(port, service, timeout)?;
    Ok(u16::from_be_bytes([high, low]))
}

/// Queries the SRV records of a service over TCP, and returns the response code.
pub(crate) fn dns_code(port: u16, service: &str, timeout: Duration) -> io::Result<u8> {
    resolve(port, service, timeout).map(|start| start[5] & 0xf)
}

/// Returns the length prefix of the response, followed by its header up to the answer count.
fn resolve(port: u16, service: &str, timeout: Duration) -> io::Result<[u8; 10]> {
    let name = [&[service.len() as u8], service.as_bytes(), b"\x07service\x06consul\0"].concat();
    let query = [&[0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0], &name[..], &[0, 33, 0, 1]].concat();
    let mut socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_read_timeout(Some(timeout))?;
    socket.write_all(&[&(query.len() as u16).to_be_bytes()[..], &query].concat())?;
    let mut start = [0; 10];
    socket.read_exact(&mut start)?;
    Ok(start)
}
