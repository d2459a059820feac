//! Stops a dev cluster node when the cluster's foreground process exits for any reason.

use crate::failure::Failure;
use crate::os::process::Process;
use rustix::process::{Signal, getpid, kill_process};
use std::time::Duration;

/// How often to check that the watched process is still alive.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the node to shut down gracefully.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Watches the process `guardian`, and stops this process when it exits.
///
/// The kernel's parent-death signal is not suitable, because it tracks the spawning thread, and
/// because a node started from another terminal is not a child of the foreground process.
pub(super) fn die_with(guardian: &str) -> Result<(), Failure> {
    let process = Process::parse(guardian).ok_or_else(|| {
        Failure::arguments(
            "--die-with expects PID:START_TIME, and is only intended for use by `dev`",
        )
    })?;
    std::thread::Builder::new()
        .name("guard".into())
        .spawn(move || watch(process))
        .map(drop)
        .map_err(|error| Failure::io("start a thread", &error))
}

fn watch(process: Process) {
    while process.alive() {
        std::thread::sleep(POLL_INTERVAL);
    }
    let _ = kill_process(getpid(), Signal::TERM);
    std::thread::sleep(TIMEOUT);
    std::process::exit(1);
}
