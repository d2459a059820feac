//! Compares the cost of a put in two keyspaces of one cluster that differ only in their number of shards.

use crate::harness::cluster::{Cluster, System};
use crate::harness::results::{CPU, Results, Target, rotated};
use crate::harness::setup::{LoadFlags, Setup};
use xtask::Result;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of shards of the larger keyspace
    #[arg(long, default_value_t = 200)]
    shards: usize,
    /// Rounds of puts for each keyspace
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    #[command(flatten)]
    load: LoadFlags,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let cluster = Cluster::start(setup, System::Trimaran)?;
    cluster.client("keyspace create one --shards 1")?;
    cluster.client(&format!("keyspace create many --shards {}", args.shards))?;
    let mut results = Results::default();
    for round in 0..args.rounds {
        for &keyspace in rotated(&["one", "many"], round) {
            let load = args.load.over(&format!("put --keyspace {keyspace} --seconds 6"));
            results.add(keyspace, "put", cluster.load(&load)?);
        }
    }
    results.print("one");
    let ratio = results.ratio("many", "one", "put", CPU);
    println!("CPU, {} shards / 1 shard: {}", args.shards, Target::AtMost(1.2).verdict(ratio));
    Ok(())
}
