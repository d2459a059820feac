//! Manages the command that runs under a lock, including all of its descendant processes.
//!
//! This process becomes a subreaper, so every process started by the command remains its
//! descendant, even if it is orphaned or starts a new session. A process group would miss those
//! processes, and would also detach the command from the terminal.
//!
//! Only Linux has subreapers. On other systems, a process leaves the job when its parent exits,
//! unless the job has already sent it SIGTERM. That exception matters because SIGTERM usually ends
//! a shell before the programs that it started.

use crate::failure::Failure;
use crate::os::platform;
use crate::os::process::Process;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, wait};
use std::cell::RefCell;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// The interval between checks for remaining processes.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A command and all of its descendant processes.
#[derive(Debug)]
pub(super) struct Job {
    own: Process,
    first: Pid,
    /// Child processes that predate the job. They exist if this process was exec'd by a shell that
    /// had children.
    others: Vec<Process>,
    /// The processes that were last sent SIGTERM.
    terminated: RefCell<Vec<Process>>,
}

impl Job {
    pub(super) fn start(command: &mut Command) -> Result<Self, Failure> {
        let own = Process::own().ok_or_else(|| {
            Failure::error(
                "cannot track the command's processes because the process table is not readable",
            )
        })?;
        platform::adopt_orphans()
            .map_err(|error| Failure::io("track the command's processes", &error))?;
        let others = own.descendants(&[]);
        let program = command.get_program().to_string_lossy().into_owned();
        let child =
            command.spawn().map_err(|error| Failure::io(&format!("run {program}"), &error))?;
        Ok(Self { own, first: Pid::from_child(&child), others, terminated: RefCell::default() })
    }

    /// Returns the PID of the command's initial process.
    pub(super) const fn first(&self) -> Pid {
        self.first
    }

    /// Sends SIGTERM to every process.
    pub(super) fn terminate(&self) {
        let processes = self.processes();
        for process in &processes {
            process.signal(Signal::TERM);
            // A stopped process handles the signal only after it resumes.
            process.signal(Signal::CONT);
        }
        self.terminated.replace(processes);
    }

    /// Waits until all processes that were sent SIGTERM have exited.
    pub(super) async fn wait_for_terminated(&self) {
        while self.terminated.borrow().iter().any(|it| it.alive()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn processes(&self) -> Vec<Process> {
        let mut processes = self.own.descendants(&self.others);
        for &process in self.terminated.borrow().iter() {
            if process.alive() && !processes.contains(&process) {
                processes.push(process);
                let descendants = process.descendants(&processes);
                processes.extend(descendants);
            }
        }
        processes
    }

    /// Kills every process in the job, and waits until none is left that this process is permitted
    /// to signal. This takes several rounds if a process forks during a round.
    pub(super) async fn kill(&self) {
        let kill = |process: &Process| process.signal(Signal::KILL);
        while self.processes().into_iter().filter(kill).count() > 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Reaps child processes until there are none left. Returns the exit status of `first`.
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

/// Converts an exit status to the code that a shell would report.
pub(super) fn code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}
