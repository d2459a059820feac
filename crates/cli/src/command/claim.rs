//! What `lock` and `elect` have in common: to be the first in a queue, and to stay so.

use super::write;
use crate::caller::ClientContext;
use crate::failure::Failure;
use crate::stop::Stop;
use client::wire::RangeRequest;
use client::{Claim, Session};
use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;

/// Waits until it is this caller's turn. A signal ends that.
pub(super) async fn claim(
    ttl: i64,
    (name, value): (&OsStr, &OsStr),
    caller: &ClientContext,
    stop: &mut Stop,
) -> Result<(Session, Claim), Failure> {
    let session = caller.client.session(ttl).await?;
    let value = value.as_bytes().to_vec().into();
    let claim = tokio::select! {
        claim = session.claim(name.as_bytes(), value) => claim.map_err(Failure::from),
        () = stop.asked() => Err(Failure::interrupted("stopped while others were first")),
    };
    match claim {
        Ok(claim) => Ok((session, claim)),
        Err(failure) => {
            // Whoever comes next need not wait until the lease runs out.
            drop(session.end().await);
            Err(failure)
        }
    }
}

/// Prints what says that this caller is first, and stays so until a signal comes.
pub(super) async fn stay(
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
        () = session.lost() => Err(Failure::error("session expired")),
        () = stop.asked() => Ok(()),
    }
}
