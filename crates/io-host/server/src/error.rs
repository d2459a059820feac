//! Errors that prevent a server from starting or force it to stop.

use config::SecretError;
use data_dir::DirectoryError;
use journal::disk::DiskError;
use node::event::Unsupported;
use node::lane::boot::BootError;
use std::io;
use std::path::PathBuf;

/// Why a server failed to start or had to stop. In every case, acknowledged writes are durable on a majority.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// The data directory cannot be used. Nothing was changed.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A key or a password cannot be used. Nothing was changed.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The ZooKeeper whose place this node takes runs, or may hold newer data. Nothing was changed.
    #[error("cannot start: {0}")]
    ZooKeeper(String),
    /// The files of the node's agent cannot be used. Nothing was changed.
    #[error("cannot start the agent: {0}")]
    Agent(String),
    /// An address cannot be listened on. Nothing was changed.
    #[error("cannot listen on {address}: {why}")]
    Listen {
        /// The address.
        address: String,
        /// Its port, unless it is a Unix socket.
        port: Option<u16>,
        /// The OS error.
        why: io::Error,
    },
    /// Certificates or keys cannot be used. Nothing was changed.
    #[error("TLS for {whom}: {why}")]
    Tls {
        /// Which connections they are for: clients or peers.
        whom: &'static str,
        /// The cause.
        why: tls::Error,
    },
    /// Tokens cannot be made or read. Nothing was changed.
    #[error("cannot use --auth-token: {0}")]
    Token(String),
    /// The audit log cannot be written. Nothing was changed.
    #[error("the audit log {}: {why}", path.display())]
    Audit {
        /// Its file.
        path: PathBuf,
        /// The OS error.
        why: io::Error,
    },
    /// The node can neither join nor found a cluster.
    #[error("{0}")]
    NoCluster(String),
    /// The data directory is a copy of a member's, and never votes again. Its data is unchanged.
    #[error(
        "the data directory {0} is a copy of a member's, or older than that: {why}\n  try: start the member on its own \
         directory; if that is lost, remove the member, and let a node with an empty directory join\n  or, for a separate \
         cluster with this data: trimaran recover quorum {0} --in-place",
        path.display()
    )]
    Copy {
        /// The path.
        path: PathBuf,
        /// What shows it.
        why: String,
    },
    /// A thread cannot be spawned.
    #[error("cannot start: {0}")]
    Threads(io::Error),
    /// The node cannot boot from this data directory and configuration.
    #[error("cannot start: {0}")]
    Boot(BootError),
    /// The disk failed while the node was serving. The operation is never retried.
    #[error("the disk failed, nothing more is acknowledged: {0}")]
    Disk(DiskError),
    /// The log holds a command of a newer version.
    #[error(
        "the log of {group} holds a command at {index} that this version does not know: \
             start a newer version on this data directory"
    )]
    UnknownCommand {
        /// In which group.
        group: base::GroupId,
        /// Where.
        index: base::Index,
    },
    /// The checkpoints of a shard are gone, and its log cannot replace them.
    #[error(
        "the checkpoint files of the shard {0} (state-{number}-*) are missing, so this node must not vote\n  \
         try: put all those files back; or, if the other members have a quorum, replace this one (docs/guides/replacing.md); \
         or restore a backup; if no file was lost and this is an upgrade from 0.1, see docs/reference/disk-failures.md",
        number = .0.0
    )]
    LostReplica(base::GroupId),
    /// This build does not support the cluster version. The data directory is intact.
    #[error("{0}")]
    Version(Unsupported),
    /// The start would shut out etcd's clients. The cluster is as open as before.
    #[error(
        "this node's ZooKeeper or Consul settings would close the cluster, but etcd's API is in use there without users, and \
         its clients would be locked out\n  \
         try: enable users first, with --root-password-file or `trimaran auth enable`; or pass --open (TRIMARAN_OPEN=true, also \
         for `consul agent`) if these settings should not close the cluster; or delete the unused etcd keys, leases and keyspaces"
    )]
    EtcdInUse,
    /// `--root-password-file` cannot take effect. The cluster is unchanged.
    #[error(
        "--root-password-file cannot enable authentication, because it is disabled in a cluster whose users or roles were \
         already changed\n  \
         try: at a member that runs without this flag, review `trimaran auth user list`, create root if it is missing, and run \
         `trimaran auth enable`; or remove the flag to run without authentication. Without the flag, a listener beyond \
         loopback needs client certificates or --insecure"
    )]
    AuthDisabled,
    /// This node was removed from the cluster. Start scripts for etcd match the words in parentheses.
    #[error(
        "this node was removed from its cluster, or replaced after it had started on another disk (the member has been \
         permanently removed from the cluster): its data directory is obsolete; to rejoin, add it again unless `member list` \
         shows it, and start it with an empty directory"
    )]
    Removed,
    /// The node began a cluster on an empty directory, while the cluster that it had bootstrapped before still runs.
    #[error(
        "this node has bootstrapped a new, empty cluster, but a member of its earlier cluster still runs at {caller}\n  try: \
         move the data directory away, and start with --join HOST:PORT, the client address of such a member\n  or, if that cluster has lost \
         most of its voters: trimaran recover quorum, with the directories of its remaining members\n  or, to give \
         up the earlier cluster: stop all its members, and delete {}",
        marker.display()
    )]
    BootstrappedTwice {
        /// The IP address of that member.
        caller: String,
        /// The file that keeps the directory from being started.
        marker: std::path::PathBuf,
    },
    /// A thread panicked on a broken invariant; the message is in the log.
    #[error("the {0} thread panicked; this is a bug, report it with the log")]
    BrokeDown(&'static str),
}
