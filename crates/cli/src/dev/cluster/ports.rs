//! Selects the ports of a dev cluster and checks that they are free.

use super::node::{DevNode, RelayPorts};
use crate::failure::Failure;
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};

/// A node's client port and peer port.
pub(crate) type Pair = (u16, u16);

/// The default client ports. Each peer port is the client port plus one. The first three match
/// etcd's local cluster.
///
/// All are below 32768, the start of the Linux ephemeral port range. Any outgoing connection can
/// take an ephemeral port and hold it for a minute after closing.
const DEFAULT_CLIENT_PORTS: [u16; 7] = [2379, 22379, 32379, 4379, 5379, 8379, 9379];
/// The first node's default ZooKeeper, Consul and DNS ports. Each subsequent node adds one.
const DEFAULT_EXTRA_PORTS: [u16; 3] = [2181, 8500, 8600];
/// The range to search for free ports. It is below the ephemeral range, so that a node's ports are
/// still free when it restarts.
const FREE_FROM: u16 = 11_000;
const FREE_TO: u16 = 32_000;

/// Returns the default ports for the first `count` nodes.
pub(crate) fn usual(count: usize) -> Vec<Pair> {
    DEFAULT_CLIENT_PORTS.into_iter().take(count).map(|client| (client, client + 1)).collect()
}

/// Returns true if this is one of the default client ports.
pub(crate) fn is_default(client_port: u16) -> bool {
    DEFAULT_CLIENT_PORTS.contains(&client_port)
}

/// Parses a port list of the form `C1,P1,C2,P2,…`.
pub(crate) fn read(count: usize, list: &str) -> Result<Vec<Pair>, Failure> {
    let bad =
        || Failure::arguments(format!("--ports {list}: expected `auto` or two ports per member"));
    let ports: Vec<u16> =
        list.split(',').map(str::parse).collect::<Result<_, _>>().map_err(|_| bad())?;
    if ports.len() != 2 * count {
        return Err(bad());
    }
    let pair = |pair: &[u16]| Some((*pair.first()?, *pair.get(1)?));
    ports.chunks(2).map(pair).collect::<Option<_>>().ok_or_else(bad)
}

/// Returns the candidate ports. Each process starts at a different offset, so that concurrent
/// clusters rarely collide.
fn candidates() -> impl Iterator<Item = u16> {
    let span = u32::from(FREE_TO - FREE_FROM);
    let start = std::process::id().wrapping_mul(37) % span;
    let offsets = (0..span).filter_map(move |step| u16::try_from((start + step) % span).ok());
    offsets.map(|offset| FREE_FROM + offset).filter(|port| !is_default(*port))
}

/// Picks ZooKeeper, Consul and DNS ports that are not in `planned`, and adds them to it. A node
/// that uses a default client port gets the default ports if they are free.
pub(crate) fn further(client_port: u16, planned: &mut Vec<u16>) -> [Option<u16>; 3] {
    let is_free =
        |port: u16| probe(port).is_ok() && UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    DEFAULT_EXTRA_PORTS.map(|first| {
        let usual =
            DEFAULT_CLIENT_PORTS.into_iter().zip(first..).find(|(it, _)| *it == client_port);
        let mut all = usual.map(|(_, port)| port).into_iter().chain(candidates());
        let found = all.find(|it| !planned.contains(it) && is_free(*it));
        planned.extend(found);
        found
    })
}

/// Picks relay ports that are not in `planned`, and adds them to it.
pub(crate) fn for_relay(planned: &mut Vec<u16>) -> Result<RelayPorts, Failure> {
    let mut pick = || {
        let found = candidates().find(|it| !planned.contains(it) && probe(*it).is_ok());
        planned.extend(found);
        found.ok_or_else(|| Failure::error("no free ports are available"))
    };
    Ok(RelayPorts { client: pick()?, peer: pick()?, control: pick()? })
}

/// Fails if a TCP port on 127.0.0.1 is in use.
fn probe(port: u16) -> std::io::Result<()> {
    let address = (Ipv4Addr::LOCALHOST, port);
    drop(TcpListener::bind(address)?);
    // macOS allows that bind even if another program listens on the wildcard address.
    if cfg!(target_os = "macos") && TcpStream::connect(address).is_ok() {
        return Err(std::io::ErrorKind::AddrInUse.into());
    }
    Ok(())
}

/// Finds unused ports.
pub(crate) fn free(count: usize) -> Result<Vec<Pair>, Failure> {
    let mut free = candidates().filter(|it| probe(*it).is_ok());
    let pairs: Option<_> = (0..count).map(|_| free.next().zip(free.next())).collect();
    pairs.ok_or_else(|| Failure::error("no free ports are available"))
}

/// Checks that all the nodes' ports are free, and reports the first one that is in use.
pub(crate) fn check_free(nodes: &[DevNode]) -> Result<(), Failure> {
    for node in nodes {
        for (port, what) in node.ports() {
            if let Err(error) = probe(port) {
                return Err(Failure::error(format!(
                    "port {port}, which {} needs for {what}, is in use: {error}\n  \
                     try: stop the process that uses the port (see `lsof -i :{port}`), or \
                     start a new cluster with `--ports auto` (an existing cluster keeps its ports)",
                    node.name
                )));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_ports_are_distinct() {
        let ports = free(3).expect("ports");
        let mut all: Vec<u16> = ports.iter().flat_map(|(client, peer)| [*client, *peer]).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 6);
    }

    #[test]
    fn port_in_use_error_names_the_port_and_the_node() {
        let holder = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let taken = holder.local_addr().expect("its number").port();
        let (_, peer_port) = free(1).expect("ports").remove(0);
        let node = DevNode {
            name: "n1".into(),
            client_port: taken,
            peer_port,
            zookeeper_port: None,
            consul_port: None,
            dns_port: None,
            relay: None,
            certificates: None,
        };
        let output = check_free(&[node]).expect_err("it is taken").words();
        assert!(output.contains(&format!("port {taken}, which n1 needs for clients")), "{output}");
    }

    #[test]
    fn seven_nodes_have_fourteen_ports_and_none_is_ephemeral() {
        let mut all: Vec<u16> =
            usual(7).iter().flat_map(|(client, peer)| [*client, *peer]).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 14);
        assert!(all.iter().all(|port| *port < 32_768), "{all:?}");
    }
}
