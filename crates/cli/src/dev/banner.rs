//! Formats the startup banner of a dev cluster and the table printed by `dev list`.

use super::cluster::certificates::PASSWORD;
use super::cluster::node::{CLIENT, DevNode};
use super::cluster::plan::endpoints;
use super::cluster::probe::LeaderInfo;
use super::cluster::state::{ClusterDir, DevMember, DevState};
use crate::os::process::Condition;
use diagnosis::text::size::counted;
use std::path::Path;
use std::time::Duration;

/// Formats the startup banner.
pub(super) fn ready(
    home: &ClusterDir,
    state: &DevState,
    leader: Option<&LeaderInfo>,
    took: Duration,
    detached: bool,
) -> String {
    let mut text = format!(
        "trimaran {}  dev cluster  {} · {}   ready in {}.{:02} s\n",
        env!("CARGO_PKG_VERSION"),
        counted(state.nodes.len(), "member"),
        state.protocol().unwrap_or("raft"),
        took.as_secs(),
        took.subsec_millis() / 10,
    );
    text.push_str("  MEMBER  ETCD API         PEER             LEADS\n");
    for DevMember { node, .. } in &state.nodes {
        let leads = leader.is_some_and(|leader| leader.name == node.name);
        let leads = if leads { "yes" } else { "" };
        let line =
            format!("  {:<6}  {:<15}  {:<15}  {leads}", node.name, node.client(), node.peer());
        text.push_str(line.trim_end());
        text.push('\n');
    }
    let log = state.nodes.first().map_or_else(|| home.dir.clone(), |it| home.log(&it.node));
    text.push_str(&dashboards(state));
    text.push_str(&calling(home, state));
    text.push_str(&zookeeper(state));
    text.push_str(&consul(home, state));
    text.push_str(&agent(state));
    text.push_str(&format!(
        "  Data       {}   (persistent; delete with `{}`)\n  \
         Logs       {}\n  \
         For development only: loopback, {}.   {}\n",
        short(&home.dir),
        home.command("remove"),
        short(&log),
        if state.secure { "TLS, auth, encryption at rest" } else { "no TLS, no auth" },
        if detached {
            format!("Stop with `{}`", home.command("stop"))
        } else {
            format!("Ctrl-D to stop · `{}` to run in the background", home.command("-d"))
        },
    ));
    text
}

/// Formats the URLs of the dev dashboard and of the first node's built-in dashboard.
fn dashboards(state: &DevState) -> String {
    let (Some((_, port)), Some(DevMember { node, .. })) = (state.page, state.nodes.first()) else {
        return String::new();
    };
    let own = format!("{}://{}/ui", node.scheme(), node.client());
    format!(
        "  Dashboard  http://127.0.0.1:{port}/ui   (with fault controls; standard dashboard at \
         {own})\n"
    )
}

/// Formats connection instructions for etcdctl and curl.
fn calling(home: &ClusterDir, state: &DevState) -> String {
    let nodes = state.plan();
    let endpoints = endpoints(&nodes);
    if !state.secure {
        return format!("  etcdctl    export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoints}\n");
    }
    let dir = home.certificates().dir;
    let dir = dir.display();
    let urls: Vec<String> = nodes.iter().map(|node| format!("https://{}", node.client())).collect();
    let first = urls.first().cloned().unwrap_or_default();
    let urls = urls.join(",");
    format!(
        "  etcdctl    export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={urls}\n  \
         \x20          export ETCDCTL_CACERT={dir}/ca.crt ETCDCTL_CERT={dir}/{CLIENT}.crt \
         ETCDCTL_KEY={dir}/{CLIENT}.key\n  \
         curl       curl --cacert {dir}/ca.crt --cert {dir}/{CLIENT}.crt --key {dir}/{CLIENT}.key \
         {first}/health\n  \
         user       this certificate belongs to root, which has full access; its password is in\n  \
         \x20          {dir}/{PASSWORD}\n"
    )
}

/// Formats the command that connects the ZooKeeper shell to the cluster.
fn zookeeper(state: &DevState) -> String {
    let servers: Vec<String> = state.nodes.iter().filter_map(|it| it.node.zookeeper()).collect();
    if servers.is_empty() {
        return String::new();
    }
    let note = if state.secure { "   (requires TLS, with the same certificate)" } else { "" };
    format!("  ZooKeeper  zkCli.sh -server {}{note}\n", servers.join(","))
}

/// Formats the environment variables for Consul clients and an example DNS query. Both use the
/// first node, because Consul clients accept only one address.
fn consul(home: &ClusterDir, state: &DevState) -> String {
    let Some(DevMember { node, .. }) = state.nodes.first() else { return String::new() };
    let (Some(address), Some(port)) = (node.consul(), node.dns_port) else { return String::new() };
    if state.secure {
        let dir = home.certificates().dir;
        let dir = dir.display();
        return format!(
            "  Consul     export CONSUL_HTTP_ADDR=https://{address} CONSUL_CACERT={dir}/ca.crt\n  \
             \x20          export CONSUL_CLIENT_CERT={dir}/{CLIENT}.crt CONSUL_CLIENT_KEY={dir}/{CLIENT}.key\n  \
             DNS        127.0.0.1:{port}   (only returns records that the --dns-token-file token can read)\n"
        );
    }
    let domain = state.more.iter().rev().find_map(|flag| flag.strip_prefix("consul-domain="));
    format!(
        "  Consul     export CONSUL_HTTP_ADDR={address}\n  \
         DNS        dig @127.0.0.1 -p {port} consul.service.{} SRV   (after the first Consul API request)\n",
        domain.unwrap_or("consul")
    )
}

/// Formats the command that starts a standalone agent. Every node has a built-in agent, so this is
/// only needed for other hosts.
fn agent(state: &DevState) -> String {
    let first = state.nodes.first().map(|it| &it.node);
    let Some(node) = first.filter(|it| it.consul().is_some() && !state.secure) else {
        return String::new();
    };
    format!(
        "  Agent      built into each member; for another host: trimaran agent --name h1 --join {} --data-dir h1 \\\n  \
         \x20            --listen-consul-urls http://127.0.0.1:8510 --listen-dns-urls dns://127.0.0.1:8610\n",
        node.client()
    )
}

/// Formats the table printed by `dev list`.
pub(super) fn table(state: &DevState, removed: &[DevNode], leader: Option<&LeaderInfo>) -> String {
    let mut text =
        String::from("MEMBER  STATE    PID      ETCD API         PEER             LEADS\n");
    for member in &state.nodes {
        let condition = member.process.map_or(Condition::Gone, |process| process.condition());
        let (word, pid) = match (condition, member.process) {
            (Condition::Running, Some(process)) => ("running", process.pid().to_string()),
            (Condition::Paused, Some(process)) => ("paused", process.pid().to_string()),
            _ if removed.contains(&member.node) => ("removed", "-".to_owned()),
            _ => ("down", "-".to_owned()),
        };
        let node = &member.node;
        let leads = leader.filter(|leader| leader.name == node.name);
        let leads = leads.map(|leader| format!("term {}", leader.term)).unwrap_or_default();
        let line = format!(
            "{:<6}  {word:<7}  {pid:<7}  {:<15}  {:<15}  {leads}",
            node.name,
            node.client(),
            node.peer()
        );
        text.push_str(line.trim_end());
        text.push('\n');
    }
    if !state.faults.is_empty() {
        text.push_str(&format!("network: {}\n", state.faults));
    }
    text
}

/// Formats a path, abbreviating the home directory as `~`.
fn short(path: &Path) -> String {
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty());
    match home.and_then(|home| path.strip_prefix(home).ok().map(Path::to_path_buf)) {
        Some(rest) => format!("~/{}", rest.display()),
        None => path.display().to_string(),
    }
}
