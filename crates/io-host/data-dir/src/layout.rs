//! Defines the data directory layout. It is designed so that scripts written for etcd either have
//! the same effect or fail (docs/design/storage.md).
//!
//! ```text
//! DIR/member/snap/db/       the node's files; etcd expects a file here, so it cannot start
//! DIR/member/wal/README     created once the node has an identity
//! DIR/member/trimaran.sock  the administration socket
//! DIR/member/root-password.id  identifies the password that --root-password-file has matched
//! DIR/agent/                registrations with the node's agent
//! ```

use crate::error::{DirectoryError, LayoutError};
use crate::zookeeper::{Mount, VERSION_2, files_of};
use node::lane::boot::{IDENTITY_FILE, is_own_file};
use rustix::fs::{Access, AtFlags, CWD, RenameFlags, accessat, renameat_with};
use rustix::io::Errno;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

pub(super) const MEMBER: &str = "member";
/// The agent's subdirectory. It is outside `member` so that a restore preserves the host's service
/// registrations.
pub const AGENT: &str = "agent";
/// The file name of the administration socket.
pub const SOCKET_NAME: &str = "trimaran.sock";
const FILES: &str = "member/snap/db";
const LOG: &str = "member/wal";
const MARKER: &str = "member/wal/README";
const MARKER_TEXT: &str = "This is a data directory of Trimaran. Its log and its checkpoints are in ../snap/db.\n\
    etcd cannot start here. To back it up, or to go back to etcd, use `etcdctl snapshot save`.\n";

/// The startup record, stored among the node's files. It is a hidden file because release 0.1
/// rejects any other unknown file.
pub(super) const RECORD: &str = ".startup";

/// A marker that exists among the node's files while a restore is in progress.
pub(super) const UNFINISHED: &str = ".unfinished-restore";

/// Paths that identify a Consul data directory.
const CONSUL_MARKERS: [&str; 2] = ["raft/raft.db", "raft/wal"];

/// Returns the subdirectory that contains the node's files.
#[must_use]
pub fn files_in(data_dir: &Path) -> PathBuf {
    data_dir.join(FILES)
}

/// Returns the path of the file that records which root password the member was last given.
#[must_use]
pub fn root_password_record(data_dir: &Path) -> PathBuf {
    data_dir.join(MEMBER).join("root-password.id")
}

/// Returns the path of the administration socket for a data directory. It is inside `member` so
/// that a stale socket does not make the directory look non-empty.
#[must_use]
pub fn admin_socket(data_dir: &Path) -> PathBuf {
    data_dir.join(MEMBER).join(SOCKET_NAME)
}

/// Returns true if the data directory is already initialized, in which case the bootstrap settings
/// are ignored.
#[must_use]
pub fn has_node(data_dir: &Path) -> bool {
    files_in(data_dir).join(IDENTITY_FILE).exists()
}

/// Returns an error if a node started in this directory would serve different data than the
/// operator expects. Does not modify the directory.
pub fn check(data_dir: &Path) -> Result<(), DirectoryError> {
    let reject = |why| Err(DirectoryError::Layout { path: data_dir.into(), why });
    let files = files_in(data_dir);
    if files.join(UNFINISHED).exists() {
        return Err(DirectoryError::Unfinished(data_dir.into()));
    }
    if has_node(data_dir) {
        let stray = first_entry(&files, |name| !is_own_file(name) && !is_ignored(name));
        return stray
            .or_else(|| etcd_wal_file(data_dir))
            .map_or(Ok(()), |it| reject(LayoutError::Stray(it)));
    }
    if let Some(store) = foreign_store(data_dir) {
        return Err(DirectoryError::Foreign { path: data_dir.into(), store });
    }
    if data_dir.join(IDENTITY_FILE).exists() {
        return reject(LayoutError::Misplaced);
    }
    if let Some(outer) = enclosing(data_dir).find(|it| has_node(it)) {
        return reject(LayoutError::Inside(outer.into()));
    }
    if data_dir.join(MARKER).exists() { reject(LayoutError::Wiped) } else { Ok(()) }
}

fn foreign_store(data_dir: &Path) -> Option<&'static str> {
    let is_of_etcd = |it: &Path| files_in(it).is_file() || etcd_wal_file(it).is_some();
    if is_of_etcd(data_dir)
        || data_dir.join("snap/db").is_file()
        || enclosing(data_dir).any(is_of_etcd)
    {
        return Some("etcd");
    }
    // An empty `version-2` is not a sign of ZooKeeper data. It may have been created by a startup
    // script, or by a node whose --data-dir is its dataDir.
    let version_2 = data_dir.join(VERSION_2);
    let is_vacant = files_of(&version_2).is_ok_and(|it| it.is_empty());
    if version_2.exists() && (!is_vacant || has_node(&data_dir.join("trimaran"))) {
        return Some("ZooKeeper");
    }
    CONSUL_MARKERS.iter().any(|sign| data_dir.join(sign).exists()).then_some("Consul")
}

/// Returns the directories whose `member` subdirectory contains `path`.
fn enclosing(path: &Path) -> impl Iterator<Item = &Path> {
    path.ancestors().filter(|it| it.ends_with(MEMBER)).filter_map(Path::parent)
}

pub(super) fn etcd_wal_file(data_dir: &Path) -> Option<PathBuf> {
    first_entry(&data_dir.join(LOG), |name| {
        Path::new(name).extension().is_some_and(|it| it == "wal")
    })
}

fn first_entry(folder: &Path, is_wanted: impl Fn(&str) -> bool) -> Option<PathBuf> {
    let mut entries = fs::read_dir(folder).ok()?.flatten();
    entries.find(|it| is_wanted(&it.file_name().to_string_lossy())).map(|it| it.path())
}

/// Returns true for hidden files and for `lost+found`, which file systems create at the root of a
/// new volume.
pub(super) fn is_ignored(name: &str) -> bool {
    name.starts_with('.') || name == "lost+found"
}

/// Creates a directory and its parents, accessible only to the owner.
pub(super) fn create(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Returns an error if this process could not create the directory and its parents, or create files
/// in it. Does not modify anything.
pub fn can_create(folder: &Path) -> io::Result<()> {
    let existing = folder.ancestors().find(|it| it.symlink_metadata().is_ok());
    can_write(&existing.unwrap_or(Path::new("")).join("."))
}

/// Returns an error if this process could neither append to the file nor create it. Does not modify
/// anything.
pub fn can_append(file: &Path) -> io::Result<()> {
    match file.metadata() {
        Ok(found) if found.is_dir() => Err(Errno::ISDIR.into()),
        Ok(_) => can_write(file),
        Err(why) if why.kind() != io::ErrorKind::NotFound => Err(why),
        Err(_) => {
            let folder = file.parent().unwrap_or(file);
            match file.read_link() {
                // This recursion terminates, since a symlink loop would have returned a different
                // error.
                Ok(target) => can_append(&folder.join(target)),
                Err(_) => can_write(&folder.join(".")),
            }
        }
    }
}

fn can_write(path: &Path) -> io::Result<()> {
    match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        // Old kernels and seccomp filters may reject the system call itself.
        Ok(()) | Err(Errno::NOSYS | Errno::PERM) => Ok(()),
        Err(why) => Err(why.into()),
    }
}

/// Writes the marker which records that the node has an identity. It is not synced, because it is
/// recreated at every startup.
pub fn mark_initialized(data_dir: &Path) -> io::Result<()> {
    if data_dir.join(MARKER).exists() {
        return Ok(());
    }
    create(&data_dir.join(LOG))?;
    fs::write(data_dir.join(MARKER), MARKER_TEXT)
}

/// Removes the marker, the socket and any empty subdirectories.
pub(super) fn remove(data_dir: &Path) {
    let _ = fs::remove_file(data_dir.join(MARKER));
    let _ = fs::remove_file(admin_socket(data_dir));
    let _ = fs::remove_file(root_password_record(data_dir));
    for folder in [FILES, "member/snap", LOG, MEMBER] {
        // Ignore errors, since the directory may contain other files or be a mount point.
        let _ = fs::remove_dir(data_dir.join(folder));
    }
}

/// Checks that [`exchange`] can swap the node in `data_dir` with one in a subdirectory, and that the
/// new files would then be on the same volume as the old ones.
pub fn check_exchange(data_dir: &Path) -> io::Result<()> {
    let files = files_in(data_dir);
    let mut below = files.ancestors().take_while(|it| *it != data_dir);
    if below.any(Path::is_symlink) || Mount::of(&files) != Mount::of(data_dir) {
        return Err(io::Error::other(format!("{FILES} is behind a symlink or a mount point")));
    }
    probe_exchange(data_dir, swap)
}

fn probe_exchange(data_dir: &Path, swap: fn(&Path, &Path) -> io::Result<()>) -> io::Result<()> {
    let probes = [".exchange-1", ".exchange-2"].map(|it| data_dir.join(it));
    let [one, other] = &probes;
    let outcome = probes.iter().try_for_each(|it| create(it)).and_then(|()| {
        // Some FUSE file systems ignore the flag, and replace one directory with the other.
        let verify = |()| one.exists().then_some(()).ok_or(io::ErrorKind::Unsupported.into());
        swap(one, other).and_then(verify).map_err(|why| {
            io::Error::other(format!("the file system cannot swap directories atomically: {why}"))
        })
    });
    for probe in &probes {
        let _ = fs::remove_dir(probe);
    }
    outcome
}

/// Atomically swaps the `member` subdirectories of two data directories.
pub fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    swap(&one.join(MEMBER), &other.join(MEMBER))?;
    [one, other].iter().try_for_each(|it| fs::File::open(it)?.sync_all())
}

fn swap(one: &Path, other: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_that_cannot_swap_directories_is_reported_and_left_unchanged() {
        let path = std::env::temp_dir().join(format!("trimaran-swap-{}", std::process::id()));
        create(&path).unwrap();
        let unsupported = |_: &Path, _: &Path| Err(rustix::io::Errno::INVAL.into());
        let error = probe_exchange(&path, unsupported).unwrap_err();
        assert!(error.to_string().contains("cannot swap directories"), "{error}");
        probe_exchange(&path, swap).unwrap();
        fs::remove_dir(&path).expect("the directory is empty");
    }
}
