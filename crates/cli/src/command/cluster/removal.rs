//! Removes a member permanently. If the member holds shards, it is drained first, which can take a
//! while.

use super::settle::{POLL_INTERVAL, Progress, settle, shards_left};
use super::shards::{cluster_status, require_space};
use super::status::collect_facts;
use crate::command::context::{CURRENT_KEYSPACES, ClientContext};
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::{Format, Lines};
use client::own::{Keyspace, ListKeyspacesRequest, Shard};
use client::wire::{Member, MemberListRequest, MemberListResponse, MemberRemoveRequest};
use client::{Cause, Error};
use diagnosis::health::StatusError;
use diagnosis::plan::capacity::shortfall_of_drain;
use diagnosis::text::{escape, quote};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::sleep;

/// Removes a member and waits indefinitely for the removal to finish. If the user interrupts the
/// command, the member stays in the cluster and continues to drain.
pub(crate) async fn remove(
    id: u64,
    name: &str,
    context: &ClientContext,
) -> Result<MemberListResponse, Failure> {
    let before = match context.client.send(CURRENT_KEYSPACES).await {
        // etcd does not implement keyspaces.
        Err(error) if error.unimplemented() => BTreeMap::new(),
        listed => holders(listed?.keyspaces),
    };
    let holds_shards = before.values().any(|nodes| nodes.contains(&id));
    if holds_shards {
        let status = cluster_status(context).await?;
        // A dead member is removed without draining, so there is no need to check for free space.
        if status.has_reported(id) {
            require_space(&status, shortfall_of_drain(&status, &[id]))?;
        }
    }
    let is_text_output = context.format == Format::Lines(Lines::Simple);
    if !is_text_output || !holds_shards {
        return poll_until_gone(id, context).await;
    }
    // Ignore errors from the progress reporter. Its requests start to fail if the removed member
    // was the only endpoint.
    let progress = async {
        _ = report_progress(id, name, context).await;
        std::future::pending().await
    };
    let without = tokio::select! {
        biased;
        without = poll_until_gone(id, context) => without,
        never = progress => never,
    };
    let list = ListKeyspacesRequest { serializable: without.is_err(), lock_lifetimes: false };
    let Ok(after) = context.client.send(list).await else { return without };
    if without.is_err() && after.drained.contains(&id) {
        write(format!(
            "{name} is still drained; to return it to service, run: {}\n",
            activate_command(name, id)
        ))?;
    }
    let without = without?;
    let mut missing = 0;
    for keyspace in after.keyspaces {
        let has_fewer =
            |it: &&Shard| before.get(&it.group).is_some_and(|nodes| it.nodes.len() < nodes.len());
        let fewer: Vec<&Shard> = keyspace.shards.iter().filter(has_fewer).collect();
        let replicas = keyspace.replicas as usize;
        missing += fewer.iter().filter(|it| it.nodes.len() < replicas).count();
        if fewer.iter().any(|it| it.nodes.len() >= replicas) {
            write(format!("the replica count of {} was reduced to {replicas}\n", keyspace.name))?;
        }
    }
    if missing > 0 {
        let text = format!(
            "{name} was unreachable and was removed without draining; shards that lost a replica: {missing}\n  \
             try: trimaran status --wait\n"
        );
        write(text)?;
    }
    Ok(without)
}

/// Prints the number of remaining shards once draining starts. Draining may never start, if the
/// removal is rejected or if the member is dead and is removed immediately.
async fn report_progress(id: u64, name: &str, context: &ClientContext) -> Result<(), Failure> {
    while !context.client.send(CURRENT_KEYSPACES).await?.drained.contains(&id) {
        sleep(POLL_INTERVAL).await;
    }
    let hint = format!("to cancel, run: {}", activate_command(name, id));
    write(format!("draining {name} before removing it; {hint}\n"))?;
    let left = |cluster_status: &_| {
        Ok(Progress { line: shards_left(name, id, cluster_status), done: false })
    };
    settle(context, left).await
}

/// Returns the members assigned to each shard, keyed by group ID.
fn holders(keyspaces: Vec<Keyspace>) -> BTreeMap<u64, Vec<u64>> {
    let shards = keyspaces.into_iter().flat_map(|keyspace| keyspace.shards);
    shards.map(|Shard { group, nodes, .. }| (group, nodes)).collect()
}

async fn poll_until_gone(id: u64, context: &ClientContext) -> Result<MemberListResponse, Failure> {
    let remove = async || {
        let response = context.client.send(MemberRemoveRequest { id }).await?;
        Ok(MemberListResponse { header: response.header, members: response.members })
    };
    repeat_until_done(context, remove, |members| members.iter().all(|it| it.id != id)).await
}

/// Retries a membership change for as long as it is in progress, with no time limit.
///
/// If the change completes between two attempts, the second attempt is rejected. `is_done` detects
/// this case by checking the member list for the expected result.
pub(crate) async fn repeat_until_done(
    context: &ClientContext,
    change: impl AsyncFn() -> Result<MemberListResponse, Error>,
    is_done: impl Fn(&[Member]) -> bool,
) -> Result<MemberListResponse, Failure> {
    let mut has_begun = false;
    let mut reported = BTreeSet::new();
    let mut blocker = BlockerNote::default();
    loop {
        let why = match change().await {
            Ok(changed) => return Ok(changed),
            Err(why) => why,
        };
        let is_in_progress =
            why.has_cause(Cause::ChangeUnderWay) || matches!(why, Error::UnknownOutcome { .. });
        blocker.print(&why);
        if has_begun && is_in_progress {
            report_obstacles(context, &mut reported).await;
        }
        has_begun |= is_in_progress;
        if has_begun && !why.has_cause(Cause::ChangeUnderWay) {
            let now = context.client.send(MemberListRequest { linearizable: true }).await?;
            if is_done(&now.members) {
                return Ok(now);
            }
        }
        if !is_in_progress {
            return Err(explain_rejection(why, context).await);
        }
    }
}

/// Reports which member is blocking a membership change, without repeating the same message.
#[derive(Default)]
pub(crate) struct BlockerNote {
    printed: String,
}

impl BlockerNote {
    /// Prints the error from an attempt if it identifies a blocking member. Those are the only
    /// errors that include a hint.
    pub(crate) fn print(&mut self, why: &Error) {
        let text = why.to_string();
        let StatusError { problem, hint: Some(hint), .. } = StatusError::read(&text) else {
            return;
        };
        if why.has_cause(Cause::ChangeUnderWay) && text != self.printed {
            note!("still waiting: {problem}\n  try: {hint}");
            self.printed = text;
        }
    }
}

/// Substrings of the errors returned when too few members are running. Released clients match on
/// these messages, so they never change.
const NEEDS_MORE_MEMBERS: [&str; 3] =
    ["unhealthy cluster", "not enough started members", NO_MAJORITY];
const NO_MAJORITY: &str = "no majority without it";

/// Converts a rejected membership change into a failure, first listing any members that are down.
///
/// The cluster rejects such changes with etcd's error messages, which cannot name the member
/// because clients match on the exact text. The list is printed first because scripts read the
/// error from the last line.
pub(crate) async fn explain_rejection(why: Error, context: &ClientContext) -> Failure {
    let text = why.to_string();
    if why.has_cause(Cause::Rejected)
        && NEEDS_MORE_MEMBERS.iter().any(|it| text.contains(it))
        && let Ok(health) = collect_facts(context).await
    {
        for node in health.nodes.iter().filter(|it| !it.may_run()) {
            let Some(trouble) = node.trouble() else { continue };
            if text.contains(NO_MAJORITY) {
                // This is the error for removing a member that is down, so do not suggest that again.
                note!(
                    "{trouble}\n  try: start the member, or find the shard with: trimaran doctor"
                );
                continue;
            }
            let id = node.member.id;
            note!(
                "{trouble}\n  \
                 try: start the member, or remove it with: trimaran member remove {id:016x}"
            );
        }
    }
    why.into()
}

/// Prints the errors of each member that is not yet in `reported`. Voters are changed one at a
/// time, so any member can block a membership change.
async fn report_obstacles(context: &ClientContext, reported: &mut BTreeSet<u64>) {
    let Ok(health) = collect_facts(context).await else { return };
    for node in &health.nodes {
        let errors: Vec<_> = node.status.iter().flat_map(|it| &it.errors).cloned().collect();
        if !errors.is_empty() && reported.insert(node.member.id) {
            note!("still waiting; {}: {}\n  try: trimaran doctor", node.name(), errors.join("; "));
        }
    }
}

/// Returns the command that returns a member to service. It uses the ID if the name cannot be
/// printed as it is, or would be parsed as a flag.
pub(super) fn activate_command(name: &str, id: u64) -> String {
    let is_usable = escape(name) == name && !name.starts_with('-');
    let argument = if is_usable { quote(name) } else { format!("{id:x}") };
    format!("trimaran member activate {argument}")
}
