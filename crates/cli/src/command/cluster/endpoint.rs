//! `endpoint status`, `health` and `hashkv`: query individual members.

use crate::args::{EndpointArgs, EndpointVerb};
use crate::command::context::ClientContext;
use crate::command::fan_out::{join_all, reach};
use crate::command::write;
use crate::failure::Failure;
use crate::output::note;
use crate::print::{self, EndpointStatus, Format, Hash, Health, Lines};
use client::wire::RangeRequest;
use client::{Client, Error};
use std::io::Write;
use std::time::Instant;

pub(crate) async fn run(
    args: &EndpointArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let endpoints = endpoints(caller, args.cluster).await?;
    match &args.verb {
        EndpointVerb::Status(args) => status(args.protocol, caller, &endpoints, out).await,
        EndpointVerb::Health => health(caller, &endpoints, out).await,
        EndpointVerb::Hashkv(args) => hash_kv(args.rev, caller, &endpoints, out).await,
    }
}

/// The given endpoints or, with `cluster`, the client URLs of all members. A URL that leads to another member is an
/// error, because the result would silently omit a member.
pub(crate) async fn endpoints(
    caller: &ClientContext,
    cluster: bool,
) -> Result<Vec<String>, Failure> {
    if !cluster {
        return Ok(caller.endpoints.clone());
    }
    let members = caller.client.members().await?.members;
    let answers = join_all(members.iter().map(|member| reach(caller, member))).await;
    for (member, answer) in members.iter().zip(answers) {
        if let Some(Err(Some(url))) = answer {
            let (name, id) = (&member.name, member.id);
            return Err(Failure::error(format!(
                "member {name} ({id:x}) cannot be asked: from here, {url} leads to another member\n  \
                 try: start {name} with --advertise-client-urls that lead to it from every machine"
            )));
        }
    }
    Ok(members.into_iter().flat_map(|member| member.client_urls).collect())
}

/// Asks every endpoint at the same time: a silent one must not keep the others
/// waiting. The answers come in the order of the endpoints.
pub(crate) async fn query_endpoints<T, F>(
    caller: &ClientContext,
    endpoints: &[String],
    query: impl Fn(Client) -> F,
) -> Result<Vec<(String, T)>, Failure>
where
    F: Future<Output = T> + Send + 'static,
    T: Send + 'static,
{
    let mut asked = Vec::with_capacity(endpoints.len());
    for endpoint in endpoints {
        asked.push((endpoint.clone(), tokio::spawn(query(caller.of(endpoint)?))));
    }
    let mut answers = Vec::with_capacity(asked.len());
    for (endpoint, answer) in asked {
        let answer = answer.await.map_err(|error| Failure::error(error.to_string()))?;
        answers.push((endpoint, answer));
    }
    Ok(answers)
}

async fn status(
    protocol: bool,
    caller: &ClientContext,
    endpoints: &[String],
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let query = |client: Client| async move { client.status_and_protocol().await };
    let answers = query_endpoints(caller, endpoints, query).await?;
    let mut failed = false;
    let mut statuses = Vec::new();
    for (endpoint, answer) in answers {
        match answer {
            Ok((answer, reported)) => {
                let reported = protocol.then(|| reported.unwrap_or_else(|| "unknown".into()));
                statuses.push(EndpointStatus { endpoint, answer, protocol: reported });
            }
            Err(error) => {
                note!("Failed to get the status of endpoint {endpoint} ({error})");
                failed = true;
            }
        }
    }
    write(out, &print::statuses(caller.format, &statuses))?;
    if failed { Err(Failure::reported()) } else { Ok(()) }
}

async fn hash_kv(
    revision: i64,
    caller: &ClientContext,
    endpoints: &[String],
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let query = move |client: Client| async move { client.hash_kv(revision).await };
    let mut last = None;
    let mut hashes = Vec::new();
    for (endpoint, answer) in query_endpoints(caller, endpoints, query).await? {
        match answer {
            Ok(answer) => hashes.push(Hash { endpoint, answer }),
            Err(error) => {
                note!("Failed to get the hash of endpoint {endpoint} ({error})");
                last = Some(error);
            }
        }
    }
    write(out, &print::hashes(caller.format, &hashes))?;
    last.map_or(Ok(()), |error| Err(Failure::error(error.to_string())))
}

async fn health(
    caller: &ClientContext,
    endpoints: &[String],
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let answers = query_endpoints(caller, endpoints, |client| async move {
        let began = Instant::now();
        let error = trouble(&client).await;
        (began.elapsed(), error)
    });
    let health = |(endpoint, (took, error))| Health { endpoint, took, error };
    let all: Vec<Health> = answers.await?.into_iter().map(health).collect();
    write(out, &print::health(caller.format, &all))?;
    if caller.format == Format::Lines(Lines::Simple) {
        for Health { endpoint, error, .. } in &all {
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

/// A member is healthy if it serves a linearizable read and no alarm is raised. "Permission denied" counts as served.
async fn trouble(client: &Client) -> Option<String> {
    let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
    match client.range(request).await {
        Ok(_) => alarms(client).await,
        Err(Error::Rejected { text, .. }) if text.ends_with("permission denied") => None,
        Err(error) => Some(error.to_string()),
    }
}

async fn alarms(client: &Client) -> Option<String> {
    match client.alarms().await {
        Ok(answer) if answer.alarms.is_empty() => None,
        Ok(answer) => {
            let names = answer.alarms.iter().map(|alarm| alarm.alarm().as_str_name());
            let names: String = names.map(|name| format!("{name} ")).collect();
            Some(format!("Active Alarm(s): {names}"))
        }
        // A member that knows no alarms has raised none.
        Err(error) if error.unimplemented() => None,
        Err(error) => Some(format!("Unable to fetch the alarm list: {error}")),
    }
}
