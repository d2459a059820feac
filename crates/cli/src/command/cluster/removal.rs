//! Removes a member permanently. A member that holds shards is drained first, which may take a while.

use super::settle::{POLL_INTERVAL, Progress, settle, shards_left};
use crate::command::context::ClientContext;
use crate::command::write;
use crate::failure::Failure;
use crate::print::{Format, Lines};
use client::Error;
use client::own::{Keyspace, Shard};
use client::wire::{Member, ResponseHeader};
use std::collections::BTreeMap;
use std::io::Write;
use tokio::time::sleep;

/// The cluster without the member.
pub(crate) struct Removed {
    pub(crate) header: Option<ResponseHeader>,
    pub(crate) members: Vec<Member>,
}

/// Removes a member, without a time limit. If the user interrupts the command, the member stays in the cluster and
/// continues to drain.
pub(crate) async fn remove(
    (id, name): (u64, &str),
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<Removed, Failure> {
    let before = holders(caller.client.keyspaces().await?.keyspaces);
    let for_people = caller.format == Format::Lines(Lines::Simple);
    if !for_people || !before.values().any(|nodes| nodes.contains(&id)) {
        return ask_until_gone(id, caller).await;
    }
    let without = tokio::select! {
        biased;
        without = ask_until_gone(id, caller) => without?,
        Err(why) = report_progress(id, name, caller, out) => return Err(why),
    };
    let after = holders(caller.client.keyspaces().await?.keyspaces);
    let fewer = |(group, nodes): &(&u64, &Vec<u64>)| {
        after.get(*group).is_some_and(|now| now.len() < nodes.len())
    };
    match before.iter().filter(fewer).count() {
        0 => {}
        count => {
            let text = format!(
                "{name} did not answer and was removed at once; shards with a copy less than before: \
                 {count}\n  try: trimaran status --wait\n"
            );
            write(out, text.as_bytes())?;
        }
    }
    Ok(without)
}

/// Prints the number of remaining shards once draining has begun. It may never begin: the removal may be rejected, or
/// be immediate because the member is dead.
async fn report_progress(
    id: u64,
    name: &str,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    while !caller.client.keyspaces().await?.drained.contains(&id) {
        sleep(POLL_INTERVAL).await;
    }
    let hint = format!("to call it off: trimaran node undrain {name}");
    write(out, format!("{name} gives up its shards first; {hint}\n").as_bytes())?;
    let left = |cluster_status: &_| {
        Ok(Progress { line: shards_left(name, id, cluster_status), done: false })
    };
    settle(caller, out, left).await
}

/// The planned members of each shard, by group.
fn holders(keyspaces: Vec<Keyspace>) -> BTreeMap<u64, Vec<u64>> {
    let shards = keyspaces.into_iter().flat_map(|keyspace| keyspace.shards);
    shards.map(|Shard { group, nodes, .. }| (group, nodes)).collect()
}

async fn ask_until_gone(id: u64, caller: &ClientContext) -> Result<Removed, Failure> {
    loop {
        match caller.client.remove_member(id).await {
            Ok(answer) => return Ok(Removed { header: answer.header, members: answer.members }),
            Err(why) if why.holds_shards() => {}
            // The removal may have succeeded: check the member list.
            Err(Error::UnknownOutcome { .. }) => {
                let now = caller.client.members().await?;
                if now.members.iter().all(|member| member.id != id) {
                    return Ok(Removed { header: now.header, members: now.members });
                }
            }
            Err(why) => return Err(why.into()),
        }
    }
}
