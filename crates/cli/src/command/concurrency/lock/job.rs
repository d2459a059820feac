//! The command that runs under a lock, with every process that it starts.
//!
//! This process becomes their subreaper, so all of them stay its descendants, also those that are orphaned or start a
//! session of their own. A process group would miss those, and would take the terminal away from the command.

use crate::failure::Failure;
use crate::os::process::Process;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, set_child_subreaper, wait};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// The pause between two rounds of SIGKILL. A process may start another one while a round is under way.
const KILL_PAUSE: Duration = Duration::from_millis(10);

/// All processes that descend from one command.
#[derive(Debug)]
pub(super) struct Job {
    own: Process,
    first: Pid,
    /// The children that this process had before: a shell that it replaced may have started some.
    others: Vec<Process>,
}

impl Job {
    pub(super) fn start(command: &mut Command) -> Result<Self, Failure> {
        let own = Process::own().ok_or_else(|| {
            Failure::error("cannot track the processes of the command: /proc cannot be read")
        })?;
        set_child_subreaper(Some(getpid()))
            .map_err(|error| Failure::io("track the processes of the command", &error.into()))?;
        let others = own.descendants(&[]);
        let program = command.get_program().to_string_lossy().into_owned();
        let child =
            command.spawn().map_err(|error| Failure::io(&format!("run {program}"), &error))?;
        Ok(Self { own, first: Pid::from_child(&child), others })
    }

    /// The process of the command itself.
    pub(super) const fn first(&self) -> Pid {
        self.first
    }

    /// Sends SIGTERM to every process.
    pub(super) fn terminate(&self) {
        for process in self.own.descendants(&self.others) {
            process.signal(Signal::TERM);
            // A stopped process handles the signal only after it resumes.
            process.signal(Signal::CONT);
        }
    }

    /// Kills every process, and returns when none runs that this process may signal.
    pub(super) async fn kill(&self) {
        let kill = |process: &Process| process.signal(Signal::KILL);
        while self.own.descendants(&self.others).into_iter().filter(kill).count() > 0 {
            tokio::time::sleep(KILL_PAUSE).await;
        }
    }
}

/// Blocks until this process has no child left. Returns how `first` ended.
pub(super) fn reap_all(first: Pid) -> Option<ExitStatus> {
    let mut ended = None;
    loop {
        match wait(WaitOptions::empty()) {
            Ok(Some((pid, status))) if pid == first => {
                ended = Some(ExitStatus::from_raw(status.as_raw()))
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(_) => return ended,
        }
    }
}

/// The exit code that a shell would report.
pub(super) fn code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}
