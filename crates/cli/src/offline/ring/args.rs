//! Defines the arguments of `ring`.

use super::node::Spec;
use clap::Parser;
use std::path::PathBuf;

/// Where shards would be.
#[derive(Parser, Debug)]
#[command(
    name = "trimaran ring",
    args_override_self = true,
    about = "Plan where the shards of a keyspace would be, and what moves when nodes come or go",
    disable_help_subcommand = true,
    before_help = "Examples:
  trimaran ring n1 n2 n3 n4                    12 shards of three replicas on four nodes
  trimaran ring n1 n2 n3 n4 --join n5          what moves when a fifth node comes
  trimaran ring n1 n2 n3 n4 --leave n2         and when one of four goes
  trimaran ring n1@east n2@west n3@north n4@north:2 --shards 60 --svg ring.svg
                                               zones, a node of double weight, a picture
  trimaran ring n1 n2 n3 n4 --key greeting     where a key would be",
    after_help = "Nothing is changed and no cluster is asked. Clusters follow such a plan by themselves:
`trimaran shard ls` shows where their shards are."
)]
pub(super) struct RingArgs {
    /// The nodes: NAME, NAME@ZONE or NAME@ZONE:WEIGHT. What fails together is one zone; a
    /// node without one is its own
    #[arg(required = true, value_name = "NODE", value_parser = Spec::parse)]
    pub(super) nodes: Vec<Spec>,
    /// How many shards the keyspace has
    #[arg(long, default_value_t = 12, value_name = "COUNT")]
    pub(super) shards: usize,
    /// How many nodes hold each shard
    #[arg(long, default_value_t = 3, value_name = "COUNT")]
    pub(super) replicas: usize,
    /// Nodes that come
    #[arg(long, value_name = "NODE,…", value_delimiter = ',', value_parser = Spec::parse)]
    pub(super) join: Vec<Spec>,
    /// Nodes that go: drained, or lost for good
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(super) leave: Vec<String>,
    /// Also say where this key would be
    #[arg(long, value_name = "KEY")]
    pub(super) key: Option<String>,
    /// Draw the balance, and what moves
    #[arg(long, value_name = "FILE")]
    pub(super) svg: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}
