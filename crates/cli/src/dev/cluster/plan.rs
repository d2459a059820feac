//! Assigns names and ports to the nodes of a dev cluster.

use super::node::DevNode;
use super::ports;
use crate::failure::Failure;

/// Maximum size of a new dev cluster, which is the maximum number of voters.
const NODES_MAX: usize = 7;

/// Assigns names and ports to `count` nodes. Uses the etcd ports by default.
pub(crate) fn make(count: usize, given: Option<&str>) -> Result<Vec<DevNode>, Failure> {
    if !(1..=NODES_MAX).contains(&count) {
        return Err(Failure::arguments(format!(
            "-n {count}: the cluster must have 1 to {NODES_MAX} members; 3 members tolerate one \
             failure, and 5 tolerate two"
        )));
    }
    let ports = match given {
        None => ports::usual(count),
        Some("auto") => ports::free(count)?,
        Some(list) => ports::read(count, list)?,
    };
    let mut planned: Vec<u16> = ports.iter().flat_map(|(client, peer)| [*client, *peer]).collect();
    Ok(ports.into_iter().zip(1..).map(|(pair, number)| node(number, pair, &mut planned)).collect())
}

/// Configures a node without TLS. Picks ZooKeeper, Consul and DNS ports that are not in `planned`,
/// and adds them to it.
fn node(number: usize, (client_port, peer_port): ports::Pair, planned: &mut Vec<u16>) -> DevNode {
    let [zookeeper_port, consul_port, dns_port] = ports::further(client_port, planned);
    DevNode {
        name: format!("n{number}"),
        client_port,
        peer_port,
        zookeeper_port,
        consul_port,
        dns_port,
        relay: None,
        certificates: None,
    }
}

/// Configures an additional node with an unused name and the next available ports.
pub(crate) fn another(nodes: &[DevNode]) -> Result<DevNode, Failure> {
    let number = nodes.iter().filter_map(DevNode::number).max().unwrap_or_default() + 1;
    let taken: Vec<u16> = nodes.iter().map(|node| node.client_port).collect();
    let usual = ports::usual(NODES_MAX);
    let usual_only = taken.iter().all(|port| usual.iter().any(|(client, _)| client == port));
    let next = usual.into_iter().find(|(client, _)| usual_only && !taken.contains(client));
    let (client_port, peer_port) = match next {
        Some(usual) => usual,
        None => ports::free(1)?.remove(0),
    };
    let certificates = nodes.first().and_then(|node| node.certificates.clone());
    let planned = nodes.iter().flat_map(DevNode::ports).map(|(port, _)| port);
    let mut planned: Vec<u16> = planned.chain([client_port, peer_port]).collect();
    let node = node(number, (client_port, peer_port), &mut planned);
    let is_relayed = nodes.iter().any(|node| node.relay.is_some());
    let relay = is_relayed.then(|| ports::for_relay(&mut planned)).transpose()?;
    Ok(DevNode { relay, certificates, ..node })
}

/// Returns the nodes' client addresses as a comma-separated list.
pub(crate) fn endpoints(nodes: &[DevNode]) -> String {
    nodes.iter().map(DevNode::client).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_plan_uses_the_ports_of_etcds_local_cluster() {
        let nodes = make(3, None).expect("a plan");
        assert_eq!(endpoints(&nodes), "127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379");
        let peers: Vec<String> = nodes.iter().map(DevNode::peer).collect();
        assert_eq!(peers, ["127.0.0.1:2380", "127.0.0.1:22380", "127.0.0.1:32380"]);
        assert_eq!(make(5, None).expect("a plan").last().map(|node| node.client_port), Some(5379));
    }

    #[test]
    fn added_node_gets_the_next_name_and_unused_ports() {
        let mut nodes = make(3, None).expect("a plan");
        nodes.remove(1);
        let next = another(&nodes).expect("a node");
        assert_eq!((next.name.as_str(), next.client_port), ("n4", 22379));
        nodes.push(next);
        let free = another(&make(2, Some("11,12,13,14")).expect("a plan")).expect("a node");
        assert!(free.name == "n3" && free.client_port > 11_000);
    }

    #[test]
    fn invalid_node_count_or_port_list_is_rejected() {
        assert!(make(0, None).is_err());
        assert!(make(8, None).is_err());
        assert!(make(2, Some("1,2,3")).is_err());
    }
}
