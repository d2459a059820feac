//! Compares the key-value store, blocking queries, DNS and failover with Consul.
//!
//! The loads share one cluster of each system. The fault has new ones, in which Consul has shorter timeouts.

use super::side::{Flags, Side, TRIMARAN};
use super::table::{Table, count, throughput_and_cpu};
use crate::harness::cluster::Cluster;
use crate::harness::consul::{self as servers, FOR_FAILOVER, FOR_LOAD};
use crate::harness::results::Target::{AtLeast, AtMost};
use crate::harness::setup::Setup;
use crate::load::plain::call::Call;
use crate::load::plain::http::{consistent_get, put, register};
use crate::load::plain::{blocking, closed, dns};
use crate::load::plan::Plan;
use rustix::process::Signal;
use xtask::Result;

/// The listeners of a node.
const HTTP: usize = 0;
const DNS: usize = 1;
const INSTANCES_PER_SERVICE: u64 = 10;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The rows to measure [default: all]
    #[arg(value_enum)]
    rows: Vec<Row>,
    /// Queries of the row `blocking`, each with its own key and connection
    #[arg(long, default_value_t = 10_000)]
    queries: u64,
    /// Writes per second of the row `blocking`
    #[arg(long, default_value_t = 500)]
    rate: u64,
    /// Instances of the row `dns`; each service has ten
    #[arg(long, default_value_t = 5000)]
    instances: u64,
    /// Queries in flight in the row `dns`; many more overflow a socket's buffer
    #[arg(long, default_value_t = 64)]
    resolvers: u64,
    #[command(flatten)]
    flags: Flags,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Row {
    /// Throughput and CPU time of puts
    Put,
    /// Throughput and CPU time of consistent gets
    Get,
    /// Time from a write until the blocking query on its key returns, and CPU time
    Blocking,
    /// Throughput and CPU time of DNS queries over UDP
    Dns,
    /// Write outage after kill -9 of the leader
    Kill,
}

impl Args {
    fn wants(&self, row: Row) -> bool {
        self.rows.is_empty() || self.rows.contains(&row)
    }
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let (flags, mut table) = (&args.flags, Table::new("Consul"));
    if [Row::Put, Row::Get, Row::Blocking, Row::Dns].into_iter().any(|row| args.wants(row)) {
        let sides = &mut start(setup, flags, FOR_LOAD)?;
        if args.wants(Row::Put) || args.wants(Row::Get) {
            puts_and_gets(args, sides, &mut table)?;
        }
        if args.wants(Row::Blocking) {
            blocking_queries(args, sides, &mut table)?;
        }
        if args.wants(Row::Dns) {
            dns_queries(args, sides, &mut table)?;
        }
    }
    if args.wants(Row::Kill) {
        let figure = ("no writes after `kill -9` of the leader", " ms", Some(AtMost(0.05)));
        table.measure(&mut start(setup, flags, FOR_FAILOVER)?, flags.pairs, [figure], |side| {
            let size = plan(flags, side, HTTP, "")?.val_size;
            Ok([side.outage_ms(&put(size), Signal::KILL)?])
        });
    }
    table.finish()
}

fn start(setup: &Setup, flags: &Flags, raft_multiplier: u8) -> Result<Vec<Side>> {
    let trimaran = || {
        let listeners = ["--listen-consul-urls=http", "--listen-dns-urls=dns"];
        let cluster = Cluster::start_listening(setup, "", &listeners)?;
        Side { name: TRIMARAN, cluster, find_leader: |it| it.leader_of("consul"), probe: put(256) }
            .ready()
    };
    flags.start(trimaran, || {
        let cluster = servers::start(setup, raft_multiplier)?;
        Side { name: "consul", cluster, find_leader: servers::leader, probe: put(256) }.ready()
    })
}

/// Neither protocol has pipelining, so each client has a connection.
fn plan(flags: &Flags, side: &Side, listener: usize, row: &str) -> Result<Plan> {
    let mut plan = flags.plan(side, listener, row)?;
    plan.conns = Some(plan.clients);
    Ok(plan)
}

fn fill(plan: &Plan) -> Result {
    closed::for_each_key(plan, &put(plan.val_size))
}

fn puts_and_gets(args: &Args, sides: &mut [Side], table: &mut Table) -> Result {
    for side in &*sides {
        fill(&plan(&args.flags, side, HTTP, "")?)?;
    }
    let calls =
        [(Row::Put, "put", put as fn(usize) -> Call), (Row::Get, "consistent get", consistent_get)];
    for (_, name, call) in calls.into_iter().filter(|it| args.wants(it.0)) {
        let (rate, cpu) = (format!("{name}s/s"), format!("CPU per {name}"));
        let figures = [(&*rate, "", Some(AtLeast(3.0))), (&*cpu, " µs", Some(AtMost(0.33)))];
        table.measure(sides, args.flags.pairs, figures, |side| {
            let plan = plan(&args.flags, side, HTTP, "")?;
            Ok(throughput_and_cpu(&closed::measure(&plan, &call(plan.val_size))?))
        });
    }
    Ok(())
}

fn blocking_queries(args: &Args, sides: &mut [Side], table: &mut Table) -> Result {
    let row = format!("--keys {} --rate {}", args.queries, args.rate);
    for side in &*sides {
        fill(&plan(&args.flags, side, HTTP, &row)?)?;
    }
    let name = format!(
        "{} blocking queries, {} writes/s: p99 from write to response",
        count(args.queries),
        count(args.rate)
    );
    let figures = [
        (&*name, " ms", Some(AtMost(0.5))),
        ("CPU per write and response", " µs", Some(AtMost(0.5))),
    ];
    table.measure(sides, args.flags.pairs, figures, |side| {
        let report = blocking::measure(&plan(&args.flags, side, HTTP, &row)?)?;
        Ok([report.latency_us.p99 / 1e3, report.server_cpu_us])
    });
    Ok(())
}

fn dns_queries(args: &Args, sides: &mut [Side], table: &mut Table) -> Result {
    let services = args.instances.div_ceil(INSTANCES_PER_SERVICE);
    let instances = services * INSTANCES_PER_SERVICE;
    for side in &*sides {
        let plan = plan(&args.flags, side, HTTP, &format!("--keys {instances}"))?;
        closed::for_each_key(&plan, &register(INSTANCES_PER_SERVICE))?;
    }
    let name =
        format!("DNS answers/s, {INSTANCES_PER_SERVICE} instances among {}", count(instances));
    let figures = [(&*name, "", Some(AtLeast(3.0))), ("CPU per DNS answer", " µs", None)];
    let row = format!("--clients {0} --conns {0} --keys {services}", args.resolvers);
    let query = dns::addresses(INSTANCES_PER_SERVICE as usize);
    table.measure(sides, args.flags.pairs, figures, |side| {
        Ok(throughput_and_cpu(&closed::measure(&plan(&args.flags, side, DNS, &row)?, &query)?))
    });
    Ok(())
}
