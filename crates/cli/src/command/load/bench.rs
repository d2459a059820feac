//! Implements `bench`, which measures the throughput and latency of puts or gets.

use super::shares::{Counts, Shares, percentages};
use super::{LoadStats, Workload};
use crate::args::{BenchArgs, BenchCommand};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::{Format, Lines};
use client::wire::{PutRequest, RangeRequest, StatusRequest};
use client::{AtLevel, Client, Consistency};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// Number of connections that requests are spread over.
const CONNECTIONS: u64 = 16;

/// The latency quantiles to report.
const QUANTILES: [(&str, f64); 4] = [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("max", 1.0)];

pub(crate) async fn run(command: &BenchCommand, context: &ClientContext) -> Result<(), Failure> {
    let (name, args) = match command {
        BenchCommand::Put(args) => ("put", args),
        BenchCommand::Get { load, .. } => ("get", load),
    };
    // Report an unreachable cluster before measuring.
    context.client.send(StatusRequest {}).await?;
    let members = context.members().await.unwrap_or_default();
    let clients = clients(args, context)?;
    let shares = Arc::new(Shares::default());
    let BenchArgs { keys, val_size, .. } = *args;
    let put = |shares: Arc<Shares>| {
        let clients = Arc::clone(&clients);
        let value = bytes::Bytes::from(vec![b'x'; val_size]);
        move |number: u64| {
            let client = pick(&clients, number);
            let value = value.clone();
            let shares = Arc::clone(&shares);
            let request = PutRequest { key: key(number % keys), value, ..PutRequest::default() };
            async move { client.send(request).await.map(|put| shares.add(put.header.as_ref(), None)) }
        }
    };
    let time = Duration::from_secs(args.seconds);
    let load = Workload { clients: args.clients, rate: args.rate, time };
    let stats = match *command {
        BenchCommand::Put(_) => load.run(put(Arc::clone(&shares))).await?,
        BenchCommand::Get { serializable, consistency, .. } => {
            note!("writing {keys} keys for the read benchmark");
            let writers = usize::try_from(args.clients).unwrap_or(1);
            stream::iter(0..keys)
                .map(Ok)
                .try_for_each_concurrent(writers, put(Arc::default()))
                .await?;
            let levels = if serializable { Consistency::EVENTUAL } else { consistency };
            let shares = Arc::clone(&shares);
            let get = move |number: u64| {
                let client = pick(&clients, number);
                let shares = Arc::clone(&shares);
                let request = RangeRequest { key: key(number % keys), ..RangeRequest::default() };
                async move {
                    let (response, served) =
                        client.send(AtLevel { request, consistency: levels }).await?;
                    shares.add(response.header.as_ref(), Some(served.level));
                    Ok(())
                }
            };
            load.run(get).await?
        }
    };
    let shares = [("nodes", shares.nodes(&members)), ("levels", shares.levels())];
    let text = if context.format == Format::Lines(Lines::Json) {
        json(name, &stats, time, &shares)
    } else {
        text(name, &stats, time, &shares)
    };
    write(text)?;
    match stats.failed.keys().next() {
        Some(why) if stats.took.is_empty() => {
            Err(Failure::error(format!("no request succeeded: {why}")))
        }
        _ => Ok(()),
    }
}

/// Creates the clients. With a policy, there is a single load-balancing client. Otherwise, each
/// client has its own connection, and endpoints are assigned round-robin.
fn clients(args: &BenchArgs, context: &ClientContext) -> Result<Arc<[Client]>, Failure> {
    if let Some(policy) = args.policy {
        return Ok(Arc::new([context.balanced(policy)?]));
    }
    let endpoints = context.endpoints.iter().cycle();
    let count = usize::try_from(args.clients.min(CONNECTIONS)).unwrap_or(1);
    let client = |endpoint: &String| {
        let client = context.of(endpoint)?;
        Ok(match &context.keyspace {
            Some(name) => client.in_keyspace(name)?,
            None => client,
        })
    };
    endpoints.take(count.max(context.endpoints.len())).map(client).collect()
}

fn pick(clients: &[Client], number: u64) -> Client {
    let at = usize::try_from(number).unwrap_or_default() % clients.len().max(1);
    clients.get(at).cloned().expect("there is at least one client")
}

fn key(number: u64) -> bytes::Bytes {
    format!("bench/{number:010}").into()
}

fn per_second(stats: &LoadStats, time: Duration) -> f64 {
    stats.took.len() as f64 / time.as_secs_f64()
}

fn text(name: &str, stats: &LoadStats, time: Duration, shares: &[(&str, Counts)]) -> String {
    let quantile = |(name, at): (&str, f64)| {
        format!("{name} {:.2} ms", stats.took.value_at_quantile(at) as f64 / 1e6)
    };
    let latency = QUANTILES.map(quantile).join(", ");
    let mut text = format!(
        "{name} for {} s\n  throughput  {:.0} requests/s\n  latency     {latency}\n  errors      {}\n",
        time.as_secs(),
        per_second(stats, time),
        stats.errors()
    );
    for (why, count) in &stats.failed {
        text.push_str(&format!("    {count} x {why}\n"));
    }
    for (name, counts) in shares {
        text.extend(percentages(counts).map(|line| format!("  {name:<10}  {line}\n")));
    }
    text
}

fn json(name: &str, stats: &LoadStats, time: Duration, shares: &[(&str, Counts)]) -> String {
    let quantile = |(name, at): (&str, f64)| {
        (name.to_owned(), json!(stats.took.value_at_quantile(at) as f64 / 1e3))
    };
    let latency: serde_json::Map<_, _> = QUANTILES.map(quantile).into_iter().collect();
    let mut object = json!({
        "bench": name,
        "seconds": time.as_secs(),
        "operations": stats.took.len(),
        "per_second": per_second(stats, time),
        "latency_us": latency,
        "errors": stats.errors(),
    });
    if let Some(fields) = object.as_object_mut() {
        fields.extend(shares.iter().map(|(name, counts)| ((*name).to_owned(), json!(counts))));
    }
    format!("{object}\n")
}
