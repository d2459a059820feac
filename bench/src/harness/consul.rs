//! Starts a three-server Consul cluster that is tuned for speed, and finds its leader.

use super::cluster::{Cluster, NODES, Node, address, free_ports, host, query};
use super::setup::Setup;
use serde_json::json;
use std::fs;
use std::process::Command;
use xtask::Result;

/// The default Consul `raft_multiplier`. With a lower value, the leader may lose leadership under
/// full load.
pub(crate) const FOR_LOAD: u8 = 5;
/// The lowest `raft_multiplier` that Consul allows, which triggers an election after one to two
/// seconds.
pub(crate) const FOR_FAILOVER: u8 = 1;

/// The index of the gossip listener, which agents use to join.
pub(crate) const GOSSIP: usize = 2;

/// Starts the servers without waiting for them to be ready. Each server has HTTP, DNS and gossip
/// listeners, in that order.
pub(crate) fn start(setup: &Setup, raft_multiplier: u8) -> Result<Cluster> {
    let program = setup.consul()?;
    let mut cluster = Cluster::empty("consul")?;
    let ports = free_ports(NODES)?;
    let gossip: Vec<_> = ports.iter().map(|[serf, ..]| address(*serf)).collect();
    for (id, [serf, server, http, dns]) in (1..).zip(ports) {
        let data = cluster.dir.join(format!("n{id}"));
        let config = json!({
            "server": true,
            "bootstrap_expect": NODES,
            "node_name": format!("n{id}"),
            "data_dir": data,
            "bind_addr": host(),
            "client_addr": host(),
            "ports": { "serf_lan": serf, "serf_wan": -1, "server": server, "http": http, "dns": dns },
            "retry_join": gossip,
            "retry_interval": "200ms",
            "log_level": "warn",
            "disable_update_check": true,
            "disable_coordinates": true,
            "performance": { "raft_multiplier": raft_multiplier },
            "raft_snapshot_threshold": 1_000_000,
            "autopilot": { "cleanup_dead_servers": false },
            "limits": { "http_max_conns_per_client": 1_000_000 },
            "dns_config": { "use_cache": true },
        });
        fs::write(data.with_extension("json"), config.to_string())?;
        let mut command = Command::new(&program);
        command.args(["agent", "-config-file"]).arg(data.with_extension("json"));
        // Trade memory for fewer garbage collections.
        command.env("GOGC", "400");
        let listeners = vec![address(http), address(dns), address(serf)];
        cluster.nodes.push(Node::start(command, address(server), listeners, data)?);
    }
    Ok(cluster)
}

/// Returns the server that reports its own Raft address as the leader address.
pub(crate) fn leader(cluster: &Cluster) -> Result<&Node> {
    let leads = |node: &&Node| {
        let request = "GET /v1/status/leader HTTP/1.0\r\n\r\n";
        let response = node.listeners.first().and_then(|http| query(http, request).ok());
        response.is_some_and(|it| it.contains(&format!("\"{}\"", node.endpoint)))
    };
    Ok(cluster.nodes.iter().find(leads).ok_or("no leader found")?)
}
