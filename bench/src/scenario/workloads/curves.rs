//! Measures throughput and tail latency as the number of clients grows, compared with etcd and
//! ZooKeeper.
//!
//! A single point hides both the latency of a lone request and the behavior under overload. Each
//! system keeps one cluster for all points, and the runs at each point alternate between them.

use super::flags::Flags;
use super::side::Side;
use super::suite::Workload;
use super::{etcd, plot, zookeeper};
use crate::harness::results::rotated;
use crate::harness::sample::{Comparison, Sample, Section, count};
use crate::harness::setup::{Setup, work_dir};
use crate::harness::table;
use std::path::PathBuf;
use xtask::Result;

/// The lines that explain the chart.
const CONDITIONS: [&str; 2] = [
    "Each client has one request in flight. By default, all requests go to the leader.",
    "etcd clients share 16 connections, and get is linearizable. ZooKeeper clients have a session \
     each, and getData is a local read.",
];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The systems to compare with
    #[arg(default_values = ["etcd", "zookeeper"], value_parser = ["etcd", "zookeeper"])]
    peers: Vec<String>,
    /// The numbers of clients to measure
    #[arg(long, value_delimiter = ',', default_value = "1,4,16,64,256,1024,4096")]
    points: Vec<u64>,
    /// Output path for the chart [default: target/bench/curves.svg]
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    #[command(flatten)]
    flags: Flags,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let flags = &args.flags;
    if flags.rate.is_some() || flags.compact_every.is_some() {
        return Err("--rate and --compact-every only apply to `bench workloads`".into());
    }
    let mut sections = Vec::new();
    for curves in [&etcd::CURVES, &zookeeper::CURVES] {
        if !args.peers.iter().any(|it| it == curves.suite.name) {
            continue;
        }
        let peer = curves.suite.peer_name(setup, flags)?;
        let mut sides = [None, None];
        for subject in flags.subjects() {
            let side = (curves.start)(setup, flags, flags.build(subject))?;
            *subject.pick(sides.each_mut()) = Some(side);
        }
        println!("{}", table::header(&peer));
        for workload in &curves.workloads {
            let mut rows = Vec::new();
            for clients in &args.points {
                let row = measure_point(flags, &sides, workload, *clients)?;
                print!("{}", table::lines(&row));
                rows.push(row);
            }
            sections.push(Section { peer: peer.clone(), rows });
        }
        println!();
    }
    let command = format!("bench curves {}", args.peers.join(" "));
    let footer = [&CONDITIONS.map(String::from)[..], &flags.footer(&command)[..]].concat();
    println!("{}", footer.join(" "));
    let path = args.svg.clone().unwrap_or(work_dir()?.join("curves.svg"));
    let chart = plot::draw(&args.points, &sections, &footer);
    std::fs::write(&path, chart).map_err(|why| format!("{}: {why}", path.display()))?;
    eprintln!("wrote chart to {}", path.display());
    Ok(())
}

fn measure_point(
    flags: &Flags,
    sides: &[Option<Side>; 2],
    workload: &Workload,
    clients: u64,
) -> Result<Comparison> {
    let name = if clients == 1 { "1 client".into() } else { format!("{} clients", count(clients)) };
    let mut runs = [Vec::new(), Vec::new()];
    for pair in 0..flags.pairs as usize {
        for &subject in rotated(&flags.subjects(), pair) {
            let Some(side) = subject.pick(sides.each_ref()) else { continue };
            let timing = (workload.measure)(flags, side, &format!("--clients {clients}"))
                .map_err(|error| format!("{}: {error}\n{}", side.name, side.cluster.log_tails()))?;
            let sample = Sample::throughput(&name, timing).with_p99(timing);
            eprintln!("{}, {name}, pair {}, {}: {sample}", workload.name, pair + 1, side.name);
            subject.pick(runs.each_mut()).push(sample);
        }
    }
    Ok(Comparison::of(workload.name, &runs))
}
