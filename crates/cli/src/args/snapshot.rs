//! Defines the arguments of `snapshot`, as in etcdctl and etcdutl.

use clap::{Args, Subcommand};
use std::ffi::OsString;

/// `snapshot`.
#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotCommand {
    /// Save a backup of all keyspaces, or of the one given by --keyspace
    Save(FileArgs),
    /// Verify a backup and show its contents
    Status(FileArgs),
    /// Create the data directory of a new cluster's member from a backup
    ///
    /// Restore each member from the same file, with its own --name, --initial-advertise-peer-urls and --data-dir. Then
    /// start it with the same flags.
    Restore(Box<RestoreArgs>),
}

/// `snapshot save` and `snapshot status`.
#[derive(Args, Debug)]
pub(crate) struct FileArgs {
    #[arg(hide = true, value_name = "FILE")]
    pub(crate) words: Vec<OsString>,
}

/// `snapshot restore`.
#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    #[arg(hide = true, value_name = "FILE")]
    pub(crate) words: Vec<OsString>,
    /// Data directory to create; must be empty or missing [default: NAME.trimaran]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<String>,
    /// Name of the member in the new cluster [default: default]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Members of the new cluster [default: only this member]
    #[arg(long, value_name = "NAME=URL,…")]
    pub(crate) initial_cluster: Option<String>,
    /// Token that distinguishes the new cluster from the old one [default: etcd-cluster]
    #[arg(long, value_name = "TEXT")]
    pub(crate) initial_cluster_token: Option<String>,
    /// Peer URLs of this member [default: http://localhost:2380]
    #[arg(long, value_name = "URL,…")]
    pub(crate) initial_advertise_peer_urls: Option<String>,
    /// Consensus protocol: raft, paxos or zab [default: raft]
    #[arg(long, value_name = "NAME")]
    pub(crate) protocol: Option<String>,
    /// Votes needed to elect a leader and to commit a write (paxos only)
    #[arg(long, value_name = "ELECT/COMMIT")]
    pub(crate) quorums: Option<String>,
    /// Vote weights of members (paxos only)
    #[arg(long, value_name = "NAME=NUMBER,…")]
    pub(crate) votes: Option<String>,
    /// Omit users and roles; the new cluster starts with authentication disabled
    #[arg(long)]
    pub(crate) without_users: bool,
    /// Restore an incomplete backup; the missing shards start empty
    #[arg(long)]
    pub(crate) allow_missing_shards: bool,
    /// Refused: the file is always verified.
    #[arg(long, hide = true)]
    pub(crate) skip_hash_check: bool,
    /// Refused: the log is always in the data directory.
    #[arg(long, hide = true)]
    pub(crate) wal_dir: Option<String>,
    /// Refused: not implemented.
    #[arg(long, hide = true)]
    pub(crate) bump_revision: Option<String>,
    /// Refused: not implemented.
    #[arg(long, hide = true)]
    pub(crate) mark_compacted: bool,
}
