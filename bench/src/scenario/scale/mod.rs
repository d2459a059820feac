//! Measures what many shards and many nodes cost. Each row has a cluster of its own, except that `nodes` and `join`
//! share one.

mod nodes;
mod observe;
mod recovery;
mod requests;

use crate::harness::setup::{LoadFlags, Setup};
use clap::ValueEnum;
use xtask::Result;

/// The size of a large keyspace.
const SHARDS: usize = 1000;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The rows to measure [default: all]
    #[arg(value_enum)]
    rows: Vec<Row>,
    /// Rounds of puts for each keyspace of the row `put`
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Cluster sizes of the row `nodes`, ascending; in `join`, one more node joins the last
    #[arg(long, value_name = "COUNT,…", value_delimiter = ',', default_value = "3,10,30")]
    nodes: Vec<usize>,
    #[command(flatten)]
    load: LoadFlags,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Row {
    /// CPU time of a put with 64 and 200 active shards, compared with one
    Put,
    /// CPU time of a range with limit 1 over 1,000 shards
    Range,
    /// Latency of writes after SIGSTOP of a node that leads a quarter of 1,000 shards
    Freeze,
    /// Time to create 1,000 shards
    Create,
    /// Time to replace 800 almost empty replicas of a dead node
    Rebuild,
    /// CPU time, memory, connections and traffic of a node in clusters of several sizes
    Nodes,
    /// Replicas that move when one more node joins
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
