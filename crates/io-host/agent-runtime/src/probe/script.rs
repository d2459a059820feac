//! Runs a script check, and ensures that no process in its process group is left behind.

use super::output::{Fallible, Report, Tail};
use agent::Probe;
use consul::Health;
use rustix::process::{Pid, Signal, WaitOptions, kill_process_group, waitpgid};
use std::io;
use std::os::fd::OwnedFd;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

/// The prefix of the agent's own environment variables. They may contain secrets, and are not
/// passed to scripts.
const OWN_VARIABLES: &[u8] = b"TRIMARAN_";

const READ_BYTES: usize = 16 << 10;

/// After this much output, each read is followed by a pause. A script that prints endlessly then
/// spends most of its time blocked on the pipe.
const FAST_BYTES_MAX: usize = 4 << 20;
const READ_PAUSE: Duration = Duration::from_millis(10);

/// The maximum capacity of a pipe, unless the system is configured otherwise.
const PIPE_BYTES_MAX: usize = 1 << 20;

/// How often to poll for killed processes until they have exited.
const REAP_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn run(probe: &Probe, args: &[String]) -> Report {
    let Some((program, args)) = args.split_first() else {
        return Report::new(Health::Critical, "the check does not specify a command");
    };
    let result = execute(probe, program, args).await;
    result.unwrap_or_else(|why| Report::titled(&format!("exec {program:?}"), Err(why)))
}

async fn execute(probe: &Probe, program: &str, args: &[String]) -> Fallible<Report> {
    if probe.is_remote {
        return Err("a check registered from another host may not run a script".into());
    }
    let (sender, receiver) = pipe::pipe()?;
    let mut group = Group::spawn(program, args, sender.into_blocking_fd()?)?;
    let mut output = Output { receiver, buffer: vec![0; READ_BYTES], tail: Tail::new(probe) };
    let limit = Duration::from_millis(probe.timeout_ms);
    let exit = tokio::select! {
        exit = timeout(limit, group.wait()) => exit.ok().transpose()?,
        why = output.read_forever() => return Err(why.into()),
    };
    drop(group);
    let tail = output.finish();
    let mut report = match exit.map(|it| it.code().ok_or(it)) {
        Some(Ok(0)) => Report::new(Health::Passing, ""),
        Some(Ok(1)) => Report::new(Health::Warning, ""),
        Some(Ok(_)) => Report::new(Health::Critical, ""),
        Some(Err(signal)) => Report::new(Health::Critical, format!("Terminated by {signal}\n\n")),
        None => Report::new(Health::Critical, format!("Timed out ({limit:?}) running check\n\n")),
    };
    if tail.is_cut() {
        report.summary += &format!("Captured the end of {} bytes\n...\n", tail.total_bytes());
    }
    Ok(Report { received: tail.into_text(), ..report })
}

/// The process group of a script. Dropping it kills all processes in the group.
struct Group {
    id: Pid,
    /// The script's process. It is only taken by `drop`.
    leader: Option<Child>,
}

impl Group {
    fn spawn(program: &str, args: &[String], output: OwnedFd) -> Fallible<Self> {
        let mut command = Command::new(program);
        command.args(args).process_group(0).kill_on_drop(true);
        command.stdin(Stdio::null()).stderr(output.try_clone()?).stdout(output);
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(OWN_VARIABLES) {
                command.env_remove(name);
            }
        }
        let leader = command.spawn()?;
        let id = leader.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        Ok(Self { id: id.ok_or("failed to get the process ID")?, leader: Some(leader) })
    }

    async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.leader.as_mut().ok_or(io::ErrorKind::NotFound)?.wait().await
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // This fails if the group is empty.
        kill_process_group(self.id, Signal::KILL).ok();
        if let (Some(leader), Ok(runtime)) = (self.leader.take(), Handle::try_current()) {
            runtime.spawn(reap(leader, self.id));
        }
    }
}

/// Reaps the group's processes so that no zombies remain. If the agent is PID 1 in a container, it
/// also inherits the script's orphans.
async fn reap(mut leader: Child, group: Pid) {
    // Kill the script separately, since it may have moved to another process group.
    leader.kill().await.ok();
    while let Ok(ended) = waitpgid(group, WaitOptions::NOHANG) {
        if ended.is_none() {
            sleep(REAP_INTERVAL).await;
        }
    }
}

/// The combined stdout and stderr of a script.
struct Output {
    receiver: pipe::Receiver,
    buffer: Vec<u8>,
    tail: Tail,
}

impl Output {
    /// Reads until the future is dropped or a read fails. EOF on the pipe does not mean that the
    /// script has exited.
    async fn read_forever(&mut self) -> io::Error {
        loop {
            match self.receiver.read(&mut self.buffer).await {
                Ok(0) => std::future::pending().await,
                Ok(length) => self.keep(length),
                Err(why) => return why,
            }
            if self.tail.total_bytes() > FAST_BYTES_MAX {
                sleep(READ_PAUSE).await;
            }
        }
    }

    /// Drains the data currently in the pipe without waiting for EOF, since a process that left the
    /// group may keep the pipe open.
    fn finish(mut self) -> Tail {
        for _ in 0..PIPE_BYTES_MAX / READ_BYTES {
            // Bypass Tokio, which may not have noticed yet that the pipe is readable.
            match rustix::io::read(&self.receiver, self.buffer.as_mut_slice()) {
                Ok(0) | Err(_) => break,
                Ok(length) => self.keep(length),
            }
        }
        self.tail
    }

    fn keep(&mut self, length: usize) {
        self.tail.push(self.buffer.get(..length).unwrap_or_default());
    }
}
