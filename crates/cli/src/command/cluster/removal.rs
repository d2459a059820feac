//! Removes a member permanently. A member that holds shards is drained first, which may take a while.

use super::settle::{POLL_INTERVAL, Progress, settle, shards_left};
use super::shards::{cluster_status, require_room};
use super::status::collect_facts;
use crate::command::context::{CURRENT_KEYSPACES, ClientContext};
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::{Format, Lines};
use client::own::{Keyspace, ListKeyspacesRequest, Shard};
use client::wire::{Member, MemberListRequest, MemberListResponse, MemberRemoveRequest};
use client::{Cause, Error};
use diagnosis::health::StatusError;
use diagnosis::plan::room::shortfall_of_drain;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::sleep;

/// Removes a member, without a time limit. If the user interrupts the command, the member stays in the cluster and
/// continues to drain.
pub(crate) async fn remove(
    id: u64,
    name: &str,
    context: &ClientContext,
) -> Result<MemberListResponse, Failure> {
    let before = match context.client.send(CURRENT_KEYSPACES).await {
        // etcd has no keyspaces.
        Err(error) if error.unimplemented() => BTreeMap::new(),
        listed => holders(listed?.keyspaces),
    };
    let holds_shards = before.values().any(|nodes| nodes.contains(&id));
    if holds_shards {
        let status = cluster_status(context).await?;
        // A dead member is removed without a drain.
        if status.has_reported(id) {
            require_room(&status, shortfall_of_drain(&status, &[id]))?;
        }
    }
    let for_people = context.format == Format::Lines(Lines::Simple);
    if !for_people || !holds_shards {
        return ask_until_gone(id, context).await;
    }
    // Only the removal's own reply counts. The other requests fail once the removed member was the only endpoint.
    let progress = async {
        _ = report_progress(id, name, context).await;
        std::future::pending().await
    };
    let without = tokio::select! {
        biased;
        without = ask_until_gone(id, context) => without,
        never = progress => never,
    };
    let list = ListKeyspacesRequest { serializable: without.is_err(), lock_lifetimes: false };
    let Ok(after) = context.client.send(list).await else { return without };
    if without.is_err() && after.drained.contains(&id) {
        write(format!("{name} stays drained; to undo that: trimaran member activate {name}\n"))?;
    }
    let without = without?;
    let mut lacking = 0;
    for keyspace in after.keyspaces {
        let has_fewer =
            |it: &&Shard| before.get(&it.group).is_some_and(|nodes| it.nodes.len() < nodes.len());
        let fewer: Vec<&Shard> = keyspace.shards.iter().filter(has_fewer).collect();
        let replicas = keyspace.replicas as usize;
        lacking += fewer.iter().filter(|it| it.nodes.len() < replicas).count();
        if fewer.iter().any(|it| it.nodes.len() >= replicas) {
            write(format!("{} has fewer replicas now: {replicas}\n", keyspace.name))?;
        }
    }
    if lacking > 0 {
        let text = format!(
            "{name} was unreachable and was removed without draining; shards that lost a replica: {lacking}\n  \
             try: trimaran status --wait\n"
        );
        write(text)?;
    }
    Ok(without)
}

/// Prints the number of remaining shards once draining has begun. It may never begin: the removal may be rejected, or
/// be immediate because the member is dead.
async fn report_progress(id: u64, name: &str, context: &ClientContext) -> Result<(), Failure> {
    while !context.client.send(CURRENT_KEYSPACES).await?.drained.contains(&id) {
        sleep(POLL_INTERVAL).await;
    }
    let hint = format!("to cancel: trimaran member activate {name}");
    write(format!("draining the shards of {name} first; {hint}\n"))?;
    let left = |cluster_status: &_| {
        Ok(Progress { line: shards_left(name, id, cluster_status), done: false })
    };
    settle(context, left).await
}

/// The planned members of each shard, by group.
fn holders(keyspaces: Vec<Keyspace>) -> BTreeMap<u64, Vec<u64>> {
    let shards = keyspaces.into_iter().flat_map(|keyspace| keyspace.shards);
    shards.map(|Shard { group, nodes, .. }| (group, nodes)).collect()
}

async fn ask_until_gone(id: u64, context: &ClientContext) -> Result<MemberListResponse, Failure> {
    let remove = async || {
        let response = context.client.send(MemberRemoveRequest { id }).await?;
        Ok(MemberListResponse { header: response.header, members: response.members })
    };
    repeat_until_done(context, remove, |members| members.iter().all(|it| it.id != id)).await
}

/// Repeats a change of the members while it is under way, without a time limit. `is_done` recognises its result in a
/// list of members: if it ends between two calls, the second one is refused.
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
        let goes_on =
            why.has_cause(Cause::ChangeUnderWay) || matches!(why, Error::UnknownOutcome { .. });
        blocker.print(&why);
        if has_begun && goes_on {
            report_obstacles(context, &mut reported).await;
        }
        has_begun |= goes_on;
        if has_begun && !why.has_cause(Cause::ChangeUnderWay) {
            let now = context.client.send(MemberListRequest { linearizable: true }).await?;
            if is_done(&now.members) {
                return Ok(now);
            }
        }
        if !goes_on {
            return Err(explain_rejection(why, context).await);
        }
    }
}

/// Tells the user which member blocks a change, once for each answer that differs from the last.
#[derive(Default)]
pub(crate) struct BlockerNote {
    printed: String,
}

impl BlockerNote {
    /// Prints this error of an attempt if it names a blocker. Only those errors include a fix.
    pub(crate) fn print(&mut self, why: &Error) {
        let text = why.to_string();
        let StatusError { problem, remedy: Some(remedy), .. } = StatusError::read(&text) else {
            return;
        };
        if why.has_cause(Cause::ChangeUnderWay) && text != self.printed {
            note!("still waiting: {problem}\n  try: {remedy}");
            self.printed = text;
        }
    }
}

/// Parts of the errors which mean that too few members are running. These texts are released, and never change.
const NEEDS_MORE_MEMBERS: [&str; 3] =
    ["unhealthy cluster", "not enough started members", "no majority without it"];

/// Names the members that are down if a membership change was rejected, and returns the rejection.
///
/// The cluster rejects a change that needs such a member with one of etcd's errors. Clients compare their texts, so
/// those cannot name the member. Scripts read the error from the last line, so the notes come first.
pub(crate) async fn explain_rejection(why: Error, context: &ClientContext) -> Failure {
    let text = why.to_string();
    if why.has_cause(Cause::Rejected)
        && NEEDS_MORE_MEMBERS.iter().any(|it| text.contains(it))
        && let Ok(health) = collect_facts(context).await
    {
        for node in health.nodes.iter().filter(|it| !it.may_run()) {
            let Some(trouble) = node.trouble() else { continue };
            let id = node.member.id;
            note!("{trouble}\n  try: start it, or remove it: trimaran member remove {id:016x}");
        }
    }
    why.into()
}

/// Prints the errors of the members that are not `reported` yet. Votes move one at a time, so any member can hold a change up.
async fn report_obstacles(context: &ClientContext, reported: &mut BTreeSet<u64>) {
    let Ok(health) = collect_facts(context).await else { return };
    for node in &health.nodes {
        let errors: Vec<_> = node.status.iter().flat_map(|it| &it.errors).cloned().collect();
        if !errors.is_empty() && reported.insert(node.member.id) {
            note!("still waiting; {}: {}\n  try: trimaran doctor", node.name(), errors.join("; "));
        }
    }
}
