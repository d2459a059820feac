//! Nodes that serve Consul's API, and a client of it over HTTP/1.

use super::{LONG, World};
use serde_json::Value as Json;
use server::ServerConfig;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// A client of one node.
#[derive(Clone, Debug)]
pub(crate) struct Consul {
    pub(crate) address: SocketAddr,
    /// Further header lines, each with its end.
    pub(crate) headers: String,
}

/// A request whose response has not been read.
pub(crate) struct Sent(TcpStream);

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl World {
    /// A cluster that serves Consul's API on its client ports. `adjust` may change the settings of each node.
    pub(crate) fn with_consul(
        name: &str,
        count: usize,
        adjust: impl Fn(&mut ServerConfig),
    ) -> Self {
        let world = Self::built(
            name,
            count,
            |address, _| address,
            None,
            |config| {
                config.consul.listen = vec![SocketAddr::from(([127, 0, 0, 1], 0)).into()];
                config.consul.settings.session_ttl_min = Duration::from_millis(100);
                adjust(config);
            },
        );
        world.ready();
        world
    }

    pub(crate) fn consul(&self, node: usize) -> Consul {
        Consul {
            address: self.nodes[node].config.listen_client[0].address.tcp().unwrap(),
            headers: String::new(),
        }
    }
}

/// Waits until `holds`.
#[track_caller]
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let until = Instant::now() + LONG;
    while !holds() {
        assert!(Instant::now() < until, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

impl Consul {
    pub(crate) fn with(&self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers), ..*self }
    }

    /// `path` follows `/v1/` unless it begins with a slash.
    pub(crate) fn send(&self, method: &str, path: &str, body: &str) -> Sent {
        let mut socket = TcpStream::connect(self.address).unwrap();
        let prefix = if path.starts_with('/') { "" } else { "/v1/" };
        socket.set_read_timeout(Some(LONG)).unwrap();
        let head = format!(
            "host: localhost\r\nconnection: close\r\ncontent-length: {}\r\n{}",
            body.len(),
            self.headers
        );
        socket
            .write_all(format!("{method} {prefix}{path} HTTP/1.1\r\n{head}\r\n{body}").as_bytes())
            .unwrap();
        Sent(socket)
    }

    pub(crate) fn call(&self, method: &str, path: &str, body: &str) -> Answer {
        self.send(method, path, body).answer()
    }

    /// Repeats a call for as long as the cluster has no leader, and returns its JSON.
    #[track_caller]
    pub(crate) fn ok(&self, method: &str, path: &str, body: &str) -> Json {
        let mut answer = None;
        eventually("there is a leader", || {
            answer.insert(self.call(method, path, body)).header("x-consul-reason").is_none()
        });
        answer.unwrap().json()
    }

    /// The value of a metric without labels.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let page = self.call("GET", "/metrics", "").body;
        page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
    }
}

impl Sent {
    pub(crate) fn answer(mut self) -> Answer {
        let mut text = String::new();
        self.0.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Answer { status: head[9..12].parse().unwrap(), head: head.into(), body: body.into() }
    }
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Json {
        assert_eq!(self.status, 200, "{self:?}");
        serde_json::from_str(&self.body).unwrap_or_default()
    }
}
