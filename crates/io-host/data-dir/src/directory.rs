//! Creates, locks and syncs the data directory, and updates its files atomically. This module only
//! ever removes files with names that a node would create.

use super::layout::{self, AGENT, MEMBER, RECORD, UNFINISHED, check, files_in, is_ignored};
use crate::error::DirectoryError;
use crate::platform;
use bytes::Bytes;
use journal::disk::{DiskUsage, RESERVE_FILE};
use node::lane::boot::is_own_file;
use rustix::fs::{FlockOperation, flock, fstatvfs};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name prefix of this module's internal files, i.e. the lock file and temporary files.
const HIDDEN: &str = ".";
const LOCK: &str = ".lock";
/// The name suffix of temporary files.
const TEMPORARY: &str = ".new";

/// If there are more files than this, startup syncs the whole file system instead of each chunk
/// individually.
const SYNCED_SINGLY_MAX: usize = 256;

/// Describes the process that holds the lock on a data directory, such as `process 4711`. Returns
/// `None` if the directory is not locked. Does not keep the lock.
pub fn holder(path: &Path) -> Option<String> {
    let lock = File::open(files_in(path).join(LOCK)).ok()?;
    let taken = flock(&lock, FlockOperation::NonBlockingLockShared);
    if taken != Err(rustix::io::Errno::WOULDBLOCK) {
        return None;
    }
    let process = platform::lock_holder(&lock).map(|pid| format!("process {pid}"));
    Some(process.unwrap_or_else(|| "another process".into()))
}

/// Deletes the files of a stopped node and its agent. The directory itself is also removed if
/// nothing else is left in it.
pub fn delete(path: &Path) -> io::Result<()> {
    let files = files_in(path);
    if files.is_dir() {
        remove_files(&files, |name| is_own_file(name) || is_temporary(name))?;
        remove_files(&files, |name| name == UNFINISHED || name.starts_with(RECORD))?;
        remove_lock(&files)?;
    }
    agent_runtime::Store::delete(&path.join(AGENT))?;
    layout::remove(path);
    // Ignore errors, since the directory may contain other files or be a mount point.
    let _ = fs::remove_dir(path);
    Ok(())
}

fn remove_lock(path: &Path) -> io::Result<()> {
    let lock = path.join(LOCK);
    // A node never writes to its lock file, so a non-empty file belongs to something else.
    if fs::metadata(&lock).is_ok_and(|it| it.len() == 0) { fs::remove_file(lock) } else { Ok(()) }
}

fn remove_files(path: &Path, is_wanted: impl Fn(&str) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(&is_wanted) && entry.file_type()?.is_file() {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Returns true if this is a temporary name that [`Directory::create_atomically`] uses while
/// writing one of the node's files.
fn is_temporary(name: &str) -> bool {
    name.strip_prefix(HIDDEN).and_then(|name| name.strip_suffix(TEMPORARY)).is_some_and(is_own_file)
}

/// A data directory that is being populated by a restore.
///
/// The directory is populated in place, because it may be a mount point and those cannot be
/// replaced. A node refuses to start in it until [`NewDirectory::finish`] has been called. If it is
/// dropped before then, the files created so far are removed.
#[derive(Debug)]
pub struct NewDirectory {
    data_dir: PathBuf,
    directory: Arc<Directory>,
    existed: bool,
    finished: bool,
}

impl NewDirectory {
    /// Locks the directory and prepares it for a restore. It must be missing, empty, or left over
    /// from an interrupted restore. Hidden files and `lost+found` are ignored.
    pub fn begin(path: &Path) -> Result<Self, DirectoryError> {
        let fault = |why| DirectoryError::Io { path: path.into(), why };
        let existed = path.exists();
        Self::reject_used(path)?;
        let directory = Arc::new(Directory::lock(path)?);
        // Check again, since another process may have used the directory before we took the lock.
        Self::reject_used(path)?;
        let new = Self { data_dir: path.into(), directory, existed, finished: false };
        let files = &new.directory.path;
        new_file(&files.join(UNFINISHED)).and_then(|marker| marker.sync_all()).map_err(fault)?;
        remove_files(files, is_own_file).and_then(|()| new.directory.sync()).map_err(fault)?;
        Ok(new)
    }

    fn reject_used(path: &Path) -> Result<(), DirectoryError> {
        let files = files_in(path);
        let has_layout = files.is_dir() && layout::etcd_wal_file(path).is_none();
        reject_entries(path, |name| name == AGENT || has_layout && name == MEMBER)?;
        let is_unfinished = files.join(UNFINISHED).exists();
        reject_entries(&files, |name| is_unfinished && is_own_file(name))
    }

    pub(crate) fn directory(&self) -> Arc<Directory> {
        Arc::clone(&self.directory)
    }

    /// Marks the restore as complete, allowing a node to start. All files must already be durable.
    pub fn finish(mut self) -> Result<(), DirectoryError> {
        let fault = |why| DirectoryError::Io { path: self.data_dir.clone(), why };
        layout::mark_initialized(&self.data_dir).map_err(fault)?;
        fs::remove_file(self.directory.path.join(UNFINISHED)).map_err(fault)?;
        self.finished = true;
        self.directory.sync().map_err(fault)
    }
}

impl Drop for NewDirectory {
    fn drop(&mut self) {
        let Directory { path, .. } = &*self.directory;
        if self.finished {
            return;
        }
        // On error, the marker file is left in place so that the next restore cleans up the
        // remaining files.
        let removed = remove_files(path, is_own_file)
            .and_then(|()| self.directory.sync())
            .and_then(|()| fs::remove_file(path.join(UNFINISHED)))
            .and_then(|()| remove_lock(path));
        if removed.is_ok() {
            layout::remove(&self.data_dir);
            if !self.existed {
                let _ = fs::remove_dir(&self.data_dir);
            }
        }
    }
}

/// Returns an error if the directory contains a non-hidden entry that is not allowed.
fn reject_entries(path: &Path, is_allowed: impl Fn(&str) -> bool) -> Result<(), DirectoryError> {
    let fault = |why| DirectoryError::Io { path: path.into(), why };
    let entries = match fs::read_dir(path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(fault)?,
    };
    for entry in entries {
        let name = entry.map_err(fault)?.file_name().to_string_lossy().into_owned();
        if !is_ignored(&name) && !is_allowed(&name) {
            return Err(DirectoryError::NotEmpty { path: path.into(), name });
        }
    }
    Ok(())
}

/// A data directory that is locked by this process until it is dropped.
#[derive(Debug)]
pub(crate) struct Directory {
    /// The subdirectory that contains the node's files.
    path: PathBuf,
    handle: File,
    _lock: File,
}

impl Directory {
    /// Creates the directory if necessary, locks it, and syncs its files.
    ///
    /// The sync is needed because the page cache may hold unsynced writes from the previous
    /// process, which recovery would otherwise mistake for durable data.
    pub(crate) fn open(path: &Path) -> Result<Self, DirectoryError> {
        check(path)?;
        let directory = Self::lock(path)?;
        // Check again, since a restore may have started and crashed before we took the lock.
        check(path).map(|()| directory)
    }

    fn lock(path: &Path) -> Result<Self, DirectoryError> {
        let fault = |why| DirectoryError::Io { path: path.into(), why };
        let files = files_in(path);
        layout::create(&files).map_err(fault)?;
        let lock = new_file(&files.join(LOCK)).map_err(fault)?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(DirectoryError::InUse(path.into())),
            other => other.map_err(|why| fault(why.into()))?,
        }
        let handle = File::open(&files).map_err(fault)?;
        let directory = Self { path: files, handle, _lock: lock };
        directory.clean_and_sync().and_then(|()| sync_parents(path)).map_err(fault)?;
        Ok(directory)
    }

    /// Removes the node's temporary files and syncs the remaining ones.
    fn clean_and_sync(&self) -> io::Result<()> {
        remove_files(&self.path, is_temporary)?;
        let mut files = self.list("")?;
        // Chunks are synced before they are renamed into place, so they are already durable unless
        // the directory was copied. Syncing each one would flush the disk cache every time, which
        // takes seconds for a large store.
        if files.len() > SYNCED_SINGLY_MAX && platform::try_sync_file_system(&self.handle)? {
            files.retain(|(name, _)| !name.ends_with(".chunk"));
        }
        for (name, _) in files.iter().filter(|(name, _)| is_own_file(name)) {
            let file = File::open(self.path.join(name))?;
            file.sync_all()?;
            // After a failed write, Linux marks the pages as clean and only reports the error once.
            // Evict them so that recovery reads what is actually on disk. Chunks are exempt,
            // because a chunk is never renamed into place if its write fails.
            if !name.ends_with(".chunk") {
                platform::evict_from_cache(&file)?;
            }
        }
        self.sync()
    }

    /// Returns the names and sizes of the files with the given prefix, sorted by name. Other files
    /// are skipped without calling `stat`, since a node with hundreds of shards has thousands of
    /// files.
    pub(crate) fn list(&self, begins: &str) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            // A node only creates files with ASCII names.
            let Ok(name) = entry.file_name().into_string() else { continue };
            if name.starts_with(HIDDEN) || !name.starts_with(begins) {
                continue;
            }
            let metadata = entry.metadata()?;
            if metadata.is_file() {
                files.push((name, metadata.len()));
            }
        }
        files.sort();
        Ok(files)
    }

    /// Returns the file system's space usage, or `None` if the file system does not report it.
    pub(crate) fn usage(&self) -> Option<DiskUsage> {
        let found = fstatvfs(&self.handle).ok().filter(|it| it.f_blocks > 0)?;
        // Free blocks are useless if there are no free inodes. File systems without an inode limit
        // report 0 of 0.
        let has_inodes = found.f_favail > 0 || found.f_files == 0;
        Some(DiskUsage {
            size: found.f_blocks.saturating_mul(found.f_frsize),
            free: if has_inodes { found.f_bavail.saturating_mul(found.f_frsize) } else { 0 },
            reserve: fs::metadata(self.path.join(RESERVE_FILE)).map_or(0, |it| it.len()),
        })
    }

    /// Opens a file for reading and writing.
    pub(crate) fn open_file(&self, name: &str) -> io::Result<File> {
        File::options().read(true).write(true).open(self.path.join(validate_name(name)?))
    }

    /// Atomically creates or replaces a file. `fill` writes to a temporary file, which is then
    /// synced and renamed into place. The temporary file is removed on failure.
    pub(crate) fn create_atomically(
        &self,
        name: &str,
        fill: impl FnOnce(&File) -> io::Result<()>,
    ) -> io::Result<()> {
        let target = self.path.join(validate_name(name)?);
        let staging_path = self.staging_path(name);
        let made = make(&staging_path, fill).and_then(|file| file.sync_all());
        match made.and_then(|()| fs::rename(&staging_path, &target)) {
            Ok(()) => self.sync_names(),
            Err(why) => {
                // Ignore cleanup errors, since the file may not exist and the original error is
                // more useful.
                let _ = fs::remove_file(&staging_path);
                Err(why)
            }
        }
    }

    /// Creates several new files, each atomically. On failure, none of them are left behind.
    pub(crate) fn create_all(&self, files: &[(String, Bytes)]) -> io::Result<()> {
        files.iter().try_for_each(|(name, _)| validate_name(name).map(drop))?;
        let Err(why) = self.stage_and_rename(files) else { return self.sync_names() };
        for (name, _) in files {
            // Ignore cleanup errors, since the file may not exist and the original error is more
            // useful.
            let _ = fs::remove_file(self.staging_path(name));
        }
        let names: Vec<String> = files.iter().map(|(name, _)| name.clone()).collect();
        // If the cleanup fails, some files may remain. Wrap the error so that it isn't mistaken for
        // a recoverable full disk.
        self.remove(&names)
            .map_err(|next| io::Error::other(format!("{why}; cleanup also failed: {next}")))?;
        Err(why)
    }

    /// Writes all files before syncing any of them, so that the file system can commit them
    /// together.
    fn stage_and_rename(&self, files: &[(String, Bytes)]) -> io::Result<()> {
        let stage = |(name, content): &(String, Bytes)| {
            make(&self.staging_path(name), |mut file| file.write_all(content))
        };
        let staged = files.iter().map(stage).collect::<io::Result<Vec<File>>>()?;
        staged.iter().try_for_each(File::sync_all)?;
        files.iter().try_for_each(|(it, _)| fs::rename(self.staging_path(it), self.path.join(it)))
    }

    fn staging_path(&self, name: &str) -> PathBuf {
        self.path.join(format!("{HIDDEN}{name}{TEMPORARY}"))
    }

    /// Removes the given files, ignoring any that don't exist, and then syncs the directory once.
    pub(crate) fn remove(&self, names: &[String]) -> io::Result<()> {
        for name in names {
            match fs::remove_file(self.path.join(validate_name(name)?)) {
                Err(why) if why.kind() == io::ErrorKind::NotFound => {}
                other => other?,
            }
        }
        self.sync()
    }

    /// Renames a file, replacing any existing target.
    pub(crate) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(validate_name(from)?), self.path.join(validate_name(to)?))?;
        self.sync_names()
    }

    /// Syncs the directory to make new file names durable. After a failure it is unknown which
    /// names are durable, so the OS error is wrapped to prevent callers from treating it as
    /// recoverable.
    fn sync_names(&self) -> io::Result<()> {
        self.sync().map_err(|why| io::Error::other(format!("failed to sync the directory: {why}")))
    }

    fn sync(&self) -> io::Result<()> {
        self.handle.sync_all()
    }
}

/// Syncs the parent directories of the node's files, up to and including the parent of the data
/// directory.
pub(super) fn sync_parents(data_dir: &Path) -> io::Result<()> {
    let files = files_in(data_dir);
    let resolved = data_dir.canonicalize()?;
    let inner = files.ancestors().skip(1).take_while(|it| it.starts_with(data_dir));
    inner.chain(resolved.parent()).try_for_each(|folder| File::open(folder)?.sync_all())
}

fn make(path: &Path, fill: impl FnOnce(&File) -> io::Result<()>) -> io::Result<File> {
    let file = new_file(path)?;
    file.set_len(0)?;
    fill(&file)?;
    Ok(file)
}

fn new_file(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)
}

/// Rejects names that would escape the directory or are reserved by this module.
fn validate_name(name: &str) -> io::Result<&str> {
    let is_internal = name.starts_with(HIDDEN) && name != RESERVE_FILE;
    let bad = name.is_empty() || is_internal || name.contains(['/', '\0']);
    if bad { Err(io::ErrorKind::InvalidFilename.into()) } else { Ok(name) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holder_reports_the_process_that_locks_a_directory() {
        let _alone = platform::SPAWNING.lock();
        let path = std::env::temp_dir().join(format!("trimaran-holder-{}", std::process::id()));
        assert_eq!(holder(&path), None, "the directory does not exist yet");
        let directory = Directory::open(&path).unwrap();
        let me = format!("process {}", std::process::id());
        assert!([me, "another process".into()].contains(&holder(&path).unwrap()));
        drop(directory);
        assert_eq!(holder(&path), None);
        fs::remove_dir_all(&path).unwrap();
    }
}
