//! Stops all processes of a dev cluster and deletes its files.

use super::cluster::certificates;
use super::cluster::faults::Faults;
use super::cluster::node::DevNode;
use super::cluster::state::{ClusterDir, DevMember, DevState};
use crate::failure::Failure;
use crate::output::write;
use diagnosis::text::size::counted;
use rustix::process::Signal;
use std::fs;
use std::io::{self};
use std::path::Path;
use std::time::Duration;

/// How long to wait for a node to shut down gracefully.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the foreground process to stop its nodes and exit.
const FOREGROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// Stops every node with SIGTERM, falling back to SIGKILL after a timeout. Returns the number of
/// nodes stopped.
pub(super) fn nodes(home: &ClusterDir) -> Result<usize, Failure> {
    // Hold the lock so that no other terminal can start a node in the meantime.
    let lock = home.lock()?;
    let mut state = home.load_existing()?;
    page(&state);
    let live: Vec<_> = state.nodes.iter().filter_map(DevMember::alive).collect();
    for process in &live {
        process.signal(Signal::TERM);
        // A paused process handles SIGTERM only after it resumes.
        process.signal(Signal::CONT);
    }
    for process in &live {
        if !process.wait_gone(TIMEOUT) {
            process.signal(Signal::KILL);
            process.wait_gone(TIMEOUT);
        }
    }
    forget_processes(&mut state);
    home.store(&lock, &state)?;
    Ok(live.len())
}

/// Kills the dashboard process, along with any load generator or commands that it started.
pub(super) fn page(state: &DevState) {
    let Some((page, _)) = state.page.filter(|(page, _)| page.alive()) else { return };
    let nodes: Vec<_> = state.nodes.iter().filter_map(DevMember::alive).collect();
    for process in page.descendants(&nodes).into_iter().chain([page]) {
        process.signal(Signal::KILL);
    }
    page.wait_gone(TIMEOUT);
}

fn forget_processes(state: &mut DevState) {
    state.foreground = None;
    state.page = None;
    state.faults = Faults::default();
    for member in &mut state.nodes {
        member.process = None;
    }
}

/// Implements `dev stop`. If there is a foreground process, it is signaled to stop its own nodes.
/// Otherwise, the nodes are stopped directly.
pub(super) fn from_elsewhere(home: &ClusterDir) -> Result<(), Failure> {
    let state = home.load_existing()?;
    let running = state.nodes.iter().filter(|member| member.alive().is_some()).count();
    if let Some(foreground) = state.foreground() {
        foreground.signal(Signal::TERM);
        foreground.wait_gone(FOREGROUND_TIMEOUT);
    }
    nodes(home)?;
    write(summary(running))
}

/// Returns the message to print after stopping `count` nodes.
pub(super) fn summary(count: usize) -> String {
    match count {
        0 => "the cluster is not running\n".to_owned(),
        _ => format!("stopped {}; data is kept\n", counted(count, "member")),
    }
}

/// Implements `dev remove`. Only deletes files that `dev` created.
pub(super) fn remove(home: &ClusterDir) -> Result<(), Failure> {
    let state = home.load_existing()?;
    if state.any_alive() {
        let stop = home.command("stop");
        return Err(Failure::error(format!(
            "the cluster is still running\n  try: run `{stop}` first"
        )));
    }
    // Check again under the lock, since another command may have started the cluster in the
    // meantime.
    let _up = home.lock_up()?;
    if home.load()?.is_some_and(|state| state.any_alive()) {
        return Err(home.running());
    }
    page(&state);
    for DevMember { node, .. } in &state.nodes {
        delete(home, node)?;
    }
    for file in home.own_files() {
        gone(&file, |path| fs::remove_file(path))?;
    }
    if state.secure {
        gone(&home.certificates().dir, certificates::delete)?;
    }
    // This fails harmlessly if the directory contains other files.
    let _ = fs::remove_dir(&home.dir);
    write(format!("deleted the dev cluster in {}\n", home.dir.display()))
}

/// Deletes a node's data directory and log file.
pub(super) fn delete(home: &ClusterDir, node: &DevNode) -> Result<(), Failure> {
    gone(&home.data(node), data_dir::delete)?;
    gone(&home.log(node), |path| fs::remove_file(path))
}

fn gone(path: &Path, remove: impl Fn(&Path) -> io::Result<()>) -> Result<(), Failure> {
    match remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Failure::file("delete", path, &error))
        }
        _ => Ok(()),
    }
}
