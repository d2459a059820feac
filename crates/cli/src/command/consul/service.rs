//! Implements `service`, which lists, registers and deregisters service instances.

use super::api::{Api, escaped};
use super::members::{self, AgentState, Member};
use crate::args::{RegisterArgs, ServiceArgs, ServiceCommand, TokenArgs};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::join_all;
use crate::output::{note, write};
use crate::print::services::{self, Instance};
use diagnosis::address::is_loopback;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Default interval between health checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// An agent's default listen address.
const AGENT_ENDPOINT: &str = "127.0.0.1:8500";

/// The response of `agent/self`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Description {
    member: Member,
}

pub(in crate::command) async fn run(
    args: &ServiceArgs,
    context: &ClientContext,
) -> Result<(), Failure> {
    let token = &args.token;
    let api = &mut Api::new(context, token)?;
    match &args.command {
        ServiceCommand::List => {
            let names: BTreeMap<String, IgnoredAny> = api.get("/v1/catalog/services").await?;
            let mut all = BTreeMap::new();
            for name in names.into_keys() {
                let instances = instances(api, &name).await?;
                all.extend((!instances.is_empty()).then_some((name, instances)));
            }
            write(services::summary(context.format, &all))
        }
        ServiceCommand::Show { name } => match instances(api, name).await?.as_slice() {
            [] => Err(Failure::error(format!(
                "service {name:?} has no instances, or you do not have permission to read \
                 them\n  \
                 try: trimaran service list"
            ))),
            instances => write(services::instances(context.format, instances)),
        },
        ServiceCommand::Register(args) => {
            let format = context.format.lines()?;
            register(context, token, args).await?;
            let id = args.id.as_ref().unwrap_or(&args.name);
            write(services::changed(format, "Registered", id))
        }
        ServiceCommand::Deregister { id, node } => {
            let format = context.format.lines()?;
            deregister(context, token, id, node.as_deref()).await?;
            write(services::changed(format, "Deregistered", id))
        }
    }
}

async fn instances(api: &mut Api<'_>, name: &str) -> Result<Vec<Instance>, Failure> {
    api.get(&format!("/v1/health/service/{}", escaped(name))).await
}

/// Builds the request body for `agent/service/register`.
fn definition(args: &RegisterArgs) -> Value {
    let text = |time: Duration| Value::from(format!("{}ms", time.as_millis()));
    let mut check = BTreeMap::<&str, Value>::new();
    for (kind, target) in
        [("HTTP", &args.check_http), ("TCP", &args.check_tcp), ("GRPC", &args.check_grpc)]
    {
        if let Some(target) = target {
            let interval = text(args.check_interval.unwrap_or(CHECK_INTERVAL));
            check.extend([(kind, target.as_str().into()), ("Interval", interval)]);
        }
    }
    check.extend(args.check_ttl.map(|it| ("TTL", text(it))));
    check.extend(args.deregister_after.map(|it| ("DeregisterCriticalServiceAfter", text(it))));
    json!({
        "Name": args.name,
        "ID": args.id.as_ref().unwrap_or(&args.name),
        "Address": args.address.as_deref().unwrap_or_default(),
        "Port": args.port.unwrap_or_default(),
        "Tags": args.tags,
        "Meta": args.meta.iter().cloned().collect::<BTreeMap<_, _>>(),
        "Check": (!check.is_empty()).then_some(check),
    })
}

async fn register(
    context: &ClientContext,
    token: &TokenArgs,
    args: &RegisterArgs,
) -> Result<(), Failure> {
    let (agent, context) = first_agent(context, token).await?;
    let path = "/v1/agent/service/register?replace-existing-checks=true";
    let mut api = Api::new(&context, token)?;
    api.put(path, definition(args).to_string()).await?;
    if agent.is_server() && !is_loopback(api.endpoint()) {
        note!(
            "note: the instance was registered on server {:?} and will be marked as failed if \
             that server goes down; this host's own agent is usually at --endpoints \
             {AGENT_ENDPOINT}",
            agent.name
        );
    }
    Ok(())
}

/// Returns the agent at the first endpoint that responds, along with a context that only connects
/// to it.
async fn first_agent(
    context: &ClientContext,
    token: &TokenArgs,
) -> Result<(Member, ClientContext), Failure> {
    let mut api = Api::new(context, token)?;
    let Description { member } = api.get("/v1/agent/self").await?;
    Ok((member, context.at(api.endpoint())?))
}

/// Returns a context that only connects to the agent for `node`, or `None` if that agent is not
/// among the endpoints.
async fn agent_of(context: &ClientContext, token: &TokenArgs, node: &str) -> Option<ClientContext> {
    let all = context
        .endpoints
        .iter()
        .map(|endpoint| async move { first_agent(&context.at(endpoint).ok()?, token).await.ok() });
    let mut agents = join_all(all).await.into_iter().flatten();
    agents.find(|(agent, _)| agent.name.eq_ignore_ascii_case(node)).map(|(_, context)| context)
}

/// Fails unless `services` contains the instance. This check is needed because the catalog treats
/// an empty ID as the whole node, and reports success for an unknown ID.
fn require_instance(services: Option<&Value>, id: &str, node: &str) -> Result<(), Failure> {
    if id.is_empty() || services.and_then(|it| it.get(id)).is_none() {
        return Err(Failure::error(format!(
            "node {node:?} has no instance with ID {id:?}\n  \
             try: look up the ID and node with `trimaran service show NAME`, and pass --node \
             NODE"
        )));
    }
    Ok(())
}

/// Deregisters an instance through its agent if possible. If it were only removed from the catalog,
/// the agent would register it again.
async fn deregister(
    context: &ClientContext,
    token: &TokenArgs,
    id: &str,
    node: Option<&str>,
) -> Result<(), Failure> {
    let Some(node) = node else {
        let (agent, context) = first_agent(context, token).await?;
        return deregister_at_agent(&mut Api::new(&context, token)?, id, &agent.name).await;
    };
    match agent_of(context, token, node).await {
        Some(context) => deregister_at_agent(&mut Api::new(&context, token)?, id, node).await,
        None => deregister_in_catalog(&mut Api::new(context, token)?, id, node).await,
    }
}

async fn deregister_at_agent(api: &mut Api<'_>, id: &str, node: &str) -> Result<(), Failure> {
    require_instance(Some(&api.get::<Value>("/v1/agent/services").await?), id, node)?;
    api.put(&format!("/v1/agent/service/deregister/{}", escaped(id)), "").await.map(drop)
}

/// Removes an instance directly from the catalog. Only allowed if its node has no agent or the
/// agent has failed.
async fn deregister_in_catalog(api: &mut Api<'_>, id: &str, node: &str) -> Result<(), Failure> {
    let known: Value = api.get(&format!("/v1/catalog/node/{}", escaped(node))).await?;
    require_instance(known.get("Services"), id, node)?;
    let members = members::list(api).await?;
    let owner = members.iter().find(|it| it.name.eq_ignore_ascii_case(node));
    let state = owner.and_then(Member::agent);
    if let (Some(owner), Some(AgentState::Alive | AgentState::Spared | AgentState::Unresponsive)) =
        (owner, state)
    {
        let hint = match owner.is_server() {
            true => "rerun the command with that server's client address in --endpoints".into(),
            false => format!("rerun the command on that host with --endpoints {AGENT_ENDPOINT}"),
        };
        return Err(Failure::error(format!(
            "the instance belongs to the agent on {node:?} at {}, which would register it \
             again\n  \
             try: {hint}",
            owner.address.escape_debug()
        )));
    }
    api.put("/v1/catalog/deregister", json!({ "Node": node, "ServiceID": id }).to_string()).await?;
    if state == Some(AgentState::Failed) {
        note!(
            "note: the agent on {node:?} has failed; if it recovers, it will register the \
             instance again"
        );
    }
    Ok(())
}
