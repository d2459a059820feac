//! Compares throughput, CPU time, latency, failover and memory with ZooKeeper.
//!
//! The loads share one cluster of each system. The faults have new ones, because ZooKeeper's election takes longer
//! with a large tree, and so does the memory.

use super::side::{Flags, Side, TRIMARAN};
use super::table::{Table, count, throughput_and_cpu};
use crate::harness::cluster::{Cluster, NODES, memory};
use crate::harness::results::Target::{AtLeast, AtMost};
use crate::harness::setup::Setup;
use crate::harness::zookeeper::{self as ensemble, FOR_MEMORY, FOR_SPEED};
use crate::load::plain::closed;
use crate::load::plain::zookeeper::{BATCH, SESSION_TIMEOUT_MS, create_batch, get, set, sync};
use rustix::process::Signal;
use std::thread;
use std::time::Duration;
use xtask::Result;

/// The time that allocators get to return free pages to the kernel.
const RELEASE_DELAY: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The rows to measure [default: all]
    #[arg(value_enum)]
    rows: Vec<Row>,
    /// Seconds of load in which Java compiles ZooKeeper, before the first row
    #[arg(long, value_name = "SECONDS", default_value_t = 24)]
    jit: u64,
    /// ZooKeeper's tickTime; it detects a frozen leader after five ticks
    #[arg(long, value_name = "MS", default_value_t = 2000)]
    tick: u32,
    /// Further options for Java, which override the built-in ones
    #[arg(long, value_name = "OPTIONS", default_value = "", allow_hyphen_values = true)]
    java: String,
    /// Znodes of the row `memory`
    #[arg(long, default_value_t = 1_000_000)]
    znodes: u64,
    /// Watches of the row `memory`, each on another znode
    #[arg(long, default_value_t = 100_000)]
    watches: u64,
    /// Sessions of the row `memory`, each with its own connection
    #[arg(long, default_value_t = 10_000)]
    sessions: u64,
    #[command(flatten)]
    flags: Flags,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Row {
    /// Throughput and CPU time of setData
    Set,
    /// Throughput and CPU time of getData, which is a local read
    Get,
    /// Median latency of one client's setData
    Latency,
    /// Write outage after kill -9 of the leader
    Kill,
    /// Write outage after SIGSTOP of the leader
    Stop,
    /// Resident memory with many znodes, watches and sessions
    Memory,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let mut table = Table::new("ZooKeeper");
    if [Row::Set, Row::Get, Row::Latency].into_iter().any(|row| args.wants(row)) {
        loads(args, &mut args.start(setup, FOR_SPEED)?, &mut table)?;
    }
    if args.wants(Row::Kill) || args.wants(Row::Stop) {
        faults(args, &mut args.start(setup, FOR_SPEED)?, &mut table)?;
    }
    if args.wants(Row::Memory) {
        footprint(args, &mut args.start(setup, FOR_MEMORY)?, &mut table);
    }
    table.finish()
}

impl Args {
    fn wants(&self, row: Row) -> bool {
        self.rows.is_empty() || self.rows.contains(&row)
    }

    fn start(&self, setup: &Setup, java_options: &str) -> Result<Vec<Side>> {
        let trimaran = || {
            let flags = format!("--zookeeper-max-session-timeout {SESSION_TIMEOUT_MS}");
            let cluster =
                Cluster::start_listening(setup, &flags, &["--listen-zookeeper-urls=tcp"])?;
            Side {
                name: TRIMARAN,
                cluster,
                find_leader: |it| it.leader_of("zookeeper"),
                probe: sync(),
            }
            .ready()
        };
        self.flags.start(trimaran, || {
            let cluster =
                ensemble::start(setup, self.tick, &format!("{java_options} {}", self.java))?;
            Side { name: "zookeeper", cluster, find_leader: ensemble::leader, probe: sync() }
                .ready()
        })
    }

    /// Creates at least this many znodes, and returns the size of their data.
    fn create(&self, side: &Side, znodes: u64) -> Result<usize> {
        let batches = format!("--clients 8 --conns 8 --keys {}", znodes.div_ceil(BATCH));
        let plan = self.flags.plan(side, 0, &batches)?;
        closed::for_each_key(&plan, &create_batch(plan.val_size))?;
        Ok(plan.val_size)
    }
}

fn loads(args: &Args, sides: &mut [Side], table: &mut Table) -> Result {
    let (flags, mut size) = (&args.flags, 0);
    for side in &*sides {
        size = args.create(side, flags.plan(side, 0, "")?.keys)?;
        // Trimaran gets a short warm-up too, so that neither side starts with untouched memory.
        let seconds = if side.name == TRIMARAN { args.jit / 6 } else { args.jit };
        for (call, seconds) in [(get(size, false), seconds / 4), (set(size), seconds - seconds / 4)]
        {
            let warm_up = format!("--warmup 0 --seconds {}", seconds.max(1));
            closed::measure(&flags.plan(side, 0, &warm_up)?, &call)?;
        }
    }
    for (row, name, call) in [(Row::Set, "set", set(size)), (Row::Get, "get", get(size, false))] {
        if args.wants(row) {
            let (rate, cpu) = (format!("{name}s/s"), format!("CPU per {name}"));
            let figures = [(&*rate, "", Some(AtLeast(1.5))), (&*cpu, " µs", Some(AtMost(0.5)))];
            table.measure(sides, flags.pairs, figures, |side| {
                Ok(throughput_and_cpu(&closed::measure(&flags.plan(side, 0, "")?, &call)?))
            });
        }
    }
    if args.wants(Row::Latency) {
        let figure = ("set, one client: p50", " ms", Some(AtMost(0.9)));
        table.measure(sides, flags.pairs, [figure], |side| {
            let mut plan = flags.plan(side, 0, "--clients 1 --conns 1")?;
            plan.seconds = plan.seconds.div_ceil(2);
            Ok([closed::measure(&plan, &set(size))?.latency_us.p50 / 1e3])
        });
    }
    Ok(())
}

fn faults(args: &Args, sides: &mut [Side], table: &mut Table) -> Result {
    let mut size = 0;
    for side in &*sides {
        size = args.create(side, 1)?;
    }
    for (row, name, signal, target) in [
        (Row::Kill, "no writes after `kill -9` of the leader", Signal::KILL, 0.1),
        (Row::Stop, "no writes after `SIGSTOP` of the leader", Signal::STOP, 0.2),
    ] {
        if args.wants(row) {
            table.measure(sides, args.flags.pairs, [(name, " ms", Some(AtMost(target)))], |side| {
                Ok([side.outage_ms(&set(size), signal)?])
            });
        }
    }
    Ok(())
}

/// Measures the mean of the three nodes, once. The sessions are spread over all of them.
fn footprint(args: &Args, sides: &mut [Side], table: &mut Table) {
    let Args { znodes, watches, sessions, .. } = *args;
    let [znodes_text, watches_text, sessions_text] = [znodes, watches, sessions].map(count);
    let name = format!(
        "memory of a node with {znodes_text} znodes, {watches_text} watches and {sessions_text} sessions"
    );
    let collected = ("the same after a full collection in ZooKeeper", " MiB", Some(AtMost(0.5)));
    table.measure(sides, 1, [(&name, " MiB", Some(AtMost(0.5))), collected], |side| {
        let size = args.create(side, znodes)?;
        let row = format!("--clients {sessions} --conns {sessions} --keys {watches}");
        let mut plan = args.flags.plan(side, 0, &row)?;
        plan.endpoints = side.addresses(0);
        let resident_mib = || {
            thread::sleep(RELEASE_DELAY);
            let bytes: u64 = side.cluster.pids().into_iter().map(memory).sum();
            bytes as f64 / (NODES << 20) as f64
        };
        closed::hold(&plan, &get(size, true), || {
            let loaded = resident_mib();
            if side.name == TRIMARAN {
                return Ok([loaded; 2]);
            }
            ensemble::collect_garbage(&side.cluster)?;
            Ok([loaded, resident_mib()])
        })
    });
}
