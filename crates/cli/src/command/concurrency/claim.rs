//! Acquires and holds the first position in a wait queue, for `lock` and `elect`.

use crate::command::context::ClientContext;
use crate::command::write;
use crate::failure::Failure;
use crate::os::signals::Stop;
use client::wire::RangeRequest;
use client::{Claim, Session};
use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;

/// Waits until it is this caller's turn, or until `stopped`.
pub(crate) async fn claim(
    ttl: i64,
    (name, value): (&OsStr, &OsStr),
    caller: &ClientContext,
    stopped: impl Future<Output = ()>,
) -> Result<(Session, Claim), Failure> {
    let session = caller.client.session(ttl).await?;
    let value = value.as_bytes().to_vec().into();
    let claim = tokio::select! {
        biased;
        () = stopped => Err(Failure::interrupted("stopped while others were first")),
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
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
    stop: &mut Stop,
) -> Result<(), Failure> {
    let printer = caller.printer()?;
    let own = RangeRequest { key: claim.key.clone(), ..RangeRequest::default() };
    write(out, &printer.range(&caller.client.range(own).await?, false))?;
    tokio::select! {
        () = session.claim_lost(claim) => Err(Failure::error("session expired, or its key was deleted")),
        () = stop.asked() => Ok(()),
    }
}
