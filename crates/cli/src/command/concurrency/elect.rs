//! Implements `elect`, which campaigns in an election or observes its leaders.

use super::claim::{claim, stay};
use crate::args::ElectArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::signals::Stop;
use crate::output::write;
use crate::print::Lines;
use client::wire::{RangeRequest, RangeResponse};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

/// TTL of the leader's lease, which matches etcdctl's.
const TTL: Duration = Duration::from_secs(60);

pub(crate) async fn run(args: &ElectArgs, context: &ClientContext) -> Result<(), Failure> {
    match (&args.words[..], args.listen) {
        ([name], true) => listen(name, context).await,
        ([name, proposal], false) => campaign(name, proposal, context).await,
        ([_], false) => Err(Failure::arguments("no proposal argument but -l not set")),
        ([_, _], true) => Err(Failure::arguments("proposal given but -l is set")),
        _ => Err(Failure::arguments(
            "elect takes one election name argument and an optional proposal argument",
        )),
    }
}

async fn campaign(name: &OsStr, proposal: &OsStr, context: &ClientContext) -> Result<(), Failure> {
    let mut stop = Stop::listen_with_terminal()?;
    let campaign = context.client.campaign(name.as_bytes(), proposal.as_bytes()).ttl(TTL);
    let leadership = claim(campaign, stop.requested()).await?;
    let outcome = stay(&leadership, context, &mut stop).await;
    let freed = leadership.release().await;
    outcome?;
    freed.map_err(|error| Failure::from(error).while_doing("resign"))
}

async fn listen(name: &OsStr, context: &ClientContext) -> Result<(), Failure> {
    let printer = context.printer()?;
    let mut stop = Stop::listen()?;
    let mut leaders = context.client.leaders(name.as_bytes());
    loop {
        let leader = tokio::select! {
            leader = leaders.next() => leader?,
            () = stop.requested() => return Ok(()),
        };
        // The simple format does not print a header, so skip the extra request.
        let header = match printer.format {
            Lines::Simple => None,
            _ => {
                let key = [name.as_bytes(), b"/"].concat().into();
                let request = RangeRequest { key, serializable: true, ..RangeRequest::default() };
                context.client.send(request).await.ok().and_then(|it| it.header)
            }
        };
        let found = RangeResponse { header, kvs: vec![leader.into()], ..RangeResponse::default() };
        write(printer.range(&found, None, false))?;
    }
}
