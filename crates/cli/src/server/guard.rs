//! Stops a node when the foreground process of its dev cluster exits for any reason.

use crate::failure::Failure;
use crate::os::process::Process;
use rustix::process::{Signal, getpid, kill_process};
use std::time::Duration;

/// The polling interval.
const LOOK: Duration = Duration::from_millis(100);
/// How long a node may take to stop cleanly.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Watches a process and stops this one after it.
///
/// The kernel's parent-death signal does not work here: it follows the spawning thread, and a node that another
/// terminal has started is not a child of the foreground process.
pub(super) fn die_with(guardian: &str) -> Result<(), Failure> {
    let process = Process::parse(guardian).ok_or_else(|| {
        Failure::arguments("--die-with takes PID:START_TIME; it is for `dev` only")
    })?;
    std::thread::Builder::new()
        .name("guard".into())
        .spawn(move || watch(process))
        .map(drop)
        .map_err(|error| Failure::io("start a thread", &error))
}

fn watch(process: Process) {
    while process.alive() {
        std::thread::sleep(LOOK);
    }
    let _ = kill_process(getpid(), Signal::TERM);
    std::thread::sleep(TIMEOUT);
    std::process::exit(1);
}
