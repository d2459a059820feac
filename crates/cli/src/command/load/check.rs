//! `check perf`: checks that the cluster sustains a steady load of puts.

use super::{LoadStats, Workload};
use crate::args::{CheckCommand, CheckPerfArgs};
use crate::command::cluster::endpoint::endpoints;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{Out, write};
use client::wire::{CompactionRequest, DefragmentRequest};
use std::time::Duration;

const VALUE_BYTES: usize = 1024;
/// Pass thresholds: share of the target rate, maximum latency and standard deviation.
const RATE_SHARE: f64 = 0.9;
const SLOWEST: f64 = 0.5;
const SPREAD: f64 = 0.1;

pub(crate) async fn run(
    command: &CheckCommand,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let CheckCommand::Perf(args) = command;
    let (rate, clients) = load(&args.load)?;
    refuse_if_taken(args, context).await?;
    let load = Workload { clients, rate: Some(rate), time: Duration::from_secs(args.seconds) };
    let client = context.client.clone().plain();
    let prefix = args.prefix.clone();
    let put = move |number| {
        let put = client.put(format!("{prefix}{number:016x}"), [b'x'; VALUE_BYTES]);
        async move { put.await.map(drop) }
    };
    let stats = load.run(put).await?;
    let (text, passed) = judge(&stats, rate, args.seconds);
    tidy_up(args, context, out).await?;
    write(out, text)?;
    if passed { Ok(()) } else { Err(Failure::reported()) }
}

/// The puts per second and the client count of a named load.
fn load(name: &str) -> Result<(u64, u64), Failure> {
    Ok(match name {
        "s" | "small" => (150, 50),
        "m" | "medium" => (1_000, 200),
        "l" | "large" => (8_000, 500),
        "xl" | "xLarge" => (15_000, 1_000),
        _ => return Err(Failure::feature(format!("unknown load option {name}"))),
    })
}

async fn refuse_if_taken(args: &CheckPerfArgs, context: &ClientContext) -> Result<(), Failure> {
    if context.client.get(&args.prefix).prefix().limit(1).await?.entries.is_empty() {
        return Ok(());
    }
    let prefix = &args.prefix;
    Err(Failure::input(format!(
        "prefix {prefix:?} has keys. Delete with `trimaran del --prefix {prefix}` first"
    )))
}

/// The report in etcdctl's wording, and whether the check passed.
fn judge(stats: &LoadStats, rate: u64, seconds: u64) -> (String, bool) {
    let per_second = stats.took.len() as f64 / seconds.max(1) as f64;
    let slowest = stats.took.max() as f64 / 1e9;
    let spread = stats.took.stdev() / 1e9;
    let mut out = String::new();
    let mut passed = stats.failed.is_empty();
    if !passed {
        out.push_str("FAIL: too many errors\n");
    }
    for (error, count) in &stats.failed {
        out.push_str(&format!("FAIL: ERROR({error}) -> {count}\n"));
    }
    let mut record = |holds: bool, well: String, badly: String| {
        passed &= holds;
        out.push_str(&if holds { format!("PASS: {well}\n") } else { format!("FAIL: {badly}\n") });
    };
    record(
        per_second > rate as f64 * RATE_SHARE,
        format!("Throughput is {per_second:.0} writes/s"),
        format!("Throughput too low: {per_second:.0} writes/s"),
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

async fn tidy_up(
    args: &CheckPerfArgs,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let revision = context.client.delete(&args.prefix).prefix().await?.revision;
    if args.auto_compact {
        context.client.send(CompactionRequest { revision, physical: true }).await?;
        write(out, format!("Compacted with revision {revision}\n"))?;
    }
    if args.auto_defrag {
        for endpoint in endpoints(context, false).await? {
            context.of(&endpoint)?.send(DefragmentRequest {}).await?;
            write(out, format!("Defragmented {endpoint:?}\n"))?;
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
        assert!(text.contains("FAIL: Slowest request took too long: 0.900"), "{text}");
        assert!(text.contains("FAIL: Stddev too high"), "{text}");
        assert!(text.ends_with("FAIL\n") && !passed, "{text}");
    }
}
