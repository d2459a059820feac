//! Lays a data directory out so that scripts which were written for etcd have the same effect on it, or fail
//! (docs/decisions/0076-data-directory.md).
//!
//! ```text
//! DIR/member/snap/db/   all files of the node. etcd has a file of this name, and so cannot start here
//! DIR/member/wal/README exists once the node has an identity
//! DIR/member/trimaran.sock  the administration socket
//! DIR/agent/            what is registered at the node's agent
//! ```

use crate::error::{DirectoryError, LayoutError};
use crate::zookeeper::{VERSION_2, files_of};
use node::lane::boot::{IDENTITY_FILE, is_own_file};
use rustix::fs::{Access, AtFlags, CWD, RenameFlags, accessat, renameat_with};
use rustix::io::Errno;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

pub(super) const MEMBER: &str = "member";
/// It is outside of `member`, so a restore keeps the services of the host.
pub const AGENT: &str = "agent";
/// The file name of the administration socket.
pub const SOCKET_NAME: &str = "trimaran.sock";
const FILES: &str = "member/snap/db";
const LOG: &str = "member/wal";
const MARKER: &str = "member/wal/README";
const MARKER_TEXT: &str = "This is a data directory of Trimaran. Its log and its checkpoints are in ../snap/db.\n\
    etcd cannot start here. To back it up, or to go back to etcd, use `etcdctl snapshot save`.\n";

/// The record of the node's start, among its files. It is hidden, because release 0.1 refuses other files that it does not know.
pub(super) const RECORD: &str = ".startup";

/// Exists among the files while a restore fills the directory.
pub(super) const UNFINISHED: &str = ".unfinished-restore";

/// Paths by which a data directory of Consul is known.
const OF_CONSUL: [&str; 2] = ["raft/raft.db", "raft/wal"];

/// The folder of a data directory that holds the node's files.
#[must_use]
pub fn files_in(data_dir: &Path) -> PathBuf {
    data_dir.join(FILES)
}

/// The administration socket of the node with this data directory. It is in `member`, so a stale one makes no directory look used.
#[must_use]
pub fn admin_socket(data_dir: &Path) -> PathBuf {
    data_dir.join(MEMBER).join(SOCKET_NAME)
}

/// Whether a data directory is already initialized. If so, the bootstrap settings are ignored.
#[must_use]
pub fn has_node(data_dir: &Path) -> bool {
    files_in(data_dir).join(IDENTITY_FILE).exists()
}

/// Refuses a directory in which a node would serve other data than its operator expects. Changes nothing.
pub fn check(data_dir: &Path) -> Result<(), DirectoryError> {
    let refuse = |why| Err(DirectoryError::Layout { path: data_dir.into(), why });
    let files = files_in(data_dir);
    if files.join(UNFINISHED).exists() {
        return Err(DirectoryError::Unfinished(data_dir.into()));
    }
    if has_node(data_dir) {
        let stray = first_entry(&files, |name| !is_own_file(name) && !is_ignored(name));
        return stray
            .or_else(|| log_of_etcd(data_dir))
            .map_or(Ok(()), |it| refuse(LayoutError::Stray(it)));
    }
    if let Some(store) = foreign_store(data_dir) {
        return Err(DirectoryError::Foreign { path: data_dir.into(), store });
    }
    if data_dir.join(IDENTITY_FILE).exists() {
        return refuse(LayoutError::Misplaced);
    }
    if let Some(outer) = enclosing(data_dir).find(|it| has_node(it)) {
        return refuse(LayoutError::Inside(outer.into()));
    }
    if data_dir.join(MARKER).exists() { refuse(LayoutError::Emptied) } else { Ok(()) }
}

fn foreign_store(data_dir: &Path) -> Option<&'static str> {
    let is_of_etcd = |it: &Path| files_in(it).is_file() || log_of_etcd(it).is_some();
    if is_of_etcd(data_dir)
        || data_dir.join("snap/db").is_file()
        || enclosing(data_dir).any(is_of_etcd)
    {
        return Some("etcd");
    }
    // A start script, or a node whose --data-dir is its dataDir, makes a `version-2` without data.
    let version_2 = data_dir.join(VERSION_2);
    let is_vacant = files_of(&version_2).is_ok_and(|it| it.is_empty());
    if version_2.exists() && (!is_vacant || has_node(&data_dir.join("trimaran"))) {
        return Some("ZooKeeper");
    }
    OF_CONSUL.iter().any(|sign| data_dir.join(sign).exists()).then_some("Consul")
}

/// The directories in whose folder `member` this one is.
fn enclosing(path: &Path) -> impl Iterator<Item = &Path> {
    path.ancestors().filter(|it| it.ends_with(MEMBER)).filter_map(Path::parent)
}

pub(super) fn log_of_etcd(data_dir: &Path) -> Option<PathBuf> {
    first_entry(&data_dir.join(LOG), |name| {
        Path::new(name).extension().is_some_and(|it| it == "wal")
    })
}

fn first_entry(folder: &Path, is_wanted: impl Fn(&str) -> bool) -> Option<PathBuf> {
    let mut entries = fs::read_dir(folder).ok()?.flatten();
    entries.find(|it| is_wanted(&it.file_name().to_string_lossy())).map(|it| it.path())
}

/// Whether a name is hidden, or that which a file system puts at the root of a new volume.
pub(super) fn is_ignored(name: &str) -> bool {
    name.starts_with('.') || name == "lost+found"
}

/// Creates a folder and its parents, for their owner alone.
pub(super) fn create(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Fails if this process could not create a folder with its parents, or files in it. Changes nothing.
pub fn can_create(folder: &Path) -> io::Result<()> {
    let existing = folder.ancestors().find(|it| it.symlink_metadata().is_ok());
    can_write(&existing.unwrap_or(Path::new("")).join("."))
}

/// Fails if this process could neither append to a file nor create it. Changes nothing.
pub fn can_append(file: &Path) -> io::Result<()> {
    match file.metadata() {
        Ok(found) if found.is_dir() => Err(Errno::ISDIR.into()),
        Ok(_) => can_write(file),
        Err(why) if why.kind() != io::ErrorKind::NotFound => Err(why),
        Err(_) => {
            let folder = file.parent().unwrap_or(file);
            match file.read_link() {
                // A loop of links would have given another error.
                Ok(target) => can_append(&folder.join(target)),
                Err(_) => can_write(&folder.join(".")),
            }
        }
    }
}

fn can_write(path: &Path) -> io::Result<()> {
    match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        // Old kernels and old filters of system calls refuse the question itself.
        Ok(()) | Err(Errno::NOSYS | Errno::PERM) => Ok(()),
        Err(why) => Err(why.into()),
    }
}

/// Notes that the node has its identity. The marker is not synced, because every start makes it again.
pub fn mark_initialized(data_dir: &Path) -> io::Result<()> {
    if data_dir.join(MARKER).exists() {
        return Ok(());
    }
    create(&data_dir.join(LOG))?;
    fs::write(data_dir.join(MARKER), MARKER_TEXT)
}

/// Removes the marker, the socket and those folders below the data directory that are empty.
pub(super) fn remove(data_dir: &Path) {
    let _ = fs::remove_file(data_dir.join(MARKER));
    let _ = fs::remove_file(admin_socket(data_dir));
    for folder in [FILES, "member/snap", LOG, MEMBER] {
        // It may hold other files, or be a mount point.
        let _ = fs::remove_dir(data_dir.join(folder));
    }
}

/// Exchanges the folders `member` of two data directories.
pub fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    renameat_with(CWD, one.join(MEMBER), CWD, other.join(MEMBER), RenameFlags::EXCHANGE)?;
    [one, other].iter().try_for_each(|it| fs::File::open(it)?.sync_all())
}
