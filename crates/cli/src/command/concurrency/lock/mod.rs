//! Implements `lock`, which holds a lock while a command runs or until a signal arrives.

pub(crate) mod guard;
mod job;

use super::claim::{claim, stay};
use crate::args::LockArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::signals::Stop;
use crate::output::note;
use client::Lock;
use job::Job;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::process::Command;
use std::time::Duration;
use tokio::time::sleep;

/// If the lease cannot be renewed, the job receives SIGTERM when a quarter of the TTL remains.
const TERMINATE_AT: u32 = 4;
/// If the lease cannot be renewed, the job receives SIGKILL when a tenth of the TTL remains.
const KILL_AT: u32 = 10;
/// Maximum time between SIGTERM and SIGKILL after the lock is lost or the guard dies.
const GRACE: Duration = Duration::from_secs(3);

pub(crate) async fn run(args: &LockArgs, context: &ClientContext) -> Result<(), Failure> {
    let Some(name) = &args.name else {
        let text = "lock takes a lock name argument and an optional command to execute";
        return Err(Failure::arguments(text));
    };
    let mut stop = Stop::listen_with_terminal()?;
    let stopped = async {
        tokio::select! {
            () = stop.requested() => {}
            () = guard::died() => {}
        }
    };
    let ttl = Duration::from_secs(u64::try_from(args.ttl).unwrap_or_default());
    let lock = claim(context.client.lock(name.as_bytes()).ttl(ttl), stopped).await?;
    let outcome = match args.command.split_first() {
        Some((program, rest)) => {
            let mut command = Command::new(program);
            command.args(rest).envs(variables(&lock)).env_remove(guard::VARIABLE);
            under(&lock, command, &mut stop).await
        }
        None => stay(&lock, context, &mut stop).await,
    };
    let freed = lock.release().await;
    outcome?;
    freed.map_err(|error| Failure::from(error).while_doing("release the lock"))
}

/// Returns the environment variables to set for the command.
fn variables(lock: &Lock) -> [(&'static str, OsString); 3] {
    let fence = OsString::from(lock.fence().to_string());
    [
        ("ETCD_LOCK_KEY", OsStr::from_bytes(lock.key()).to_owned()),
        ("ETCD_LOCK_REV", fence.clone()),
        ("TRIMARAN_FENCE", fence),
    ]
}

/// Runs a command while holding the lock, and waits for all of its processes to exit.
async fn under(lock: &Lock, mut command: Command, stop: &mut Stop) -> Result<(), Failure> {
    let program = command.get_program().to_string_lossy().into_owned();
    let job = Job::start(&mut command)?;
    let first = job.first();
    let ended = async {
        let status = tokio::task::spawn_blocking(move || job::reap_all(first)).await;
        job.wait_for_terminated().await;
        status
    };
    let lease = lock.lease();
    let mut aborted = None;
    let abort = async {
        let why = tokio::select! {
            () = lock.lost() => "the lock was lost",
            () = lease.expiring(lease.ttl() / TERMINATE_AT) => "the lock could not be renewed",
            () = guard::died() => "trimaran lock was killed",
        };
        aborted = Some(why);
        job.terminate();
        // Print from a separate thread, so that a full stderr pipe cannot delay the signals.
        let message = format!("{why}: sending SIGTERM to {program}");
        drop(std::thread::Builder::new().spawn(move || note!("{message}")));
        tokio::select! {
            () = sleep(GRACE) => {}
            () = lease.expiring(lease.ttl() / KILL_AT) => {}
        }
        job.kill().await;
        std::future::pending().await
    };
    // Forward signals to the job, and keep renewing the lease until it exits.
    let forward = async {
        loop {
            stop.requested().await;
            job.terminate();
        }
    };
    let status = tokio::select! {
        status = ended => status.ok().flatten(),
        never = abort => never,
        never = forward => never,
    };
    match (aborted, status) {
        (Some(why), _) => Err(Failure::error(format!("{why} while {program} was running"))),
        (None, None) => Err(Failure::error(format!("the exit status of {program} is unknown"))),
        (None, Some(status)) if status.success() => Ok(()),
        (None, Some(status)) => {
            Err(Failure::ended(job::code(status), status.to_string().replace(": ", " ")))
        }
    }
}
