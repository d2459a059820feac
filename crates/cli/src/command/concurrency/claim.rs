//! Acquires and holds the first position in a wait queue, for `lock` and `elect`.

use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::signals::Stop;
use crate::output::write;
use client::wire::RangeRequest;
use client::{Lock, LockRequest};

/// Waits until this client is first in the queue, or until `stopped` completes.
pub(crate) async fn claim(request: LockRequest, stopped: impl Future) -> Result<Lock, Failure> {
    request.until(stopped).await?.ok_or_else(|| Failure::interrupted("interrupted while waiting"))
}

/// Prints the lock key, and holds the lock until a signal arrives.
pub(crate) async fn stay(
    lock: &Lock,
    context: &ClientContext,
    stop: &mut Stop,
) -> Result<(), Failure> {
    let printer = context.printer()?;
    let own = RangeRequest { key: lock.key().to_vec().into(), ..RangeRequest::default() };
    write(printer.range(&context.client.send(own).await?, None, false))?;
    tokio::select! {
        () = lock.lost() => Err(Failure::error("the session expired or its key was deleted")),
        () = stop.requested() => Ok(()),
    }
}
