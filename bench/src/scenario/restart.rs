//! Measures memory, the cost of checkpoints, and the time to restart, with a million keys.
//!
//! The puts run twice: with a compaction every second, which isolates the memory that checkpoints need, and with the
//! history retained. Then a follower is killed and restarted.

use crate::harness::cluster::{Cluster, System, memory};
use crate::harness::setup::{LoadFlags, Setup};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use xtask::{Result, shell};

/// How long the servers are idle before their memory is read.
const SETTLE: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    load: LoadFlags,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let load = args.load.over("put --to leader --keys 1000000 --seconds 20");
    for system in [System::Trimaran, System::Etcd] {
        println!("{}: {load}", system.name());
        let mut cluster = Cluster::start(setup, system)?;
        cluster.load(&format!("{load} --preload --seconds 1 --rate 1"))?;
        compact(&cluster)?;
        thread::sleep(SETTLE);
        let idle: Vec<u64> = cluster.pids().into_iter().map(memory).collect();
        println!("  idle memory: {}", mebibytes(&idle));
        println!("  history compacted every second: {}", puts(&cluster, &load, &idle, true)?);
        println!("  history retained: {}", puts(&cluster, &load, &idle, false)?);
        let index = cluster.restart(cluster.follower()?.pid())?;
        let (start, node) = (Instant::now(), cluster.nodes.get(index).ok_or("no such member")?);
        cluster.wait_until_serving(node)?;
        println!("  first linearizable get {:.2?} after a follower's start", start.elapsed());
        let usage =
            shell::capture(Command::new("du").args(["-sm", "--apparent-size"]).arg(&node.data))?;
        println!("  its files: {} MiB", usage.split('\t').next().unwrap_or_default());
    }
    Ok(())
}

/// Runs the load and describes its throughput, slowest put and peak memory.
fn puts(cluster: &Cluster, load: &str, idle: &[u64], compacting: bool) -> Result<String> {
    let (report, peaks) = cluster.peak_memory(|| {
        thread::scope(|scope| {
            let puts = scope.spawn(|| cluster.load(load));
            while compacting && !puts.is_finished() {
                thread::sleep(Duration::from_secs(1));
                compact(cluster)?;
            }
            puts.join().map_err(|_| "the load generator panicked")?
        })
    });
    let report = report?;
    let growth = peaks.iter().zip(idle).map(|(peak, idle)| *peak as f64 / *idle as f64);
    Ok(format!(
        "{:.0} puts/s, the slowest {:.1} ms, peak memory {} ({:.2} times idle)",
        report.per_second,
        report.latency_us.max / 1e3,
        mebibytes(&peaks),
        growth.fold(0.0, f64::max),
    ))
}

fn compact(cluster: &Cluster) -> Result {
    // A new revision, because compacting the same one twice is an error.
    cluster.client("put compacted yes")?;
    cluster.client(&format!("compaction {}", cluster.revision()?)).map(drop)
}

fn mebibytes(sizes: &[u64]) -> String {
    sizes.iter().map(|bytes| format!("{} MiB", bytes >> 20)).collect::<Vec<_>>().join(", ")
}
