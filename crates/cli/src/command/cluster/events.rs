//! Implements `events`, which prints recent events from all members.

use super::fan_out::{Reached, query_members};
use crate::args::EventsArgs;
use crate::command::context::{ClientContext, KNOWN_KEYSPACES};
use crate::failure::Failure;
use crate::output::write;
use crate::print::{self, MemberEvent};
use client::own::RecentEventsRequest;
use client::wire::MemberListRequest;
use diagnosis::summary::{with_names, with_shard_names};
use std::time::Duration;
use tokio::time::sleep;

/// Polling interval for `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(args: &EventsArgs, context: &ClientContext) -> Result<(), Failure> {
    let mut printed: Vec<MemberEvent> = Vec::new();
    loop {
        let all = events(context).await?;
        let news = all.iter().filter(|event| !printed.contains(event));
        let wanted =
            |event: &&MemberEvent| args.code.as_ref().is_none_or(|code| *code == event.code);
        let mut news: Vec<MemberEvent> = news.filter(wanted).cloned().collect();
        if printed.is_empty() && args.limit > 0 {
            let more = news.len().saturating_sub(args.limit);
            news.drain(..more);
        }
        write(print::events(context.format, &news))?;
        if !args.follow {
            return Ok(());
        }
        printed = all;
        sleep(POLL_INTERVAL).await;
    }
}

/// Fetches the events from all reachable members, sorted by timestamp. Does not require a quorum.
async fn events(context: &ClientContext) -> Result<Vec<MemberEvent>, Failure> {
    let members = context.client.send(MemberListRequest { linearizable: false }).await?.members;
    let query =
        async |it: Reached| it.client.send(RecentEventsRequest {}).await.ok().map(|it| it.events);
    let responses = query_members(context, &members, query).await;
    let keyspaces = context.try_send(&context.client, KNOWN_KEYSPACES).await.map(|it| it.keyspaces);
    let mut all = Vec::new();
    for (member, events) in members.iter().zip(responses) {
        let events = events.unwrap_or_default();
        all.extend(events.into_iter().map(|event| MemberEvent {
            at_ms: event.at_ms,
            node: member.name.clone(),
            code: event.code,
            text: with_names(
                &with_shard_names(&event.text, keyspaces.as_deref().unwrap_or_default()),
                &members,
            ),
        }));
    }
    all.sort_by_key(|event| event.at_ms);
    Ok(all)
}
