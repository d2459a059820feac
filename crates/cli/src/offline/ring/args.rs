//! Defines the arguments of `sim ring`.

use super::node::Spec;
use clap::Args;
use std::path::PathBuf;

/// Arguments of `sim ring`.
#[derive(Args, Debug)]
pub(crate) struct RingArgs {
    /// Nodes, as NAME, NAME@ZONE or NAME@ZONE:WEIGHT. A zone is a failure domain; by default, each
    /// node is in its own zone
    #[arg(required = true, value_name = "NODE", value_parser = Spec::parse)]
    pub(super) nodes: Vec<Spec>,
    /// Number of shards
    #[arg(long, default_value_t = 12, value_name = "COUNT")]
    pub(super) shards: usize,
    /// Number of replicas per shard
    #[arg(long, default_value_t = 3, value_name = "COUNT")]
    pub(super) replicas: usize,
    /// Nodes to add
    #[arg(long, value_name = "NODE,…", value_delimiter = ',', value_parser = Spec::parse)]
    pub(super) join: Vec<Spec>,
    /// Nodes to remove
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(super) leave: Vec<String>,
    /// Also show which shard holds this key
    #[arg(long, value_name = "KEY")]
    pub(super) key: Option<String>,
    /// Write a diagram of the placement to this file
    #[arg(long, value_name = "FILE")]
    pub(super) svg: Option<PathBuf>,
    /// Output format
    #[arg(short = 'w', long = "write-out", value_name = "FORMAT", default_value = "simple")]
    #[arg(action = clap::ArgAction::Set, value_parser = crate::args::is_json())]
    pub(super) json: bool,
}
