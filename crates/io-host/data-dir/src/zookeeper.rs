//! Reads the directories of a ZooKeeper: which files they have, how far those go, and whether it runs.

use crate::error::{DirectoryError, fault, unfit};
use recovery::zk::RecordHead;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// How the name of a snapshot begins.
pub const SNAPSHOT: &str = "snapshot.";
/// How the name of a transaction log begins.
pub const LOG: &str = "log.";
/// The files in which the member of an ensemble keeps its epochs, in decimal.
pub const EPOCHS: [&str; 2] = ["acceptedEpoch", "currentEpoch"];
/// The high bits of a zxid are its epoch.
pub const EPOCH_SHIFT: u32 = 32;

/// A snapshot with only ZooKeeper's own znodes has up to 478 bytes.
const EMPTY_SNAPSHOT_BYTES_MAX: u64 = 512;

pub(crate) const VERSION_2: &str = "version-2";

/// The directories that hold the files themselves. They may be the same, and need not exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Directories {
    /// The `version-2` of `dataDir`.
    pub snapshots: PathBuf,
    /// The `version-2` of `dataLogDir`.
    pub logs: PathBuf,
}

/// How far the files of a ZooKeeper go. It does not depend on their times, nor on those that a purge deletes.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Position {
    /// The last transaction.
    pub(crate) zxid: i64,
    /// No transaction up to this zxid is missing. It may be the start of an epoch.
    pub(crate) covered: i64,
    /// The newest epoch, which may have no transaction.
    pub(crate) epoch: i64,
    pub(crate) tail: Option<Tail>,
}

/// The last complete record of a log. A later search begins there.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Tail {
    zxid: i64,
    offset: u64,
}

impl Directories {
    /// Those that ZooKeeper uses with this `dataDir` and `dataLogDir`.
    pub fn below(directories: &[PathBuf; 2]) -> Self {
        let [snapshots, logs] = directories.each_ref().map(|it| absolute(&it.join(VERSION_2)));
        Self { snapshots, logs }
    }

    /// Each path may also be a `version-2`, or a copy of its files.
    pub fn found_in(snapshots: &Path, logs: &Path) -> Self {
        let [snapshots, logs] = [snapshots, logs].map(|path| {
            let inner = path.join(VERSION_2);
            absolute(if inner.is_dir() { &inner } else { path })
        });
        Self { snapshots, logs }
    }

    /// Each of the directories once.
    pub fn each(&self) -> impl Iterator<Item = &Path> {
        let is_same = self.logs.canonicalize().ok() == self.snapshots.canonicalize().ok()
            && (self.logs == self.snapshots || self.logs.exists());
        [self.snapshots.as_path(), self.logs.as_path()].into_iter().take(if is_same {
            1
        } else {
            2
        })
    }

    /// Their names, for a message.
    pub fn names(&self) -> String {
        self.each().map(|it| it.display().to_string()).collect::<Vec<_>>().join(" and ")
    }

    /// Whether a snapshot or a log has transactions. Some start scripts supply the empty `snapshot.0` if they find no other.
    pub fn has_data(&self) -> Result<bool, DirectoryError> {
        for directory in self.each() {
            let has_snapshot = list(directory, SNAPSHOT)?.iter().any(|(zxid, _)| *zxid > 0);
            if has_snapshot || !list(directory, LOG)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether they have no file of ZooKeeper but the empty `snapshot.0`.
    pub fn is_blank(&self) -> Result<bool, DirectoryError> {
        Ok(is_blank(&self.snapshots)? && is_blank(&self.logs)?)
    }

    /// The first of the directories that has any file of ZooKeeper.
    pub fn first_used(&self) -> Result<Option<&Path>, DirectoryError> {
        for directory in self.each() {
            if !files_of(directory)?.is_empty() {
                return Ok(Some(directory));
            }
        }
        Ok(None)
    }

    /// Reads names, epochs, and the heads of the newest log's records, beginning at one of `known` if it has that.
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
            // The first zxid of an epoch belongs to no transaction.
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

    /// Fails if `version-2` has its own volume, and the node's `data_dir` would be next to that volume instead of on one.
    ///
    /// ZooKeeper keeps all of its data in `version-2`, so a container may persist only that directory. The node's data would
    /// then disappear with the container. It does not help that `dataDir` is a mount point too: images declare it as an
    /// anonymous volume, which a new container does not inherit.
    pub fn check_volume(&self, data_dir: &Path) -> Result<(), DirectoryError> {
        let Some(parent) = self.snapshots.parent() else { return Ok(()) };
        let data_dir = absolute(data_dir);
        let outer = Mount::of(parent);
        if !data_dir.starts_with(parent)
            || Mount::of(&self.snapshots) == outer
            || Mount::of(&data_dir) != outer
        {
            return Ok(());
        }
        let why = format!(
            "this directory is a separate volume, but the node keeps its data outside it, in {data_dir}. Recreating a \
             container would lose that data\n  \
             try: mount the volume at {parent}, with its files in a subdirectory version-2\n  \
             or: set TRIMARAN_DATA_DIR={volume}/trimaran, for both the import and the node\n  \
             If {data_dir} already exists, first move it to the volume",
            data_dir = data_dir.display(),
            parent = parent.display(),
            volume = self.snapshots.display(),
        );
        Err(unfit(&self.snapshots, why))
    }

    /// Fails if a process is seen to write the newest log.
    pub fn refuse_running(&self) -> Result<(), DirectoryError> {
        match list(&self.logs, LOG)?.last().and_then(|(_, newest)| process_with(newest)) {
            Some(pid) => {
                let why = format!("process {pid} has its log open\n  try: stop ZooKeeper");
                Err(unfit(&self.logs, why))
            }
            None => Ok(()),
        }
    }
}

/// Identifies a mount.
#[derive(PartialEq, Eq)]
enum Mount {
    /// The kernel's mount ID, which also distinguishes two bind mounts of one file system.
    Id(u64),
    /// The device number, on kernels before Linux 5.8.
    Device(u64),
}

impl Mount {
    /// The mount that holds `path`, or that would hold it if it were created. Follows symlinks.
    fn of(path: &Path) -> Option<Self> {
        let existing = path.ancestors().find(|it| it.exists())?;
        match statx(CWD, existing, AtFlags::empty(), StatxFlags::MNT_ID) {
            Ok(found) if found.stx_mask & StatxFlags::MNT_ID.bits() != 0 => {
                Some(Self::Id(found.stx_mnt_id))
            }
            _ => existing.metadata().ok().map(|it| Self::Device(it.dev())),
        }
    }
}

/// ZooKeeper's files in a directory: the epochs, the snapshots and the logs, each from the oldest to the newest.
pub(crate) fn files_of(directory: &Path) -> Result<Vec<PathBuf>, DirectoryError> {
    let mut files = Vec::from(EPOCHS.map(|name| directory.join(name)));
    files.retain(|it| it.exists());
    for prefix in [SNAPSHOT, LOG] {
        files.extend(list(directory, prefix)?.into_iter().map(|(_, path)| path));
    }
    Ok(files)
}

/// Whether a directory has no file of ZooKeeper but the empty `snapshot.0`.
pub(crate) fn is_blank(directory: &Path) -> Result<bool, DirectoryError> {
    Ok(files_of(directory)?.iter().all(|file| {
        file.ends_with("snapshot.0")
            && file.metadata().is_ok_and(|it| it.len() <= EMPTY_SNAPSHOT_BYTES_MAX)
    }))
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.into())
}

/// Makes the names in a directory durable.
pub fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// The files `PREFIX.ZXID[.EXTENSION]` except the fence, by ascending zxid. A missing directory has none.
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

/// Skips a record. `None` if there is no complete one.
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

/// A process that has this file open for writing, among those that this user can see. ZooKeeper takes no lock.
fn process_with(file: &Path) -> Option<u32> {
    let file = file.canonicalize().ok()?;
    let mut processes = fs::read_dir("/proc").ok()?.flatten();
    processes.find_map(|process| {
        let pid = process.file_name().to_str()?.parse().ok()?;
        let mut open = fs::read_dir(process.path().join("fd")).ok()?.flatten();
        let is_writing = |link: &fs::DirEntry| {
            // The permissions of the link say how the file was opened.
            fs::read_link(link.path()).is_ok_and(|it| it == file)
                && link.metadata().is_ok_and(|it| !it.permissions().readonly())
        };
        open.any(|link| is_writing(&link)).then_some(pid)
    })
}
