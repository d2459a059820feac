//! Adds and removes nodes in a running dev cluster.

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

/// How long to wait for a removed node to detect its removal and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Adds a node and waits until it is ready.
pub(super) async fn join(home: &ClusterDir) -> Result<(), Failure> {
    let begun = Instant::now();
    let member = start_another(home)?;
    let DevNode { name, .. } = &member.node;
    write(format!("{} {name} is joining\n", stamp(Duration::ZERO)))?;
    if let Err(failure) = ready::wait(home, std::slice::from_ref(&member)).await {
        // Roll back the join, because a partially joined member would still count toward quorums.
        let _ = remove(&home.load_existing()?, &member.node).await;
        forget(home, name)?;
        return Err(failure);
    }
    let state = home.load_existing()?;
    let took = stamp(begun.elapsed());
    let count = state.nodes.len() - removed(&state).await.len();
    write(format!(
        "{took} {name} is ready at {}; the cluster now has {count} members\n",
        member.node.client()
    ))
}

fn start_another(home: &ClusterDir) -> Result<DevMember, Failure> {
    let lock = home.lock()?;
    let mut state = home.load_existing()?;
    if running(&state).is_empty() {
        return Err(Failure::error(format!(
            "cannot add a member because the cluster is not running\n  try: run `{}` first",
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
        // A paused node cannot detect its removal until it resumes.
        process.signal(Signal::CONT);
        process.wait_gone(EXIT_TIMEOUT);
    }
    forget(home, name)?;
    let others = removed(&state).await.into_iter().filter(|node| node.name != name).count();
    let nodes = match state.nodes.len() - 1 - others {
        1 => "1 member remains".to_owned(),
        count => format!("{count} members remain"),
    };
    write(format!("{} {name} left; {nodes}\n", stamp(begun.elapsed())))
}

/// Fails if any network faults are active. Faults refer to nodes by name, so the membership must
/// not change until they are healed.
fn check_healed(state: &DevState) -> Result<(), Failure> {
    if state.faults.is_empty() {
        return Ok(());
    }
    Err(Failure::error(format!(
        "cannot change the membership while network faults are active: {}\n  \
         try: run `heal` first",
        state.faults
    )))
}

/// Removes the node from the membership, if it is a member.
async fn remove(state: &DevState, node: &DevNode) -> Result<(), Failure> {
    let mut nodes = running(state);
    // Prefer the remaining nodes as endpoints.
    nodes.sort_by_key(|it| it == node);
    if nodes.is_empty() {
        return Err(Failure::error("cannot remove the member because the cluster is not running"));
    }
    let context = connect(&nodes)?;
    let known = context.members().await?;
    if let Some(member) = known.iter().find(|member| node.is(member)) {
        removal::remove(member.id, &node.name, &context).await?;
    }
    Ok(())
}

/// Kills a node if it is still running, and deletes its files.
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
