//! Creates, locks and syncs the data directory, and changes its files atomically. Only files with names that a node
//! makes are ever removed.

use super::layout::{self, AGENT, MEMBER, RECORD, UNFINISHED, check, files_in, is_ignored};
use crate::error::DirectoryError;
use bytes::Bytes;
use journal::disk::{DiskUsage, RESERVE_FILE};
use node::lane::boot::is_own_file;
use rustix::fs::{Advice, FlockOperation, fadvise, flock, fstatvfs, syncfs};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Prefix of this module's internal files: the lock and temporary files.
const HIDDEN: &str = ".";
const LOCK: &str = ".lock";
/// Suffix of temporary files.
const TEMPORARY: &str = ".new";

/// With more files than this, a start syncs the file system instead of each chunk.
const SYNCED_SINGLY_MAX: usize = 256;

/// Describes the process that has locked this data directory, as in `process 4711`. Does not keep the lock.
pub fn holder(path: &Path) -> Option<String> {
    let lock = File::open(files_in(path).join(LOCK)).ok()?;
    let taken = flock(&lock, FlockOperation::NonBlockingLockShared);
    if taken != Err(rustix::io::Errno::WOULDBLOCK) {
        return None;
    }
    let inode_suffix = format!(":{}", lock.metadata().ok()?.ino());
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    // 1: FLOCK  ADVISORY  WRITE 4711 fe:00:5554183 0 EOF
    let process = locks.lines().find_map(|line| {
        let mut words = line.split_whitespace().skip(4);
        let process = words.next()?;
        let file = words.next()?;
        file.ends_with(&inode_suffix).then(|| format!("process {process}"))
    });
    Some(process.unwrap_or_else(|| "another process".into()))
}

/// Removes the files of a stopped node and of its agent, and the directory if nothing else is in it.
pub fn delete(path: &Path) -> io::Result<()> {
    let files = files_in(path);
    if files.is_dir() {
        remove_files(&files, |name| is_own_file(name) || is_temporary(name))?;
        remove_files(&files, |name| name == UNFINISHED || name.starts_with(RECORD))?;
        remove_lock(&files)?;
    }
    agent_runtime::Store::delete(&path.join(AGENT))?;
    layout::remove(path);
    // It may hold other files, or be a mount point.
    let _ = fs::remove_dir(path);
    Ok(())
}

fn remove_lock(path: &Path) -> io::Result<()> {
    let lock = path.join(LOCK);
    // A node writes nothing into it.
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

/// Whether [`Directory::create_atomically`] gives this name to one of a node's files while it writes it.
fn is_temporary(name: &str) -> bool {
    name.strip_prefix(HIDDEN).and_then(|name| name.strip_suffix(TEMPORARY)).is_some_and(is_own_file)
}

/// A data directory that a restore fills. It is filled in place, because a mount point cannot be replaced, and no node
/// starts in it before [`NewDirectory::finish`]. If it is dropped earlier, the files that were made are removed.
#[derive(Debug)]
pub struct NewDirectory {
    data_dir: PathBuf,
    directory: Arc<Directory>,
    existed: bool,
    finished: bool,
}

impl NewDirectory {
    /// Takes a directory that is missing, empty, or left by an interrupted restore. Hidden files and `lost+found` may
    /// be in it.
    pub fn begin(path: &Path) -> Result<Self, DirectoryError> {
        let fault = |why| DirectoryError::Io { path: path.into(), why };
        let existed = path.exists();
        Self::refuse_used(path)?;
        let directory = Arc::new(Directory::lock(path)?);
        // Another process may have used it before the lock was taken.
        Self::refuse_used(path)?;
        let new = Self { data_dir: path.into(), directory, existed, finished: false };
        let files = &new.directory.path;
        new_file(&files.join(UNFINISHED)).and_then(|marker| marker.sync_all()).map_err(fault)?;
        remove_files(files, is_own_file).and_then(|()| new.directory.sync()).map_err(fault)?;
        Ok(new)
    }

    fn refuse_used(path: &Path) -> Result<(), DirectoryError> {
        let files = files_in(path);
        let has_layout = files.is_dir() && layout::log_of_etcd(path).is_none();
        refuse_entries(path, |name| name == AGENT || has_layout && name == MEMBER)?;
        let is_unfinished = files.join(UNFINISHED).exists();
        refuse_entries(&files, |name| is_unfinished && is_own_file(name))
    }

    pub(crate) fn directory(&self) -> Arc<Directory> {
        Arc::clone(&self.directory)
    }

    /// Makes the directory usable. All its files must be durable.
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
        // After an error the marker stays, and the next restore removes the rest.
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

/// Fails if a folder has a visible entry that is not allowed.
fn refuse_entries(path: &Path, is_allowed: impl Fn(&str) -> bool) -> Result<(), DirectoryError> {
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

/// A data directory that belongs to this process until it is dropped.
#[derive(Debug)]
pub(crate) struct Directory {
    /// The folder with the files.
    path: PathBuf,
    handle: File,
    _lock: File,
}

impl Directory {
    /// Creates the directory if missing, locks it and syncs its files. The page cache may hold unsynced writes of the
    /// previous process, which recovery would take for durable.
    pub(crate) fn open(path: &Path) -> Result<Self, DirectoryError> {
        check(path)?;
        let directory = Self::lock(path)?;
        // A restore may have begun and died before the lock was taken.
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

    /// Removes the node's temporary files and syncs its others.
    fn clean_and_sync(&self) -> io::Result<()> {
        remove_files(&self.path, is_temporary)?;
        let mut files = self.list("")?;
        if files.len() > SYNCED_SINGLY_MAX {
            // A chunk is durable before it gets its name, unless somebody has copied the directory. Each sync would
            // flush the disk's cache, which takes seconds for a large store.
            syncfs(&self.handle)?;
            files.retain(|(name, _)| !name.ends_with(".chunk"));
        }
        for (name, _) in files.iter().filter(|(name, _)| is_own_file(name)) {
            let file = File::open(self.path.join(name))?;
            file.sync_all()?;
            // After a failed write, Linux keeps the pages as if they were on the disk, and reports the failure only
            // once. Recovery must read what the disk has. A chunk whose write has failed never gets its name.
            if !name.ends_with(".chunk") {
                fadvise(&file, 0, None, Advice::DontNeed)?;
            }
        }
        self.sync()
    }

    /// The sorted names and sizes of the files with this prefix. Other files are skipped without a `stat`: hundreds
    /// of shards have thousands of files.
    pub(crate) fn list(&self, begins: &str) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            // Every file of a node has a name in ASCII.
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

    /// The space of the file system; `None` if that does not report it.
    pub(crate) fn usage(&self) -> Option<DiskUsage> {
        let found = fstatvfs(&self.handle).ok().filter(|it| it.f_blocks > 0)?;
        // Blocks are of no use without inodes. Some file systems have no limit on those, and report 0 of 0.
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

    /// Creates or replaces a file atomically: `fill` writes a temporary file, which is synced and renamed, or removed
    /// on failure.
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
                // The file may not exist; the original error is what matters.
                let _ = fs::remove_file(&staging_path);
                Err(why)
            }
        }
    }

    /// Creates files that do not exist yet, each atomically, or none of them on failure.
    pub(crate) fn create_all(&self, files: &[(String, Bytes)]) -> io::Result<()> {
        files.iter().try_for_each(|(name, _)| validate_name(name).map(drop))?;
        let Err(why) = self.stage_and_rename(files) else { return self.sync_names() };
        for (name, _) in files {
            // The file may not exist; the original error is what matters.
            let _ = fs::remove_file(self.staging_path(name));
        }
        let names: Vec<String> = files.iter().map(|(name, _)| name.clone()).collect();
        // Some may be left after this fails, so that error must not pass for a full disk.
        self.remove(&names).map_err(|next| io::Error::other(format!("{why}, then {next}")))?;
        Err(why)
    }

    /// Writes all files before it syncs the first, so that the file system commits them together.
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

    /// Removes those of these files that are there, with one sync for all.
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

    /// Makes new names durable. After a failure it is unknown which ones are, so the OS error is wrapped: it must
    /// never be treated as recoverable.
    fn sync_names(&self) -> io::Result<()> {
        self.sync().map_err(|why| io::Error::other(format!("sync of the directory: {why}")))
    }

    fn sync(&self) -> io::Result<()> {
        self.handle.sync_all()
    }
}

/// Makes the names of the folders durable, from that of the files up to the data directory.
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

/// Rejects paths outside the directory and this module's internal names.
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
        let path = std::env::temp_dir().join(format!("trimaran-holder-{}", std::process::id()));
        assert_eq!(holder(&path), None, "nobody has made it");
        let directory = Directory::open(&path).unwrap();
        let me = format!("process {}", std::process::id());
        assert!([me, "another process".into()].contains(&holder(&path).unwrap()));
        drop(directory);
        assert_eq!(holder(&path), None);
        fs::remove_dir_all(&path).unwrap();
    }
}
