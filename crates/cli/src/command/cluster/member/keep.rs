//! Implements `member remove --keep`, which removes all members except the given ones.

use crate::command::cluster::removal::remove;
use crate::command::cluster::settle::POLL_INTERVAL;
use crate::command::cluster::status::health_of;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print;
use client::wire::MemberListRequest;
use diagnosis::plan::shrink::{ShrinkStep, is_kept, next_step};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How long the remaining members may take to become ready before each removal. They briefly have
/// no leader if the previous step removed it.
const READY_TIMEOUT: Duration = Duration::from_secs(5);

/// Removes the other members one at a time. Succeeds only once an up-to-date member list shows none
/// of them.
pub(super) async fn remove_others(keep: &[String], context: &ClientContext) -> Result<(), Failure> {
    let mut deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let listed = context.client.send(MemberListRequest { linearizable: true }).await?;
        let responder = listed.header.as_ref().map(|it| it.member_id);
        let mut health = health_of(listed.members, context).await;
        // Remove the responding member last, since it may be the only endpoint.
        health.nodes.sort_by_key(|it| Some(it.member.id) != responder);
        match next_step(&health.nodes, keep) {
            ShrinkStep::Done => {
                note!("no members are left to remove");
                return Ok(());
            }
            ShrinkStep::Remove(node) => {
                let id = node.member.id;
                note!("removing {}", node.name());
                let after = remove(id, &node.argument(), context).await?;
                write(print::changed(context.printer()?, id, "removed from", &after))?;
                // Do not ask for the list again, since this may have been the last endpoint.
                if after.members.iter().all(|it| is_kept(it, keep)) {
                    return Ok(());
                }
                deadline = Instant::now() + READY_TIMEOUT;
            }
            ShrinkStep::Blocked(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            ShrinkStep::Blocked(reasons) => {
                return Err(Failure::error(format!(
                    "cannot shrink the cluster safely: {}\n  \
                     try: make sure that every member in --keep is up, and run the command again",
                    reasons.join("; ")
                )));
            }
        }
    }
}
