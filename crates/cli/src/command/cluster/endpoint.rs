//! Implements `endpoint status`, `endpoint health` and `endpoint hashkv`, which query individual
//! members.

use super::fan_out::reach_advertised;
use crate::args::{EndpointArgs, EndpointCommand};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::join_all;
use crate::output::{note, write};
use crate::print::{self, EndpointHash, EndpointHealth, EndpointStatus, Format, Lines};
use client::wire::{AlarmRequest, HashKvRequest, StatusRequest};
use client::{Cause, Client, Error, MemberStatus};
use flags::env::{ProcessEnv, resolve_option};
use flags::value;
use std::time::Instant;

pub(crate) async fn run(args: &EndpointArgs, context: &ClientContext) -> Result<(), Failure> {
    let text = resolve_option(args.cluster.as_deref(), "cluster", "ETCDCTL_", &ProcessEnv);
    let invalid = |text| {
        Failure::error(format!("invalid value {text:?} for --cluster: expected true or false"))
    };
    let cluster =
        text.map_or(Ok(false), |text| value::boolean(&text).ok_or_else(|| invalid(text)))?;
    let endpoints = endpoints(context, cluster).await?;
    match &args.command {
        EndpointCommand::Status { protocol } => status(*protocol, context, &endpoints).await,
        EndpointCommand::Health => health(context, &endpoints).await,
        EndpointCommand::Hashkv { rev } => hash_kv(*rev, context, &endpoints).await,
    }
}

/// Returns the configured endpoints, or the client URLs of all members if `cluster` is set. Fails
/// if a member's URL reaches a different member, because the result would silently omit one.
pub(crate) async fn endpoints(
    context: &ClientContext,
    cluster: bool,
) -> Result<Vec<String>, Failure> {
    if !cluster {
        return Ok(context.endpoints.clone());
    }
    let members = context.members().await?;
    let responses = join_all(members.iter().map(|member| reach_advertised(context, member))).await;
    for (member, response) in members.iter().zip(responses) {
        if let Err(Some(url)) = response {
            let name = &member.name;
            let id = member.id;
            return Err(Failure::error(format!(
                "cannot query member {name} ({id:x}): from this machine, {url} reaches a \
                 different member\n  \
                 try: restart {name} with --advertise-client-urls that are valid from every \
                 machine"
            )));
        }
    }
    Ok(members.into_iter().flat_map(|member| member.client_urls).collect())
}

/// Queries all endpoints concurrently, and returns the responses in endpoint order.
pub(crate) async fn query_endpoints<T>(
    context: &ClientContext,
    endpoints: &[String],
    query: impl AsyncFn(Client) -> T,
) -> Result<Vec<(String, T)>, Failure> {
    let mut requested = Vec::new();
    for endpoint in endpoints {
        requested.push(query(context.of(endpoint)?));
    }
    Ok(endpoints.iter().cloned().zip(join_all(requested).await).collect())
}

async fn status(
    protocol: bool,
    context: &ClientContext,
    endpoints: &[String],
) -> Result<(), Failure> {
    let query = async |client: Client| client.send(StatusRequest {}).await;
    let responses = query_endpoints(context, endpoints, query).await?;
    let mut failed = false;
    let mut statuses = Vec::new();
    for (endpoint, response) in responses {
        match response {
            Ok(MemberStatus { response, protocol: reported, .. }) => {
                let reported = protocol.then(|| reported.unwrap_or_else(|| "unknown".into()));
                statuses.push(EndpointStatus { endpoint, response, protocol: reported });
            }
            Err(error) => {
                note!("Failed to get the status of endpoint {endpoint} ({error})");
                failed = true;
            }
        }
    }
    write(print::statuses(context.format, context.hex, &statuses))?;
    if failed { Err(Failure::reported()) } else { Ok(()) }
}

async fn hash_kv(
    revision: i64,
    context: &ClientContext,
    endpoints: &[String],
) -> Result<(), Failure> {
    let query = async |client: Client| client.send(HashKvRequest { revision }).await;
    let mut last = None;
    let mut hashes = Vec::new();
    for (endpoint, response) in query_endpoints(context, endpoints, query).await? {
        match response {
            Ok(response) => hashes.push(EndpointHash { endpoint, response }),
            Err(error) => {
                note!("Failed to get the hash of endpoint {endpoint} ({error})");
                last = Some(error);
            }
        }
    }
    write(print::hashes(context.format, context.hex, &hashes))?;
    last.map_or(Ok(()), |error| Err(Failure::error(error.to_string())))
}

async fn health(context: &ClientContext, endpoints: &[String]) -> Result<(), Failure> {
    let responses = query_endpoints(context, endpoints, async |client| {
        let began = Instant::now();
        let error = trouble(&client).await;
        (began.elapsed(), error)
    });
    let health = |(endpoint, (took, error))| EndpointHealth { endpoint, took, error };
    let all: Vec<EndpointHealth> = responses.await?.into_iter().map(health).collect();
    write(print::health(context.format, &all))?;
    if context.format == Format::Lines(Lines::Simple) {
        for EndpointHealth { endpoint, error, .. } in &all {
            if let Some(error) = error {
                note!("{endpoint} is unhealthy: failed to commit proposal: {error}");
            }
        }
    }
    match all.iter().any(|health| health.error.is_some()) {
        true => Err(Failure::error("unhealthy cluster")),
        false => Ok(()),
    }
}

/// Returns the reason that a member is unhealthy, or `None` if it serves a linearizable read and
/// has no alarms. A "permission denied" response counts as a successful read.
async fn trouble(client: &Client) -> Option<String> {
    match client.get("health").await {
        Ok(_) => alarms(client).await,
        Err(Error::Rejected { cause: Cause::PermissionDenied, .. }) => None,
        Err(error) => Some(error.to_string()),
    }
}

async fn alarms(client: &Client) -> Option<String> {
    match client.send(AlarmRequest::default()).await {
        Ok(response) if response.alarms.is_empty() => None,
        Ok(response) => {
            let names = response.alarms.iter().map(|alarm| alarm.alarm().as_str_name());
            let names: String = names.map(|name| format!("{name} ")).collect();
            Some(format!("Active Alarm(s): {names}"))
        }
        // A server that does not implement alarms cannot have any.
        Err(error) if error.unimplemented() => None,
        Err(error) => Some(format!("Unable to fetch the alarm list: {error}")),
    }
}
