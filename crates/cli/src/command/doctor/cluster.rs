//! Collects the inputs for the cluster checks. Every member gets the same short timeout. Members
//! that did not respond to the status request are only dialed once more, to diagnose the failure.

use super::page::{obstacle, page};
use crate::command::cluster::fan_out::{Reached, query_members};
use crate::command::cluster::status;
use crate::command::consul;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::join_all;
use client::Client;
use client::wire::{
    AuthUserGetRequest, AuthUserListRequest, HashKvRequest, HashKvResponse, Member,
};
use diagnosis::doctor::facts::{ClusterFacts, Discovery, Obstacle};
use diagnosis::doctor::metrics::MemberMetrics;
use diagnosis::health::ClusterHealth;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tls::Certificate;
use tokio::time::timeout;

/// Maximum number of users to inspect. Each user costs one sequential request.
const USERS_MAX: usize = 256;

pub(super) async fn collect_facts(context: &ClientContext) -> Result<ClusterFacts, Failure> {
    let health = status::collect_facts(context).await?;
    let responding = health.nodes.iter().filter(|node| node.status.is_some());
    let members: Vec<Member> = responding.map(|node| node.member.clone()).collect();
    let (metrics, hashes, obstacles, without_roles, discovery) = tokio::join!(
        metrics(context, &members),
        hashes(context, &health),
        obstacles(context, &health),
        without_roles(&context.client),
        discovery(context, &members, &health)
    );
    let authorities = context.security().map(|it| it.authorities()).unwrap_or_default();
    // Use the latest expiry, because both CAs are trusted while one is being replaced.
    let authority = authorities.iter().map(Certificate::days_left).max();
    Ok(ClusterFacts { health, metrics, hashes, without_roles, authority, obstacles, discovery })
}

/// Dials the members that did not respond, to find out whether DNS or TLS is the cause.
async fn obstacles(context: &ClientContext, health: &ClusterHealth) -> BTreeMap<u64, Obstacle> {
    let unreachable = health.nodes.iter().filter(|node| node.status.is_none());
    let members: Vec<Member> = unreachable.map(|node| node.member.clone()).collect();
    let security = context.security();
    let probes = members.iter().map(async |member| {
        obstacle(security.as_deref(), member.client_urls.first()?, context.timeouts.dial).await
    });
    by_member(&members, join_all(probes).await)
}

/// Collects Consul service discovery information from the responsive members. Does nothing if the
/// Consul keyspace does not exist.
async fn discovery(
    context: &ClientContext,
    members: &[Member],
    health: &ClusterHealth,
) -> Discovery {
    if !health.cluster_status.as_ref().is_some_and(|it| it.has_consul() && !it.is_stale) {
        return Discovery::default();
    }
    let urls = query_members(context, members, async |it: Reached| Some(it.url)).await;
    let mut context = context.clone();
    context.endpoints = urls.into_iter().flatten().collect();
    consul::discovery::find(&context).await
}

async fn without_roles(client: &Client) -> Option<Vec<String>> {
    let all = client.send(AuthUserListRequest {}).await.ok()?.users;
    let mut idle = Vec::new();
    for name in all.into_iter().take(USERS_MAX) {
        let user = client.send(AuthUserGetRequest { name: name.clone() }).await.ok()?;
        idle.extend(user.roles.is_empty().then_some(name));
    }
    Some(idle)
}

async fn metrics(context: &ClientContext, members: &[Member]) -> BTreeMap<u64, MemberMetrics> {
    let time_limit = context.timeouts.dial;
    let query = async |it: Reached| {
        let requested = seconds();
        let page = page(context, &it.url, "GET /metrics");
        Some(MemberMetrics::read(&timeout(time_limit, page).await.ok()??, requested, seconds()))
    };
    by_member(members, query_members(context, members, query).await)
}

/// Returns the current Unix time in seconds.
fn seconds() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).as_ref().map_or(0.0, Duration::as_secs_f64)
}

/// Fetches each replica's hash of `default` at the latest revision that all of them have applied.
/// The request is cheap, because members maintain the hash incrementally.
async fn hashes(context: &ClientContext, health: &ClusterHealth) -> BTreeMap<u64, HashKvResponse> {
    let holders = health.nodes.iter().filter(|it| it.status.is_some() && !it.member.is_standby);
    let members: Vec<Member> = holders.clone().map(|it| it.member.clone()).collect();
    let headers = holders.filter_map(|it| it.status.as_ref()?.header);
    let revision = headers.map(|header| header.revision).min().unwrap_or_default();
    let query = async |it: Reached| context.try_send(&it.client, HashKvRequest { revision }).await;
    by_member(&members, query_members(context, &members, query).await)
}

fn by_member<T>(members: &[Member], responses: Vec<Option<T>>) -> BTreeMap<u64, T> {
    let ids = members.iter().map(|member| member.id);
    ids.zip(responses).filter_map(|(id, response)| Some((id, response?))).collect()
}
