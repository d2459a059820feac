//! Collects the Consul hosts and sessions that `doctor` reports on.

use super::api::Api;
use super::members::{self, AgentState};
use crate::args::TokenArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::join_all;
use diagnosis::doctor::facts::{Agents, Discovery, Listing};
use serde::Deserialize;
use std::collections::BTreeSet;
use tokio::time::timeout;

/// The health check that tracks whether the servers are receiving heartbeats from a node's agent.
const NODE_CHECK: &str = "serfHealth";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    node: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Session {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    #[serde(rename = "TTL")]
    ttl: String,
    node_checks: Vec<String>,
}

impl Session {
    /// Returns true if the session is invalidated when its host fails. Checks other than
    /// `serfHealth` do not count, because they keep their last status when the agent dies.
    fn ends_with_its_host(&self) -> bool {
        // Both `0s` and the empty string mean no TTL.
        self.ttl.contains(|it| matches!(it, '1'..='9'))
            || self.node_checks.iter().any(|it| it == NODE_CHECK)
    }
}

/// Collects as much information as the caller's ACLs and the command timeout allow. The Consul
/// keyspace must already exist, because these requests would otherwise create it.
pub(in crate::command) async fn find(context: &ClientContext) -> Discovery {
    let mut found = Discovery::default();
    let Discovery { agents, agentless, sessions, tokenless, policies } = &mut found;
    let all = async {
        tokio::join!(
            find_agents(context, agents),
            find_agentless(context, agentless),
            find_sessions(context, sessions),
            find_tokenless(context, tokenless),
            find_policies(context, policies)
        )
    };
    // Ignore failures. They leave a listing marked as incomplete, and the report mentions that.
    let _ = timeout(context.timeouts.command, all).await;
    // Both lists are filtered by the same ACL rules.
    found.tokenless.is_complete &= found.agents.failed.is_complete;
    found
}

async fn find_agents(context: &ClientContext, found: &mut Agents) -> Result<(), Failure> {
    let mut api = Api::new(context, &TokenArgs { token: None })?;
    for member in members::list(&mut api).await? {
        match member.agent() {
            Some(AgentState::Alive) => found.alive += 1,
            Some(AgentState::Spared) => found.spared += 1,
            // Dead servers are reported by a separate check.
            Some(AgentState::Unresponsive | AgentState::Failed) if !member.is_dead_server() => {
                found.failed.names.push(format!("{} at {}", member.name, member.address));
            }
            _ => {}
        }
    }
    found.failed.is_complete = api.has_seen_all().await;
    Ok(())
}

async fn find_agentless(context: &ClientContext, found: &mut Listing) -> Result<(), Failure> {
    let mut api = Api::new(context, &TokenArgs { token: None })?;
    // Read the checks before the members, so that an agent that joins in between is not reported.
    let path = format!("/v1/health/state/passing?stale&filter=CheckID%3D%3D%22{NODE_CHECK}%22");
    let checks: Vec<Check> = api.get(&path).await?;
    let members = members::list(&mut api).await?;
    let members =
        members.iter().filter(|it| it.is_server() || it.agent() != Some(AgentState::Left));
    let known: BTreeSet<_> = members.map(|it| it.name.to_ascii_lowercase()).collect();
    let nodes = checks.into_iter().map(|it| it.node);
    found.names = nodes.filter(|it| !known.contains(&it.to_ascii_lowercase())).collect();
    found.is_complete = api.has_seen_all().await;
    Ok(())
}

/// Finds agents that have no token. Queries every endpoint, because each server only tracks the
/// agents connected to it.
async fn find_tokenless(context: &ClientContext, found: &mut Listing) {
    let query = async |endpoint: &String| {
        let mut context = context.clone();
        context.endpoints = vec![endpoint.clone()];
        let mut api = Api::new(&context, &TokenArgs { token: None })?;
        api.get::<Vec<String>>("/v1/internal/tokenless-agents").await
    };
    let lists = join_all(context.endpoints.iter().map(query)).await;
    found.is_complete = lists.iter().all(Result::is_ok);
    let names: BTreeSet<String> = lists.into_iter().flatten().flatten().collect();
    found.names = names.into_iter().collect();
}

async fn find_policies(context: &ClientContext, found: &mut Listing) -> Result<(), Failure> {
    let mut api = Api::new(context, &TokenArgs { token: None })?;
    found.names = api.get("/v1/internal/misread-policies?stale").await?;
    found.is_complete = true;
    Ok(())
}

async fn find_sessions(context: &ClientContext, found: &mut Listing) -> Result<(), Failure> {
    let mut api = Api::new(context, &TokenArgs { token: None })?;
    let sessions: Vec<Session> = api.get("/v1/session/list?stale").await?;
    let endless = sessions.iter().filter(|it| !it.ends_with_its_host());
    found.names = endless.map(|it| format!("{} on {}", it.id, it.node)).collect();
    found.is_complete = api.has_seen_all().await;
    Ok(())
}
