//! Measures what weak reads cost, and how the policies and the proxy deal with slow and paused nodes.

mod chart;
mod proxy;
mod reads;

use crate::harness::cluster::{Cluster, System};
use crate::harness::dev::Dev;
use crate::harness::setup::{Setup, work_dir};
use crate::load::gap::send_signal;
use crate::load::stats::cpu;
use clap::{ValueEnum, value_parser};
use proxy::Proxy;
use reads::Reads;
use rustix::process::Signal;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;
use xtask::Result;

const POLICIES: [&str; 5] =
    ["random", "round-robin", "least-outstanding", "two-choices", "nearest"];
/// The policy where the choice is not the subject.
const POLICY: &str = "two-choices";
/// The timeouts of `trimaran server`, which are longer than those of `trimaran dev`.
const TIMEOUTS: &str = "--heartbeat-interval 100 --election-timeout 1000";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// What to measure [default: everything]
    #[arg(value_enum, value_delimiter = ',')]
    parts: Vec<Part>,
    /// Duration of each run; those of `pause` are six times as long
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Reads per second of `spread`
    #[arg(long, default_value_t = 5000)]
    rate: u64,
    /// Pause the leader instead of a follower
    #[arg(long)]
    pause_leader: bool,
    /// Where `slow` writes its chart [default: target/bench/load-balancing.svg]
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
}

#[derive(ValueEnum, Clone, Copy)]
enum Part {
    /// Server CPU of weak reads at all nodes, and of linearizable reads at the leader
    Spread,
    /// Latency of each level at a follower, over links of 100 ms
    Far,
    /// Shares and latency under each policy, while a node is 10 ms late
    Slow,
    /// Errors and latency while a node is paused, with our client and through the proxy
    Pause,
    /// CPU per call of our proxy and of etcd's
    Proxy,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let parts = if args.parts.is_empty() { Part::value_variants() } else { &args.parts };
    parts.iter().try_for_each(|part| match part {
        Part::Spread => spread(setup, args),
        Part::Far => far(setup, args),
        Part::Slow => slow(setup, args),
        Part::Pause => pause(setup, args),
        Part::Proxy => proxy::compare(setup, args.seconds),
    })
}

fn spread(setup: &Setup, args: &Args) -> Result {
    let cluster = Cluster::start(setup, System::Trimaran)?;
    let Args { rate, seconds, .. } = args;
    let leader = cluster.leader()?;
    let endpoints = cluster.endpoints().join(",");
    let used = || -> Result<_> { Ok([cpu::used(&cluster.pids())?, cpu::used(&[leader.pid()])?]) };
    println!("\nServer CPU per read in µs, {rate} reads/s");
    println!(
        "{:<14}{:>10}{:>8}{:>8}  relative to linearizable",
        "", "all nodes", "leader", "errors"
    );
    let mut reference = None;
    for level in ["linearizable", "session", "bounded=1s", "eventual"] {
        let flags = format!("--rate {rate} --seconds {seconds} --consistency {level}");
        let [all, own] = used()?;
        let reads = match reference {
            None => Reads::measure(&setup.trimaran()?, &leader.endpoint, &flags)?,
            Some(_) => Reads::measure(
                &setup.trimaran()?,
                &endpoints,
                &format!("{flags} --policy {POLICY}"),
            )?,
        };
        let per_read = |cpu: Duration| cpu.as_secs_f64() * 1e6 / reads.operations as f64;
        let [all_after, own_after] = used()?;
        let all = per_read(all_after - all);
        let own = per_read(own_after - own);
        let ratios = reference.map_or_else(String::new, |(all_strong, own_strong)| {
            format!("all {:.2}x, leader {:.2}x", all / all_strong, own / own_strong)
        });
        println!("{level:<14}{all:>10.1}{own:>8.1}{:>8}  {ratios}", reads.errors);
        reference.get_or_insert((all, own));
    }
    Ok(())
}

fn far(setup: &Setup, args: &Args) -> Result {
    let dev = Dev::start(setup, "balance", TIMEOUTS)?;
    for node in dev.nodes()? {
        dev.run(&format!("slow {} 50ms", node.name))?;
    }
    // The address behind the relay (decision 0052): the client is next to its node.
    let endpoint = dev.follower()?.endpoint.replace("127.0.0.1", "127.0.0.2");
    println!("\nReads at a follower in ms, round trips of 100 ms between nodes, 200 reads/s");
    println!("{:<14}{:>8}{:>8}{:>8}", "", "p50", "p99", "errors");
    for level in ["linearizable", "session", "bounded=1s"] {
        let flags = format!("--rate 200 --seconds {} --consistency {level}", args.seconds);
        let reads = Reads::measure(&dev.trimaran, &endpoint, &flags)?;
        let (p50, p99) = reads.latency_ms();
        println!("{level:<14}{p50:>8.2}{p99:>8.2}{:>8}", reads.errors);
    }
    Ok(())
}

fn slow(setup: &Setup, args: &Args) -> Result {
    let dev = Dev::start(setup, "balance", TIMEOUTS)?;
    let mut nodes = dev.nodes()?;
    let slow = dev.follower()?.name;
    nodes.sort_by_key(|node| (node.name == slow, !node.leads));
    let endpoints: Vec<&str> = nodes.iter().map(|node| node.endpoint.as_str()).collect();
    dev.run(&format!("slow {slow} 10ms"))?;
    println!("\nOne follower is 10 ms late, 1000 eventual reads/s: shares in %, latency in ms");
    let columns = ["leader", "other", "slow", "p50", "p99", "errors"].map(|it| format!("{it:>8}"));
    println!("{:<18}{}", "", columns.concat());
    let mut rows = Vec::new();
    for policy in POLICIES {
        let flags = "--rate 1000 --consistency eventual";
        let flags = format!("{flags} --seconds {} --policy {policy}", args.seconds);
        let reads = Reads::measure(&dev.trimaran, &endpoints.join(","), &flags)?;
        let shares: Vec<f64> = nodes.iter().map(|node| reads.percent(&node.name)).collect();
        let (p50, p99) = reads.latency_ms();
        let columns: Vec<String> = shares.iter().map(|share| format!("{share:>8.1}")).collect();
        println!("{policy:<18}{}{p50:>8.2}{p99:>8.2}{:>8}", columns.concat(), reads.errors);
        rows.push(chart::Row { policy, shares, p50, p99 });
    }
    let path = args.chart.clone().unwrap_or(work_dir()?.join("load-balancing.svg"));
    std::fs::write(&path, chart::svg(&rows)).map_err(|why| format!("{}: {why}", path.display()))?;
    println!("The chart is {}", path.display());
    Ok(())
}

/// Runs a load, and returns its p99 in milliseconds and its errors.
type Run<'a> = &'a dyn Fn() -> Result<(f64, u64)>;

fn pause(setup: &Setup, args: &Args) -> Result {
    let cluster = Cluster::start(setup, System::Trimaran)?;
    let endpoints = cluster.endpoints().join(",");
    let third = 2 * args.seconds;
    let flags = format!("--rate 1000 --clients 1024 --seconds {}", 3 * third);
    let ours = || {
        let flags = format!("{flags} --consistency eventual --policy {POLICY}");
        let reads = Reads::measure(&setup.trimaran()?, &endpoints, &flags)?;
        Ok((reads.latency_ms().1, reads.errors))
    };
    let proxied = || {
        let proxy = Proxy::ours(setup, &cluster)?;
        let report = proxy.load(&format!("get --consistency s --warmup 0 {flags}"))?;
        Ok((report.latency_us.p99 / 1e3, report.errors))
    };
    let role = if args.pause_leader { "The leader" } else { "A follower" };
    println!("\n{role} is paused for {third} s of {}, 1000 eventual reads/s: p99 in ms", 3 * third);
    println!("{:<14}{:>9}{:>8}{:>8}", "", "no pause", "pause", "errors");
    let ways: [(_, Run<'_>); 2] = [("our client", &ours), ("proxy", &proxied)];
    for (name, measure) in ways {
        let (calm, calm_errors) = measure()?;
        let pid = if args.pause_leader { cluster.leader()? } else { cluster.follower()? }.pid();
        let pauser = thread::spawn(move || {
            [Signal::STOP, Signal::CONT].into_iter().try_for_each(|signal| {
                thread::sleep(Duration::from_secs(third));
                send_signal(pid, signal)
            })
        });
        let measured = measure();
        pauser.join().map_err(|_| "cannot pause the node")??;
        let (p99, errors) = measured.map(|(p99, errors)| (p99, errors + calm_errors))?;
        let ratio = p99 / calm;
        println!("{name:<14}{calm:>9.2} {p99:>7.2}{errors:>8}  ratio {ratio:.2}");
        cluster.wait_until_converged()?;
    }
    Ok(())
}
