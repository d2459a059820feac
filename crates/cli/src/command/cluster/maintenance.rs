//! Implements `alarm`, `move-leader` and `defrag`.

use super::endpoint::{endpoints, query_endpoints};
use super::member::find;
use super::shards::cluster_status;
use crate::args::{AlarmCommand, DefragArgs, MemberArgs};
use crate::command::context::{ClientContext, KNOWN_KEYSPACES};
use crate::command::number;
use crate::failure::Failure;
use crate::os::admin_socket::url_of_member;
use crate::output::{note, write};
use crate::print;
use client::Client;
use client::wire::alarm_request::AlarmAction;
use client::wire::{
    AlarmMember, AlarmRequest, AlarmResponse, DefragmentRequest, MemberListRequest,
    MoveLeaderRequest, StatusRequest,
};
use std::time::Instant;

pub(crate) async fn alarm(command: &AlarmCommand, context: &ClientContext) -> Result<(), Failure> {
    let printer = context.printer()?;
    let mut response = context.client.send(AlarmRequest::default()).await?;
    if matches!(command, AlarmCommand::Disarm) {
        let raised = response.alarms.len();
        response = disarm(response, context).await?;
        if response.alarms.len() < raised {
            note!(
                "some alarms could not be disarmed, and will clear automatically once space is \
                 freed; try: trimaran doctor"
            );
        }
    }
    write(print::alarms(printer, &response))?;
    if context.keyspace.is_none() {
        name_other_alarms(context).await;
    }
    Ok(())
}

/// Lists other keyspaces that are rejecting writes. The list goes to stderr, because scripts expect
/// stdout to match etcdctl's.
async fn name_other_alarms(context: &ClientContext) {
    // This request fails against etcd, which has no keyspaces.
    let Ok(listed) = context.client.send(KNOWN_KEYSPACES).await else {
        return;
    };
    if listed.keyspaces.is_empty() {
        return;
    }
    let Ok(status) = cluster_status(context).await else {
        return note!("failed to check the other keyspaces for alarms");
    };
    let others = status.keyspaces.iter().filter(|it| it.name != listed.current);
    for keyspace in others.filter(|it| status.shards_of(it).any(|held| held.read_only)) {
        let name = &keyspace.name;
        note!("keyspace {name} has an alarm; try: trimaran --keyspace {name} ctl alarm list");
    }
}

/// Disarms all active alarms and returns them. As in etcdctl, the response has no header.
async fn disarm(raised: AlarmResponse, context: &ClientContext) -> Result<AlarmResponse, Failure> {
    let mut disarmed = AlarmResponse::default();
    for AlarmMember { member_id, alarm } in raised.alarms {
        let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
        let response = context.client.send(request).await?;
        disarmed.alarms.extend(response.alarms);
    }
    Ok(disarmed)
}

/// Implements `move-leader`. Only the leader accepts the request, so it must be one of the
/// endpoints or be reachable through an administration socket.
pub(crate) async fn move_leader(args: &MemberArgs, context: &ClientContext) -> Result<(), Failure> {
    let [target] = args.words.as_slice() else {
        return Err(Failure::arguments("move-leader command needs 1 argument"));
    };
    let known = context.client.send(MemberListRequest { linearizable: false }).await?.members;
    // If the argument is neither a name nor an ID, return the same error as etcdctl.
    let target = match find(target, &known) {
        Ok(id) => id,
        Err(_) => number::member(target).map_err(Failure::arguments)?,
    };
    let mut candidates = context.endpoints.clone();
    if context.has_socket() {
        let leader = context.client.send(StatusRequest {}).await?.response.leader;
        let leader = known.iter().find(|it| it.id == leader);
        candidates.extend(leader.map(|it| url_of_member(it.id, &it.client_urls)));
    }
    let query = async |client: Client| client.send(StatusRequest {}).await;
    let statuses = query_endpoints(context, &candidates, query);
    let leader = statuses.await?.into_iter().find_map(|(endpoint, response)| {
        let response = response.ok()?.response;
        (response.header?.member_id == response.leader).then_some((endpoint, response.leader))
    });
    let Some((endpoint, leader)) = leader else {
        let given = context.endpoints.join(" ");
        return Err(Failure::arguments(format!("no leader endpoint given at [{given}]")));
    };
    let response = context.of(&endpoint)?.send(MoveLeaderRequest { target_id: target }).await?;
    let sentence = format!("Leadership transferred from {leader:x} to {target:x}");
    write(print::etcdctl::users::done(context.printer()?, response.header, &sentence))
}

/// Defragments members one at a time, because a member may be slow while it is defragmenting.
pub(crate) async fn defrag(args: &DefragArgs, context: &ClientContext) -> Result<(), Failure> {
    let mut failed = false;
    for endpoint in endpoints(context, args.cluster).await? {
        let began = Instant::now();
        let outcome = context.of(&endpoint)?.send(DefragmentRequest {}).await;
        let took = print::etcdctl::go::duration(began.elapsed());
        match outcome {
            Ok(_) => {
                let text = format!("Finished defragmenting etcd member[{endpoint}]. took {took}\n");
                write(text)?;
            }
            Err(error) => {
                note!("Failed to defragment etcd member[{endpoint}]. took {took}. ({error})");
                failed = true;
            }
        }
    }
    if failed { Err(Failure::reported()) } else { Ok(()) }
}
