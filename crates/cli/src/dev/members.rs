//! Adds nodes to a running dev cluster and removes them.

use super::actions::{connect, removed, running};
use super::cluster::node::DevNode;
use super::cluster::state::{ClusterDir, DevMember, DevState};
use super::cluster::{plan, ports, ready, spawn};
use super::downtime::stamp;
use super::stop;
use crate::command::cluster::removal;
use crate::failure::Failure;
use crate::output::write;
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// How long a removed node may take to learn of its removal and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Adds a node, and returns once it serves.
pub(super) async fn join(home: &ClusterDir) -> Result<(), Failure> {
    let begun = Instant::now();
    let member = start_another(home)?;
    let DevNode { name, .. } = &member.node;
    write(format!("{} {name} joins\n", stamp(Duration::ZERO)))?;
    if let Err(failure) = ready::wait(home, std::slice::from_ref(&member)).await {
        // A partly joined member would count in quorums.
        let _ = remove(&home.load_existing()?, &member.node).await;
        forget(home, name)?;
        return Err(failure);
    }
    let state = home.load_existing()?;
    let took = stamp(begun.elapsed());
    let count = state.nodes.len() - removed(&state).await.len();
    write(format!("{took} {name} serves at {}; {count} nodes now\n", member.node.client()))
}

fn start_another(home: &ClusterDir) -> Result<DevMember, Failure> {
    let lock = home.lock()?;
    let mut state = home.load_existing()?;
    if running(&state).is_empty() {
        return Err(Failure::error(format!(
            "cannot add a node: no node is running\n  try: `{}` first",
            home.command("-d")
        )));
    }
    check_healed(&state)?;
    let node = plan::another(&state.plan())?;
    home.check_unused(&node)?;
    ports::check_free(std::slice::from_ref(&node))?;
    state.changed = true;
    let process = Some(spawn::node(home, &state, &node)?);
    let member = DevMember { node, process };
    state.nodes.push(member.clone());
    home.store(&lock, &state)?;
    Ok(member)
}

/// Removes a node from the cluster, stops it, and deletes its data and log.
pub(super) async fn leave(home: &ClusterDir, name: &str) -> Result<(), Failure> {
    let begun = Instant::now();
    let state = home.load_existing()?;
    let leaving = state.member(name)?;
    check_healed(&state)?;
    remove(&state, &leaving.node).await?;
    if let Some(process) = leaving.alive() {
        // A paused node must resume to learn of its removal.
        process.signal(Signal::CONT);
        process.wait_gone(EXIT_TIMEOUT);
    }
    forget(home, name)?;
    let others = removed(&state).await.into_iter().filter(|node| node.name != name).count();
    let nodes = match state.nodes.len() - 1 - others {
        1 => "1 node remains".to_owned(),
        count => format!("{count} nodes remain"),
    };
    write(format!("{} {name} left; {nodes}\n", stamp(begun.elapsed())))
}

/// Faults name their nodes, so the set of nodes must not change while there are any.
fn check_healed(state: &DevState) -> Result<(), Failure> {
    if state.faults.is_empty() {
        return Ok(());
    }
    Err(Failure::error(format!("the network has faults: {}\n  try: `heal` first", state.faults)))
}

/// Removes the node from the membership, if it is a member.
async fn remove(state: &DevState, node: &DevNode) -> Result<(), Failure> {
    let mut nodes = running(state);
    // Prefer the remaining nodes as endpoints.
    nodes.sort_by_key(|it| it == node);
    if nodes.is_empty() {
        return Err(Failure::error("cannot remove the node: no node is running"));
    }
    let context = connect(&nodes)?;
    let known = context.members().await?;
    if let Some(member) = known.iter().find(|member| node.is(member)) {
        removal::remove(member.id, &node.name, &context).await?;
    }
    Ok(())
}

/// Kills a node if it still runs, and deletes its files.
fn forget(home: &ClusterDir, name: &str) -> Result<(), Failure> {
    let lock = home.lock()?;
    let mut state = home.load_existing()?;
    let member = state.member(name)?.clone();
    if let Some(process) = member.alive() {
        process.signal(Signal::KILL);
        process.wait_gone(EXIT_TIMEOUT);
    }
    state.changed = true;
    state.nodes.retain(|it| it.node.name != name);
    home.store(&lock, &state)?;
    stop::delete(home, &member.node)
}
