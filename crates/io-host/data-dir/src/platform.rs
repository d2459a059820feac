//! The file system calls that only Linux has, and their replacements on other systems.
//!
//! Syncing a file needs no replacement. On macOS, the standard library uses `F_FULLFSYNC`, which
//! also flushes the drive's cache.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::*;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux {
    use rustix::fs::{Advice, AtFlags, CWD, StatxFlags, fadvise, statx, syncfs};
    use std::fs::{self, File};
    use std::io;
    use std::os::unix::fs::MetadataExt;
    use std::path::Path;

    /// Syncs the whole file system that contains `file`. Returns false if the platform cannot do that,
    /// in which case the caller must sync each file.
    pub(crate) fn try_sync_file_system(file: &File) -> io::Result<bool> {
        syncfs(file)?;
        Ok(true)
    }

    /// Drops the clean pages of a file from the page cache.
    pub(crate) fn evict_from_cache(file: &File) -> io::Result<()> {
        Ok(fadvise(file, 0, None, Advice::DontNeed)?)
    }

    /// Returns true if the file has been unlinked. This avoids `fstat`, because querying the timestamps
    /// would force the next write to update the inode.
    pub(crate) fn is_unlinked(file: &File) -> bool {
        let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
        statx(file, c"", flags, StatxFlags::NLINK).is_ok_and(|it| it.stx_nlink == 0)
    }

    /// Returns the ID of the mount that contains `path`, if the kernel reports it.
    pub(crate) fn mount_id(path: &Path) -> Option<u64> {
        let found = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
        (found.stx_mask & StatxFlags::MNT_ID.bits() != 0).then_some(found.stx_mnt_id)
    }

    /// Returns the ID of the process that has locked the file, if it is known.
    pub(crate) fn lock_holder(file: &File) -> Option<u32> {
        let inode_suffix = format!(":{}", file.metadata().ok()?.ino());
        let locks = fs::read_to_string("/proc/locks").ok()?;
        // 1: FLOCK  ADVISORY  WRITE 4711 fe:00:5554183 0 EOF
        locks.lines().find_map(|line| {
            let mut words = line.split_whitespace().skip(4);
            let pid = words.next()?.parse().ok()?;
            words.next()?.ends_with(&inode_suffix).then_some(pid)
        })
    }

    /// Returns the ID of a process that has the file open for writing. Only processes visible to the
    /// current user are found.
    pub(crate) fn writer_of(file: &Path) -> io::Result<Option<u32>> {
        Ok(find_writer(file))
    }

    fn find_writer(file: &Path) -> Option<u32> {
        let file = file.canonicalize().ok()?;
        let mut processes = fs::read_dir("/proc").ok()?.flatten();
        processes.find_map(|process| {
            let pid = process.file_name().to_str()?.parse().ok()?;
            let mut open = fs::read_dir(process.path().join("fd")).ok()?.flatten();
            let is_writing = |link: &fs::DirEntry| {
                // The symlink's permissions reflect the mode that the file was opened with.
                fs::read_link(link.path()).is_ok_and(|it| it == file)
                    && link.metadata().is_ok_and(|it| !it.permissions().readonly())
            };
            open.any(|link| is_writing(&link)).then_some(pid)
        })
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable {
    use std::fs::File;
    use std::io;
    use std::os::unix::fs::MetadataExt;
    use std::path::Path;
    use std::process::Command;

    pub(crate) fn try_sync_file_system(_: &File) -> io::Result<bool> {
        Ok(false)
    }

    /// Does nothing. After a failed write, recovery may therefore read data from the cache that is not
    /// on the disk.
    pub(crate) fn evict_from_cache(_: &File) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn is_unlinked(file: &File) -> bool {
        file.metadata().is_ok_and(|it| it.nlink() == 0)
    }

    pub(crate) fn mount_id(_: &Path) -> Option<u64> {
        None
    }

    pub(crate) fn lock_holder(_: &File) -> Option<u32> {
        None
    }

    pub(crate) fn writer_of(file: &Path) -> io::Result<Option<u32>> {
        // Ignore the exit status, because lsof also fails if no process has the file open.
        let output = Command::new("lsof").args(["-w", "-Fpa", "--"]).arg(file).output();
        let output = output.map_err(|why| {
            io::Error::other(format!(
                "failed to run lsof to check whether the file is in use: {why}"
            ))
        })?;
        // Each `pPID` line is followed by an `aMODE` line for each descriptor. Mode `u` is read-write.
        let mut pid = None;
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            match line.split_at_checked(1) {
                Some(("p", number)) => pid = number.parse().ok(),
                Some(("a", "w" | "u")) => return Ok(pid),
                _ => {}
            }
        }
        Ok(None)
    }
}

/// Keeps tests that start a process apart from tests that release a file lock. A child process
/// shares all of its parent's file locks until it calls `exec`.
#[cfg(test)]
pub(crate) static SPAWNING: std::sync::Mutex<()> = std::sync::Mutex::new(());

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};

    #[test]
    fn writers_and_deletion_of_an_open_file_are_detected() {
        let _alone = SPAWNING.lock();
        let path = std::env::temp_dir().join(format!("trimaran-writer-{}", std::process::id()));
        let file = File::create(&path).unwrap();
        assert!(writer_of(&path).unwrap().is_some());
        assert!(!is_unlinked(&file));
        fs::remove_file(&path).unwrap();
        assert!(is_unlinked(&file));
        assert_eq!(writer_of(&std::env::current_exe().unwrap()).unwrap(), None);
    }
}
