//! Collects the facts for the cluster checks. All members get the same short timeout, and a member that did not
//! answer the status request is only dialled again.

use super::page::{obstacle, page};
use crate::command::cluster::status;
use crate::command::context::ClientContext;
use crate::command::fan_out::{Reached, join_all, query_members};
use crate::failure::Failure;
use client::Client;
use client::wire::{AuthUserGetRequest, AuthUserListRequest, HashKvResponse, Member};
use diagnosis::doctor::facts::{Cluster, Obstacle};
use diagnosis::doctor::metrics::MemberMetrics;
use diagnosis::health::ClusterHealth;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tls::Certificate;
use tokio::time::timeout;

/// The maximum number of users to inspect. Each takes one sequential request.
const USERS_MAX: usize = 256;

pub(super) async fn collect_facts(caller: &ClientContext) -> Result<Cluster, Failure> {
    let cluster_health = status::collect_facts(caller).await?;
    let responding = cluster_health.nodes.iter().filter(|node| node.status.is_some());
    let members: Vec<Member> = responding.map(|node| node.member.clone()).collect();
    let (metrics, hashes, obstacles, without_roles) = tokio::join!(
        metrics(caller, &members),
        hashes(caller, &members, &cluster_health),
        obstacles(caller, &cluster_health),
        without_roles(&caller.client)
    );
    let authorities = caller.security().map(|it| it.authorities()).unwrap_or_default();
    // While an authority is replaced both are trusted.
    let authority = authorities.iter().map(Certificate::days_left).max();
    Ok(Cluster { cluster_health, metrics, hashes, without_roles, authority, obstacles })
}

/// Dials the members that did not respond, to learn whether DNS or TLS is the cause.
async fn obstacles(caller: &ClientContext, health: &ClusterHealth) -> BTreeMap<u64, Obstacle> {
    let silent = health.nodes.iter().filter(|node| node.status.is_none());
    let members: Vec<Member> = silent.map(|node| node.member.clone()).collect();
    let probes = members.iter().map(|member| {
        let (url, security) = (member.client_urls.first().cloned(), caller.security());
        let time_limit = caller.timeouts.dial;
        async move { obstacle(security.as_deref(), &url?, time_limit).await }
    });
    by_member(&members, join_all(probes).await.into_iter().map(Option::flatten).collect())
}

async fn without_roles(client: &Client) -> Option<Vec<String>> {
    let all = client.user_list(AuthUserListRequest {}).await.ok()?.users;
    let mut idle = Vec::new();
    for name in all.into_iter().take(USERS_MAX) {
        let user = client.user_get(AuthUserGetRequest { name: name.clone() }).await.ok()?;
        idle.extend(user.roles.is_empty().then_some(name));
    }
    Some(idle)
}

async fn metrics(caller: &ClientContext, members: &[Member]) -> BTreeMap<u64, MemberMetrics> {
    let time_limit = caller.timeouts.dial;
    let security = caller.security();
    let query = move |it: Reached| {
        let security = security.clone();
        async move {
            let asked = seconds();
            let page = page(security.as_deref(), &it.url, "/metrics");
            Some(MemberMetrics::read(&timeout(time_limit, page).await.ok()??, asked, seconds()))
        }
    };
    by_member(members, query_members(caller, members, query).await)
}

/// The time, in seconds since 1970.
fn seconds() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).as_ref().map_or(0.0, Duration::as_secs_f64)
}

/// The hashes at the newest revision that all members have. Members maintain them as they write, so the request is
/// cheap.
async fn hashes(
    caller: &ClientContext,
    members: &[Member],
    cluster_health: &ClusterHealth,
) -> BTreeMap<u64, HashKvResponse> {
    let status =
        cluster_health.nodes.iter().filter_map(|node| node.status.as_ref()?.header.as_ref());
    let revision = status.map(|header| header.revision).min().unwrap_or_default();
    let time_limit = caller.timeouts.dial;
    let query = move |it: Reached| async move {
        timeout(time_limit, it.client.hash_kv(revision)).await.ok()?.ok()
    };
    by_member(members, query_members(caller, members, query).await)
}

fn by_member<T>(members: &[Member], answers: Vec<Option<T>>) -> BTreeMap<u64, T> {
    let ids = members.iter().map(|member| member.id);
    ids.zip(answers).filter_map(|(id, answer)| Some((id, answer?))).collect()
}
