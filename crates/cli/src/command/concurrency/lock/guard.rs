//! Runs `lock COMMAND` as two processes, so that the job is stopped even if one of them is killed.
//!
//! The process started by the user is the *guard*. It re-executes this binary as the *holder*,
//! which renews the lease and runs the job. If the guard dies, the holder stops the job and then
//! releases the lock. If the holder dies, the guard kills the job immediately, well before the
//! lease expires. That is only possible on Linux, where the guard adopts the orphaned job.

use super::job::{self, Job};
use crate::failure::Failure;
use crate::os::platform;
use crate::os::process::Process;
use crate::os::signals::Stop;
use flags::Program;
use rustix::process::{Signal, WaitOptions, kill_process, waitpid};
use std::ffi::OsString;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The environment variable that passes the guard's process identity to the holder.
pub(super) const VARIABLE: &str = "TRIMARAN_LOCK_GUARD";

/// How often the holder checks that the guard is still alive.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn named() -> Option<Process> {
    Process::parse(&std::env::var(VARIABLE).ok()?)
}

/// Returns true if this process is the holder.
pub(crate) fn is_guarded() -> bool {
    named().is_some()
}

/// Completes when this process's guard dies. Never completes if there is no guard.
pub(super) async fn died() {
    let Some(guard) = named() else { return std::future::pending().await };
    while guard.alive() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Re-executes this binary with `words` as the holder, and returns the holder's exit status.
pub(crate) async fn run(words: &[OsString]) -> Result<(), Failure> {
    let fault = |error| Failure::io("monitor the process that holds the lock", &error);
    let mut stop = Stop::listen_with_terminal()?;
    let mut children = signal(SignalKind::child()).map_err(fault)?;
    let mut holder = Command::new(platform::own_executable().map_err(fault)?);
    let own = Process::own().map(|own| own.to_string()).unwrap_or_default();
    // The binary name determines how the arguments are parsed.
    let name = if Program::current() == Program::Etcdctl { "etcdctl" } else { "trimaran" };
    let job = Job::start(holder.arg0(name).args(words).env(VARIABLE, own))?;
    let status = loop {
        let ended =
            waitpid(Some(job.first()), WaitOptions::NOHANG).map_err(|it| fault(it.into()))?;
        if let Some((_, status)) = ended {
            break ExitStatus::from_raw(status.as_raw());
        }
        tokio::select! {
            _ = children.recv() => {}
            // The pid cannot be reused until the holder is reaped.
            () = stop.requested() => drop(kill_process(job.first(), Signal::TERM)),
        }
    };
    // Kill any leftover processes. There are none if the holder exited cleanly.
    job.kill().await;
    let outcome = if platform::ADOPTS_ORPHANS {
        "so the command was stopped"
    } else {
        "but the command may still be running"
    };
    match status.code() {
        Some(0) => Ok(()),
        Some(_) => Err(Failure { code: job::code(status), ..Failure::reported() }),
        None => Err(Failure::ended(
            job::code(status),
            format!("the process holding the lock exited ({status}), {outcome}"),
        )),
    }
}
