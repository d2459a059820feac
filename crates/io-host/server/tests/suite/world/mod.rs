//! Runs whole nodes in one process on ephemeral ports, and provides a client for them.

#![allow(dead_code, reason = "each test file uses its part of it")]

use config::{Listen, MemberSpec, PeerNames, ProtocolKind};
use proto::client::KvClient;
use proto::etcdserverpb as wire;
use server::{Listeners, Server, ServerConfig};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

pub(crate) mod consul;
pub(crate) mod http1;
pub(crate) mod http2;
pub(crate) mod proxy;
pub(crate) mod relay;
pub(crate) mod zookeeper;

/// A timeout that is long enough for any machine. It only exists to end a hung test.
pub(crate) const LONG: Duration = Duration::from_secs(60);

/// A node that can be stopped and restarted.
pub(crate) struct Node {
    pub(crate) config: ServerConfig,
    pub(crate) server: Option<Server>,
}

/// The nodes of one cluster, and the runtime for their clients.
pub(crate) struct World {
    pub(crate) nodes: Vec<Node>,
    pub(crate) runtime: Runtime,
    /// The data directory, which is dropped after the nodes.
    pub(crate) _home: Option<Home>,
}

/// The parent of the nodes' data directories. It is removed if the test passes.
pub(crate) struct Home(PathBuf);

impl Drop for Home {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _ = fs::remove_dir_all(&self.0);
        }
    }
}

/// Binds an ephemeral client port and an ephemeral peer port.
pub(crate) fn any_ports() -> Listeners {
    any_ports_and(false, |_| {})
}

/// Binds ephemeral client and peer ports, plus any ports that `adjust` adds. If `secure` is set,
/// the peer port uses TLS.
fn any_ports_and(secure: bool, adjust: impl Fn(&mut ServerConfig)) -> Listeners {
    let address = SocketAddr::from(([127, 0, 0, 1], 0));
    let listen_client = vec![address.into()];
    let listen_peer = vec![Listen { secure, ..address.into() }];
    let mut config = ServerConfig { listen_client, listen_peer, ..ServerConfig::new("", "") };
    adjust(&mut config);
    Listeners::bind(&config).expect("ports")
}

pub(crate) fn urls(addresses: &[Listen]) -> Vec<String> {
    let scheme = |secure| if secure { "https" } else { "http" };
    let url = |Listen { address, secure, .. }: &Listen| format!("{}://{address}", scheme(*secure));
    addresses.iter().map(url).collect()
}

/// Returns the protocol from `TRIMARAN_SOAK_PROTOCOL`, if set. It applies to every cluster.
pub(crate) fn protocol() -> Option<ProtocolKind> {
    let name = std::env::var("TRIMARAN_SOAK_PROTOCOL").ok()?;
    Some(ProtocolKind::named(&name).expect("a protocol that there is"))
}

impl World {
    /// Starts a new cluster of `count` nodes.
    pub(crate) fn new(name: &str, count: usize) -> Self {
        Self::reached_by(name, count, |address, _| address)
    }

    /// Starts a single node with a memory limit of `bytes`.
    pub(crate) fn with_memory(name: &str, bytes: u64) -> Self {
        Self::built(name, 1, |address, _| address, None, |it| it.memory_limit = Some(bytes))
    }

    /// Starts a new cluster whose nodes use these certificates for peer TLS.
    pub(crate) fn secure(name: &str, count: usize, tls: &tls::Options, names: &PeerNames) -> Self {
        Self::built(name, count, |address, _| address, Some((tls, names)), |_| {})
    }

    /// Starts a new cluster. `way` maps each node's peer address to the address that the other
    /// nodes use to reach it.
    pub(crate) fn reached_by(
        name: &str,
        count: usize,
        way: impl FnMut(SocketAddr, &Runtime) -> SocketAddr,
    ) -> Self {
        Self::built(name, count, way, None, |_| {})
    }

    fn built(
        name: &str,
        count: usize,
        mut way: impl FnMut(SocketAddr, &Runtime) -> SocketAddr,
        tls: Option<(&tls::Options, &PeerNames)>,
        adjust: impl Fn(&mut ServerConfig),
    ) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let tests = module_path!().split("::").next().expect("a crate");
        let home = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(tests).join(name);
        let _ = fs::remove_dir_all(&home);
        let sockets: Vec<_> = (0..count).map(|_| any_ports_and(tls.is_some(), &adjust)).collect();
        let members: Vec<_> = sockets
            .iter()
            .enumerate()
            .map(|(n, sockets)| {
                let addresses = sockets.peer_addresses();
                let way = |it: Listen| Listen {
                    secure: it.secure,
                    ..way(it.address.tcp().expect("a port"), &runtime).into()
                };
                let ways: Vec<_> = addresses.into_iter().map(way).collect();
                MemberSpec { name: format!("n{}", n + 1), peer_urls: urls(&ways) }
            })
            .collect();
        let start = |(sockets, MemberSpec { name, peer_urls }): (Listeners, &MemberSpec)| {
            let mut config = ServerConfig {
                listen_client: sockets.client_addresses(),
                listen_peer: sockets.peer_addresses(),
                advertise_client_urls: urls(&sockets.client_addresses()),
                initial_advertise_peer_urls: peer_urls.clone(),
                initial_cluster: members.clone(),
                heartbeat: Duration::from_millis(50),
                election: Duration::from_millis(500),
                segment_bytes: 4 << 20,
                progress_notices: Duration::from_millis(20),
                protocol: protocol(),
                peer_tls: tls.map(|(options, _)| options.clone()),
                peer_names: tls.map(|(_, names)| names.clone()).unwrap_or_default(),
                ..ServerConfig::new(name, home.join(name))
            };
            adjust(&mut config);
            config.consul.listen_dns = sockets.dns_addresses();
            let server = Server::start_on(&config, sockets).expect("a server");
            Node { config, server: Some(server) }
        };
        let nodes = sockets.into_iter().zip(&members).map(start).collect();
        Self { nodes, runtime, _home: Some(Home(home)) }
    }

    /// Runs a client scenario, and fails if it hangs.
    pub(crate) fn run<T>(&self, story: impl Future<Output = T>) -> T {
        self.runtime.block_on(async { timeout(LONG, story).await.expect("the story ends") })
    }

    /// Waits until every running node is ready.
    pub(crate) fn ready(&self) {
        for node in &self.nodes {
            if let Some(server) = &node.server {
                assert!(self.run(server.ready()), "it ended before it served");
            }
        }
    }

    pub(crate) fn channel(&self, node: usize) -> Channel {
        self.nodes[node].channel(&self.runtime)
    }

    pub(crate) fn kv(&self, node: usize) -> KvClient<Channel> {
        KvClient::new(self.channel(node))
    }

    /// Retries a put until it is acknowledged, since leadership may move. Returns the revision.
    pub(crate) fn put(&self, node: usize, key: &str, value: &str) -> i64 {
        self.run(async {
            loop {
                if let Ok(done) = self.kv(node).put(put(key, value)).await {
                    return done.into_inner().header.expect("a header").revision;
                }
            }
        })
    }

    /// Retries a read until it succeeds.
    pub(crate) fn get(&self, node: usize, key: &str) -> Option<String> {
        self.run(async {
            loop {
                if let Ok(found) = self.kv(node).range(range(key)).await {
                    let found = found.into_inner().kvs;
                    return found.first().map(|kv| String::from_utf8_lossy(&kv.value).into());
                }
            }
        })
    }

    /// Sends an HTTP/1 request, and returns the status line and body.
    pub(crate) fn get_page(&self, target: &str) -> (String, String) {
        self.page("GET", target)
    }

    pub(crate) fn page(&self, method: &str, target: &str) -> (String, String) {
        let address = self.nodes[0].config.listen_client[0].address.tcp().unwrap();
        let response = http1::send(address, &format!("{method} {target}"), "", "").respond();
        (response.head.lines().next().unwrap().to_owned(), response.body)
    }
}

impl Node {
    fn channel(&self, runtime: &Runtime) -> Channel {
        let _inside = runtime.enter();
        let url = self.config.advertise_client_urls[0].clone();
        Endpoint::from_shared(url).expect("a URL").connect_lazy()
    }

    /// Stops the node like `kill -9`, except that its current disk operation completes.
    pub(crate) fn kill(&mut self) {
        drop(self.server.take().expect("it runs"));
    }

    /// Stops the node gracefully.
    pub(crate) fn stop(&mut self) {
        self.server.take().expect("it runs").stop();
    }

    /// Restarts the node with the same ports and data.
    pub(crate) fn start(&mut self) {
        self.server = Some(Server::start(&self.config).expect("it starts again"));
    }
}

pub(crate) fn put(key: &str, value: &str) -> wire::PutRequest {
    wire::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    }
}

pub(crate) fn range(key: &str) -> wire::RangeRequest {
    wire::RangeRequest { key: key.to_owned().into(), ..Default::default() }
}
