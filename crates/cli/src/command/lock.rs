//! `lock`: holds a lock while a command runs, or until a signal arrives.

use super::claim::{claim, stay};
use crate::args::LockArgs;
use crate::caller::ClientContext;
use crate::failure::Failure;
use crate::note::note;
use crate::stop::Stop;
use client::{Claim, Session};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus};

pub(super) async fn run(
    args: &LockArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let Some(name) = &args.name else {
        let text = "lock takes a lock name argument and an optional command to execute";
        return Err(Failure::arguments(text));
    };
    let mut stop = Stop::listen()?;
    let (session, claim) = claim(args.ttl, (name, OsStr::new("")), caller, &mut stop).await?;
    let outcome = match args.command.split_first() {
        Some((program, rest)) => {
            let mut command = Command::new(program);
            command.args(rest).envs(variables(&claim));
            under(&session, command, &mut stop).await
        }
        None => stay(&session, &claim, caller, out, &mut stop).await,
    };
    let freed = session.end().await;
    outcome?;
    freed.map(drop).map_err(|error| Failure::from(error).while_doing("give the lock back"))
}

/// The environment variables for the command.
fn variables(claim: &Claim) -> [(&'static str, OsString); 3] {
    let fence = OsString::from(claim.fence.to_string());
    [
        ("ETCD_LOCK_KEY", OsStr::from_bytes(&claim.key).to_owned()),
        ("ETCD_LOCK_REV", fence.clone()),
        ("TRIMARAN_FENCE", fence),
    ]
}

/// Runs a command for as long as the lock is there.
async fn under(session: &Session, mut command: Command, stop: &mut Stop) -> Result<(), Failure> {
    let program = command.get_program().to_string_lossy().into_owned();
    let child = command.spawn().map_err(|error| Failure::io(&format!("run {program}"), &error))?;
    let pid = Pid::from_child(&child);
    let mut ended = tokio::task::spawn_blocking(move || has_ended(pid));
    let mut lost = false;
    // The pid cannot be reused until the child is reaped.
    loop {
        tokio::select! {
            _ = &mut ended => break,
            () = session.lost(), if !lost => {
                note!("the lock is lost: {program} is asked to end");
                lost = true;
            }
            () = stop.asked() => {}
        }
        // What cannot be signalled has ended.
        let _ = kill_process(pid, Signal::TERM);
    }
    match reap(child, &program)? {
        _ if lost => Err(Failure::error(format!("the lock was lost while {program} ran"))),
        status if status.success() => Ok(()),
        status => Err(Failure::ended(code(status), status.to_string().replace(": ", " "))),
    }
}

/// Returns when the process has ended, and leaves it to be reaped.
fn has_ended(pid: Pid) {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    while waitid(WaitId::Pid(pid), options).is_err_and(|error| error == rustix::io::Errno::INTR) {}
}

fn reap(mut child: Child, program: &str) -> Result<ExitStatus, Failure> {
    child.wait().map_err(|error| Failure::io(&format!("wait for {program}"), &error))
}

/// The exit code that a shell would report.
fn code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}
