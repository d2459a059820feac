//! Compares Trimaran agents with Consul agents, using three servers and three hosts with 50
//! services each.
//!
//! The hosts are network namespaces created by `tests/machines.sh`, and the command re-executes
//! itself inside that environment. `fleet` runs one system there, and `idle` measures a large
//! number of simulated agents.

mod fleet;
mod idle;

use crate::harness::cluster::{self, mean_mib, memory};
use crate::harness::results::{format_ratio, median};
use crate::harness::setup::{Setup, Subject, version};
use crate::load::plain::{closed, dns, http};
use crate::load::plan::Plan;
use crate::load::stats::timing::Timing;
use fleet::{CACHING, DNS_PORT, Fleet, HOSTS, OBSERVER, SERVICES, VICTIM};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};
use xtask::{Result, shell};

/// The duration of a partition. It is longer than either system takes to mark a host as failed.
const PARTITION: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of partitions and restores for each system
    #[arg(long, default_value_t = 3)]
    times: usize,
    /// Duration of each DNS measurement, in seconds
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// How long to run Trimaran at full load. No host may be marked as failed during this time
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    steady: u64,
    /// Number of idle agents to simulate
    #[arg(long, default_value_t = 5000)]
    idle: u32,
    /// Measure only this system
    #[arg(long)]
    only: Option<Subject>,
}

/// The median results for one system, with their table row labels.
type Figures = Vec<(&'static str, f64)>;

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    if !cluster::is_in_test_network() {
        return run_in_test_network(setup);
    }
    shell::run(&[], &format!("ip address add {}/24 dev wire", cluster::host()))?;
    let mut columns = Vec::new();
    let mut under_load = Ok(());
    for subject in Subject::selected(args.only) {
        let mut fleet = Fleet::start(setup, subject)?;
        columns.push(measure(&mut fleet, args)?);
        if subject == Subject::Trimaran && args.steady > 0 {
            under_load = steady(&fleet, args.steady);
        }
    }
    if let [ours, theirs] = columns.as_slice() {
        println!("| | Trimaran | Consul {} | ratio |", version(&setup.consul()?)?);
        println!("|---|---|---|---|");
        for ((name, ours), (_, theirs)) in ours.iter().zip(theirs) {
            println!("| {name} | {ours:.2} | {theirs:.2} | {} |", format_ratio(ours / theirs));
        }
    }
    if args.idle > 0 && args.only != Some(Subject::Peer) {
        idle::measure(setup, args.idle)?;
    }
    under_load
}

/// Re-executes this command inside `tests/machines.sh`. The binaries are built and installed first,
/// because that environment has no internet access.
fn run_in_test_network(setup: &Setup) -> Result {
    let mut command = Command::new(shell::root().join("tests/machines.sh"));
    command.arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
    shell::execute(command.args(setup.missing_for_consul()?))
}

fn measure(fleet: &mut Fleet, args: &Args) -> Result<Figures> {
    let mut figures = Figures::new();
    let mut add = |name, runs: Vec<f64>| {
        eprintln!("{name}: {runs:.2?}");
        figures.push((name, median(runs)));
    };
    // Wait until every health check has run at least once.
    sleep(Duration::from_secs(15));
    let sizes: Vec<u64> = fleet.agents.nodes.iter().map(|it| memory(it.pid())).collect();
    add("memory of an agent, MiB", vec![mean_mib(&sizes)]);
    let rates = |host| (0..3).map(|_| dns_rate(host, args.seconds)).collect::<Result<_>>();
    add("DNS responses per second", rates(OBSERVER)?);
    add("DNS responses per second, with `use_cache` in Consul", rates(CACHING)?);
    let mut deaths = Vec::new();
    let mut returns = Vec::new();
    for round in 0..args.times {
        let start = Instant::now();
        fleet::cut_off(VICTIM)?;
        deaths.push(fleet.seconds_until_dns_has(HOSTS - 1, start)?);
        sleep(PARTITION.saturating_sub(start.elapsed()));
        fleet::reconnect(VICTIM)?;
        returns.push(fleet.seconds_until_dns_has(HOSTS, Instant::now())?);
        // Wait for all nodes to see the host return. Vary the delay so that each failure occurs at
        // a different point in the heartbeat cycle.
        sleep(Duration::from_millis(5000 + (1000 * round / args.times) as u64));
    }
    add("from a host's death until it leaves DNS, s", deaths);
    add("from a healed partition until it is back, s", returns);
    let restores = (0..args.times).map(|round| fleet.seconds_to_repair_restore(round));
    add("from a restore until the catalog is right, s", restores.collect::<Result<_>>()?);
    Ok(figures)
}

/// Measures DNS responses per second. The queries are sent from the agent's own host, as an
/// application's would be, because other sources are rate-limited.
fn dns_rate(host: usize, seconds: u64) -> Result<f64> {
    let flags = format!("put --clients 64 --conns 64 --keys {SERVICES} --seconds {seconds}");
    let mut plan = Plan::from_args(&flags)?;
    plan.endpoints = vec![format!("127.0.0.1:{DNS_PORT}")];
    fleet::on_host(host, || {
        Ok(Timing::of(&closed::measure(&plan, &dns::addresses(HOSTS))?)?.per_second)
    })
}

/// Runs the servers at full load, and fails if any node's health status changes.
fn steady(fleet: &Fleet, seconds: u64) -> Result {
    let before = fleet.node_checks()?;
    let mut plan = Plan::from_args(&format!("put --clients 256 --conns 256 --seconds {seconds}"))?;
    plan.endpoints = fleet.servers.nodes.iter().map(|it| it.address(0)).collect();
    let rate = Timing::of(&closed::measure(&plan, &http::put(plan.val_size))?)?.per_second;
    let after = fleet.node_checks()?;
    if before != after {
        return Err(format!(
            "a host was incorrectly marked as failed: node checks changed from {before:?} to \
             {after:?}"
        )
        .into());
    }
    println!(
        "ran for {seconds} s at {rate:.0} puts/s; none of the {} hosts was marked as failed\n",
        after.len()
    );
    Ok(())
}
