//! Compares Trimaran with etcd under the steady, fixed-rate load of a large Kubernetes cluster.
//!
//! `resource` defines the keys and requests, `schedule` decides when to send them, `traffic` sends
//! them, and `watch` checks the resulting events.

mod resource;
mod schedule;
mod traffic;
mod watch;

use crate::harness::cluster::{
    Cluster, LARGEST_QUOTA, System, anonymous_memory, mean_mib, peak_memory, peak_of,
};
use crate::harness::results::rotated;
use crate::harness::sample::{Comparison, Sample, Unit, count};
use crate::harness::setup::{Setup, Subject, version};
use crate::harness::table;
use crate::load::stats::recorder::Latency;
use clap::value_parser;
use std::path::PathBuf;
use std::time::Instant;
use traffic::{Measured, Shape, Traffic};
use xtask::Result;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs for each system
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=100))]
    pairs: u64,
    /// Measure only one system
    #[arg(long, value_enum, value_name = "SYSTEM")]
    only: Option<Subject>,
    /// Compare with this other Trimaran binary instead of etcd
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    #[command(flatten)]
    shape: Shape,
}

/// The results of one run against one system.
struct Run {
    measured: Measured,
    /// The peak memory usage in MiB, averaged across the nodes.
    anonymous_mib: f64,
    resident_mib: f64,
}

struct Row {
    name: &'static str,
    sample: fn(&Run) -> Sample,
}

const ROWS: [Row; 9] = [
    Row { name: "all", sample: |run| latency("updates and gets", run.measured.small) },
    Row { name: "lease", sample: |run| latency("lease updates", run.measured.leases) },
    Row { name: "update", sample: |run| latency("object updates", run.measured.updates) },
    Row { name: "get", sample: |run| latency("object gets", run.measured.gets) },
    Row { name: "event", sample: |run| latency("events", run.measured.events) },
    Row { name: "list", sample: |run| latency("paged lists", run.measured.lists) },
    Row { name: "compaction", sample: |run| latency("compactions", run.measured.compactions) },
    Row { name: "cpu", sample: cpu },
    Row { name: "memory", sample: memory },
];

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let peer = args.baseline.as_deref().map_or(System::Etcd, System::Baseline);
    let peer_name = match peer {
        System::Etcd if args.only != Some(Subject::Trimaran) => {
            format!("etcd {}", version(&setup.etcd()?)?)
        }
        _ => peer.name().into(),
    };
    let start = Instant::now();
    let mut runs = [Vec::new(), Vec::new()];
    let mut errors = Vec::new();
    for pair in 0..args.pairs as usize {
        for &subject in rotated(&Subject::selected(args.only), pair) {
            let system = subject.pick([System::Trimaran, peer]);
            let run = measure(setup, system, &args.shape)?;
            let name = format!("pair {} of {}, {}", pair + 1, args.pairs, system.name());
            eprintln!("{:>4} s  {name}:", start.elapsed().as_secs());
            for row in &ROWS {
                eprintln!("{:>18}  {}", row.name, (row.sample)(&run));
            }
            for (error, count) in &run.measured.errors {
                errors.push(format!("{name}: {error}: {count}"));
            }
            subject.pick(runs.each_mut()).push(run);
        }
    }
    println!("{}", table::header(&peer_name));
    for row in &ROWS {
        let samples = runs.each_ref().map(|runs| runs.iter().map(row.sample).collect());
        print!("{}", table::lines(&Comparison::of(row.name, &samples)));
    }
    if !errors.is_empty() {
        println!("\n{}", errors.join("\n"));
        return Err(
            "FAILED: the requests and events above failed, and are not included in the latencies"
                .into(),
        );
    }
    println!("\nNo requests failed, and no events were missed.");
    Ok(())
}

fn measure(setup: &Setup, system: System<'_>, shape: &Shape) -> Result<Run> {
    let cluster = Cluster::start_with(setup, system, LARGEST_QUOTA)?;
    let explain = |error| format!("{}: {error}\n{}", system.name(), cluster.log_tails());
    let traffic = Traffic::fill(shape, &cluster).map_err(explain)?;
    cluster.settle()?;
    let pids = cluster.pids();
    let ((measured, anonymous), resident) =
        peak_memory(&pids, || peak_of(anonymous_memory, &pids, || traffic.measure()));
    Ok(Run {
        measured: measured.map_err(explain)?,
        anonymous_mib: mean_mib(&anonymous),
        resident_mib: mean_mib(&resident),
    })
}

/// Builds a latency sample. Percentiles are omitted if there are too few requests to compute them.
fn latency(what: &str, latency: Latency) -> Sample {
    let millis = |micros: f64, needed| if latency.count < needed { f64::NAN } else { micros / 1e3 };
    let name = format!("{} {what}: p50", count(latency.count));
    Sample::new(name, Unit::Millis, millis(latency.p50, 1))
        .with("p99", Unit::Millis, millis(latency.p99, 100))
        .with("p99.9", Unit::Millis, millis(latency.p99_9, 1000))
        .with("slowest", Unit::Millis, millis(latency.max, 1))
}

fn cpu(run: &Run) -> Sample {
    Sample::new("CPU time of all nodes per second", Unit::Millis, run.measured.server_cores * 1e3)
        .with(
            "CPU time of the load generator per second",
            Unit::Millis,
            run.measured.client_cores * 1e3,
        )
}

/// Builds a memory sample, with and without mapped files. etcd memory-maps its database, so its
/// resident size includes page cache, while Trimaran's does not.
fn memory(run: &Run) -> Sample {
    let sample = Sample::new("peak memory of a node", Unit::Mebibytes, run.anonymous_mib);
    sample.with("with mapped files", Unit::Mebibytes, run.resident_mib)
}
