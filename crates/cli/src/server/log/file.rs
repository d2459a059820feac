//! Implements a log file with optional built-in rotation. The file is reopened if it is renamed, so
//! that external tools can also rotate it.

use config::Rotation;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(super) struct LogFile {
    path: PathBuf,
    rotation: Option<Rotation>,
    /// `None` if the file could not be created because the disk is full.
    current: Option<OpenFile>,
}

struct OpenFile {
    file: File,
    inode: u64,
    created: SystemTime,
}

impl LogFile {
    /// Checks that [`Self::open`] would succeed, without side effects.
    pub(super) fn check(path: &Path, rotation: Option<Rotation>) -> io::Result<()> {
        let directory = directory_of(path);
        if rotation.is_some() && !directory.exists() {
            return data_dir::can_create(directory);
        }
        data_dir::can_append(path)
    }

    /// Opens the log file. A full disk is not an error, because it must not prevent a node from
    /// starting.
    pub(super) fn open(path: &Path, rotation: Option<Rotation>) -> io::Result<Self> {
        let mut log = Self { path: path.into(), rotation, current: None };
        match log.reopen() {
            Err(why)
                if !matches!(why.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
            {
                Err(why)
            }
            _ => Ok(log),
        }
    }

    fn reopen(&mut self) -> io::Result<()> {
        if self.rotation.is_some() {
            DirBuilder::new().recursive(true).mode(0o700).create(directory_of(&self.path))?;
        }
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&self.path)?;
        let about = file.metadata()?;
        let created = about.created().unwrap_or_else(|_| SystemTime::now());
        self.current = Some(OpenFile { file, inode: about.ino(), created });
        Ok(())
    }

    /// Writes a line, rotating or reopening the file first if needed. If that fails, the line goes
    /// to the old file, and the next write tries again.
    fn write_at(&mut self, now: SystemTime, line: &[u8]) -> io::Result<usize> {
        let inode = fs::metadata(&self.path).map(|it| it.ino()).ok();
        if self.current.as_ref().is_none_or(|it| Some(it.inode) != inode) {
            _ = self.reopen();
        }
        if let Some(rotation) = self.rotation.filter(|it| self.is_due(it, now)) {
            _ = self.rotate(&rotation, now);
        }
        self.current.as_mut().ok_or(ErrorKind::StorageFull)?.file.write(line)
    }

    /// Returns true if the file should be rotated. Symlinks and devices, such as `/dev/stdout`, are
    /// never rotated.
    fn is_due(&self, rotation: &Rotation, now: SystemTime) -> bool {
        let Ok(about) = fs::symlink_metadata(&self.path) else { return false };
        let age = self.current.as_ref().and_then(|it| now.duration_since(it.created).ok());
        let is_old = rotation.age_max.is_some_and(|it| age >= Some(it));
        let is_large = rotation.bytes_max.is_some_and(|it| about.len() >= it);
        about.is_file() && about.len() > 0 && (is_old || is_large)
    }

    fn rotate(&mut self, rotation: &Rotation, now: SystemTime) -> io::Result<()> {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        fs::rename(&self.path, self.old_path(now))?;
        let times = self.rotation_times().unwrap_or_default();
        for (newer, time) in times.into_iter().rev().enumerate() {
            if rotation.files_kept.is_some_and(|it| newer >= it)
                || rotation.kept_for.is_some_and(|it| now.saturating_sub(time) > it)
            {
                _ = fs::remove_file(self.old_path(time));
            }
        }
        self.reopen()
    }

    /// Returns the path of the file rotated at this Unix time, using Consul's naming scheme.
    fn old_path(&self, time: Duration) -> PathBuf {
        let stem = self.path.file_stem().unwrap_or_default().display();
        let extension = self.path.extension().unwrap_or("log".as_ref()).display();
        directory_of(&self.path).join(format!("{stem}-{:019}.{extension}", time.as_nanos()))
    }

    /// Returns the timestamps of the rotated files in ascending order. Ignores files created by
    /// other programs, such as `consul-2.log`.
    fn rotation_times(&self) -> io::Result<Vec<Duration>> {
        let time_in = |path: &Path| path.file_stem()?.to_str()?.rsplit('-').next()?.parse().ok();
        let mut times = Vec::new();
        for entry in directory_of(&self.path).read_dir()? {
            let path = entry?.path();
            times.extend(
                time_in(&path).map(Duration::from_nanos).filter(|it| self.old_path(*it) == path),
            );
        }
        times.sort_unstable();
        Ok(times)
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.write_at(SystemTime::now(), line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn rotation_follows_its_limits_and_deletes_only_its_own_files() {
        let by_size = Rotation { bytes_max: Some(2), ..Rotation::default() };
        let by_age = Rotation { age_max: Some(DAY * 7 / 2), ..Rotation::default() };
        let dir = std::env::temp_dir().join(format!("trimaran-rotation-{}", std::process::id()));
        for (rotation, expected) in [
            (by_size, "01 23 4 foreign"),
            (by_age, "0123 4 foreign"),
            (Rotation { files_kept: Some(1), ..by_size }, "23 4 foreign"),
            (Rotation { files_kept: Some(0), ..by_size }, "4 foreign"),
            (Rotation { kept_for: Some(DAY), ..by_size }, "23 4 foreign"),
        ] {
            let mut log = LogFile::open(&dir.join("a.log"), Some(rotation)).unwrap();
            fs::write(dir.join("a-2.log"), "foreign").unwrap();
            for day in 0..5 {
                log.write_at(SystemTime::now() + DAY * day, day.to_string().as_bytes()).unwrap();
            }
            let files = dir.read_dir().unwrap().map(|it| it.unwrap().path());
            let mut texts = Vec::from_iter(files.map(|it| fs::read_to_string(it).unwrap()));
            texts.sort();
            fs::remove_dir_all(&dir).unwrap();
            assert_eq!(texts.join(" "), expected);
        }
    }
}
