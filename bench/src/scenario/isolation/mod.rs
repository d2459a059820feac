//! Measures how expensive requests from other users affect an etcd client on the same cluster.
//!
//! The client sends small requests at a fixed rate, first on an idle cluster and then alongside
//! each background load in turn. `loads` defines the ZooKeeper and Consul loads, and `lists`
//! defines the etcd load.

mod lists;
mod loads;

use crate::harness::cluster::{Cluster, Node, System, mean_mib, peak_memory};
use crate::harness::results::{median, rotated};
use crate::harness::setup::Setup;
use crate::load::plain::closed::{Outcomes, flood};
use crate::load::plain::zookeeper;
use crate::load::stats::recorder::Latency;
use clap::value_parser;
use loads::{Api, EVENTS, LARGE_KEYS, LOADS, Load, ROWS, UNDONE, plan, with_watchers};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;
use xtask::Result;

/// Measures puts while znodes are listed on the client's node, compared with listing them on a
/// different node.
const SAME_NODE: &str = "zk-same-node";
/// Measures gets while other clients run 20 MB range reads.
const ETCD_LISTS: &str = "etcd-lists";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Background loads to run [default: all]
    #[arg(value_parser = names())]
    loads: Vec<String>,
    /// Duration of each load, in seconds
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Number of connections for loads that are spread across all nodes
    #[arg(long, default_value_t = 12)]
    conns: usize,
    /// Number of runs for each build. Each run uses a new cluster
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=100))]
    pairs: u64,
    /// Alternate runs with this other Trimaran binary
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
}

fn names() -> Vec<&'static str> {
    [SAME_NODE, ETCD_LISTS].into_iter().chain(LOADS.map(|load| load.name)).collect()
}

impl Args {
    fn wants(&self, name: &str) -> bool {
        self.loads.is_empty() || self.loads.iter().any(|it| it == name)
    }
}

/// The client's latency under a background load, and the throughput of that load.
struct Loaded {
    latency: Latency,
    served_per_second: f64,
    failed_per_second: f64,
    memory_mib: f64,
}

/// The results of one run with one background load.
struct Sample {
    load: &'static str,
    build: &'static str,
    loaded: Loaded,
    reference: Latency,
}

const HEADER: &str = "| load | build | load requests/s | failed/s | p50, ms | reference | ratio \
                      | p99, ms | reference | ratio | MiB |\n\
                      |---|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|";

const COLUMNS: [fn(&Sample) -> f64; 9] = [
    |it| it.loaded.served_per_second + it.loaded.failed_per_second,
    |it| it.loaded.failed_per_second,
    |it| it.loaded.latency.p50 / 1e3,
    |it| it.reference.p50 / 1e3,
    |it| it.loaded.latency.p50 / it.reference.p50,
    |it| it.loaded.latency.p99 / 1e3,
    |it| it.reference.p99 / 1e3,
    |it| it.loaded.latency.p99 / it.reference.p99,
    |it| it.loaded.memory_mib,
];

/// Formats a table row with the medians of the given runs, which must all have the same load and
/// build.
fn line(runs: &[&Sample]) -> String {
    let Some(Sample { load, build, .. }) = runs.first() else { return String::new() };
    let medians = COLUMNS.map(|column| median(runs.iter().copied().map(column).collect()));
    let cells = medians.map(|it| format!("{it:.*}", if it < 10.0 { 2 } else { 0 }));
    format!("| `{load}` | {build} | {} |\n", cells.join(" | "))
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let mut builds = vec![System::Trimaran];
    builds.extend(args.baseline.as_deref().map(System::Baseline));
    let timeout = format!("--zookeeper-max-session-timeout {}", zookeeper::SESSION_TIMEOUT_MS);
    let listeners = ["--listen-zookeeper-urls=tcp", "--listen-consul-urls=http"];
    let mut samples = Vec::new();
    let mut problems = Vec::new();
    for pair in 0..args.pairs as usize {
        for &system in rotated(&builds, pair) {
            let build = system.name();
            let name = format!("pair {} of {}, {build}", pair + 1, args.pairs);
            eprintln!("{name}: loading data");
            let cluster = &Cluster::launch(setup, system, &timeout, &listeners)?;
            let mut run = Run { args, cluster, build, samples: &mut samples, errors: 0 };
            if let Err(error) = run.measure() {
                eprintln!("{error}\n{}", cluster.log_tails());
                problems.push(format!("FAILED: {name}: {error}"));
            }
        }
    }
    println!("{HEADER}");
    for load in names() {
        for build in &builds {
            let runs = samples.iter().filter(|it| it.load == load && it.build == build.name());
            print!("{}", line(&runs.collect::<Vec<_>>()));
        }
    }
    if !problems.is_empty() {
        return Err(problems.join("\n").into());
    }
    println!("\nNo etcd client requests failed, and there were no leader changes.");
    Ok(())
}

/// A run of all selected loads against one cluster.
struct Run<'a> {
    args: &'a Args,
    cluster: &'a Cluster,
    build: &'static str,
    samples: &'a mut Vec<Sample>,
    /// The number of failed etcd client requests.
    errors: u64,
}

impl Run<'_> {
    fn measure(&mut self) -> Result {
        let Self { args, cluster, .. } = *self;
        let loads: Vec<_> = LOADS.iter().filter(|load| args.wants(load.name)).collect();
        self.fill(&loads)?;
        let earlier_leaders = leader_events(cluster)?;
        if args.wants(SAME_NODE) {
            let elsewhere = self.put_beside_lists_at(cluster.follower()?)?;
            let loaded = self.put_beside_lists_at(cluster.leader()?)?;
            self.record(SAME_NODE, loaded, elsewhere.latency)?;
        }
        if args.wants(ETCD_LISTS) {
            let leader = &cluster.leader()?.endpoint;
            let idle = self.client("get --to leader")?;
            let loaded = self.beside("get --to leader", |is_over| lists::flood(leader, is_over))?;
            self.record(ETCD_LISTS, loaded, idle)?;
        }
        if !loads.is_empty() {
            let idle = self.client("mixed")?;
            for load in loads {
                let plan = plan(cluster, load.api, args.conns, LARGE_KEYS)?;
                let mut flooded =
                    || self.beside("mixed", |is_over| flood(&plan, &(load.call)(), is_over));
                let loaded =
                    if load.name == EVENTS { with_watchers(cluster, flooded) } else { flooded() };
                self.record(load.name, loaded?, idle)?;
            }
        }
        let new_leaders = leader_events(cluster)?.difference(&earlier_leaders).count();
        let errors = self.errors;
        if errors > 0 || new_leaders > 0 {
            return Err(
                format!("{errors} failed requests, {new_leaders} leader change events").into()
            );
        }
        Ok(())
    }

    /// Loads only the data that the selected loads need.
    fn fill(&self, loads: &[&Load]) -> Result {
        loads::wait_until_serving(self.cluster)?;
        if self.args.wants(SAME_NODE) || loads.iter().any(|load| load.api == Api::ZooKeeper) {
            loads::fill_zookeeper(self.cluster)?;
        }
        if loads.iter().any(|load| load.api == Api::Consul) {
            loads::fill_consul(self.cluster)?;
        }
        if self.args.wants(ETCD_LISTS) {
            lists::fill(&self.cluster.leader()?.endpoint)?;
        }
        self.cluster.load("get --rate 200 --keys 1000 --preload --warmup 0 --seconds 1")?;
        self.cluster.settle()
    }

    /// Runs the etcd client with the given `bench load` arguments.
    fn client(&mut self, workload: &str) -> Result<Latency> {
        let flags = format!("--rate 200 --conns 1 --keys 1000 --seconds {}", self.args.seconds);
        let report = self.cluster.load(&format!("{workload} {flags}"))?;
        self.errors += report.errors;
        Ok(report.latency_us)
    }

    /// Runs the client while another thread floods the cluster.
    fn beside(
        &mut self,
        workload: &str,
        flood: impl FnOnce(&AtomicBool) -> Result<Outcomes> + Send,
    ) -> Result<Loaded> {
        let is_over = AtomicBool::new(false);
        let start = Instant::now();
        thread::scope(|scope| {
            let load = scope.spawn(|| flood(&is_over));
            let (latency, peaks) = peak_memory(&self.cluster.pids(), || self.client(workload));
            is_over.store(true, Ordering::Relaxed);
            let outcomes = load.join().map_err(|_| "the load thread panicked")??;
            let seconds = start.elapsed().as_secs_f64();
            Ok(Loaded {
                latency: latency?,
                served_per_second: outcomes.served as f64 / seconds,
                failed_per_second: outcomes.failed as f64 / seconds,
                memory_mib: mean_mib(&peaks),
            })
        })
    }

    fn put_beside_lists_at(&mut self, node: &Node) -> Result<Loaded> {
        let mut plan = plan(self.cluster, Api::ZooKeeper, 4, 1)?;
        plan.endpoints = vec![node.address(Api::ZooKeeper as usize)];
        self.beside("put --to leader", |is_over| flood(&plan, &zookeeper::children(ROWS), is_over))
    }

    fn record(&mut self, load: &'static str, loaded: Loaded, reference: Latency) -> Result {
        if loaded.served_per_second == 0.0 && load != UNDONE {
            return Err(format!("all {load} requests failed").into());
        }
        let sample = Sample { load, build: self.build, loaded, reference };
        eprint!("{}", line(&[&sample]));
        self.samples.push(sample);
        Ok(())
    }
}

/// Returns the leader election events that the members have recorded, for all groups.
fn leader_events(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let events = cluster.client("events --code leader --limit 0 -w json")?;
    let events: BTreeSet<_> = events.lines().map(String::from).collect();
    Ok(Some(events).filter(|it| !it.is_empty()).ok_or("no leader events found")?)
}
