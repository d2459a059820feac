//! Compares watch latency on members that host a shard with the latency on a member that must relay
//! its events.

use crate::harness::cluster;
use crate::harness::dev::Dev;
use crate::harness::results::{median, rotated};
use crate::harness::setup::Setup;
use crate::load::plan::Plan;
use crate::load::run::block_on;
use crate::load::watchers::events::measure_delays;
use crate::load::worker::channel::Channel;
use std::collections::BTreeMap;
use xtask::Result;

const PUTS_PER_SECOND: u64 = 100;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of watches, each on a different key
    #[arg(long, default_value_t = 10_000)]
    watches: usize,
    /// Number of runs for each member
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each run, in seconds
    #[arg(long, default_value_t = 6)]
    seconds: u64,
}

/// Runs the benchmark on four members, three of which host the only shard. Puts are sent to the
/// shard leader.
pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    const KEYSPACE: &str = "watched";
    let dev = Dev::start(setup, "relay", "--direct -n 4")?;
    let nodes = dev.nodes()?;
    let any = &nodes.first().ok_or("no nodes are running")?.endpoint;
    cluster::client(&dev.trimaran, any, &format!("keyspace create {KEYSPACE} --shards 1"))?;
    let shards = cluster::client(&dev.trimaran, any, &format!("shard list {KEYSPACE} -w json"))?;
    let is_in = |field: &str, name: &str| {
        let value = shards.split(&format!("\"{field}\":\"")).nth(1);
        value.and_then(|it| it.split('"').next()).is_some_and(|it| it.contains(name))
    };
    let member = |role| {
        let node =
            nodes.iter().find(|it| (is_in("members", &it.name), is_in("leader", &it.name)) == role);
        node.map(|it| &*it.endpoint)
            .ok_or_else(|| format!("no member has the required role in {shards}"))
    };
    let leader = member((true, true))?;
    let pids = nodes.iter().map(|it| it.pid).collect::<Vec<_>>();
    let members = [
        ("leader", leader),
        ("follower", member((true, false))?),
        ("relay", member((false, false))?),
    ];
    let mut runs: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
    for round in 0..args.rounds {
        for &(role, endpoint) in rotated(&members, round) {
            let Args { watches, seconds, .. } = args;
            let mut plan = Plan::from_args(&format!(
                "put --endpoints {endpoint} --keyspace {KEYSPACE} --keys {watches} \
                 --rate {PUTS_PER_SECOND} --seconds {seconds}"
            ))?;
            plan.pids.clone_from(&pids);
            let timing = block_on(async {
                measure_delays(&plan, &Channel::dial(leader, Some(KEYSPACE)).await?).await
            })?;
            let latency = timing.latency_us;
            let figures =
                [("p50", latency.p50), ("p99", latency.p99), ("CPU per put", timing.cpu_us)];
            let figures = figures.map(|(name, micros)| (name, micros / 1e3));
            println!("  round {} of {}, {role}: {figures:.2?}", round + 1, args.rounds);
            figures
                .into_iter()
                .for_each(|(name, it)| runs.entry((name, role)).or_default().push(it));
        }
    }
    for name in ["p50", "p99"] {
        let [leader, follower, relay] =
            members.map(|(role, _)| median(runs.remove(&(name, role)).unwrap_or_default()));
        println!(
            "median {name}: leader {leader:.2} ms, follower {follower:.2} ms, relay {relay:.2} ms"
        );
        println!("  relay / leader: {:.2}", relay / leader);
    }
    Ok(())
}
