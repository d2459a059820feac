//! Implements `list`, `kill`, `start`, `restart`, `pause` and `resume`, both at the prompt and as
//! `trimaran dev` subcommands.

use super::banner;
use super::cluster::node::{CLIENT, DevNode};
use super::cluster::probe::{LeaderInfo, Probe, leader};
use super::cluster::state::{ClusterDir, DevMember, DevState};
use super::cluster::{plan, ready, spawn};
use super::downtime::{self, Loss, stamp};
use crate::args::{ClientArgs, TlsArgs};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::process::{Condition, Process};
use crate::output::write;
use flags::env;
use placement::tolerance::majority;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Timeout for a status request.
const TIMEOUT: Duration = Duration::from_millis(500);
/// How long to wait for a process to exit after signaling it.
const END: Duration = Duration::from_secs(30);

/// Resolves the alias `leader` to the name of the node that leads the `default` keyspace. Other
/// names are returned unchanged.
pub(super) async fn resolve_name(home: &ClusterDir, name: &str) -> Result<String, Failure> {
    if name != "leader" {
        return Ok(name.to_owned());
    }
    let leader = current_leader(&home.load_existing()?).await;
    leader.map(|it| it.name).ok_or_else(|| Failure::error("the cluster has no leader"))
}

/// Prints the table of nodes.
pub(super) async fn list(home: &ClusterDir) -> Result<(), Failure> {
    let state = home.load_existing()?;
    let leader = current_leader(&state).await;
    let removed = removed(&state).await;
    write(banner::table(&state, &removed, leader.as_ref()))
}

/// Sends SIGKILL, and reports how long writes were unavailable.
pub(super) async fn kill(home: &ClusterDir, name: &str) -> Result<(), Failure> {
    lose(home, name, Signal::KILL, "killed (SIGKILL)").await
}

/// Sends SIGSTOP, and reports how long writes were unavailable.
pub(super) async fn pause(home: &ClusterDir, name: &str) -> Result<(), Failure> {
    lose(home, name, Signal::STOP, "paused (SIGSTOP)").await
}

async fn lose(home: &ClusterDir, name: &str, signal: Signal, done: &str) -> Result<(), Failure> {
    let state = home.load_existing()?;
    let before = current_leader(&state).await;
    let process = alive(home, &state, name)?;
    let led = before.as_ref().is_some_and(|leader| leader.name == name);
    let size = state.nodes.len() - removed(&state).await.len();
    let at = Instant::now();
    if !process.signal(signal) {
        return Err(Failure::error(format!("{name} has already exited")));
    }
    let led = if led { "; it was the leader" } else { "" };
    write(format!("{} {name} {done}{led}\n", stamp(Duration::ZERO)))?;
    if signal == Signal::KILL {
        process.wait_gone(END);
    }
    let left: Vec<DevNode> = running(&state).into_iter().filter(|node| node.name != name).collect();
    downtime::report_recovery(Loss { at, before, left, size, state: &state }).await
}

/// Creates a client that connects to `nodes`.
pub(super) fn connect(nodes: &[DevNode]) -> Result<ClientContext, Failure> {
    ClientContext::resolve(&client_args(nodes), &env::ProcessEnv)
}

/// Returns the client options for connecting to `nodes`.
pub(super) fn client_args(nodes: &[DevNode]) -> ClientArgs {
    let file = |name: &str| {
        let dir = nodes.first().and_then(|node| node.certificates.as_ref());
        dir.map(|dir| dir.join(name).display().to_string())
    };
    let tls = TlsArgs {
        cacert: file("ca.crt"),
        cert: file(&format!("{CLIENT}.crt")),
        key: file(&format!("{CLIENT}.key")),
        ..TlsArgs::default()
    };
    ClientArgs { endpoints: vec![plan::endpoints(nodes)], tls, ..ClientArgs::default() }
}

/// Returns the nodes that were removed with `trimaran member remove`, by querying a running node
/// for the membership.
pub(super) async fn removed(state: &DevState) -> Vec<DevNode> {
    let Ok(context) = connect(&running(state)) else { return Vec::new() };
    let Ok(Ok(known)) = timeout(TIMEOUT, context.members()).await else {
        return Vec::new();
    };
    let is_member = |node: &DevNode| known.iter().any(|member| node.is(member));
    // Skip running nodes, because a running node that is not a member may be about to join.
    let down = state.nodes.iter().filter(|member| member.alive().is_none());
    down.map(|member| member.node.clone()).filter(|node| !is_member(node)).collect()
}

/// Starts a node that is down. If the cluster has a quorum and no network faults, waits until the
/// node is ready.
pub(super) async fn start(home: &ClusterDir, name: &str) -> Result<(), Failure> {
    start_node(home, name, Origin::Start).await
}

async fn start_node(home: &ClusterDir, name: &str, origin: Origin) -> Result<(), Failure> {
    let begun = Instant::now();
    let (state, member) = start_process(home, name, origin)?;
    // Even if the node cannot serve requests yet, wait until it is listening before reporting that
    // it started.
    while member.alive().is_some() && TcpStream::connect(member.node.client()).await.is_err() {
        sleep(Duration::from_millis(2)).await;
    }
    if running(&state).len() < majority(state.nodes.len()) {
        return write(format!(
            "{name} started, but too few members are running to form a quorum\n"
        ));
    }
    if !state.faults.is_empty() {
        return write(format!(
            "{name} started, but may not be ready because of network faults: {}\n",
            state.faults
        ));
    }
    ready::wait(home, std::slice::from_ref(&member)).await?;
    write(format!("{} {name} is ready\n", stamp(begun.elapsed())))
}

/// Gracefully stops a node if it is running, then starts it again.
pub(super) async fn restart(home: &ClusterDir, name: &str) -> Result<(), Failure> {
    let Some(process) = home.load_existing()?.member(name)?.alive() else {
        return start(home, name).await;
    };
    let state = home.load_existing()?;
    let others = running(&state).iter().filter(|it| it.name != name).count();
    if others < majority(state.nodes.len()) {
        write(format!("the cluster will have no quorum until {name} has restarted\n"))?;
    }
    process.signal(Signal::TERM);
    // A paused process handles SIGTERM only after it resumes.
    process.signal(Signal::CONT);
    process.wait_gone(END);
    write(format!("{name} stopped\n"))?;
    start_node(home, name, Origin::Restart).await
}

/// The command that is starting a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Start,
    /// The node was just stopped. It may have been the last running node, so the cluster can appear
    /// to be stopped.
    Restart,
}

fn start_process(
    home: &ClusterDir,
    name: &str,
    origin: Origin,
) -> Result<(DevState, DevMember), Failure> {
    let lock = home.lock()?;
    let mut state = home.load_existing()?;
    let member = state.member(name)?.clone();
    if let Some(process) = member.alive() {
        return Err(Failure::error(match process.condition() {
            Condition::Paused => format!("{name} is paused\n  try: resume {name}"),
            _ => format!("{name} is already running"),
        }));
    }
    if state.is_stopped() && origin == Origin::Start {
        return Err(Failure::error(format!(
            "the cluster is stopped\n  try: `{}` to start all members",
            home.command("-d")
        )));
    }
    super::cluster::ports::check_free(std::slice::from_ref(&member.node))?;
    let process = spawn::node(home, &state, &member.node)?;
    let started = DevMember { process: Some(process), ..member };
    for member in state.nodes.iter_mut().filter(|member| member.node.name == name) {
        member.clone_from(&started);
    }
    home.store(&lock, &state)?;
    Ok((state, started))
}

/// Resumes a paused node with SIGCONT.
pub(super) async fn resume(home: &ClusterDir, name: &str) -> Result<(), Failure> {
    let state = home.load_existing()?;
    let process = alive(home, &state, name)?;
    if process.condition() != Condition::Paused {
        return Err(Failure::error(format!("{name} is not paused")));
    }
    process.signal(Signal::CONT);
    write(format!("{name} resumed\n"))
}

fn alive(home: &ClusterDir, state: &DevState, name: &str) -> Result<Process, Failure> {
    state.member(name)?.alive().ok_or_else(|| {
        let start = if state.is_stopped() { "-d".into() } else { format!("start {name}") };
        Failure::error(format!("{name} is down\n  try: `{}`", home.command(&start)))
    })
}

/// Returns the nodes that are running and not paused.
pub(super) fn running(state: &DevState) -> Vec<DevNode> {
    let runs = |member: &&DevMember| {
        member.process.is_some_and(|process| process.condition() == Condition::Running)
    };
    state.nodes.iter().filter(runs).map(|member| member.node.clone()).collect()
}

/// Queries the running nodes for the current leader.
pub(super) async fn current_leader(state: &DevState) -> Option<LeaderInfo> {
    let probes: Vec<Probe> = running(state).iter().map(|node| Probe::new(node, TIMEOUT)).collect();
    leader(&probes).await
}
