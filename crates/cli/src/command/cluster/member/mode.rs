//! `member maintenance` and `member activate`: change the mode of a member.
//!
//! The metadata stores the mode as two flags, offline and drained. These commands keep at most one of them set.

use super::find;
use crate::command::cluster::removal::BlockerNote;
use crate::command::cluster::settle::{POLL_INTERVAL, Progress, settle, shards_left};
use crate::command::cluster::shards::{cluster_status, require_room};
use crate::command::context::{CURRENT_KEYSPACES, ClientContext};
use crate::failure::Failure;
use crate::output::{note, write};
use client::Cause;
use client::own::{DrainRequest, OfflineRequest};
use client::wire::Member;
use diagnosis::cluster_status::ClusterStatus;
use diagnosis::plan::room::shortfall_of_drain;
use tokio::time::sleep;

pub(super) async fn begin_maintenance(name: &str, context: &ClientContext) -> Result<(), Failure> {
    let id = find(name, &context.members().await?)?;
    // Ending the drain would move shards back, or cancel a removal.
    if context.client.send(CURRENT_KEYSPACES).await?.drained.contains(&id) {
        return Err(Failure::error(format!(
            "nothing was changed: {name} is already drained or draining\n  \
             try: add --drain to wait until it has no shards, or first run: trimaran member activate {name}"
        )));
    }
    context.client.send(OfflineRequest { member: id, on: true }).await?;
    write(format!(
        "{name} is in maintenance, and keeps its vote and shards while it is down\n  afterwards: trimaran member activate {name}\n"
    ))
}

pub(super) async fn activate(name: &str, context: &ClientContext) -> Result<(), Failure> {
    let members = context.members().await?;
    let id = find(name, &members)?;
    end_maintenance(id, &members, context).await?;
    context.client.send(DrainRequest { member: id, on: false }).await?;
    write(format!("{name} is active\n"))
}

/// The request would also revive a member that was declared dead, so it is sent only if needed.
async fn end_maintenance(
    id: u64,
    members: &[Member],
    context: &ClientContext,
) -> Result<(), Failure> {
    if members.iter().any(|it| it.id == id && it.is_offline) {
        context.client.send(OfflineRequest { member: id, on: false }).await?;
    }
    Ok(())
}

pub(super) async fn drain(name: &str, context: &ClientContext) -> Result<(), Failure> {
    let status = cluster_status(context).await?;
    let id = find(name, &status.members)?;
    require_room(&status, shortfall_of_drain(&status, &[id]))?;
    let progress = |status: &ClusterStatus| {
        let is_moving = status.drained.contains(&id) && status.shards_at(id) > 0;
        let line = if is_moving { shards_left(name, id, status) } else { String::new() };
        Ok(Progress { line, done: false })
    };
    tokio::select! {
        biased;
        drained = drain_and_wait(id, context) => drained?,
        Err(why) = settle(context, progress) => return Err(why),
    }
    // Only now, so that a rejected drain leaves the member in maintenance.
    end_maintenance(id, &status.members, context).await?;
    if context.members().await?.iter().any(|it| it.id == id && !it.is_standby && !it.is_learner) {
        note!("{name} keeps its vote and its replica of `default` until a standby can take them.");
    }
    write(format!("{name} is drained\n  afterwards: trimaran member activate {name}\n"))
}

/// Has no time limit.
async fn drain_and_wait(id: u64, context: &ClientContext) -> Result<(), Failure> {
    let mut blocker = BlockerNote::default();
    loop {
        match context.client.send(DrainRequest { member: id, on: true }).await {
            Ok(_) => break,
            Err(client::Error::UnknownOutcome { .. }) => {}
            Err(why) if why.has_cause(Cause::ChangeUnderWay) => blocker.print(&why),
            Err(why) => return Err(why.into()),
        }
    }
    loop {
        let status = cluster_status(context).await?;
        if status.shards_at(id) == 0 {
            return Ok(());
        }
        if status.members.iter().any(|it| it.id == id) && !status.drained.contains(&id) {
            return Err(Failure::error("cancelled: the member was activated"));
        }
        sleep(POLL_INTERVAL).await;
    }
}
