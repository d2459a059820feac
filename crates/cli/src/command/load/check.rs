//! Implements `check`, which verifies that the cluster can sustain a steady rate of puts, or
//! measures the memory used by a given number of keys.

use super::{LoadStats, Workload};
use crate::args::{CheckCommand, CheckDatascaleArgs, CheckPerfArgs, CleanupArgs};
use crate::command::cluster::endpoint::endpoints;
use crate::command::context::ClientContext;
use crate::command::doctor::page::page;
use crate::failure::Failure;
use crate::output::write;
use client::wire::{CompactionRequest, DefragmentRequest};
use diagnosis::text::quote;
use futures_util::stream::{self, StreamExt};
use std::time::Duration;
use tokio::time::timeout;

const VALUE_BYTES: usize = 1024;
/// Size of each key (excluding its prefix) and each value in `check datascale`.
const DATASCALE_BYTES: usize = 512;
const MEMORY_METRIC: &str = "process_resident_memory_bytes";
/// Thresholds for passing: the fraction of the target rate, and the maximum latency and standard
/// deviation in seconds.
const RATE_SHARE: f64 = 0.9;
const SLOWEST: f64 = 0.5;
const SPREAD: f64 = 0.1;

pub(crate) async fn run(command: &CheckCommand, context: &ClientContext) -> Result<(), Failure> {
    match command {
        CheckCommand::Perf(args) => perf(args, context).await,
        CheckCommand::Datascale(args) => datascale(args, context).await,
    }
}

async fn perf(args: &CheckPerfArgs, context: &ClientContext) -> Result<(), Failure> {
    let NamedLoad { rate, clients, .. } = load(&args.load)?;
    reject_if_taken(&args.prefix, context).await?;
    let load = Workload { clients, rate: Some(rate), time: Duration::from_secs(args.seconds) };
    let client = context.client.clone().plain();
    let prefix = args.prefix.clone();
    let put = move |number| {
        let put = client.put(format!("{prefix}{number:016x}"), [b'x'; VALUE_BYTES]);
        async move { put.await.map(drop) }
    };
    let stats = load.run(put).await?;
    let (text, passed) = judge(&stats, rate, args.seconds);
    clean_up(&args.prefix, &args.cleanup, context).await?;
    write(text)?;
    if passed { Ok(()) } else { Err(Failure::reported()) }
}

async fn datascale(args: &CheckDatascaleArgs, context: &ClientContext) -> Result<(), Failure> {
    let NamedLoad { keys, clients, .. } = load(&args.load)?;
    reject_if_taken(&args.prefix, context).await?;
    let before = memory(context).await?;
    let pair_bytes = 2 * DATASCALE_BYTES;
    write(format!(
        "Start data scale check for work load [{keys} key-value pairs, {pair_bytes} bytes per key-value, {clients} \
         concurrent clients].\n"
    ))?;
    let client = context.client.clone().plain();
    let put = |number: u64| {
        let key = format!("{}{number:0DATASCALE_BYTES$x}", args.prefix);
        client.put(key, [b'x'; DATASCALE_BYTES]).into_future()
    };
    let concurrency = usize::try_from(clients).unwrap_or(1);
    let mut puts = stream::iter(0..keys).map(put).buffer_unordered(concurrency);
    let mut stats = LoadStats::default();
    while let Some(outcome) = puts.next().await {
        stats.add(Duration::ZERO, outcome.map(drop));
    }
    let after = memory(context).await;
    clean_up(&args.prefix, &args.cleanup, context).await?;
    if !stats.failed.is_empty() {
        return write(errors(&stats)).and(Err(Failure::reported()));
    }
    let megabytes = (after? - before) / f64::from(1 << 20);
    write(format!("PASS: Approximate system memory used : {megabytes:.2} MB.\n"))
}

/// Returns the resident memory of the first endpoint, in bytes.
async fn memory(context: &ClientContext) -> Result<f64, Failure> {
    let endpoint = context.endpoints.first().map_or("", String::as_str);
    let metrics = timeout(context.timeouts.command, page(context, endpoint, "GET /metrics"));
    let metrics = metrics.await.ok().flatten().unwrap_or_default();
    let bytes =
        metrics.lines().find_map(|line| line.strip_prefix(MEMORY_METRIC)?.trim().parse().ok());
    bytes.ok_or_else(|| {
        Failure::error(format!("cannot read {MEMORY_METRIC} from {endpoint}/metrics"))
    })
}

/// The parameters selected by `--load`.
struct NamedLoad {
    /// Puts per second for `perf`.
    rate: u64,
    /// Number of keys for `datascale`.
    keys: u64,
    clients: u64,
}

fn load(name: &str) -> Result<NamedLoad, Failure> {
    Ok(match name {
        "s" | "small" => NamedLoad { rate: 150, keys: 10_000, clients: 50 },
        "m" | "medium" => NamedLoad { rate: 1_000, keys: 100_000, clients: 200 },
        "l" | "large" => NamedLoad { rate: 8_000, keys: 1_000_000, clients: 500 },
        "xl" | "xLarge" => NamedLoad { rate: 15_000, keys: 3_000_000, clients: 1_000 },
        _ => return Err(Failure::feature(format!("unknown load option {name}"))),
    })
}

async fn reject_if_taken(prefix: &str, context: &ClientContext) -> Result<(), Failure> {
    if context.client.get(prefix).prefix().limit(1).await?.entries.is_empty() {
        return Ok(());
    }
    Err(Failure::input(format!(
        "prefix {prefix:?} has keys. Delete with `trimaran del --prefix {}` first",
        quote(prefix)
    )))
}

/// Returns the report, in etcdctl's wording, and whether the check passed.
fn judge(stats: &LoadStats, rate: u64, seconds: u64) -> (String, bool) {
    let per_second = stats.took.len() as f64 / seconds.max(1) as f64;
    let slowest = stats.took.max() as f64 / 1e9;
    let spread = stats.took.stdev() / 1e9;
    let mut out = errors(stats);
    let mut passed = out.is_empty();
    let mut record = |holds: bool, well: String, badly: String| {
        passed &= holds;
        out.push_str(&if holds { format!("PASS: {well}\n") } else { format!("{badly}\n") });
    };
    record(
        per_second > rate as f64 * RATE_SHARE,
        format!("Throughput is {per_second:.0} writes/s"),
        format!("FAIL: Throughput too low: {per_second:.0} writes/s"),
    );
    record(
        slowest <= SLOWEST,
        format!("Slowest request took {slowest:.6}s"),
        format!("Slowest request took too long: {slowest:.6}s"),
    );
    record(
        spread <= SPREAD,
        format!("Stddev is {spread:.6}s"),
        format!("Stddev too high: {spread:.6}s"),
    );
    out.push_str(if passed { "PASS\n" } else { "FAIL\n" });
    (out, passed)
}

/// Formats the failed requests, if there are any.
fn errors(stats: &LoadStats) -> String {
    let lines =
        stats.failed.iter().map(|(error, count)| format!("FAIL: ERROR({error}) -> {count}\n"));
    let lines: String = lines.collect();
    if lines.is_empty() { lines } else { format!("FAIL: too many errors\n{lines}") }
}

async fn clean_up(
    prefix: &str,
    args: &CleanupArgs,
    context: &ClientContext,
) -> Result<(), Failure> {
    let revision = context.client.delete(prefix).prefix().await?.revision;
    if args.auto_compact {
        write(format!("Compacting with revision {revision}\n"))?;
        context.client.send(CompactionRequest { revision, physical: true }).await?;
        write(format!("Compacted with revision {revision}\n"))?;
    }
    if args.auto_defrag {
        for endpoint in endpoints(context, false).await? {
            write(format!("Defragmenting {endpoint:?}\n"))?;
            context.of(&endpoint)?.send(DefragmentRequest {}).await?;
            write(format!("Defragmented {endpoint:?}\n"))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn perf_check_passes_steady_latencies_and_fails_a_stall() {
        let stats = |took: &[u64]| {
            let mut stats = LoadStats::default();
            took.iter().for_each(|ms| stats.add(Duration::from_millis(*ms), Ok(())));
            stats
        };
        let steady = stats(&[1; 300]);
        let (text, passed) = judge(&steady, 150, 2);
        assert_eq!(
            text,
            "PASS: Throughput is 150 writes/s\nPASS: Slowest request took 0.001000s\n\
             PASS: Stddev is 0.000000s\nPASS\n"
        );
        assert!(passed);
        let halting = LoadStats { failed: [("no".into(), 1)].into(), ..stats(&[1, 900]) };
        let (text, passed) = judge(&halting, 150, 2);
        assert!(text.contains("FAIL: Throughput too low: 1 writes/s\n"), "{text}");
        assert!(text.contains("\nSlowest request took too long: 0.900"), "{text}");
        assert!(text.contains("\nStddev too high"), "{text}");
        assert!(text.ends_with("FAIL\n") && !passed, "{text}");
    }
}
