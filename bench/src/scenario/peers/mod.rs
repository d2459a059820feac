//! Compares throughput, latency and CPU time with etcd. `zookeeper` and `consul` compare with those systems.
//!
//! Every run gets a new cluster. The systems alternate, so that noise on the machine affects both.

pub(crate) mod chart;
pub(crate) mod consul;
pub(crate) mod zookeeper;

mod side;
mod table;

use crate::harness::cluster::{Cluster, System};
use crate::harness::results::{CPU, Metric, P50, P99, Results, THROUGHPUT, Target, rotated};
use crate::harness::setup::{LoadFlags, Setup, work_dir};
use std::path::PathBuf;
use std::time::Instant;
use xtask::Result;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs of each system
    #[arg(long, default_value_t = 5)]
    pairs: usize,
    /// Also measure this other build of Trimaran in every round
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    /// Run only the first N loads
    #[arg(long, value_name = "N", default_value_t = LOADS.len())]
    loads: usize,
    #[command(flatten)]
    load: LoadFlags,
}

/// Targets for Trimaran's median divided by etcd's, as in docs/benchmarks.md.
type Targets = &'static [(Metric, Target)];
const PUT: Targets = &[(THROUGHPUT, Target::AtLeast(3.0)), (CPU, Target::AtMost(0.32))];
const GET: Targets = &[(THROUGHPUT, Target::AtLeast(2.2)), (CPU, Target::AtMost(0.42))];
const MEDIAN: Targets = &[(P50, Target::AtMost(0.6))];
const LATENCY: Targets = &[(P50, Target::AtMost(0.6)), (P99, Target::AtMost(0.6))];

/// Name, arguments and targets. The first load writes every key, so that the gets find them.
const LOADS: [(&str, &str, Targets); 10] = [
    ("put to leader", "put --to leader --preload", PUT),
    ("get to leader", "get --to leader", GET),
    ("put to all", "put", &[]),
    ("get to all", "get", &[]),
    ("put, one client", "put --to leader --clients 1 --conns 1", MEDIAN),
    ("get, one client", "get --to leader --clients 1 --conns 1", &[]),
    ("put, 1,000/s", "put --to leader --rate 1000", LATENCY),
    ("get, 1,000/s", "get --to leader --rate 1000", LATENCY),
    ("put, 5,000/s", "put --to leader --rate 5000", LATENCY),
    ("get, 5,000/s", "get --to leader --rate 5000", LATENCY),
];
/// The loads from this index on measure only latency. They run shorter, because it settles sooner than CPU time.
const FIRST_LATENCY_LOAD: usize = 4;

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let mut systems = vec![System::Trimaran, System::Etcd];
    systems.extend(args.baseline.as_deref().map(System::Baseline));
    let (flags, long) = (args.load.over(""), args.load.seconds.unwrap_or(6));
    let mut results = Results::default();
    for round in 0..args.pairs {
        let start = Instant::now();
        for &system in rotated(&systems, round) {
            let cluster = Cluster::start(setup, system)?;
            for (index, &(name, load, _)) in LOADS.iter().enumerate().take(args.loads) {
                let seconds = if index < FIRST_LATENCY_LOAD { long } else { (long * 2 / 3).max(1) };
                let report = cluster.load(&format!("{flags} {load} --seconds {seconds}"))?;
                results.add(system.name(), name, report);
            }
        }
        println!("round {} of {} took {:.0?}", round + 1, args.pairs, start.elapsed());
    }
    results.print("etcd");
    println!("\ntrimaran / etcd");
    for (load, _, targets) in LOADS {
        for &(metric, target) in targets {
            let ratio = results.ratio("trimaran", "etcd", load, metric);
            println!("{load:<27}{:<11}{}", metric.0, target.verdict(ratio));
        }
    }
    let file = work_dir()?.join("peers.json");
    std::fs::write(&file, serde_json::to_string(&results)?)?;
    println!("all runs: {}", file.display());
    Ok(())
}
