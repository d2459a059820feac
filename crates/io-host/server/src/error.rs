//! Errors that prevent a server from starting or force it to stop.

use config::SecretError;
use data_dir::DirectoryError;
use journal::disk::DiskError;
use node::event::Unsupported;
use node::lane::boot::BootError;
use std::io;
use std::path::PathBuf;

/// An error that prevented a server from starting or forced it to stop. In every case, acknowledged
/// writes remain durable on a majority.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// The data directory cannot be used. Nothing was changed.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A key or a password cannot be used. Nothing was changed.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The ZooKeeper server that this node replaces is still running or may have newer data.
    /// Nothing was changed.
    #[error("cannot start: {0}")]
    ZooKeeper(String),
    /// The files of the embedded Consul agent cannot be used. Nothing was changed.
    #[error("cannot start the agent: {0}")]
    Agent(String),
    /// A listen address cannot be bound. Nothing was changed.
    #[error("cannot listen on {address}: {why}")]
    Listen {
        /// The listen address.
        address: String,
        /// The port, or `None` for a Unix socket.
        port: Option<u16>,
        /// The OS error.
        why: io::Error,
    },
    /// Certificates or keys cannot be used. Nothing was changed.
    #[error("cannot set up TLS for {whom}: {why}")]
    Tls {
        /// The affected connections: clients or peers.
        whom: &'static str,
        /// The underlying TLS error.
        why: tls::Error,
    },
    /// The auth token configuration is invalid. Nothing was changed.
    #[error("cannot use --auth-token: {0}")]
    Token(String),
    /// The audit log cannot be written. Nothing was changed.
    #[error("cannot open the audit log {}: {why}", path.display())]
    Audit {
        /// The path of the audit log.
        path: PathBuf,
        /// The OS error.
        why: io::Error,
    },
    /// The node can neither join nor bootstrap a cluster.
    #[error("{0}")]
    NoCluster(String),
    /// The data directory is a copy of a member's directory, and must never vote again. Its data is
    /// unchanged.
    #[error(
        "the data directory {0} is a copy or an outdated version of a member's directory: \
         {why}\n  \
         try: start the member with its original directory; if that directory is lost, remove \
         the member and add a new one with an empty directory\n  \
         or, to create a separate cluster from this data: trimaran recover quorum {1} --in-place",
        path.display(),
        diagnosis::text::quote(&path.to_string_lossy())
    )]
    Copy {
        /// The path of the data directory.
        path: PathBuf,
        /// The evidence that the directory is a copy.
        why: String,
    },
    /// A thread cannot be spawned.
    #[error("cannot start: {0}")]
    Threads(io::Error),
    /// The node cannot boot from this data directory and configuration.
    #[error("cannot start: {0}")]
    Boot(BootError),
    /// The data directory is damaged, and there is no other voter to repair it from.
    #[error(
        "cannot start: {what}\n  \
         try: restore the damaged files or a backup; or, to see what can be salvaged: trimaran \
         recover quorum {}",
        path.display()
    )]
    Damaged {
        /// The path of the data directory.
        path: PathBuf,
        /// A description of the damage.
        what: String,
    },
    /// The disk failed while the node was serving. The operation is never retried.
    #[error("stopped acknowledging writes because the disk failed: {0}")]
    Disk(DiskError),
    /// The log contains a command that was written by a newer version.
    #[error(
        "the log of group {} contains a command at index {} that this version does not \
         support\n  \
         try: start a newer version on this data directory",
        group.0,
        index.0
    )]
    UnknownCommand {
        /// The group whose log contains the command.
        group: base::GroupId,
        /// The log index of the command.
        index: base::Index,
    },
    /// A shard's checkpoint files are missing, and its state cannot be rebuilt from the log.
    #[error(
        "the checkpoint files of shard {0} (state-{number}-*) are missing, so this member \
         cannot safely vote\n  \
         try: put the missing files back, replace this member if the others still have a quorum \
         (docs/recover/failed-node.md), or restore a backup",
        number = .0.0
    )]
    MissingCheckpoints(base::GroupId),
    /// This build does not support the cluster version. The data directory is intact.
    #[error("{0}")]
    Version(Unsupported),
    /// Starting this node would close the cluster and lock out its etcd clients. The cluster
    /// remains open.
    #[error(
        "this member's ZooKeeper or Consul settings would close the cluster, which would lock \
         out the clients that use the etcd API without authentication\n  \
         try: enable authentication first, with --root-password-file or `trimaran auth enable`; \
         or pass --open (TRIMARAN_OPEN=true, which also works for `consul agent`) to keep the \
         cluster open; or delete the etcd keys, leases and keyspaces if they are no longer used"
    )]
    EtcdInUse,
    /// `--root-password-file` cannot take effect. The cluster is unchanged.
    #[error(
        "--root-password-file cannot enable authentication, because the cluster has \
         authentication disabled and its users or roles have already been modified\n  \
         try: on a member that runs without this flag, review `trimaran auth user list`, create \
         root if it is missing, and run `trimaran auth enable`; or remove the flag to run \
         without authentication, in which case a non-loopback listener requires client \
         certificates or --insecure"
    )]
    AuthDisabled,
    /// This node was removed from the cluster. The text in parentheses is etcd's, because etcd
    /// start scripts search for it.
    #[error(
        "this member was removed from its cluster, or was replaced after it started on another \
         disk (the member has been permanently removed from the cluster), so its data directory \
         is obsolete\n  \
         try: to rejoin, add the member again unless `member list` still shows it, and start it \
         with an empty directory"
    )]
    Removed,
    /// The node bootstrapped a new cluster on an empty directory, but the cluster that it
    /// bootstrapped earlier is still running.
    #[error(
        "this member has bootstrapped a new, empty cluster, but a member of its previous \
         cluster is still running at {caller}\n  \
         try: move the data directory away and start with --join HOST:PORT, using the client \
         address of a member of the previous cluster\n  \
         or, if that cluster has lost its quorum: run trimaran recover quorum on the \
         directories of its remaining members\n  \
         or, to abandon the previous cluster: stop all its members and delete {}",
        marker.display()
    )]
    BootstrappedTwice {
        /// The IP address of the previous cluster's member.
        caller: String,
        /// The marker file that prevents a node from starting on this directory.
        marker: std::path::PathBuf,
    },
    /// A thread panicked because an invariant was violated. The panic message is in the log.
    #[error("the {0} thread panicked; this is a bug, please report it and include the log")]
    ThreadPanicked(&'static str),
}
