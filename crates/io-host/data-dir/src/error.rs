//! Why a data directory, or the files of another store, cannot be used.

use node::lane::boot::BootError;
use std::io;
use std::path::{Path, PathBuf};

/// Why a directory or a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The data directory cannot be used. Nothing was changed.
    #[error("the data directory {}: {why}", path.display())]
    Io {
        /// The path.
        path: PathBuf,
        /// The OS error.
        why: io::Error,
    },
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
    /// A file cannot be read or written.
    #[error("{}: {why}", path.display())]
    File {
        /// The path.
        path: PathBuf,
        /// The OS error.
        why: io::Error,
    },
    /// A file or a directory does not hold what is needed.
    #[error("{}: {why}", path.display())]
    Unfit {
        /// The path.
        path: PathBuf,
        /// The cause.
        why: String,
    },
    /// The identity of the node cannot be decoded.
    #[error("cannot start: {0}")]
    Identity(BootError),
}

/// Says what is wrong with the content at `path`.
pub fn unfit(path: &Path, why: impl ToString) -> DirectoryError {
    DirectoryError::Unfit { path: path.into(), why: why.to_string() }
}

/// Adds `path` to an error of the operating system.
pub fn fault(path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    |why| DirectoryError::File { path: path.into(), why }
}

fn way_in(store: &str, path: &Path) -> String {
    match store {
        "etcd" => format!(
            "trimaran snapshot import {} --data-dir DIR with --name, --initial-cluster and --initial-advertise-peer-urls, and start there (docs/etcd/move.md)",
            path.display()
        ),
        "ZooKeeper" => "--zookeeper-config FILE without --data-dir (docs/zookeeper/move.md)".into(),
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
         try: move it away; to restore it, remove the folder `member` and use `trimaran recover cluster`",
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
