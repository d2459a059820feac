//! Creates, locks and syncs the data directory, and changes its files atomically.

use crate::error::ServerError;
use node::boot::IDENTITY_FILE;
use rustix::fs::{FlockOperation, flock};
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Prefix of this module's internal files: the lock and temporary files.
const HIDDEN: &str = ".";
const LOCK: &str = ".lock";

/// Describes the process that has locked this data directory, as in `process 4711`. Does not keep the lock.
pub(crate) fn holder(path: &Path) -> Option<String> {
    let lock = File::open(path.join(LOCK)).ok()?;
    let taken = flock(&lock, FlockOperation::NonBlockingLockShared);
    if taken != Err(rustix::io::Errno::WOULDBLOCK) {
        return None;
    }
    let inode_suffix = format!(":{}", lock.metadata().ok()?.ino());
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    // 1: FLOCK  ADVISORY  WRITE 4711 fe:00:5554183 0 EOF
    let process = locks.lines().find_map(|line| {
        let mut words = line.split_whitespace().skip(4);
        let (process, file) = (words.next()?, words.next()?);
        file.ends_with(&inode_suffix).then(|| format!("process {process}"))
    });
    Some(process.unwrap_or_else(|| "another process".into()))
}

/// The path at which a data directory is built before it is renamed into place.
pub(crate) fn staging_path(target: &Path) -> PathBuf {
    let mut name = target.file_name().map_or_else(OsString::new, OsString::from);
    name.push(".part");
    target.with_file_name(name)
}

/// Removes a data directory left unfinished by an interrupted process, and returns whether it did. Keeps it if it is
/// locked, or if it has an identity file: that is written last, so the directory may hold real data.
pub(crate) fn remove_unfinished(path: &Path) -> bool {
    let begun = path.join(LOCK).is_file() || fs::read_dir(path).is_ok_and(|it| it.count() == 0);
    if !begun || path.join(IDENTITY_FILE).exists() {
        return false;
    }
    Directory::open(path).is_ok_and(|_locked| fs::remove_dir_all(path).is_ok())
}

/// A data directory that belongs to this process until it is dropped.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    handle: File,
    _lock: File,
}

impl Directory {
    /// Creates the directory if missing, locks it and syncs its files. The page cache may hold unsynced writes of the
    /// previous process, which recovery would take for durable.
    pub(crate) fn open(path: &Path) -> Result<Self, ServerError> {
        let fault = |why| ServerError::Directory { path: path.into(), why };
        // Starting with an empty directory would hide that the restore did not finish.
        if !path.exists() && staging_path(path).join(LOCK).exists() {
            let part = staging_path(path);
            return Err(fault(io::Error::other(format!(
                "it was never finished: a restore into it was interrupted. Restore again, or delete {} to begin \
                 with nothing",
                part.display()
            ))));
        }
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(fault)?;
        let lock = new_file(&path.join(LOCK)).map_err(fault)?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(ServerError::InUse(path.into())),
            other => other.map_err(|why| fault(why.into()))?,
        }
        let handle = File::open(path).map_err(fault)?;
        let directory = Self { path: path.into(), handle, _lock: lock };
        directory.clean_and_sync().map_err(fault)?;
        Ok(directory)
    }

    /// Removes temporary files and syncs all others.
    fn clean_and_sync(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name();
            if name.as_encoded_bytes().starts_with(HIDDEN.as_bytes()) {
                if name != LOCK {
                    fs::remove_file(entry.path())?;
                }
            } else if entry.file_type()?.is_file() {
                File::open(entry.path())?.sync_all()?;
            }
        }
        self.sync()?;
        let parent = self.path.canonicalize()?.parent().map(File::open).transpose()?;
        parent.map_or(Ok(()), |parent| parent.sync_all())
    }

    /// The sorted names and sizes of the files with this prefix. Other files are skipped without a `stat`: hundreds
    /// of shards have thousands of files.
    pub(crate) fn list(&self, begins: &str) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name().into_string();
            let name = name.map_err(|name| io::Error::other(format!("a file named {name:?}")))?;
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
        let staging_path = self.path.join(format!("{HIDDEN}{name}.new"));
        match make(&staging_path, fill).and_then(|()| fs::rename(&staging_path, &target)) {
            Ok(()) => self.sync_names(),
            Err(why) => {
                // The file may not exist; the original error is what matters.
                let _ = fs::remove_file(&staging_path);
                Err(why)
            }
        }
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

fn make(path: &Path, fill: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let file = new_file(path)?;
    file.set_len(0)?;
    fill(&file)?;
    file.sync_all()
}

fn new_file(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)
}

/// Rejects paths outside the directory and this module's internal names.
fn validate_name(name: &str) -> io::Result<&str> {
    let bad = name.is_empty() || name.starts_with(HIDDEN) || name.contains(['/', '\0']);
    if bad { Err(io::ErrorKind::InvalidFilename.into()) } else { Ok(name) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_a_directory_is_known_to_others() {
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
