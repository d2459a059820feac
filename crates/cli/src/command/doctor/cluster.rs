//! Asking all members what the doctor wants to know. Everybody has the same short time, and who
//! was silent when asked how he is, is not asked again.

use super::page::page;
use crate::caller::Caller;
use crate::cluster_health::ClusterHealth;
use crate::command::everybody::{Reached, everybody};
use crate::command::status;
use crate::doctor::facts::Cluster;
use crate::doctor::numbers::Numbers;
use crate::failure::Failure;
use client::Client;
use client::wire::{AuthUserGetRequest, AuthUserListRequest, HashKvResponse, Member};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tls::Certificate;
use tokio::time::timeout;

/// So many users are asked about: one after the other, for each is a question.
const USERS_MAX: usize = 256;

pub(super) async fn look(caller: &Caller) -> Result<Cluster, Failure> {
    let cluster_health = status::look(caller).await?;
    let there = cluster_health.nodes.iter().filter(|node| node.output.is_some());
    let members: Vec<Member> = there.map(|node| node.member.clone()).collect();
    let (numbers, hashes, without_roles) = tokio::join!(
        numbers(caller, &members),
        hashes(caller, &members, &cluster_health),
        without_roles(&caller.client)
    );
    let authorities = caller.security().map(|it| it.authorities()).unwrap_or_default();
    // While an authority is replaced both are trusted.
    let authority = authorities.iter().map(Certificate::days_left).max();
    Ok(Cluster { cluster_health, numbers, hashes, without_roles, authority })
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

async fn numbers(caller: &Caller, members: &[Member]) -> BTreeMap<u64, Numbers> {
    let patience = caller.timeouts.dial;
    let security = caller.security();
    let ask = move |it: Reached| {
        let security = security.clone();
        async move {
            let asked = seconds();
            let page = page(security.as_deref(), &it.url, "/metrics");
            Some(Numbers::read(&timeout(patience, page).await.ok()??, asked, seconds()))
        }
    };
    by_member(members, everybody(caller, members, ask).await)
}

/// The time, in seconds since 1970.
fn seconds() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).as_ref().map_or(0.0, Duration::as_secs_f64)
}

/// At the newest revision that all of them have. Members keep these sums as they write, so that
/// to ask for one costs them nothing.
async fn hashes(
    caller: &Caller,
    members: &[Member],
    cluster_health: &ClusterHealth,
) -> BTreeMap<u64, HashKvResponse> {
    let output =
        cluster_health.nodes.iter().filter_map(|node| node.output.as_ref()?.header.as_ref());
    let revision = output.map(|header| header.revision).min().unwrap_or_default();
    let patience = caller.timeouts.dial;
    let ask = move |it: Reached| async move {
        timeout(patience, it.client.hash_kv(revision)).await.ok()?.ok()
    };
    by_member(members, everybody(caller, members, ask).await)
}

fn by_member<T>(members: &[Member], answers: Vec<Option<T>>) -> BTreeMap<u64, T> {
    let ids = members.iter().map(|member| member.id);
    ids.zip(answers).filter_map(|(id, answer)| Some((id, answer?))).collect()
}
