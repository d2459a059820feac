//! Implements `status`, which summarizes cluster health on one screen.

use super::fan_out::{query, reach};
use super::settle::POLL_INTERVAL;
use super::shards;
use crate::args::ClusterStatusArgs;
use crate::command::context::{ClientContext, SocketSearch};
use crate::command::doctor::page::page;
use crate::failure::{Failure, FailureText};
use crate::os::join_all;
use crate::output::{note, write};
use crate::print;
use client::Client;
use client::own::UpgradeStatusRequest;
use client::wire::{AuthStatusRequest, Member, MemberListRequest};
use diagnosis::address::{address_of, is_loopback};
use diagnosis::cluster_status::{ClusterStatus, Liveness};
use diagnosis::health::{ClusterHealth, HealthState, NodeHealth, Responder};
use diagnosis::summary::sort_members;
use diagnosis::upgrade::Upgrade;
use std::collections::BTreeMap;
use tokio::time::{sleep, timeout};

pub(crate) async fn run(args: &ClusterStatusArgs, context: &ClientContext) -> Result<(), Failure> {
    let health = if args.wait { healthy(context).await } else { collect_facts(context).await? };
    write(print::cluster_health(context.format, &health))?;
    if health.state > HealthState::Degraded { Err(Failure::unhealthy()) } else { Ok(()) }
}

/// Polls until the cluster is healthy and no member is waiting for a vote change, printing the
/// remaining problems as they change. There is no time limit.
async fn healthy(context: &ClientContext) -> ClusterHealth {
    let mut printed = String::new();
    let mut context = context.clone();
    loop {
        // Search for the socket on every attempt, since the node may start after this command.
        let hints = context.find_socket().await.unwrap_or_default();
        let heard = match collect_facts(&context).await {
            Ok(health) if health.state == HealthState::Healthy => {
                let awaiting = health.awaiting_vote();
                if awaiting.is_empty() {
                    return health;
                }
                format!("still joining or leaving: {}", awaiting.join(", "))
            }
            Ok(health) => print::headline(&health),
            Err(failure) => format!("waiting: {}{hints}", failure.text()),
        };
        if heard != printed {
            note!("{}", heard.trim_end());
            printed = heard;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Collects the status of every member, allowing each one the dial timeout to respond.
pub(crate) async fn collect_facts(context: &ClientContext) -> Result<ClusterHealth, Failure> {
    let (members, source) = members(context).await?;
    let (health, clusters) =
        tokio::join!(health_of(members.clone(), context), clusters(context, &members));
    let source_node = health.nodes.iter().find(|it| it.member.id == source);
    if let Some(error) = source_node.and_then(NodeHealth::awaited_admission) {
        let hint = error.hint.unwrap_or_default();
        return Err(Failure::error(format!("{}\n  try: {hint}", error.problem)));
    }
    // Skip these requests if there is no quorum, since they would just time out.
    let (has_users, upgrade) = if health.cluster_status.as_ref().is_some_and(|it| !it.is_stale) {
        let upgrade = context.try_send(&context.client, UpgradeStatusRequest {});
        tokio::join!(has_users(&context.client), upgrade)
    } else {
        (None, None)
    };
    let health = health.with_member_list_from(source).with_clusters(&clusters);
    Ok(ClusterHealth { has_users, upgrade: upgrade.as_ref().map(Upgrade::new), ..health })
}

/// Queries each member for its status and replicas.
pub(super) async fn health_of(mut members: Vec<Member>, context: &ClientContext) -> ClusterHealth {
    sort_members(&mut members);
    let responses = join_all(members.iter().map(|member| reach(context, member))).await;
    // Request the shard reports after the status requests have finished or timed out, so that the
    // members have also had time to notice an unresponsive peer.
    let reports =
        responses.iter().map(async |it| shards::report(context, it.as_ref().ok()?, false).await);
    let cluster_status = ClusterStatus::as_reported(members.clone(), join_all(reports).await);
    let mut nodes = Vec::with_capacity(members.len());
    let mut protocol = None;
    for (member, response) in members.into_iter().zip(responses) {
        let liveness = cluster_status.as_ref().map_or(Liveness::Unknown, |it| it.liveness(&member));
        let mut node = NodeHealth { member, status: None, misrouted_url: None, liveness };
        match response {
            Ok(reached) => {
                protocol = protocol.or(reached.protocol);
                node.status = Some(reached.status);
            }
            Err(url) => node.misrouted_url = url,
        }
        nodes.push(node);
    }
    ClusterHealth::new(nodes, protocol.as_deref().unwrap_or("unknown"), cluster_status)
}

/// Identifies the cluster behind each endpoint and each member's client URL. Loopback client URLs
/// are skipped unless the endpoints are also local, because they reach whatever is running on this
/// machine.
async fn clusters(context: &ClientContext, members: &[Member]) -> Vec<Responder> {
    let is_local = context.endpoints.iter().all(|url| is_loopback(url));
    let advertised = members.iter().flat_map(|member| &member.client_urls);
    let urls =
        context.endpoints.iter().chain(advertised.filter(|url| is_local || !is_loopback(url)));
    let urls: BTreeMap<&str, &String> = urls.map(|url| (address_of(url), url)).collect();
    let responders = urls.into_iter().map(|(address, url)| async move {
        let reached = query(context, url).await?;
        let cluster_id = reached.status.header?.cluster_id;
        Some(Responder { address: address.into(), cluster_id, identity: reached.identity })
    });
    join_all(responders).await.into_iter().flatten().collect()
}

/// Returns the member list without requiring a leader, along with the ID of the member that
/// provided it.
///
/// A node does not know any client URLs before the first election, or after losing its log. Missing
/// URLs are filled in from the other endpoints' member lists, or from the endpoint at which the
/// member responds.
async fn members(context: &ClientContext) -> Result<(Vec<Member>, u64), Failure> {
    let list = match context.client.send(MemberListRequest { linearizable: false }).await {
        Ok(list) => list,
        Err(why @ client::Error::Unreachable { .. }) => return Err(why.into()),
        Err(why) => return Err(with_start_problems(context, why.into()).await),
    };
    let mut members = list.members;
    let source = list.header.map_or(0, |header| header.member_id);
    let is_missing_url = |member: &Member| !member.name.is_empty() && member.client_urls.is_empty();
    if !members.iter().any(is_missing_url) {
        return Ok((members, source));
    }
    let lists = context.endpoints.iter().map(async |endpoint| {
        let client = context.of(endpoint).ok()?;
        context.try_send(&client, MemberListRequest { linearizable: false }).await
    });
    for (endpoint, list) in context.endpoints.iter().zip(join_all(lists).await) {
        let Some(list) = list else { continue };
        for member in members.iter_mut().filter(|member| is_missing_url(member)) {
            if let Some(known) = list.members.iter().find(|known| known.id == member.id) {
                member.client_urls.clone_from(&known.client_urls);
            }
            if is_missing_url(member) && list.header.is_some_and(|it| it.member_id == member.id) {
                member.client_urls.push(endpoint.clone());
            }
        }
    }
    Ok((members, source))
}

/// Appends any startup problems reported by the endpoints to `failure`. This uses the
/// administration socket if possible, because logging in requires a quorum.
async fn with_start_problems(context: &ClientContext, mut failure: Failure) -> Failure {
    let mut context = context.clone();
    context.socket_search = SocketSearch::AtEndpoints;
    _ = context.find_socket().await;
    let query = async |endpoint: &String| {
        let problems = page(&context, endpoint, "POST /problems");
        timeout(context.timeouts.dial, problems).await.ok()?
    };
    let pages = join_all(context.endpoints.iter().map(query)).await;
    for (endpoint, problems) in context.endpoints.iter().zip(pages) {
        for problem in problems.unwrap_or_default().lines() {
            failure.text = FailureText::Plain(format!("{}\n{endpoint}: {problem}", failure.text()));
        }
    }
    failure
}

async fn has_users(client: &Client) -> Option<bool> {
    match client.send(AuthStatusRequest {}).await {
        Ok(status) => Some(status.enabled),
        // The request is denied only if authentication is enabled and the user is not root.
        Err(why) => why.is_denied().then_some(true),
    }
}
