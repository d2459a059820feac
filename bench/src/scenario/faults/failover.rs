//! Measures how long writes are unavailable after the leader is killed or paused.
//!
//! Both clusters run at the same time with the same default timeouts, and faults alternate between
//! them. Before each fault, all members must be running and caught up.

use crate::harness::cluster::{Cluster, System};
use crate::harness::compaction::with_compactions;
use crate::harness::results::median;
use crate::harness::setup::{LoadFlags, Setup};
use crate::load::gap;
use rustix::process::Signal;
use std::time::Duration;
use xtask::Result;

const COMPACTION_INTERVAL: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of faults of each type for each system
    #[arg(long, default_value_t = 20)]
    times: usize,
    /// Afterwards, run Trimaran at full load for this long, and fail if any put fails or the leader
    /// changes
    #[arg(long, value_name = "SECONDS")]
    steady: Option<u64>,
    #[command(flatten)]
    load: LoadFlags,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    compare(setup, args.times, &[System::Trimaran, System::Etcd])?;
    let Some(seconds) = args.steady else { return Ok(()) };
    let cluster = Cluster::start(setup, System::Trimaran)?;
    let (term, changes) = leadership(&cluster)?;
    let load = format!("{} --seconds {seconds}", args.load.over("put"));
    let (report, compacted) =
        with_compactions(&cluster, COMPACTION_INTERVAL, || cluster.load(&load));
    let report = report?;
    print!("{report}");
    let (last_term, last_changes) = leadership(&cluster)?;
    println!("new terms: {}", last_term - term);
    println!("leader changes: {}", last_changes - changes);
    if last_term > term || last_changes > changes || report.errors > 0 {
        return Err(format!(
            "the cluster had failed puts or a leader change under load\n{}",
            cluster.log_tails()
        )
        .into());
    }
    compacted
}

/// Returns the current term and the highest number of leader changes seen by any member.
fn leadership(cluster: &Cluster) -> Result<(u64, f64)> {
    let term = cluster.wait_until_converged()?.term;
    let mut changes = 0.0;
    for node in &cluster.nodes {
        changes = node.metric("etcd_server_leader_changes_seen_total")?.max(changes);
    }
    Ok((term, changes))
}

/// Injects each kind of fault `times` times into a cluster of each system, and prints a table.
fn compare(setup: &Setup, times: usize, systems: &[System<'_>]) -> Result {
    if times == 0 {
        return Ok(());
    }
    let start = |system: &System<'_>| Ok((system.name(), Cluster::start(setup, *system)?));
    let mut clusters = systems.iter().map(start).collect::<Result<Vec<_>>>()?;
    let mut table = Vec::new();
    for (fault, signal) in [("kill -9", Signal::KILL), ("SIGSTOP", Signal::STOP)] {
        let mut outages = vec![Vec::new(); clusters.len()];
        for time in 1..=times {
            for ((name, cluster), outages) in clusters.iter_mut().zip(&mut outages) {
                let millis = outage_ms(cluster, signal)?;
                println!("{fault} {time} of {times}: {name:<9} {millis:>7.1} ms");
                outages.push(millis);
            }
        }
        for ((name, _), outages) in clusters.iter().zip(outages) {
            let worst = outages.iter().copied().fold(0.0, f64::max);
            let within = |limit: f64| outages.iter().filter(|millis| **millis <= limit).count();
            let fast = within(1000.0);
            let slow = within(2500.0);
            let median = median(outages.clone());
            table
                .push(format!("{fault}, {name:<9}{median:>12.1}{worst:>12.1}{fast:>12}{slow:>13}"));
        }
    }
    println!("\nwrite outage         median ms    worst ms  within 1 s within 2.5 s");
    println!("{}", table.join("\n"));
    Ok(())
}

/// Sends a signal to the leader, measures the outage in milliseconds, and then restarts or resumes
/// that member.
pub(in crate::scenario) fn outage_ms(cluster: &mut Cluster, signal: Signal) -> Result<f64> {
    cluster.wait_until_converged()?;
    let pid = cluster.leader()?.pid();
    let outage = gap::measure(&cluster.endpoints(), pid, signal)?;
    if signal == Signal::KILL {
        cluster.restart(pid)?;
    } else {
        gap::send_signal(pid, Signal::CONT)?;
    }
    Ok(outage.as_secs_f64() * 1e3)
}
