//! Selects the ports of a dev cluster and checks that they are free.

use super::node::DevNode;
use crate::failure::Failure;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};

/// Client and peer port of one node.
pub(crate) type Pair = (u16, u16);

/// The default client ports; each peer port is one higher. The first three are those of etcd's local cluster.
/// All are below 32768, where Linux's ephemeral ports begin: any outgoing connection can occupy one of those, and
/// keeps it for a minute after it has closed.
const USUAL: [u16; 7] = [2379, 22379, 32379, 4379, 5379, 8379, 9379];
/// The default ports of the first node for ZooKeeper's clients, Consul's clients and DNS; the other nodes count up.
const USUAL_FURTHER: [u16; 3] = [2181, 8500, 8600];
/// The range for free ports. It is below the ephemeral ports, so that a restarted node finds its ports still free.
const FREE_FROM: u16 = 11_000;
const FREE_TO: u16 = 32_000;

/// The default ports of the first `count` nodes.
pub(crate) fn usual(count: usize) -> Vec<Pair> {
    USUAL.into_iter().take(count).map(|client| (client, client + 1)).collect()
}

/// `C1,P1,C2,P2,…`.
pub(crate) fn read(count: usize, list: &str) -> Result<Vec<Pair>, Failure> {
    let bad =
        || Failure::arguments(format!("--ports {list}: expected `auto` or two ports per node"));
    let ports: Vec<u16> =
        list.split(',').map(str::parse).collect::<Result<_, _>>().map_err(|_| bad())?;
    if ports.len() != 2 * count {
        return Err(bad());
    }
    let pair = |pair: &[u16]| Some((*pair.first()?, *pair.get(1)?));
    ports.chunks(2).map(pair).collect::<Option<_>>().ok_or_else(bad)
}

/// The range for free ports. Each process starts at another offset, so that concurrent clusters rarely collide.
fn candidates() -> impl Iterator<Item = u16> {
    let span = u32::from(FREE_TO - FREE_FROM);
    let start = std::process::id().wrapping_mul(37) % span;
    let offsets = (0..span).filter_map(move |step| u16::try_from((start + step) % span).ok());
    offsets.map(|offset| FREE_FROM + offset)
}

/// Finds ports for ZooKeeper's clients, Consul's clients and DNS that are not `planned`, and adds them to those. A node
/// on a default client port prefers the default ports.
pub(crate) fn further(client_port: u16, planned: &mut Vec<u16>) -> [Option<u16>; 3] {
    let is_free = |port: u16| {
        let address = (Ipv4Addr::LOCALHOST, port);
        TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
    };
    USUAL_FURTHER.map(|first| {
        let usual = USUAL.into_iter().zip(first..).find(|(it, _)| *it == client_port);
        let mut all = usual.map(|(_, port)| port).into_iter().chain(candidates());
        let found = all.find(|it| !planned.contains(it) && is_free(*it));
        planned.extend(found);
        found
    })
}

/// Finds unused ports.
pub(crate) fn free(count: usize) -> Result<Vec<Pair>, Failure> {
    let mut free = candidates().filter(|it| TcpListener::bind((Ipv4Addr::LOCALHOST, *it)).is_ok());
    let pairs: Option<_> = (0..count).map(|_| free.next().zip(free.next())).collect();
    pairs.ok_or_else(|| Failure::error("no port is free"))
}

/// Fails with the first port that is in use.
pub(crate) fn check_free(nodes: &[DevNode]) -> Result<(), Failure> {
    for node in nodes {
        for (port, what) in node.ports() {
            if let Err(error) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
                return Err(Failure::error(format!(
                    "port {port}, which {} needs for {what}, is in use: {error}\n  \
                     try: stop the process that uses the port (see `ss -ltnp 'sport = :{port}'`), or \
                     start a new cluster with `--ports auto`",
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
