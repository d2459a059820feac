//! The workloads that compare Trimaran with Consul.
//!
//! Most workloads share one cluster per system. The failover workload uses new clusters, in which
//! Consul has shorter timeouts.

use super::flags::{ConsulFlags, Flags};
use super::side::Side;
use super::suite::{Clusters, Stage, Suite};
use crate::harness::cluster::{Cluster, System};
use crate::harness::consul::{self as servers, FOR_FAILOVER, FOR_LOAD};
use crate::harness::sample::{Sample, count, size};
use crate::harness::setup::{Setup, version};
use crate::load::plain::call::Call;
use crate::load::plain::http::{
    BATCH, FIRST_LISTED, consistent_get, list, put, put_batch, register, swap,
};
use crate::load::plain::{blocking, closed, dns};
use crate::load::plan::Plan;
use crate::load::stats::timing::Timing;
use rustix::process::Signal;
use xtask::Result;

/// The indexes of a node's listeners.
const HTTP: usize = 0;
const DNS: usize = 1;
const INSTANCES_PER_SERVICE: u64 = 10;
/// The number of the first key with a large value.
const FIRST_LARGE: u64 = 80_000_000;

pub(super) const SUITE: Suite = Suite {
    name: "consul",
    peer: |setup| Ok(format!("Consul {}", version(&setup.consul()?)?)),
    stages: &[
        Stage {
            start: start_for_load,
            clusters: Clusters::Shared,
            rows: &[
                ("consul-put", puts),
                ("consul-get", gets),
                ("consul-one-put", puts_of_one_client),
                ("consul-list", lists),
                ("consul-cas", swaps),
                ("consul-txn", transactions),
                ("consul-blocking", blocking_queries),
                ("consul-dns", dns_queries),
                ("consul-put-large", large_puts),
                ("consul-get-large", large_gets),
            ],
        },
        Stage {
            start: |setup, _, build| start(setup, build, FOR_FAILOVER),
            clusters: Clusters::Shared,
            rows: &[("consul-kill", outage)],
        },
    ],
};

fn start(setup: &Setup, build: Option<System<'_>>, raft_multiplier: u8) -> Result<Side> {
    let side = if let Some(system) = build {
        let listeners = ["--listen-consul-urls=http", "--listen-dns-urls=dns"];
        let cluster = Cluster::launch(setup, system, "", &listeners)?;
        Side { name: system.name(), cluster, find_leader: |it| it.leader_of("consul") }
    } else {
        let cluster = servers::start(setup, raft_multiplier)?;
        Side { name: "consul", cluster, find_leader: servers::leader }
    };
    side.wait_until_serving(&put(256))?;
    Ok(side)
}

/// Starts a cluster and preloads the keys for the small-value and list workloads.
fn start_for_load(setup: &Setup, flags: &Flags, build: Option<System<'_>>) -> Result<Side> {
    let side = start(setup, build, FOR_LOAD)?;
    let Plan { keys, clients, val_size, .. } = plan(flags, &side, "")?;
    let batches = keys.max(clients as u64).max(flags.consul.queries).div_ceil(BATCH);
    closed::for_each_key(&plan(flags, &side, &few(batches))?, &put_batch(val_size))?;
    let listed = plan(flags, &side, &few(flags.keys(10)? / BATCH))?;
    closed::for_each_key(&listed, &put_batch(val_size).shifted(FIRST_LISTED / BATCH))?;
    Ok(side)
}

/// Returns the load flags for writing the given number of batches with a few clients.
fn few(batches: u64) -> String {
    format!("--clients 16 --conns 16 --keys {batches}")
}

/// Builds a plan with one connection per client, since HTTP/1.1 requests are not pipelined.
fn plan(flags: &Flags, side: &Side, row: &str) -> Result<Plan> {
    let mut plan = flags.plan(side, HTTP, row)?;
    plan.conns = Some(plan.clients);
    Ok(plan)
}

fn measure(plan: &Plan, call: &Call) -> Result<Timing> {
    Timing::of(&closed::measure(plan, call)?)
}

fn puts(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, "")?;
    let timing = measure(&plan, &put(plan.val_size))?;
    Ok(Sample::throughput(format!("put of {}", size(plan.val_size)), timing))
}

fn gets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, "")?;
    let timing = measure(&plan, &consistent_get(plan.val_size))?;
    Ok(Sample::throughput(format!("consistent get of {}", size(plan.val_size)), timing))
}

fn puts_of_one_client(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, "--clients 1 --conns 1")?;
    Ok(Sample::latency("put, one client alone", measure(&plan, &put(plan.val_size))?))
}

fn lists(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &flags.list()?)?;
    let timing = measure(&plan, &list(plan.keys))?;
    Ok(Sample::throughput(format!("list of {} keys", count(plan.keys)), timing))
}

fn swaps(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, "")?;
    let report = closed::measure_swaps(&plan, &consistent_get(plan.val_size), swap)?;
    Ok(Sample::throughput("consistent get, then check-and-set", Timing::of(&report)?))
}

fn transactions(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &few(flags.keys(1)? / BATCH))?;
    let timing = measure(&plan, &put_batch(plan.val_size))?;
    Ok(Sample::throughput(format!("transaction of {BATCH} puts"), timing))
}

fn blocking_queries(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &format!("--keys {} {}", flags.consul.queries, flags.paced()))?;
    let timing = Timing::of(&blocking::measure(&plan)?)?;
    let name = format!("{} blocking queries: from a put to its response", count(plan.keys));
    Ok(Sample::latency(name, timing).with_p99(timing))
}

fn dns_queries(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let ConsulFlags { instances, resolvers, .. } = flags.consul;
    let services = instances.div_ceil(INSTANCES_PER_SERVICE);
    let instances = services * INSTANCES_PER_SERVICE;
    let registrations = plan(flags, side, &format!("--keys {instances}"))?;
    closed::for_each_key(&registrations, &register(INSTANCES_PER_SERVICE))?;
    let row = format!("--clients {resolvers} --conns {resolvers} --keys {services}");
    let query = dns::addresses(INSTANCES_PER_SERVICE as usize);
    let name =
        format!("DNS query for {INSTANCES_PER_SERVICE} instances among {}", count(instances));
    Ok(Sample::throughput(name, measure(&flags.plan(side, DNS, &row)?, &query)?))
}

fn large_puts(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &flags.large())?;
    let timing = measure(&plan, &put(plan.val_size).shifted(FIRST_LARGE))?;
    Ok(Sample::throughput(format!("put of {}", size(plan.val_size)), timing))
}

fn large_gets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &flags.large())?;
    closed::for_each_key(&plan, &put(plan.val_size).shifted(FIRST_LARGE))?;
    let timing = measure(&plan, &consistent_get(plan.val_size).shifted(FIRST_LARGE))?;
    Ok(Sample::throughput(format!("consistent get of {}", size(plan.val_size)), timing))
}

fn outage(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let write = put(plan(flags, side, "")?.val_size);
    side.outage(&write, &write, Signal::KILL)
}
