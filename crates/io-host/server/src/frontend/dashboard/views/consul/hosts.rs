//! Lists the catalog's nodes and the state of their agents.

use super::page::{check_json, first_in, label, read, text_in};
use crate::frontend::dashboard::views::request::{Rejection, ViewRequest};
use api::consul::AgentState;
use consul::{Check, Read, Response};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const HOSTS_IN_PAGE: usize = 50;

/// The state shown for a node without an agent.
const NO_AGENT: &str = "none";

/// A catalog node, or an agent that has left.
#[derive(Default)]
struct Host<'a> {
    name: &'a str,
    address: &'a str,
    agent: Option<AgentState>,
    services: usize,
    worst: Option<&'a Check>,
}

impl Host<'_> {
    fn state(&self) -> &'static str {
        self.agent.map_or(NO_AGENT, AgentState::name)
    }

    /// Returns true if the name or address contains `search`, which must be lowercase.
    fn matches(&self, search: &str) -> bool {
        [self.name, self.address].iter().any(|it| it.to_ascii_lowercase().contains(search))
    }

    fn json(&self) -> Value {
        json!({
            "name": label(self.name),
            "address": label(self.address),
            "state": self.state(),
            "services": self.services,
            "worst_check": self.worst.map(check_json),
        })
    }
}

/// Returns a page of the hosts whose name or address contains `search`, least healthy first. The
/// `state` parameter filters by agent state.
pub(crate) async fn list(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let search = text_in(request, "search")?.to_ascii_lowercase();
    // Read in this order, so that a host that joins between the reads is not shown without its
    // agent.
    let catalog = read(request, Read::Services).await?;
    let checks = read(request, Read::Checks).await?;
    let agents = read(request, Read::Agents).await?;
    let mut all = hosts(&catalog, &checks, &agents);
    let unfiltered = all.len();
    all.retain(|it| it.matches(&search));
    let states = AgentState::ALL.map(AgentState::name).into_iter().chain([NO_AGENT]);
    let counts: Value =
        states.map(|state| (state, all.iter().filter(|it| it.state() == state).count())).collect();
    let state = request.text("state");
    all.retain(|it| state.is_empty() || it.state() == state);
    all.sort_by_key(|it| {
        Reverse((it.agent.unwrap_or(AgentState::Alive), it.worst.map(|check| check.status)))
    });
    let first = first_in(request, all.len(), HOSTS_IN_PAGE);
    Ok(json!({
        "total": all.len(),
        "first": first,
        "page_length": HOSTS_IN_PAGE,
        "all": unfiltered,
        "counts": counts,
        "hosts": Value::from_iter(all.iter().skip(first).take(HOSTS_IN_PAGE).map(Host::json)),
        "is_filtered": catalog.is_filtered || checks.is_filtered || agents.is_filtered,
    }))
}

/// Returns all hosts sorted by name. Like the catalog, this ignores case.
fn hosts<'a>(catalog: &'a Response, checks: &'a Response, agents: &'a Response) -> Vec<Host<'a>> {
    let mut all = BTreeMap::new();
    for node in catalog.rows.iter().filter_map(|row| row.node()) {
        let host = Host { name: &node.name, address: &node.address, ..Host::default() };
        all.insert(node.name.to_ascii_lowercase(), host);
    }
    for presence in agents.rows.iter().filter_map(|row| row.presence()) {
        let name = presence.agent.node.as_str();
        let host = Host { name, address: &presence.address, ..Host::default() };
        all.entry(name.to_ascii_lowercase()).or_insert(host).agent = Some(AgentState::of(presence));
    }
    for service in catalog.rows.iter().filter_map(|row| row.service()) {
        all.entry(service.node.to_ascii_lowercase()).and_modify(|host| host.services += 1);
    }
    for check in checks.rows.iter().filter_map(|row| row.check()) {
        if let Some(host) = all.get_mut(&check.node.to_ascii_lowercase())
            && host.worst.is_none_or(|it| it.status < check.status)
        {
            host.worst = Some(check);
        }
    }
    all.into_values().collect()
}
