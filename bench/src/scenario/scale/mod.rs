//! Measures the cost of large numbers of shards and nodes. Each benchmark uses its own cluster,
//! except for `nodes` and `join`, which share one.

mod nodes;
mod observe;
mod recovery;
mod requests;

use crate::harness::setup::{LoadFlags, Setup};
use clap::ValueEnum;
use xtask::Result;

/// The number of shards in a large keyspace.
const SHARDS: usize = 1000;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Benchmarks to run [default: all]
    #[arg(value_enum)]
    rows: Vec<Row>,
    /// Number of rounds for each keyspace in the `put` benchmark
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Cluster sizes for the `nodes` benchmark, in ascending order. `join` adds one node to the
    /// largest cluster
    #[arg(long, value_name = "COUNT,…", value_delimiter = ',', default_value = "3,10,30")]
    nodes: Vec<usize>,
    #[command(flatten)]
    load: LoadFlags,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Row {
    /// CPU time per put with 64 and 200 active shards, compared with a single shard
    Put,
    /// CPU time of a range read with limit 1 across 1,000 shards
    Range,
    /// Write latency after pausing a node that leads a quarter of 1,000 shards
    Freeze,
    /// Time to create 1,000 shards
    Create,
    /// Time to rebuild the 800 nearly empty replicas of a failed node
    Rebuild,
    /// Per-node CPU time, memory, connections and traffic at several cluster sizes
    Nodes,
    /// Number of replicas that move when a node joins
    Join,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let is_wanted = |row| args.rows.is_empty() || args.rows.contains(&row);
    if is_wanted(Row::Put) {
        requests::put(setup, &args.load, args.rounds)?;
    }
    if is_wanted(Row::Range) {
        [3, 4].into_iter().try_for_each(|nodes| requests::range(setup, nodes))?;
    }
    if is_wanted(Row::Freeze) {
        recovery::freeze(setup)?;
    }
    if is_wanted(Row::Create) {
        recovery::create(setup)?;
    }
    if is_wanted(Row::Rebuild) {
        recovery::rebuild(setup)?;
    }
    if is_wanted(Row::Nodes) || is_wanted(Row::Join) {
        nodes::run(setup, &args.load, &args.nodes, is_wanted(Row::Nodes), is_wanted(Row::Join))?;
    }
    Ok(())
}
