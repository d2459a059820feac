//! `status`: summarizes the health of the cluster on one screen.

use super::settle::POLL_INTERVAL;
use super::shards;
use crate::args::ClusterStatusArgs;
use crate::command::context::ClientContext;
use crate::command::fan_out::{Reached, join_all, reach};
use crate::command::write;
use crate::failure::Failure;
use crate::output::note;
use crate::print;
use client::Client;
use client::wire::{AuthStatusRequest, Member};
use diagnosis::address::{address_of, is_loopback};
use diagnosis::health::{ClusterHealth, HealthState, NodeHealth, may_have_majority};
use std::collections::BTreeMap;
use std::io::Write;
use tokio::time::{sleep, timeout};

pub(crate) async fn run(
    args: &ClusterStatusArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let cluster_health =
        if args.wait { healthy(caller).await } else { collect_facts(caller).await? };
    write(out, &print::cluster_health(caller.format, &cluster_health))?;
    if cluster_health.state > HealthState::Degraded { Err(Failure::unhealthy()) } else { Ok(()) }
}

/// Polls until the cluster is healthy, without a time limit, and prints the remaining problems.
async fn healthy(caller: &ClientContext) -> ClusterHealth {
    let mut printed = String::new();
    loop {
        let heard = match collect_facts(caller).await {
            Ok(cluster_health) if cluster_health.state == HealthState::Healthy => {
                return cluster_health;
            }
            Ok(cluster_health) => print::headline(&cluster_health),
            Err(failure) => failure.words(),
        };
        if heard != printed {
            note!("{}", heard.trim_end());
            printed = heard;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Requests the status of every member, each within the dial timeout.
pub(crate) async fn collect_facts(caller: &ClientContext) -> Result<ClusterHealth, Failure> {
    let mut members = members(caller).await?;
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let time_limit = caller.timeouts.dial;
    let answers = join_all(members.iter().map(|member| reach(caller, member)));
    let (answers, clusters) = tokio::join!(answers, clusters(caller, &members));
    let (mut nodes, mut protocol) = (Vec::with_capacity(members.len()), None);
    for (member, answer) in members.into_iter().zip(answers) {
        let (status, misrouted_url) = match answer {
            Some(Ok(Reached { status, protocol: reported, .. })) => {
                protocol = protocol.or(reported);
                (Some(status), None)
            }
            silent => (None, silent.and_then(Result::err).flatten()),
        };
        nodes.push(NodeHealth { member, status, misrouted_url });
    }
    // Listing keyspaces needs a majority; without one the request would only time out.
    let cluster_status = if may_have_majority(&nodes) {
        let there = nodes.iter().filter(|node| node.status.is_some());
        let there = there.map(|node| node.member.clone()).collect();
        // Each member has its time to be reached, to list the keyspaces, and to fall back to its own copy.
        timeout(time_limit * 4, shards::of(caller, there)).await.ok().and_then(Result::ok)
    } else {
        None
    };
    let has_users = if cluster_status.is_some() { has_users(&caller.client).await } else { None };
    let protocol = protocol.as_deref().unwrap_or("unknown");
    let cluster_health =
        ClusterHealth::new(nodes, protocol, cluster_status).with_clusters(clusters);
    Ok(ClusterHealth { has_users, ..cluster_health })
}

/// The addresses that answer for each cluster id, of the endpoints and the members' client URLs. A member's loopback
/// URL counts only if the endpoints are local too: it leads to whatever runs on this machine.
async fn clusters(caller: &ClientContext, members: &[Member]) -> BTreeMap<u64, Vec<String>> {
    let is_local = caller.endpoints.iter().all(|url| is_loopback(url));
    let advertised = members.iter().flat_map(|member| &member.client_urls);
    let urls =
        caller.endpoints.iter().chain(advertised.filter(|url| is_local || !is_loopback(url)));
    let urls: BTreeMap<&str, &String> = urls.map(|url| (address_of(url), url)).collect();
    let ids = urls.values().map(|url| {
        let (client, time_limit) = (caller.of(url).ok(), caller.timeouts.dial);
        async move { timeout(time_limit, client?.status_and_protocol()).await.ok()?.ok()?.0.header }
    });
    let mut clusters: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (address, header) in urls.keys().zip(join_all(ids).await) {
        if let Some(header) = header.flatten() {
            clusters.entry(header.cluster_id).or_default().push((*address).to_owned());
        }
    }
    clusters
}

/// The members, as far as they are known without a leader.
///
/// A node knows no client URLs before the first election, or after it has lost its log. Missing ones are taken from the
/// other endpoints: from their lists, and from which member answers at each.
async fn members(caller: &ClientContext) -> Result<Vec<Member>, Failure> {
    let mut members = caller.client.known_members().await?.members;
    let lacks_url = |member: &Member| !member.name.is_empty() && member.client_urls.is_empty();
    if !members.iter().any(lacks_url) {
        return Ok(members);
    }
    let lists = caller.endpoints.iter().map(|endpoint| {
        let (client, time_limit) = (caller.of(endpoint).ok(), caller.timeouts.dial);
        async move { timeout(time_limit, client?.known_members()).await.ok()?.ok() }
    });
    for (endpoint, list) in caller.endpoints.iter().zip(join_all(lists).await) {
        let Some(list) = list.flatten() else { continue };
        for member in members.iter_mut().filter(|member| lacks_url(member)) {
            if let Some(known) = list.members.iter().find(|known| known.id == member.id) {
                member.client_urls.clone_from(&known.client_urls);
            }
            if lacks_url(member) && list.header.is_some_and(|it| it.member_id == member.id) {
                member.client_urls.push(endpoint.clone());
            }
        }
    }
    Ok(members)
}

async fn has_users(client: &Client) -> Option<bool> {
    match client.auth_status(AuthStatusRequest {}).await {
        Ok(status) => Some(status.enabled),
        // The request is denied only if authentication is enabled and the user is not root.
        Err(why) => why.is_denied().then_some(true),
    }
}
