//! Compares Trimaran and etcd with a large data set, measuring memory usage, restart time, write
//! amplification and read throughput.
//!
//! The systems run one after the other. Each one is filled and restarted, then updated at random
//! and restarted again, and finally read. Only anonymous memory is counted, because both systems
//! also use the page cache, which the kernel can reclaim.

use crate::harness::cluster::{
    Cluster, LARGEST_QUOTA, NODES, System, anonymous_memory, mean_mib, peak_of,
};
use crate::harness::results::{format_ratio, median};
use crate::harness::setup::{Setup, Subject};
use crate::load::plan::Plan;
use crate::load::request::workload::{all_keys, distinct, put, range, value};
use crate::load::run::block_on;
use crate::load::stats::timing::Timing;
use crate::load::worker::channel::Channel;
use crate::load::worker::clients::{Clients, Turn, Until, check_count};
use base::prng::Prng;
use clap::value_parser;
use client::wire::{CompactionRequest, RangeRequest};
use std::cell::RefCell;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use xtask::{Result, shell};

/// How long to leave the servers idle before measuring their memory.
const SETTLE: Duration = Duration::from_secs(5);

/// How long to measure each type of read.
const READ_TIME: Duration = Duration::from_secs(10);

/// The number of clients and the duration of the first update phase. With so few clients, nearly
/// every put needs its own sync.
const FEW_CLIENTS: usize = 4;
const FEW_CLIENTS_TIME: Duration = Duration::from_secs(40);

/// The page size for lists, which matches Kubernetes, and the number of clients that list
/// concurrently.
const PAGE_KEYS: i64 = 500;
const LIST_CLIENTS: usize = 4;

#[derive(clap::Args)]
#[command(after_help = "Examples:
  bench restart --updates 0                         one million 256-byte values
  bench restart --keys 200000 --val-size 15000      3 GB with updates
  bench restart --keys 1070000 --val-size 15000 --nodes 1 --encrypted --updates 0
                                                    16 GB (needs 33 GB of disk space)")]
pub(crate) struct Args {
    /// Number of keys
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 256)]
    val_size: usize,
    /// Number of puts to random keys. If this is too low, the run may end before the first
    /// checkpoint
    #[arg(long, default_value_t = 200_000)]
    updates: u64,
    /// Compact the history after this many updates
    #[arg(long, value_name = "UPDATES", default_value_t = 10_000,
        value_parser = value_parser!(u64).range(1..))]
    compact_every: u64,
    /// Number of updates in flight
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Number of restarts before and after the updates. The median time is reported
    #[arg(long, default_value_t = 3)]
    times: usize,
    /// Number of members
    #[arg(long, default_value_t = NODES)]
    nodes: usize,
    /// Enable encryption at rest for Trimaran
    #[arg(long)]
    encrypted: bool,
    /// Measure only one system
    #[arg(long, value_enum, value_name = "SYSTEM")]
    only: Option<Subject>,
}

/// The named measurements for one system.
#[derive(Default)]
struct Figures(Vec<(&'static str, f64)>);

impl Figures {
    fn add(&mut self, name: &'static str, value: f64) {
        eprintln!("  {name}: {value:.2}");
        self.0.push((name, value));
    }

    fn value(&self, name: &str) -> f64 {
        self.0.iter().find(|it| it.0 == name).map_or(f64::NAN, |it| it.1)
    }
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let mut both = <[Figures; 2]>::default();
    for subject in Subject::selected(args.only) {
        let system = subject.pick([System::Trimaran, System::Etcd]);
        eprintln!("{}: writing {} keys", system.name(), args.keys);
        let mut flags = LARGEST_QUOTA.to_owned();
        if args.encrypted && matches!(system, System::Trimaran) {
            let file = Cluster::empty("key")?.dir.with_extension("hex");
            std::fs::write(&file, "5a".repeat(32))?;
            flags = format!("{flags} --encryption-key-file {}", file.display());
        }
        let mut cluster = Cluster::of_size(args.nodes, setup, system, &flags, &[])?;
        let measured = measure(&mut cluster, args, subject.pick(both.each_mut()));
        measured.map_err(|error| format!("{error}\n{}", cluster.log_tails()))?;
    }
    println!("| {} keys of {} bytes | Trimaran | etcd | ratio |", args.keys, args.val_size);
    println!("|---|---|---|---|");
    for (name, _) in &args.only.unwrap_or(Subject::Trimaran).pick(both.each_ref()).0 {
        let [ours, etcd] = both.each_ref().map(|figures| figures.value(name));
        let cell = |value: f64| if value.is_nan() { String::new() } else { format!("{value:.2}") };
        println!("| {name} | {} | {} | {} |", cell(ours), cell(etcd), format_ratio(ours / etcd));
    }
    Ok(())
}

fn measure(cluster: &mut Cluster, args: &Args, figures: &mut Figures) -> Result {
    let filling = plan(cluster, args)?;
    let (filled, peaks) = peak_of(anonymous_memory, &cluster.pids(), || {
        block_on(async { Clients::connect(filling).await?.fill().await })
    });
    filled?;
    figures.add("peak memory of a node while it is filled, MiB", mean_mib(&peaks));
    thread::sleep(SETTLE);
    let idle: Vec<_> = cluster.pids().into_iter().map(anonymous_memory).collect();
    figures.add("memory of an idle node, MiB", mean_mib(&idle));
    figures.add("from the kill of all nodes until they serve, s", restart_seconds(cluster, args)?);
    if args.updates > 0 {
        measure_few_clients(cluster, args, figures)?;
        measure_updates(cluster, args, figures)?;
    }
    let plans = [plan(cluster, args)?, Plan { clients: LIST_CLIENTS, ..plan(cluster, args)? }];
    let (timings, peaks) =
        peak_of(anonymous_memory, &cluster.pids(), || block_on(read(plans, args)));
    let [gets, lists] = timings?;
    figures.add("random gets per second", gets.per_second);
    figures.add("pages of 500 keys per second", lists.per_second);
    figures.add("peak memory of a node during the reads, MiB", mean_mib(&peaks));
    let usage = shell::capture(Command::new("du").arg("-sm").arg(&cluster.leader()?.data))?;
    figures.add("files of a node, MiB", usage.split('\t').next().unwrap_or_default().parse()?);
    Ok(())
}

fn measure_few_clients(cluster: &Cluster, args: &Args, figures: &mut Figures) -> Result {
    let plan = Plan { clients: FEW_CLIENTS, seed: 0, ..plan(cluster, args)? };
    let device_before = cluster.device_bytes()?;
    let charged_before = charged_bytes(cluster)?;
    let timing = block_on(update(plan, args, Until::Elapsed(FEW_CLIENTS_TIME)))?;
    thread::sleep(SETTLE);
    let updates = timing.per_second * FEW_CLIENTS_TIME.as_secs_f64();
    let put = updates * (args.val_size * args.nodes) as f64;
    let device = cluster.device_bytes()? - device_before;
    let charged = charged_bytes(cluster)? - charged_before;
    figures.add("four clients: updates per second", timing.per_second);
    figures.add("four clients: bytes that a node writes per byte put", device / put);
    figures.add("four clients: the same by `write_bytes` of the processes", charged / put);
    Ok(())
}

/// Returns the sum of the `write_bytes` counters of the server processes. This overestimates device
/// writes, because it counts an entire page cache folio for each change.
fn charged_bytes(cluster: &Cluster) -> Result<f64> {
    let mut bytes = 0.0;
    for pid in cluster.pids() {
        let counters = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
        let count = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));
        bytes += count.ok_or("the kernel does not report write_bytes")?.parse::<f64>()?;
    }
    Ok(bytes)
}

fn measure_updates(cluster: &mut Cluster, args: &Args, figures: &mut Figures) -> Result {
    let plan = plan(cluster, args)?;
    let before = cluster.device_bytes()?;
    let (timing, peaks) = peak_of(anonymous_memory, &cluster.pids(), || {
        block_on(update(plan, args, Until::Count(args.updates)))
    });
    let timing = timing?;
    // Wait so that any checkpoint triggered by the last updates is included.
    thread::sleep(SETTLE);
    let put = args.updates as f64 * (args.val_size * args.nodes) as f64;
    figures.add("bytes that a node writes per byte put", (cluster.device_bytes()? - before) / put);
    figures.add("updates per second", timing.per_second);
    figures.add("slowest update, ms", timing.latency_us.max / 1e3);
    figures.add("peak memory of a node during the updates, MiB", mean_mib(&peaks));
    figures.add(
        "from the kill until they serve, after the updates, s",
        restart_seconds(cluster, args)?,
    );
    Ok(())
}

fn plan(cluster: &Cluster, args: &Args) -> Result<Plan> {
    let Args { keys, val_size, clients, .. } = args;
    let flags = format!("put --keys {keys} --val-size {val_size} --clients {clients}");
    let endpoints = vec![cluster.leader()?.endpoint.clone()];
    Ok(Plan { endpoints, pids: cluster.pids(), ..Plan::from_args(&flags)? })
}

/// Writes random keys, compacting periodically as Kubernetes does so that the store size stays
/// constant.
async fn update(plan: Plan, args: &Args, until: Until) -> Result<Timing> {
    let value = value(args.val_size, false);
    let random = RefCell::new(Prng::new(plan.seed));
    let operation = async |Turn { channel, number, .. }: Turn<'_>| {
        let key = random.borrow_mut().below(args.keys);
        let revision = channel.put(&put(key, &distinct(&value, number))).await?;
        if (number + 1) % args.compact_every == 0 {
            eprintln!("  {} updates", number + 1);
            channel.call(&CompactionRequest { revision, physical: false }).await?;
        }
        Ok(())
    };
    Clients::connect(plan).await?.run(until, operation).await
}

/// Measures gets of random keys, followed by page-sized lists that start at random keys.
async fn read([gets, lists]: [Plan; 2], args: &Args) -> Result<[Timing; 2]> {
    let random = RefCell::new(Prng::new(gets.seed));
    let any_key = || range(random.borrow_mut().below(args.keys), false);
    let read = async |channel: &Channel, request: RangeRequest| -> Result {
        let kvs = channel.call(&request).await?.kvs;
        let is_whole = !kvs.is_empty() && kvs.iter().all(|it| it.value.len() == args.val_size);
        is_whole.then_some(()).ok_or_else(|| "a read returned a missing or truncated value".into())
    };
    let get = async |turn: Turn<'_>| read(turn.channel, any_key()).await;
    let list = async |turn: Turn<'_>| {
        read(turn.channel, RangeRequest { key: any_key().key, limit: PAGE_KEYS, ..all_keys() })
            .await
    };
    let gets = Clients::connect(gets).await?.run(Until::Elapsed(READ_TIME), get).await?;
    Ok([gets, Clients::connect(lists).await?.run(Until::Elapsed(READ_TIME), list).await?])
}

/// Kills and restarts all nodes, and checks that no keys were lost. Returns the median time in
/// seconds until every node serves a linearizable get.
fn restart_seconds(cluster: &mut Cluster, args: &Args) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..args.times {
        cluster.wait_until_converged()?;
        cluster.restart_all()?;
        let start = Instant::now();
        for endpoint in cluster.endpoints() {
            // Avoid the client library, since its retry backoff would inflate the measurement.
            let get =
                async || Ok(Channel::dial(&endpoint, None).await?.call(&range(0, false)).await?);
            cluster.wait("serve", || block_on(get()).ok())?;
        }
        times.push(start.elapsed().as_secs_f64());
        for endpoint in cluster.endpoints() {
            block_on(async {
                check_count(&Channel::dial(&endpoint, None).await?, args.keys).await
            })?;
        }
    }
    eprintln!("  restarts took {times:.2?} s");
    Ok(median(times))
}
