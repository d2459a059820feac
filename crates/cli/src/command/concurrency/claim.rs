//! Acquires and holds the first position in a wait queue, for `lock` and `elect`.

use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::signals::Stop;
use crate::output::{Out, write};
use client::wire::RangeRequest;
use client::{Claim, Session};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

/// Waits until this client is first in the queue, or until `stopped` completes.
pub(crate) async fn claim(
    ttl: i64,
    (name, value): (&OsStr, &OsStr),
    context: &ClientContext,
    stopped: impl Future<Output = ()>,
) -> Result<(Session, Claim), Failure> {
    let session = context.client.session(ttl).await?;
    let value = value.as_bytes().to_vec().into();
    let claim = tokio::select! {
        biased;
        () = stopped => Err(Failure::interrupted("interrupted while waiting")),
        claim = session.claim(name.as_bytes(), value) => claim.map_err(Failure::from),
    };
    match claim {
        Ok(claim) => Ok((session, claim)),
        Err(failure) => {
            // End the session, so that the next waiter need not wait for the lease to expire.
            drop(session.end().await);
            Err(failure)
        }
    }
}

/// Prints the owned key and holds it until a signal arrives.
pub(crate) async fn stay(
    session: &Session,
    claim: &Claim,
    context: &ClientContext,
    out: Out<'_>,
    stop: &mut Stop,
) -> Result<(), Failure> {
    let printer = context.printer()?;
    let own = RangeRequest { key: claim.key.clone(), ..RangeRequest::default() };
    write(out, printer.range(&context.client.range(own).await?, false))?;
    tokio::select! {
        () = session.claim_lost(claim) => Err(Failure::error("session expired, or its key was deleted")),
        () = stop.asked() => Ok(()),
    }
}
