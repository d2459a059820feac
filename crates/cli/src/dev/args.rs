//! Defines the arguments of `dev`.

use clap::{Parser, Subcommand};
use std::path::PathBuf;

/// Run a local development cluster and inject faults
///
/// Without a command, starts the cluster and opens an interactive prompt. Press Ctrl-D to stop the
/// cluster; its data is kept.
#[derive(Parser, Debug)]
#[command(name = "trimaran dev", args_override_self = true)]
pub(crate) struct DevArgs {
    /// Directory for data and logs [default: trimaran/dev in $XDG_STATE_HOME or ~/.local/state]
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Number of members [default: 3, or the size of the existing cluster]
    #[arg(short, long, value_name = "COUNT")]
    pub(crate) nodes: Option<usize>,
    /// Run in the background and return once the cluster is ready
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Enable TLS, authentication and encryption at rest, using generated certificates and keys
    #[arg(long)]
    pub(crate) secure: bool,
    /// Connect members directly instead of through relays, for benchmarking; disables `slow` and
    /// `partition`
    #[arg(long)]
    pub(crate) direct: bool,
    /// Consensus protocol [default: raft, or the existing cluster's protocol]
    #[arg(long, value_name = "NAME", value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
    /// Assign members to these zones in round-robin order [default: none, or the existing cluster's
    /// zones]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(crate) zones: Vec<String>,
    /// Heartbeat interval in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 50)]
    pub(crate) heartbeat_interval: u64,
    /// How long followers wait without a heartbeat before starting an election, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 500)]
    pub(crate) election_timeout: u64,
    /// Pass a `trimaran server` flag to every member; may be repeated
    #[arg(long = "with", value_name = "FLAG=VALUE")]
    pub(crate) more: Vec<String>,
    /// `auto` to pick free ports, or a client and a peer port for each member: C1,P1,C2,P2,…
    #[arg(long, value_name = "PORTS")]
    pub(crate) ports: Option<String>,
    #[command(subcommand)]
    pub(crate) command: Option<DevCommand>,
}

/// Commands that operate on an existing dev cluster.
#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(crate) enum DevCommand {
    /// List the members
    List,
    /// Stop all members and keep their data
    Stop,
    /// Delete the data and logs of a stopped cluster
    Remove,
    /// Show the most recent log lines
    Logs {
        /// Member name, such as n1, or `leader` [default: all members]
        #[arg(value_name = "MEMBER")]
        node: Option<String>,
        /// Keep printing new lines
        #[arg(short, long)]
        follow: bool,
    },
    /// Create a `demo` keyspace with 12 shards, fill it with sample data, and show the shard
    /// placement
    Demo,
    /// Kill a member (SIGKILL) and measure how long writes are unavailable
    Kill {
        /// Member name, such as n1, or `leader`
        #[arg(value_name = "MEMBER")]
        node: String,
    },
    /// Start a member that is down; to start a stopped cluster, run `trimaran dev`
    Start {
        /// Member name, such as n1, or `leader`
        #[arg(value_name = "MEMBER")]
        node: String,
    },
    /// Stop a member gracefully (SIGTERM) and start it again
    Restart {
        /// Member name, such as n1, or `leader`
        #[arg(value_name = "MEMBER")]
        node: String,
    },
    /// Pause a member (SIGSTOP) and measure how long writes are unavailable
    Pause {
        /// Member name, such as n1, or `leader`
        #[arg(value_name = "MEMBER")]
        node: String,
    },
    /// Resume a paused member (SIGCONT)
    Resume {
        /// Member name, such as n1, or `leader`
        #[arg(value_name = "MEMBER")]
        node: String,
    },
    /// Delay all traffic to a member, from both clients and other members
    Slow {
        /// Member name, such as n1, or `leader`
        #[arg(value_name = "MEMBER")]
        node: String,
        /// Delay to add, such as 50ms; 0ms removes the delay
        delay: String,
    },
    /// Partition the network between groups of members; clients can still reach every member
    Partition {
        /// Sides of the partition, such as n1 / n2 n3; if only one side is given, it is isolated
        /// from all other members
        #[arg(required = true, value_name = "MEMBERS")]
        sides: Vec<String>,
    },
    /// Heal the partition and remove all delays
    Heal,
    /// Run a client command against a single member
    On {
        /// Member name, such as n1, or `leader`
        #[arg(value_name = "MEMBER")]
        node: String,
        /// Client command and its arguments
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Serve the dashboard with fault controls on the listening socket passed as stdin
    #[command(hide = true)]
    Page,
    /// Add a member to the running cluster
    Join,
    /// Remove a member from the cluster and delete its data
    Leave {
        /// Member name, such as n1, or `leader`
        #[arg(value_name = "MEMBER")]
        node: String,
    },
}
