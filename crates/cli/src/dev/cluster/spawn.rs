//! Spawns the server process for a node.

use super::certificates;
use super::node::DevNode;
use super::plan;
use super::state::{ClusterDir, DevState};
use crate::failure::Failure;
use crate::os::process::Process;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Starts a node. If there is a foreground process, the node exits when that process does.
/// Otherwise, it runs in its own session.
pub(crate) fn node(
    home: &ClusterDir,
    state: &DevState,
    node: &DevNode,
) -> Result<Process, Failure> {
    if node.certificates.is_some() {
        certificates::prepare(&home.certificates(), &node.name)?;
    }
    let program = std::env::current_exe()
        .map_err(|error| Failure::io("find the trimaran executable", &error))?;
    let path = home.log(node);
    let log = File::options()
        .append(true)
        .create(true)
        .open(&path)
        .map_err(|error| Failure::file("write to", &path, &error))?;
    let copy = log.try_clone().map_err(|error| Failure::io("open the log file", &error))?;
    let mut command = Command::new(program);
    command.arg("server").args(words(home, state, node));
    if node.relay.is_some() {
        command.arg("--dev-relay").arg(&home.dir);
    }
    command.stdin(Stdio::null()).stdout(copy).stderr(log);
    without_own_variables(&mut command);
    match state.foreground() {
        // Use a separate process group: Ctrl-C must reach only the foreground, which stops the nodes cleanly.
        Some(foreground) => command.arg("--die-with").arg(foreground.to_string()).process_group(0),
        None => command.arg("--own-session"),
    };
    let mut child =
        command.spawn().map_err(|error| Failure::io(&format!("start {}", node.name), &error))?;
    let process = Process::of(child.id())
        .ok_or_else(|| Failure::error(format!("{} exited immediately", node.name)))?;
    // Reap the child so that it does not become a zombie.
    std::thread::spawn(move || child.wait());
    Ok(process)
}

/// Log segment size. Segments are zero-filled before use, so small segments speed up startup when
/// several nodes share a disk.
const SEGMENT_BYTES: u64 = 8 << 20;

/// Removes etcd and Trimaran environment variables, so that nodes do not inherit this command's
/// settings.
fn without_own_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if ["ETCD_", "TRIMARAN_"].iter().any(|it| name.to_string_lossy().starts_with(it)) {
            command.env_remove(name);
        }
    }
}

fn words(home: &ClusterDir, state: &DevState, node: &DevNode) -> Vec<String> {
    let member = |node: &DevNode| format!("{}={}://{}", node.name, node.scheme(), node.peer());
    let nodes = state.plan();
    // After a membership change, the initial cluster list is out of date.
    let others: Vec<DevNode> = nodes.iter().filter(|other| *other != node).cloned().collect();
    let cluster = match state.changed {
        false => ("initial-cluster", nodes.iter().map(member).collect::<Vec<_>>().join(",")),
        true if others.is_empty() => ("initial-cluster-state", "existing".to_owned()),
        true => ("join", plan::endpoints(&others)),
    };
    let (heartbeat, election) = state.times;
    let client = format!("{}://{}", node.scheme(), node.client());
    let peer = format!("{}://{}", node.scheme(), node.peer());
    let listen = |port: u16| format!("{}://127.0.0.1:{port}", node.scheme());
    let own = [
        ("name", node.name.clone()),
        ("data-dir", home.data(node).display().to_string()),
        ("listen-client-urls", listen(node.relay.map_or(node.client_port, |it| it.client))),
        ("advertise-client-urls", client),
        ("listen-peer-urls", listen(node.relay.map_or(node.peer_port, |it| it.peer))),
        ("initial-advertise-peer-urls", peer),
        cluster,
        ("initial-cluster-token", "dev".to_owned()),
        ("open", "true".to_owned()),
        ("segment-bytes", SEGMENT_BYTES.to_string()),
        ("heartbeat-interval", heartbeat.to_string()),
        ("election-timeout", election.to_string()),
    ];
    // The user's flags override the defaults.
    let requested = |flag: &str| state.more.iter().any(|it| it.split('=').next() == Some(flag));
    let secured = node.certificates.iter().flat_map(|dir| certificates::flags(dir, &node.name));
    let zone =
        node.number().and_then(|number| state.zones.iter().cycle().nth(number.saturating_sub(1)));
    let scheme = if node.certificates.is_some() { "tls" } else { "tcp" };
    let own = own
        .into_iter()
        .chain(zone.map(|zone| ("zone", zone.clone())))
        .chain(node.zookeeper().map(|it| ("listen-zookeeper-urls", format!("{scheme}://{it}"))))
        .chain(node.consul().map(|it| ("listen-consul-urls", format!("{}://{it}", node.scheme()))))
        .chain(node.dns_port.map(|port| ("listen-dns-urls", format!("dns://127.0.0.1:{port}"))))
        .chain(secured)
        .filter(|(flag, _)| !requested(flag));
    let own = own.map(|(flag, value)| format!("--{flag}={value}"));
    own.chain(state.more.iter().map(|flag| format!("--{flag}"))).collect()
}
