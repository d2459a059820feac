//! Measures how many watchers on the same keys affect writers.
//!
//! Open-loop puts run first without watchers and then with them. The watchers connect to the leader
//! in one run and to a follower in the next. They run in a low-priority process and are expected to
//! fall behind. The benchmark shows whether that also harms the servers or the writers.

pub(crate) mod relay;

use crate::harness::cluster::{Cluster, Node, System, memory, peak_memory};
use crate::harness::results::{CPU, Metric, P50, P99};
use crate::harness::setup::Setup;
use crate::load::watchers::listen::Totals;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;
use xtask::Result;

/// How long to leave the servers idle before measuring their memory.
const SETTLE: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of watchers
    #[arg(long, default_value_t = 10_000)]
    watchers: u64,
    /// Number of connections, each with one watch stream
    #[arg(long, default_value_t = 16)]
    conns: u64,
    /// Puts per second
    #[arg(long, default_value_t = 1000)]
    rate: u64,
    /// Duration of each run, in seconds
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Number of repetitions
    #[arg(long, default_value_t = 1)]
    times: u64,
    /// Measure only this system
    #[arg(long, value_parser = ["trimaran", "etcd"])]
    only: Option<String>,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let puts = format!("put --to leader --rate {} --seconds {}", args.rate, args.seconds);
    for system in (0..args.times).flat_map(|_| [System::Trimaran, System::Etcd]) {
        if args.only.as_ref().is_none_or(|only| only == system.name()) {
            let cluster = Cluster::start(setup, system)?;
            cluster.load(&puts)?; // warm-up
            println!("{}, watchers on the leader", system.name());
            measure(args, &cluster, cluster.leader()?, &puts)?;
            println!("{}, watchers on a follower", system.name());
            measure(args, &cluster, cluster.follower()?, &puts)?;
        }
    }
    Ok(())
}

fn measure(args: &Args, cluster: &Cluster, node: &Node, puts: &str) -> Result {
    let settled_memory = || {
        thread::sleep(SETTLE);
        memory(node.pid()) as f64
    };
    let initial = settled_memory();
    let alone = cluster.load(puts)?;
    let unwatched = settled_memory();
    let watchers = Watchers::start(args, &node.endpoint)?;
    let idle = settled_memory() - unwatched;
    let first = watchers.totals()?;
    let (watched, peaks) = peak_memory(&cluster.pids(), || cluster.load(puts));
    let watched = watched?;
    let last = watchers.totals()?;
    for Metric { name, value } in [P50, P99, CPU] {
        let alone = value(&alone);
        let watched = value(&watched);
        println!(
            "  put {name}: {alone:.0} without watchers, {watched:.0} with watchers: {:.2}x",
            watched / alone
        );
    }
    println!("  failed puts: {} without watchers, {} with watchers", alone.errors, watched.errors);
    let rate = |count: u64| count as f64 / (last.seconds - first.seconds);
    println!(
        "  delivered: {:.0} events/s in {:.0} responses/s, {:.0} MiB/s; gaps: {}",
        rate(last.events - first.events),
        rate(last.responses - first.responses),
        rate((last.bytes - first.bytes) >> 20),
        last.gaps,
    );
    let lag = cluster.revision()? as f64 - last.slowest as f64;
    println!("  lag of the slowest watcher: {lag} revisions, {:.1} s", lag / args.rate as f64);
    let peak = cluster.pids().into_iter().zip(peaks).find(|(pid, _)| *pid == node.pid());
    // Assume that the second batch of puts needs as much memory as the first, and attribute the
    // rest to the watchers.
    let growth = (unwatched - initial).max(0.0);
    let loaded = peak.map_or(f64::NAN, |(_, peak)| peak as f64 - unwatched - growth);
    let [idle, loaded] = [idle, loaded].map(|bytes| bytes / 1024.0 / args.watchers as f64);
    println!("  memory per watcher: {idle:.2} KiB idle, {loaded:.2} KiB under load");
    Ok(())
}

/// A `bench load listen` process, which is killed on drop.
struct Watchers {
    child: Child,
    lines: Receiver<String>,
}

impl Watchers {
    /// Starts the process and waits until all watchers have been created.
    fn start(args: &Args, endpoint: &str) -> Result<Self> {
        let Args { watchers, conns, .. } = args;
        let listen = format!(
            "load listen --watchers {watchers} --conns {conns} --endpoints {endpoint} --seconds 86400"
        );
        let mut nice = Command::new("nice");
        nice.args(["-n", "19"]).arg(std::env::current_exe()?).args(listen.split(' '));
        let mut child = nice.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let stdout = BufReader::new(child.stdout.take().ok_or("failed to capture stdout")?);
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|it| sender.send(it))
        });
        let watchers = Self { child, lines };
        watchers.totals()?;
        Ok(watchers)
    }

    /// Returns the latest totals, waiting for new ones if necessary.
    fn totals(&self) -> Result<Totals> {
        let line = self.lines.try_iter().last().or_else(|| self.lines.recv_timeout(TIMEOUT).ok());
        Ok(serde_json::from_str(&line.ok_or("the watcher process stopped reporting")?)?)
    }
}

impl Drop for Watchers {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
