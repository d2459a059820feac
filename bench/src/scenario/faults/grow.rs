//! Measures how long writes stall while a cluster that contains data grows from one member to
//! three.

use crate::harness::cluster::{Cluster, LARGEST_QUOTA, NODES, System};
use crate::harness::results::{median, rotated};
use crate::harness::setup::Setup;
use crate::load::gap::longest_pause;
use crate::load::request::workload::put;
use base::prng::Prng;
use client::Client;
use futures_util::{StreamExt, stream};
use std::thread;
use std::time::{Duration, Instant};
use xtask::Result;

/// How long to write before adding members, to measure the stalls that occur on this machine
/// anyway.
const BASELINE: Duration = Duration::from_secs(3);
const ETCD_ADD_DELAY: Duration = Duration::from_secs(6);
const FILL_CLIENTS: usize = 256;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of keys
    #[arg(long, default_value_t = 300_000)]
    keys: u64,
    /// Size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 1_000)]
    val_size: usize,
    /// Number of runs for each method. Each run uses a new cluster
    #[arg(long, default_value_t = 3)]
    times: usize,
}

/// A method of adding a member.
struct Method {
    name: &'static str,
    system: System<'static>,
    is_learner: bool,
}

/// The methods to compare. etcd is only measured with learners, because a plain `member add` makes
/// a single-member etcd cluster unavailable until the new member has caught up.
const METHODS: [Method; 3] = [
    Method { name: "trimaran, --join", system: System::Trimaran, is_learner: false },
    Method { name: "trimaran, learner", system: System::Trimaran, is_learner: true },
    Method { name: "etcd, learner", system: System::Etcd, is_learner: true },
];

struct Growth {
    method: &'static str,
    baseline_pause: Duration,
    pause: Duration,
    /// The time from starting a new member until it is a serving voter, summed over the new
    /// members.
    took: Duration,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let mut runs = Vec::new();
    for round in 0..args.times {
        for method in rotated(&METHODS, round) {
            let run = measure(setup, args, method)?;
            let Growth { method, baseline_pause, pause, took } = &run;
            eprintln!(
                "{method}: longest pause {pause:.1?} (baseline {baseline_pause:.1?}), grew in {took:.1?}"
            );
            runs.push(run);
        }
    }
    let Args { keys, val_size, .. } = args;
    println!(
        "| {keys} keys of {val_size} bytes | longest pause, median ms | worst ms | before growing, median ms | time to grow, median s |"
    );
    println!("|---|---|---|---|---|");
    for Method { name, .. } in METHODS {
        let seconds = |figure: fn(&Growth) -> Duration| -> Vec<f64> {
            runs.iter().filter(|it| it.method == name).map(|it| figure(it).as_secs_f64()).collect()
        };
        let pause = median(seconds(|it| it.pause)) * 1e3;
        let worst = seconds(|it| it.pause).into_iter().fold(0.0, f64::max) * 1e3;
        let baseline = median(seconds(|it| it.baseline_pause)) * 1e3;
        let took = median(seconds(|it| it.took));
        println!("| {name} | {pause:.0} | {worst:.0} | {baseline:.0} | {took:.1} |");
    }
    Ok(())
}

fn measure(setup: &Setup, args: &Args, method: &Method) -> Result<Growth> {
    let mut cluster = Cluster::of_size(1, setup, method.system, LARGEST_QUOTA, &[])?;
    let first = cluster.leader()?.endpoint.clone();
    tokio::runtime::Runtime::new()?.block_on(fill(&first, args))?;
    let baseline_pause = longest_pause(&first, || {
        thread::sleep(BASELINE);
        Ok(())
    })?;
    let mut took = Duration::ZERO;
    let mut pause = Duration::ZERO;
    while cluster.nodes.len() < NODES {
        // etcd rejects `member add` for five seconds after a member connects. Exclude that wait
        // from the measurement.
        if method.system == System::Etcd {
            thread::sleep(ETCD_ADD_DELAY);
        }
        pause = pause.max(longest_pause(&first, || {
            took += add_voter(&mut cluster, method)?;
            Ok(())
        })?);
    }
    Ok(Growth { method: method.name, baseline_pause, pause, took })
}

/// Fills the store with random values, so that it cannot compress or deduplicate them.
async fn fill(endpoint: &str, args: &Args) -> Result {
    let client = &Client::builder([endpoint]).timeout(Duration::from_secs(60)).build()?.plain();
    let mut random = Prng::new(1);
    let puts = stream::iter(0..args.keys).map(|number| {
        let value: Vec<u8> = (0..args.val_size).map(|_| random.below(256) as u8).collect();
        client.send(put(number, &value.into()))
    });
    let mut puts = puts.buffer_unordered(FILL_CLIENTS);
    while let Some(response) = puts.next().await {
        response?;
    }
    Ok(())
}

/// Adds a member, and returns the time from starting it until it is a serving voter.
fn add_voter(cluster: &mut Cluster, method: &Method) -> Result<Duration> {
    let learner = if method.is_learner { Some(cluster.add_learner()?) } else { None };
    let started = Instant::now();
    match learner {
        Some(id) => cluster.promote(id)?,
        None => cluster.grow_to(cluster.nodes.len() + 1)?,
    }
    if method.system != System::Etcd {
        cluster.client("status --wait")?;
    }
    Ok(started.elapsed())
}
