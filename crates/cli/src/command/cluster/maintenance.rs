//! Implements `alarm`, `move-leader` and `defrag`.

use super::endpoint::{endpoints, query_endpoints};
use super::member::find;
use crate::args::{AlarmVerb, DefragArgs, MoveLeaderArgs};
use crate::command::context::ClientContext;
use crate::command::{number, write};
use crate::failure::Failure;
use crate::output::note;
use client::wire::{AlarmResponse, StatusResponse};
use std::io::Write;

pub(crate) async fn alarm(
    verb: &AlarmVerb,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let printer = caller.printer()?;
    let mut answer = caller.client.alarms().await?;
    if matches!(verb, AlarmVerb::Disarm) {
        answer = disarm(answer, caller).await?;
    }
    write(out, &printer.alarms(&answer))
}

/// Disarms every raised alarm and returns those alarms.
async fn disarm(raised: AlarmResponse, caller: &ClientContext) -> Result<AlarmResponse, Failure> {
    let mut disarmed = AlarmResponse { header: raised.header, alarms: Vec::new() };
    for alarm in raised.alarms {
        let answer = caller.client.disarm(alarm).await?;
        disarmed.header = answer.header;
        disarmed.alarms.extend(answer.alarms);
    }
    Ok(disarmed)
}

/// Only the leader can be asked, so it is looked for among the endpoints.
pub(crate) async fn move_leader(
    args: &MoveLeaderArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let [target] = args.words.as_slice() else {
        return Err(Failure::arguments("move-leader command needs 1 argument"));
    };
    let known = caller.client.known_members().await?.members;
    // What is neither a name nor an id is refused in etcdctl's words.
    let target = match find(target, &known) {
        Ok(id) => id,
        Err(_) => number::member(target).map_err(Failure::arguments)?,
    };
    let statuses =
        query_endpoints(caller, &caller.endpoints, |client| async move { client.status().await });
    let leader = statuses.await?.into_iter().find_map(|(endpoint, answer)| {
        let answer = answer.ok()?;
        (member_of(&answer) == answer.leader).then_some((endpoint, answer.leader))
    });
    let Some((endpoint, leader)) = leader else {
        let given = caller.endpoints.join(" ");
        return Err(Failure::arguments(format!("no leader endpoint given at [{given}]")));
    };
    caller.of(&endpoint)?.move_leader(target).await?;
    write(out, format!("Leadership transferred from {leader:x} to {target:x}\n").as_bytes())
}

fn member_of(status: &StatusResponse) -> u64 {
    status.header.as_ref().map_or(0, |header| header.member_id)
}

/// One member after the other: a member may be slow while it tidies up.
pub(crate) async fn defrag(
    args: &DefragArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let mut failed = false;
    for endpoint in endpoints(caller, args.cluster).await? {
        match caller.of(&endpoint)?.defragment().await {
            Ok(_) => {
                let text = format!("Finished defragmenting etcd member[{endpoint}]\n");
                write(out, text.as_bytes())?;
            }
            Err(error) => {
                note!("Failed to defragment etcd member[{endpoint}] ({error})");
                failed = true;
            }
        }
    }
    if failed { Err(Failure::reported()) } else { Ok(()) }
}
