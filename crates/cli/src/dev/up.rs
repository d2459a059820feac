//! Starts a dev cluster. In foreground mode, also runs the prompt until the user stops the cluster.

use super::args::DevArgs;
use super::cluster::faults::Faults;
use super::cluster::state::{ClusterDir, DevMember, DevState};
use super::cluster::{plan, ports, ready, spawn};
use super::prompt;
use super::{DEFAULT_ENDPOINT, banner, page, stop};
use crate::failure::Failure;
use crate::os::process::Process;
use crate::output::{note, write};
use config::ProtocolKind;
use diagnosis::text::size::counted;
use std::fs::File;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// How long to wait for nodes to exit after their foreground process has died.
const ORPHANS: Duration = Duration::from_secs(10);

pub(super) fn run(args: &DevArgs, home: &ClusterDir, runtime: &Runtime) -> Result<(), Failure> {
    let begun = Instant::now();
    // Only one `dev` process may run per directory. The lock is held until the cluster has stopped
    // or detached.
    let up = home.lock_up()?;
    let state = planned(args, home)?;
    if !args.detach {
        prompt::stop_on_signals(home.clone(), runtime)?;
    }
    start_all(home, state)
        .and_then(|state| {
            let leader = runtime.block_on(ready::wait(home, &state.nodes))?;
            let text = banner::ready(home, &state, leader.as_ref(), begun.elapsed(), args.detach);
            // A closed stdout must not stop the cluster.
            let _ = write(text);
            if args.dir.is_none() && super::has_unrelated_server(&state) {
                note!(
                    "Warning: another server is listening on {DEFAULT_ENDPOINT}. Client commands will \
                     use that server until you export ETCDCTL_ENDPOINTS as shown above."
                );
            }
            Ok(())
        })
        // Do not leave a partly started cluster running.
        .inspect_err(|_| drop(stop::nodes(home)))?;
    if args.detach {
        return Ok(());
    }
    let ended = prompt::run(home, runtime);
    let count = stop::nodes(home)?;
    drop(up);
    // Ignore write errors, since the terminal may have been closed. The nodes have already stopped.
    let _ = write(stop::summary(count));
    ended
}

/// Loads the existing cluster, or plans a new one.
fn planned(args: &DevArgs, home: &ClusterDir) -> Result<DevState, Failure> {
    let known = home.load()?;
    if let Some(known) = &known {
        wait_for_orphans(known);
    }
    if known.as_ref().is_some_and(DevState::any_alive) {
        return Err(home.running());
    }
    known.iter().for_each(stop::page);
    known.iter().for_each(|known| warn_of_dropped_flags(args, known));
    let kept = known.as_ref().and_then(DevState::protocol).map(ToString::to_string);
    check_protocol(args, home, known.as_ref().map(|_| kept.as_deref().unwrap_or("raft")))?;
    let protocol = args.protocol.clone().or(kept);
    let zones = match &known {
        Some(known) if args.zones.is_empty() => known.zones.clone(),
        _ => args.zones.clone(),
    };
    let changed = known.as_ref().is_some_and(|known| known.changed);
    let secure = known.as_ref().map_or(args.secure, |known| known.secure);
    if args.secure && !secure {
        return Err(Failure::arguments(format!(
            "{} already contains a cluster without TLS\n  \
             try: run `{}` first, or choose another directory with --dir",
            home.dir.display(),
            home.command("remove"),
        )));
    }
    let mut nodes = match known {
        Some(known) => same(args, home, known)?,
        None => {
            let member = |node| DevMember { node, process: None };
            let count = args.nodes.unwrap_or(3);
            let nodes = plan::make(count, args.ports.as_deref())?;
            nodes.iter().try_for_each(|node| home.check_unused(node))?;
            let certificates = home.certificates().dir;
            if secure && certificates.read_dir().is_ok_and(|mut files| files.next().is_some()) {
                return Err(ClusterDir::occupied(&certificates));
            }
            nodes.into_iter().map(member).collect()
        }
    };
    if secure {
        home.secure(&mut nodes);
    }
    let foreground = if args.detach { None } else { Process::own() };
    let times = (args.heartbeat_interval, args.election_timeout);
    let protocol = protocol.map(|name| format!("protocol={name}"));
    let more = args.more.iter().cloned().chain(protocol).collect();
    // Relays identify their node by the name and ports that `dev` assigned, so they cannot be used
    // if those are overridden.
    let known_by = ["name=", "listen-client-urls=", "listen-peer-urls="];
    let is_own = |flag: &String| known_by.iter().any(|it| flag.starts_with(it));
    let relayed = !args.direct && !args.more.iter().any(is_own);
    let mut taken =
        Vec::from_iter(nodes.iter().flat_map(|it| it.node.ports()).map(|(port, _)| port));
    for member in &mut nodes {
        member.node.relay = relayed.then(|| ports::for_relay(&mut taken)).transpose()?;
    }
    Ok(DevState {
        foreground,
        times,
        more,
        zones,
        changed,
        secure,
        faults: Faults::default(),
        page: None,
        nodes,
    })
}

/// Warns about the server flags that the previous run had and this one does not. The protocol is
/// kept automatically.
fn warn_of_dropped_flags(args: &DevArgs, known: &DevState) {
    for flag in &known.more {
        let name = flag.split('=').next();
        if name != Some("protocol") && args.more.iter().all(|it| it.split('=').next() != name) {
            note!("Warning: the last run used `--with {flag}`, but this one does not.");
        }
    }
}

/// Rejects a protocol that is unknown or differs from the existing cluster's. The nodes would also
/// reject it, but only after it had been saved in the state file.
fn check_protocol(args: &DevArgs, home: &ClusterDir, kept: Option<&str>) -> Result<(), Failure> {
    let with = args.more.iter().filter_map(|flag| flag.strip_prefix("protocol="));
    let mut requested = args.protocol.as_deref().into_iter().chain(with);
    if let Some(unknown) = requested.clone().find(|name| ProtocolKind::named(name).is_none()) {
        return Err(Failure::arguments(format!(
            "unknown protocol {unknown:?}\n  try: raft, paxos or zab"
        )));
    }
    let Some(kept) = kept.filter(|kept| requested.any(|name| name != *kept)) else { return Ok(()) };
    Err(Failure::arguments(format!(
        "{} already contains a cluster that uses {kept}\n  \
         try: omit the protocol, run `{}` first, or choose another directory with --dir",
        home.dir.display(),
        home.command("remove"),
    )))
}

/// Waits for orphaned nodes to exit. Nodes exit automatically when their foreground process is
/// killed.
fn wait_for_orphans(known: &DevState) {
    if known.foreground.is_some() && known.foreground().is_none() {
        for process in known.nodes.iter().filter_map(DevMember::alive) {
            process.wait_gone(ORPHANS);
        }
    }
}

/// Returns the nodes of an existing cluster, which keeps its members and ports across restarts.
fn same(args: &DevArgs, home: &ClusterDir, known: DevState) -> Result<Vec<DevMember>, Failure> {
    let count = known.nodes.len();
    if args.nodes.is_some_and(|requested| requested != count) {
        return Err(Failure::arguments(format!(
            "{} already contains a cluster of {}\n  \
             try: omit -n and run `{}` for each additional member, run `{}` first, or choose \
             another directory with --dir",
            home.dir.display(),
            counted(count, "member"),
            home.command("join"),
            home.command("remove"),
        )));
    }
    Ok(known.nodes)
}

/// Starts all nodes. The state is saved after each one starts, so that other terminals can see it.
fn start_all(home: &ClusterDir, mut state: DevState) -> Result<DevState, Failure> {
    let lock: File = home.lock()?;
    ports::check_free(&state.plan())?;
    home.store(&lock, &state)?;
    for number in 0..state.nodes.len() {
        let Some(node) = state.nodes.get(number).map(|member| member.node.clone()) else { break };
        let process = spawn::node(home, &state, &node)?;
        if let Some(member) = state.nodes.get_mut(number) {
            member.process = Some(process);
        }
        home.store(&lock, &state)?;
    }
    state.page = (state.ui() != "off").then(|| page::start(home, &state)).transpose()?;
    home.store(&lock, &state)?;
    Ok(state)
}
