//! Finds the services and sessions whose failure nothing would detect, for `doctor`.

use super::api::{Api, escaped};
use crate::args::TokenArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use diagnosis::doctor::facts::{Listing, Unmonitored};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use tokio::time::timeout;

/// The check of every virtual agent, which cannot fail.
const NODE_CHECK: &str = "serfHealth";

/// The service of the members, who keep it current.
const MEMBERS: &str = "consul";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Instance {
    checks: Vec<Check>,
}

#[derive(Deserialize)]
struct Check {
    #[serde(rename = "CheckID")]
    id: String,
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
    service_checks: Option<Vec<IgnoredAny>>,
}

impl Session {
    fn is_monitored(&self) -> bool {
        // `0s` means no TTL, like the empty text.
        self.ttl.contains(|it| matches!(it, '1'..='9'))
            || self.node_checks.iter().any(|it| it != NODE_CHECK)
            || self.service_checks.iter().flatten().next().is_some()
    }
}

/// Reads as much as the caller may, and as the command's timeout allows. The keyspace must exist: a request would create
/// it.
pub(in crate::command) async fn find(context: &ClientContext) -> Unmonitored {
    let mut found = Unmonitored::default();
    let Unmonitored { services, sessions } = &mut found;
    let both =
        async { tokio::join!(find_services(context, services), find_sessions(context, sessions)) };
    // After any failure a listing is incomplete, which the report says.
    let _ = timeout(context.timeouts.command, both).await;
    found
}

async fn find_services(context: &ClientContext, found: &mut Listing) -> Result<(), Failure> {
    let mut api = Api::new(context, &TokenArgs { token: None })?;
    let names: BTreeMap<String, IgnoredAny> = api.get("/v1/catalog/services?stale").await?;
    for name in names.into_keys().filter(|it| it != MEMBERS) {
        let path = format!("/v1/health/service/{}?stale", escaped(&name));
        let instances: Vec<Instance> = api.get(&path).await?;
        if instances.iter().any(|it| it.checks.iter().all(|check| check.id == NODE_CHECK)) {
            found.names.push(name);
        }
    }
    found.is_complete = api.has_seen_all().await;
    Ok(())
}

async fn find_sessions(context: &ClientContext, found: &mut Listing) -> Result<(), Failure> {
    let mut api = Api::new(context, &TokenArgs { token: None })?;
    let sessions: Vec<Session> = api.get("/v1/session/list?stale").await?;
    let unmonitored = sessions.iter().filter(|it| !it.is_monitored());
    found.names = unmonitored.map(|it| format!("{} on {}", it.id, it.node)).collect();
    found.is_complete = api.has_seen_all().await;
    Ok(())
}
