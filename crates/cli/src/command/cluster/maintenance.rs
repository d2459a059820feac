//! Implements `alarm`, `move-leader` and `defrag`.

use super::endpoint::{endpoints, query_endpoints};
use super::member::find;
use crate::args::{AlarmCommand, DefragArgs, MoveLeaderArgs};
use crate::command::context::ClientContext;
use crate::command::number;
use crate::failure::Failure;
use crate::output::{Out, note, write};
use client::wire::{AlarmResponse, StatusResponse};

pub(crate) async fn alarm(
    command: &AlarmCommand,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let printer = context.printer()?;
    let mut response = context.client.alarms().await?;
    if matches!(command, AlarmCommand::Disarm) {
        response = disarm(response, context).await?;
    }
    write(out, printer.alarms(&response))
}

/// Disarms every raised alarm and returns those alarms.
async fn disarm(raised: AlarmResponse, context: &ClientContext) -> Result<AlarmResponse, Failure> {
    let mut disarmed = AlarmResponse { header: raised.header, alarms: Vec::new() };
    for alarm in raised.alarms {
        let response = context.client.disarm(alarm).await?;
        disarmed.header = response.header;
        disarmed.alarms.extend(response.alarms);
    }
    Ok(disarmed)
}

/// Only the leader accepts the request, so it must be among the endpoints.
pub(crate) async fn move_leader(
    args: &MoveLeaderArgs,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let [target] = args.words.as_slice() else {
        return Err(Failure::arguments("move-leader command needs 1 argument"));
    };
    let known = context.client.known_members().await?.members;
    // An argument that is neither a name nor an id gets etcdctl's error.
    let target = match find(target, &known) {
        Ok(id) => id,
        Err(_) => number::member(target).map_err(Failure::arguments)?,
    };
    let statuses =
        query_endpoints(context, &context.endpoints, |client| async move { client.status().await });
    let leader = statuses.await?.into_iter().find_map(|(endpoint, response)| {
        let response = response.ok()?;
        (member_of(&response) == response.leader).then_some((endpoint, response.leader))
    });
    let Some((endpoint, leader)) = leader else {
        let given = context.endpoints.join(" ");
        return Err(Failure::arguments(format!("no leader endpoint given at [{given}]")));
    };
    context.of(&endpoint)?.move_leader(target).await?;
    write(out, format!("Leadership transferred from {leader:x} to {target:x}\n"))
}

fn member_of(status: &StatusResponse) -> u64 {
    status.header.as_ref().map_or(0, |header| header.member_id)
}

/// Defragments one member at a time, because each may be slow meanwhile.
pub(crate) async fn defrag(
    args: &DefragArgs,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let mut failed = false;
    for endpoint in endpoints(context, args.cluster).await? {
        match context.of(&endpoint)?.defragment().await {
            Ok(_) => {
                let text = format!("Finished defragmenting etcd member[{endpoint}]\n");
                write(out, text)?;
            }
            Err(error) => {
                note!("Failed to defragment etcd member[{endpoint}] ({error})");
                failed = true;
            }
        }
    }
    if failed { Err(Failure::reported()) } else { Ok(()) }
}
