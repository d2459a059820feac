//! Inspects a ZooKeeper server's directories: the files they contain, the last transaction, and
//! whether the server is still running.

use crate::error::{DirectoryError, fault, unfit};
use crate::platform;
use recovery::zk::RecordHead;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The file name prefix of snapshots.
pub const SNAPSHOT: &str = "snapshot.";
/// The file name prefix of transaction logs.
pub const LOG: &str = "log.";
/// The files in which an ensemble member stores its epochs, as decimal numbers.
pub const EPOCHS: [&str; 2] = ["acceptedEpoch", "currentEpoch"];
/// The bit offset of the epoch within a zxid.
pub const EPOCH_SHIFT: u32 = 32;

/// The maximum size of an empty snapshot. A snapshot with only the built-in znodes takes up to 478
/// bytes.
const EMPTY_SNAPSHOT_BYTES_MAX: u64 = 512;

pub(crate) const VERSION_2: &str = "version-2";

/// The directories that directly contain ZooKeeper's files. They may be the same directory, and do
/// not have to exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Directories {
    /// The `version-2` subdirectory of `dataDir`.
    pub snapshots: PathBuf,
    /// The `version-2` subdirectory of `dataLogDir`.
    pub logs: PathBuf,
}

/// The latest state in a ZooKeeper server's files. It is not affected by modification times or by
/// purging old files.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Position {
    /// The zxid of the last transaction.
    pub(crate) zxid: i64,
    /// All transactions up to this zxid are present. This may be the first zxid of an epoch, which
    /// has no transaction.
    pub(crate) covered: i64,
    /// The highest epoch, which may not have any transactions.
    pub(crate) epoch: i64,
    pub(crate) tail: Option<Tail>,
}

/// The last complete record in a log. Later scans can resume from here.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Tail {
    zxid: i64,
    offset: u64,
}

impl Directories {
    /// Returns the directories that ZooKeeper uses for the given `dataDir` and `dataLogDir`.
    pub fn below(directories: &[PathBuf; 2]) -> Self {
        let [snapshots, logs] = directories.each_ref().map(|it| absolute(&it.join(VERSION_2)));
        Self { snapshots, logs }
    }

    /// Like [`Self::below`], but each path may also be a `version-2` directory itself, or a copy of
    /// its files.
    pub fn found_in(snapshots: &Path, logs: &Path) -> Self {
        let [snapshots, logs] = [snapshots, logs].map(|path| {
            let inner = path.join(VERSION_2);
            absolute(if inner.is_dir() { &inner } else { path })
        });
        Self { snapshots, logs }
    }

    /// Returns the distinct directories.
    pub fn each(&self) -> impl Iterator<Item = &Path> {
        let is_same = self.logs.canonicalize().ok() == self.snapshots.canonicalize().ok()
            && (self.logs == self.snapshots || self.logs.exists());
        [self.snapshots.as_path(), self.logs.as_path()].into_iter().take(if is_same {
            1
        } else {
            2
        })
    }

    /// Formats the directory paths for use in a message.
    pub fn names(&self) -> String {
        self.each().map(|it| it.display().to_string()).collect::<Vec<_>>().join(" and ")
    }

    /// Returns true if any snapshot or log contains transactions. Some startup scripts create an
    /// empty `snapshot.0` if there is no snapshot, so that file is ignored.
    pub fn has_data(&self) -> Result<bool, DirectoryError> {
        for directory in self.each() {
            let has_snapshot = list(directory, SNAPSHOT)?.iter().any(|(zxid, _)| *zxid > 0);
            if has_snapshot || !list(directory, LOG)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true if the directories contain no ZooKeeper files other than an empty `snapshot.0`.
    pub fn is_blank(&self) -> Result<bool, DirectoryError> {
        Ok(is_blank(&self.snapshots)? && is_blank(&self.logs)?)
    }

    /// Returns the first directory that contains any ZooKeeper files.
    pub fn first_used(&self) -> Result<Option<&Path>, DirectoryError> {
        for directory in self.each() {
            if !files_of(directory)?.is_empty() {
                return Ok(Some(directory));
            }
        }
        Ok(None)
    }

    /// Determines the position from the file names, the epoch files, and the record headers in the
    /// newest log. The log scan resumes from one of the `known` records if the log contains it.
    pub(crate) fn position(&self, known: &[Tail]) -> Result<Position, DirectoryError> {
        let mut position = Position::default();
        for (_, log) in list(&self.logs, LOG)?.iter().rev() {
            position.tail = last_record(log, known).map_err(fault(log))?;
            if let Some(tail) = position.tail {
                position.zxid = tail.zxid;
                break;
            }
        }
        position.covered = position.zxid;
        for (zxid, _) in list(&self.snapshots, SNAPSHOT)? {
            position.covered = position.covered.max(zxid);
            // The first zxid of an epoch does not correspond to a transaction.
            if zxid.trailing_zeros() < EPOCH_SHIFT {
                position.zxid = position.zxid.max(zxid);
            }
        }
        position.epoch = position.covered >> EPOCH_SHIFT;
        for file in EPOCHS.map(|name| self.snapshots.join(name)).iter().filter(|it| it.exists()) {
            let text = fs::read(file).map_err(fault(file))?;
            let epoch = String::from_utf8_lossy(&text).trim().parse().unwrap_or(0);
            position.epoch = position.epoch.max(epoch);
        }
        Ok(position)
    }

    /// Returns an error if `version-2` is a separate volume and the node's `data_dir` would be next
    /// to that volume rather than on one.
    ///
    /// ZooKeeper keeps all of its data in `version-2`, so a container may persist only that
    /// directory. The node's data would then be lost with the container. This is true even if
    /// `dataDir` is also a mount point, because images declare it as an anonymous volume, which a
    /// new container does not inherit. A symlink counts as a volume, wherever it points today.
    pub fn check_volume(&self, data_dir: &Path) -> Result<(), DirectoryError> {
        let Some(parent) = self.snapshots.parent() else { return Ok(()) };
        let data_dir = absolute(data_dir);
        let outer = Mount::of(parent);
        let is_separate = |path: &Path| {
            let mut below_parent = path.ancestors().take_while(|it| *it != parent);
            Mount::of(path) != outer || below_parent.any(Path::is_symlink)
        };
        if !data_dir.starts_with(parent) || !is_separate(&self.snapshots) || is_separate(&data_dir)
        {
            return Ok(());
        }
        let why = format!(
            "this directory is a separate volume or a symlink, but Trimaran stores its data outside it, in \
             {data_dir}. That data would be lost if the container were recreated\n  \
             try: mount the volume at {parent}, with its files in a version-2 subdirectory\n  \
             or: set TRIMARAN_DATA_DIR={volume}/trimaran, for both the import and the server\n  \
             If {data_dir} already exists, move it to the volume first",
            data_dir = data_dir.display(),
            parent = parent.display(),
            volume = self.snapshots.display(),
        );
        Err(unfit(&self.snapshots, why))
    }

    /// Returns an error if a process is found to have the newest log open for writing. This is
    /// necessary because ZooKeeper does not lock its files.
    pub fn reject_running(&self) -> Result<(), DirectoryError> {
        let Some((_, newest)) = list(&self.logs, LOG)?.pop() else { return Ok(()) };
        match platform::writer_of(&newest).map_err(fault(&newest))? {
            Some(pid) => {
                let why = format!(
                    "process {pid} has the transaction log open\n  \
                     try: stop ZooKeeper"
                );
                Err(unfit(&self.logs, why))
            }
            None => Ok(()),
        }
    }
}

/// Identifies a mount.
#[derive(PartialEq, Eq)]
pub(crate) enum Mount {
    /// The kernel's mount ID, which also distinguishes two bind mounts of one file system.
    Id(u64),
    /// The device number, on kernels before Linux 5.8 and on other systems.
    Device(u64),
}

impl Mount {
    /// Returns the mount that contains `path`, or that would contain it if it were created. Follows
    /// symlinks.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let existing = path.ancestors().find(|it| it.exists())?;
        let device = || existing.metadata().ok().map(|it| Self::Device(it.dev()));
        platform::mount_id(existing).map(Self::Id).or_else(device)
    }
}

/// Returns the ZooKeeper files in a directory: first the epoch files, then the snapshots, then the
/// logs, each from oldest to newest.
pub(crate) fn files_of(directory: &Path) -> Result<Vec<PathBuf>, DirectoryError> {
    let mut files = Vec::from(EPOCHS.map(|name| directory.join(name)));
    files.retain(|it| it.exists());
    for prefix in [SNAPSHOT, LOG] {
        files.extend(list(directory, prefix)?.into_iter().map(|(_, path)| path));
    }
    Ok(files)
}

/// Returns true if the directory contains no ZooKeeper files other than an empty `snapshot.0`.
pub(crate) fn is_blank(directory: &Path) -> Result<bool, DirectoryError> {
    Ok(files_of(directory)?.iter().all(|file| {
        file.ends_with("snapshot.0")
            && file.metadata().is_ok_and(|it| it.len() <= EMPTY_SNAPSHOT_BYTES_MAX)
    }))
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.into())
}

/// Syncs a directory, making its entries durable.
pub fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Returns the files named `PREFIX.ZXID[.EXTENSION]` in ascending zxid order, excluding the fence.
/// Returns an empty list if the directory does not exist.
pub fn list(directory: &Path, prefix: &str) -> Result<Vec<(i64, PathBuf)>, DirectoryError> {
    let entries = match fs::read_dir(directory) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(fault(directory))?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.map_err(fault(directory))?.path();
        let name = path.file_name().and_then(|it| it.to_str()?.strip_prefix(prefix));
        let zxid = name.and_then(|it| i64::from_str_radix(it.split('.').next()?, 16).ok());
        files.extend(zxid.filter(|it| (0..i64::MAX).contains(it)).map(|zxid| (zxid, path)));
    }
    files.sort();
    Ok(files)
}

fn last_record(log: &Path, known: &[Tail]) -> io::Result<Option<Tail>> {
    let mut log = BufReader::new(File::open(log)?);
    let mut offset = RecordHead::FIRST_AT;
    for tail in known {
        log.seek(SeekFrom::Start(tail.offset))?;
        if next_record(&mut log)?.is_some_and(|it| it.zxid == tail.zxid) {
            offset = offset.max(tail.offset);
        }
    }
    log.seek(SeekFrom::Start(offset))?;
    let mut last = None;
    while let Some(RecordHead { zxid, rest }) = next_record(&mut log)? {
        last = Some(Tail { zxid, offset });
        offset += RecordHead::BYTES as u64 + u64::from(rest) + 1;
    }
    Ok(last)
}

/// Skips over the next record and returns its header, or `None` if there is no complete record.
fn next_record(log: &mut BufReader<File>) -> io::Result<Option<RecordHead>> {
    let mut read = || -> io::Result<_> {
        let mut bytes = [0; RecordHead::BYTES];
        log.read_exact(&mut bytes)?;
        let Some(head) = RecordHead::parse(&bytes) else { return Ok(None) };
        log.seek_relative(head.rest.into())?;
        let mut end = [0];
        log.read_exact(&mut end)?;
        Ok((end == [RecordHead::END]).then_some(head))
    };
    match read() {
        Err(why) if why.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        outcome => outcome,
    }
}
