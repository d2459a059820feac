//! Implements `member maintenance` and `member activate`, which change a member's mode.
//!
//! The metadata stores the mode as two flags, offline and drained. These commands ensure that at
//! most one of them is set.

use super::find;
use crate::command::cluster::removal::BlockerNote;
use crate::command::cluster::removal::activate_command;
use crate::command::cluster::settle::{POLL_INTERVAL, Progress, settle, shards_left};
use crate::command::cluster::shards::{cluster_status, require_space};
use crate::command::cluster::status::collect_facts;
use crate::command::context::{CURRENT_KEYSPACES, ClientContext};
use crate::failure::Failure;
use crate::output::{note, write};
use client::Cause;
use client::own::{DrainRequest, OfflineRequest};
use client::wire::Member;
use diagnosis::cluster_status::ClusterStatus;
use diagnosis::health::ClusterHealth;
use diagnosis::plan::capacity::shortfall_of_drain;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How long to wait for members to catch up or elect a leader before stopping one counts as unsafe.
const SAFETY_WAIT: Duration = Duration::from_secs(5);

pub(super) async fn begin_maintenance(
    name: &str,
    force: bool,
    context: &ClientContext,
) -> Result<(), Failure> {
    let members = context.members().await?;
    let id = find(name, &members)?;
    // Do not clear the drained flag here, since that would move shards back or cancel a removal.
    if context.client.send(CURRENT_KEYSPACES).await?.drained.contains(&id) {
        return Err(Failure::error(format!(
            "nothing was changed: {name} is already drained or draining\n  \
             try: add --drain to wait for the drain to finish, or first run: {}",
            activate_command(name, id)
        )));
    }
    let check = async || match force {
        true => Ok(()),
        false => {
            require_safe_stop(id, &format!("nothing was changed: stopping {name}"), context).await
        }
    };
    check().await?;
    context.client.send(OfflineRequest { member: id, on: true }).await?;
    // Two concurrent commands can both pass the first check, but at least one fails the second.
    if let Err(why) = check().await {
        if members.iter().any(|it| it.id == id && !it.is_offline) {
            context.client.send(OfflineRequest { member: id, on: false }).await?;
        }
        return Err(why);
    }
    write(format!(
        "{name} is in maintenance mode and will keep its vote and shards while it is down\n  \
         when you are done, run: {}\n",
        activate_command(name, id)
    ))
}

/// Fails unless it is safe to stop a member. `subject` is the beginning of the error message.
async fn require_safe_stop(id: u64, subject: &str, context: &ClientContext) -> Result<(), Failure> {
    let deadline = Instant::now() + SAFETY_WAIT;
    loop {
        let health = collect_facts(context).await?;
        if health.can_stop(id) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Failure::error(format!(
                "{subject} may make data unavailable, because {}\n  \
                 try: bring the other members back or add one (see `trimaran status`), or accept \
                 the outage with --force",
                obstacles(&health, id)
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Describes why the other members cannot do without the member `id`.
fn obstacles(health: &ClusterHealth, id: u64) -> String {
    let others = health.nodes.iter().filter(|it| it.member.id != id);
    let absent = Vec::from_iter(others.filter_map(|it| {
        it.trouble()
            .or_else(|| it.member.is_offline.then(|| format!("{} is in maintenance", it.name())))
    }));
    if absent.is_empty() {
        return "too few up-to-date replicas would remain".into();
    }
    absent.join(", and ")
}

pub(super) async fn activate(name: &str, context: &ClientContext) -> Result<(), Failure> {
    let members = context.members().await?;
    let id = find(name, &members)?;
    end_maintenance(id, &members, context).await?;
    context.client.send(DrainRequest { member: id, on: false }).await?;
    write(format!("{name} is active\n"))
}

/// Clears the offline flag if it is set. The request is not sent otherwise, because it would also
/// revive a member that has been declared dead.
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

pub(super) async fn drain(name: &str, force: bool, context: &ClientContext) -> Result<(), Failure> {
    let status = cluster_status(context).await?;
    let id = find(name, &status.members)?;
    require_space(&status, shortfall_of_drain(&status, &[id]))?;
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
    // Do this last, so that the member stays in maintenance mode if the drain is rejected.
    end_maintenance(id, &status.members, context).await?;
    if context.members().await?.iter().any(|it| it.id == id && !it.is_standby && !it.is_learner) {
        note!(
            "{name} keeps its vote and its replica of `default` until a standby is available to \
             take over."
        );
    }
    if !force {
        require_safe_stop(id, &format!("{name} is drained, but stopping it"), context).await?;
    }
    write(format!("{name} is drained\n  when you are done, run: {}\n", activate_command(name, id)))
}

/// Starts draining a member and waits indefinitely until it has no shards.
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
            return Err(Failure::error("the drain was cancelled because the member was activated"));
        }
        sleep(POLL_INTERVAL).await;
    }
}
