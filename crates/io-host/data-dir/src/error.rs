//! Errors for unusable data directories, including those of other systems.

use node::lane::boot::BootError;
use std::io;
use std::path::{Path, PathBuf};

/// An error that makes a directory or file unusable.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// An I/O error occurred while accessing the data directory. Nothing was changed.
    #[error("cannot use data directory {}: {why}", path.display())]
    Io {
        /// The data directory.
        path: PathBuf,
        /// The underlying I/O error.
        why: io::Error,
    },
    /// The data directory is locked by another process. Nothing was changed.
    #[error("the data directory {} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// The directory contains data from another system, such as etcd. Nothing was changed.
    #[error(
        "cannot start in {} because it contains {store} data; nothing was changed\n  try: {}",
        path.display(),
        migration_hint(store, path)
    )]
    Foreign {
        /// The data directory.
        path: PathBuf,
        /// The name of the other system.
        store: &'static str,
    },
    /// The data directory is not in the state in which a node would have left it. Nothing was
    /// changed.
    #[error("cannot start in {} (nothing was changed): {why}", path.display())]
    Layout {
        /// The data directory.
        path: PathBuf,
        /// The problem with the directory's contents.
        why: LayoutError,
    },
    /// A restore into the data directory has not finished. Nothing was changed.
    #[error(
        "a restore into {} is in progress or was interrupted. Run the restore again, or empty \
         the directory to start without data",
        .0.display()
    )]
    Unfinished(PathBuf),
    /// The data directory for a new member is not empty. Nothing was changed.
    #[error(
        "{} already contains {name}, but the data directory of a new cluster must be empty or \
         missing; nothing was changed\n  \
         try: move the old data directory aside, or choose another --data-dir",
        path.display()
    )]
    NotEmpty {
        /// The data directory.
        path: PathBuf,
        /// The name of one of the existing files.
        name: String,
    },
    /// A file could not be read or written.
    #[error("{}: {why}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        why: io::Error,
    },
    /// A file or directory has invalid or unexpected contents.
    #[error("{}: {why}", path.display())]
    Unfit {
        /// The path of the file or directory.
        path: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// The node's identity file could not be decoded.
    #[error("cannot start: {0}")]
    Identity(BootError),
}

/// Returns an error for invalid or unexpected contents at `path`.
pub fn unfit(path: &Path, why: impl ToString) -> DirectoryError {
    DirectoryError::Unfit { path: path.into(), why: why.to_string() }
}

/// Returns a function that adds `path` to an I/O error, for use with `map_err`.
pub fn fault(path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    |why| DirectoryError::File { path: path.into(), why }
}

fn migration_hint(store: &str, path: &Path) -> String {
    match store {
        "etcd" => format!(
            "run `trimaran snapshot import {} --data-dir DIR` with --name, --initial-cluster \
             and --initial-advertise-peer-urls, then start the server in DIR \
             (docs/migrate/etcd.md)",
            path.display()
        ),
        "ZooKeeper" => {
            "use --zookeeper-config FILE without --data-dir (docs/migrate/zookeeper.md)".into()
        }
        _ => {
            format!(
                "use a different --data-dir, and copy the keys from the running {store} cluster"
            )
        }
    }
}

/// A problem with the contents of a data directory.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    /// An unexpected file was found among the node's files, probably copied there in an attempt to
    /// restore it.
    #[error(
        "unexpected file {}; copying a file into the data directory does not restore it\n  \
         try: move the file elsewhere; to restore from it, remove the `member` directory and \
         run `trimaran recover cluster`",
        .0.display()
    )]
    Stray(PathBuf),
    /// The node's files are at the top level of the data directory instead of in `member/snap/db`.
    #[error(
        "the data files are at the top level, so this is either a copy of member/snap/db or a \
         directory from a build before release 0.1\n  \
         try: if it is a copy, move the files into a member/snap/db subdirectory; otherwise, \
         use the build that created it"
    )]
    Misplaced,
    /// The directory is inside the given data directory.
    #[error("it is inside another data directory\n  try: --data-dir {}", .0.display())]
    Inside(PathBuf),
    /// The node's files were deleted, but the rest of the `member` directory was not.
    #[error(
        "the data files in member/snap/db are missing, but member/wal still exists\n  \
         try: restore the files, or remove the `member` directory to start without data"
    )]
    Wiped,
}
