//! Errors that prevent a server from starting or force it to stop.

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
    #[error("the data directory {}: {why}", path.display())]
    Directory {
        /// The path.
        path: PathBuf,
        /// The OS error.
        why: io::Error,
    },
    /// The master keys cannot be read. Nothing was changed.
    #[error("{0}")]
    Key(encryption::KeyError),
    /// Another process serves from the data directory. Nothing was changed.
    #[error("the data directory {} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// The directory holds the data of another store. Nothing was changed.
    #[error(
        "{} is a data directory of {store}, in which trimaran cannot start; nothing was changed\n  try: {}",
        path.display(),
        way_in(store, path)
    )]
    Foreign {
        /// The path.
        path: PathBuf,
        /// The name of the store.
        store: &'static str,
    },
    /// The files in the data directory are not those that a node has left there. Nothing was changed.
    #[error("cannot start in {}, and nothing was changed: {why}", path.display())]
    Layout {
        /// The path.
        path: PathBuf,
        /// What is wrong.
        why: LayoutError,
    },
    /// A restore into the data directory has not finished. Nothing was changed.
    #[error(
        "a restore into {} is running or was interrupted. Restore again, or empty the directory to start without data",
        .0.display()
    )]
    Unfinished(PathBuf),
    /// The directory for a new member is in use. Nothing was changed.
    #[error(
        "{} holds {name}: the data directory of a new cluster must be empty or missing; nothing was \
         changed",
        path.display()
    )]
    NotEmpty {
        /// The path.
        path: PathBuf,
        /// One of the files in it.
        name: String,
    },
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
    /// The password of the first user cannot be read. Nothing was changed.
    #[error("the password of root, {}: {why}", path.display())]
    RootPassword {
        /// Its file.
        path: PathBuf,
        /// The cause.
        why: io::Error,
    },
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
         cluster with this data: trimaran unsafe-recover {0} --in-place",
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
    /// This build does not support the cluster version. The data directory is intact.
    #[error("{0}")]
    Version(Unsupported),
    /// The start would shut out etcd's clients. The cluster is as open as before.
    #[error(
        "this node's settings for ZooKeeper or Consul would close the cluster, but etcd's API is in use there without users\n  \
         try: --anonymous-etcd to close it and go on serving etcd's keys, or --open not to close it; \
         --anonymous-etcd=false shuts etcd's clients out (as variables, also for `consul agent`: TRIMARAN_ANONYMOUS_ETCD=true or false, TRIMARAN_OPEN=true)"
    )]
    EtcdInUse,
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
         most of its voters: trimaran unsafe-recover, with the directories of its remaining members\n  or, to give \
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

fn way_in(store: &str, path: &std::path::Path) -> String {
    match store {
        "etcd" => format!(
            "trimaran import {} --data-dir DIR with --name, --initial-cluster and --initial-advertise-peer-urls, and start there (docs/etcd/move.md)",
            path.display()
        ),
        _ => {
            format!("--data-dir with another directory, and copy the keys from the running {store}")
        }
    }
}

/// What is wrong with the files in a data directory.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    /// Somebody has put this file beside those of the node, probably to restore it.
    #[error(
        "{} is not one of the node's files, and copying a file there restores nothing\n  \
         try: move it away; to restore it, remove the folder `member` and use `trimaran snapshot restore`",
        .0.display()
    )]
    Stray(PathBuf),
    /// The node's files are in the directory itself.
    #[error(
        "it holds a node's files directly, as a build before release 0.1 has left them, or a copy of member/snap/db\n  \
         try: for a copy, move them into its folder member/snap/db; otherwise start that build"
    )]
    Misplaced,
    /// It is a part of this data directory.
    #[error("it is inside a data directory\n  try: --data-dir {}", .0.display())]
    Inside(PathBuf),
    /// The node's files were removed, but not the whole member.
    #[error(
        "the node's files in member/snap/db are gone, but member/wal is left\n  \
         try: put them back, or remove the folder `member` to start without data"
    )]
    Emptied,
}
