//! Counts what a put costs: system calls, context switches, syncs and bytes, and the instructions of the lanes.
//!
//! Unlike timings, counts hardly depend on other load on the machine.

mod counters;
mod lane;
mod strace;

use crate::harness::cluster::{Cluster, System};
use crate::harness::results::format_ratio;
use crate::harness::setup::{LoadFlags, Setup};
use strace::Strace;
use xtask::Result;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Count only the instructions and allocations of the lanes, under valgrind
    #[arg(value_parser = ["lane"])]
    only: Option<String>,
    /// Store the counts of the lanes as the new reference
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    load: LoadFlags,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    if args.only.is_none() {
        let many = args.load.over("put --to leader --warmup 0 --seconds 5");
        let one = format!("{many} --clients 1 --conns 1");
        for (name, load) in [("many clients", &many), ("one client", &one)] {
            let ours = measure(setup, System::Trimaran, &many, load)?;
            let etcd = measure(setup, System::Etcd, &many, load)?;
            println!("per put, {name:<25} {:>12} {:>12} {:>8}", "trimaran", "etcd", "ratio");
            for ((row, ours), (_, etcd)) in ours.into_iter().zip(etcd) {
                println!("  {row:<32} {ours:>12.2} {etcd:>12.2} {:>8}", format_ratio(ours / etcd));
            }
        }
    }
    lane::run(args.keep)
}

/// The cost of one put in all three processes of a new cluster.
fn measure(
    setup: &Setup,
    system: System<'_>,
    preload: &str,
    load: &str,
) -> Result<Vec<(&'static str, f64)>> {
    let cluster = Cluster::start(setup, system)?;
    cluster.load(&format!("{preload} --preload --seconds 1"))?;
    let before = counters::read(&cluster)?;
    let report = cluster.load(load)?;
    let mut rows = vec![("CPU µs", report.server_cpu_us)];
    for ((name, after), (_, before)) in counters::read(&cluster)?.into_iter().zip(before) {
        // The switches of a thread that ends disappear, so a counter can decrease.
        let increase = if after < before { 0.0 } else { after - before };
        rows.push((name, increase / report.operations as f64));
    }
    // A separate run, because strace slows the servers several times and so enlarges their batches.
    match Strace::attach(&cluster.pids(), &cluster.dir) {
        Ok(strace) => {
            let calls = strace.detach(cluster.load(load)?.operations as f64)?;
            let top = calls.iter().take(5).map(|(name, count)| format!("{name} {count:.2}"));
            println!("{}: {}", system.name(), top.collect::<Vec<_>>().join(", "));
            rows.push(("system calls (strace)", calls.iter().map(|(_, count)| count).sum()));
        }
        Err(error) => println!("SKIPPED: system calls: {error}"),
    }
    Ok(rows)
}
