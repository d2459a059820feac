//! Defines the arguments of `dev`.

use clap::{Parser, Subcommand};
use std::path::PathBuf;

/// Run a local cluster for development, and inject faults
///
/// Without a command, starts the cluster and opens a prompt. Ctrl-D stops the cluster and keeps its data.
#[derive(Parser, Debug)]
#[command(name = "trimaran dev", args_override_self = true)]
pub(crate) struct DevArgs {
    /// Directory for data and logs [default: trimaran/dev in $XDG_STATE_HOME or ~/.local/state]
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Number of nodes [default: 3, or that of the existing cluster]
    #[arg(short, long, value_name = "COUNT")]
    pub(crate) nodes: Option<usize>,
    /// Run in the background, and return once the cluster is ready
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Enable TLS, authentication and encryption at rest, with generated certificates and keys
    #[arg(long)]
    pub(crate) secure: bool,
    /// Run without the relays that `slow` and `partition` need, for measurements
    #[arg(long)]
    pub(crate) direct: bool,
    /// Consensus protocol [default: raft, or that of the existing cluster]
    #[arg(long, value_name = "NAME", value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
    /// Put the nodes in these zones, in turn [default: none, or those of the existing cluster]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(crate) zones: Vec<String>,
    /// Time between heartbeats, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 50)]
    pub(crate) heartbeat_interval: u64,
    /// Longest silence of a leader before followers start an election, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 500)]
    pub(crate) election_timeout: u64,
    /// Pass a flag of `trimaran server` to every node; may be repeated
    #[arg(long = "with", value_name = "FLAG=VALUE")]
    pub(crate) more: Vec<String>,
    /// `auto` for free ports, or the client and peer port of each node: C1,P1,C2,P2,…
    #[arg(long, value_name = "PORTS")]
    pub(crate) ports: Option<String>,
    #[command(subcommand)]
    pub(crate) command: Option<DevCommand>,
}

/// The commands for an existing dev cluster.
#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(crate) enum DevCommand {
    /// List the nodes
    List,
    /// Stop all nodes and keep their data
    Stop,
    /// Delete the data and logs of a stopped cluster
    Remove,
    /// Show the last lines of the nodes' logs
    Logs {
        /// Name of a node, such as n1, or `leader` [default: all nodes]
        node: Option<String>,
        /// Keep printing new lines
        #[arg(short, long)]
        follow: bool,
    },
    /// Create the keyspace `demo` with 12 shards, fill it, and show where the shards are
    Demo,
    /// Kill a node (SIGKILL) and measure how long writes are unavailable
    Kill {
        /// Name of the node, such as n1, or `leader`
        node: String,
    },
    /// Start a node that is down; `trimaran dev` starts a stopped cluster
    Start {
        /// Name of the node, such as n1, or `leader`
        node: String,
    },
    /// Stop a node gracefully (SIGTERM), and start it again
    Restart {
        /// Name of the node, such as n1, or `leader`
        node: String,
    },
    /// Pause a node (SIGSTOP) and measure how long writes are unavailable
    Pause {
        /// Name of the node, such as n1, or `leader`
        node: String,
    },
    /// Resume a paused node (SIGCONT)
    Resume {
        /// Name of the node, such as n1, or `leader`
        node: String,
    },
    /// Delay everything that a node receives, from clients and from other nodes
    Slow {
        /// Name of the node, such as n1, or `leader`
        node: String,
        /// The delay, such as 50ms; 0ms ends it
        delay: String,
    },
    /// Cut the links between groups of nodes; clients still reach every node
    Partition {
        /// The sides, such as n1 / n2 n3; a single side is cut off from all other nodes
        #[arg(required = true, value_name = "NODES")]
        sides: Vec<String>,
    },
    /// End the partition and all delays
    Heal,
    /// Send a client command to one node only
    On {
        /// Name of the node, such as n1, or `leader`
        node: String,
        /// The command and its arguments
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Serve the dashboard with fault controls, on the socket that is standard input
    #[command(hide = true)]
    Page,
    /// Add a node to the running cluster
    Join,
    /// Remove a node from the cluster and delete its data
    Leave {
        /// Name of the node, such as n1, or `leader`
        node: String,
    },
}
