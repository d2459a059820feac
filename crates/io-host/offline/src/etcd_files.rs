//! Opens etcd's snapshot file or stopped data directory, without changing it.

use super::reading::{BackupFault, Progress, Stage, fault, hash_of, unfit};
use base::checksum::SHA256_BYTES;
use bytes::Bytes;
use recovery::bolt::{BoltError, EtcdDatabase, UnappliedEntries, is_bolt};
use rustix::fs::{FlockOperation, flock};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// A database is a multiple of this, so a file that is longer by a SHA-256 ends with one.
const ALIGN_BYTES: u64 = 512;

/// Whether this is a directory, or a file that begins like etcd's.
pub(super) fn is_etcd(path: &Path) -> bool {
    let mut start = [0; 32];
    path.is_dir()
        || File::open(path)
            .and_then(|file| file.read_exact_at(&mut start, 0))
            .is_ok_and(|()| is_bolt(&start))
}

/// Reads a snapshot, the database of a data directory, or the directory that has one.
pub(super) fn read(
    path: &Path,
    checks_hash: bool,
    progress: Progress<'_>,
) -> Result<EtcdDatabase, BackupFault> {
    if !path.is_dir() {
        return read_file(path, checks_hash, progress);
    }
    if data_dir::has_node(path) || path.join(node::lane::boot::IDENTITY_FILE).exists() {
        let why = "it holds the files of a Trimaran node, which are no snapshot\n  try: `trimaran snapshot save` while \
                   the node runs, or `trimaran recover quorum` with its data directory";
        return Err(unfit(path, why));
    }
    let member =
        [path.join("member"), path.into()].into_iter().find(|it| it.join("snap/db").is_file());
    let member = member.ok_or_else(|| {
        unfit(path, "it is no data directory of etcd (it has no member/snap/db) or of ZooKeeper")
    })?;
    let database = read_file(&member.join("snap/db"), false, progress)?;
    let log = member.join("wal");
    if !log.exists() {
        let why = format!(
            "{} is missing\n  try: if etcd ran with --wal-dir, a link to that directory there",
            log.display()
        );
        return Err(unfit(path, why));
    }
    let doubt = match unapplied(&log, database.applied) {
        Ok(0) => return Ok(database),
        Ok(count) => format!(
            "its log has {count} entries that its database lacks, which may be acknowledged writes"
        ),
        Err(why) => format!(
            "it is not known whether its database has all writes, because its log cannot be read ({why})"
        ),
    };
    Err(unfit(
        path,
        format!(
            "{doubt}\n  try: start etcd again, and stop it with SIGTERM while no client writes; or `etcdctl snapshot \
             save`. To do without these writes, give {} with --skip-hash-check",
            member.join("snap/db").display()
        ),
    ))
}

fn read_file(
    path: &Path,
    checks_hash: bool,
    progress: Progress<'_>,
) -> Result<EtcdDatabase, BackupFault> {
    let file = File::open(path).map_err(fault(path))?;
    if flock(&file, FlockOperation::NonBlockingLockShared) == Err(rustix::io::Errno::WOULDBLOCK) {
        return Err(unfit(
            path,
            "etcd is running on it\n  try: stop etcd, or use `etcdctl snapshot save`",
        ));
    }
    let size = file.metadata().map_err(fault(path))?.len();
    if checks_hash {
        check_hash(path, &file, size, progress)?;
    }
    let mut done = 0;
    let mut failure = None;
    let mut read_at = |offset, length| {
        let mut bytes = vec![0; length];
        done += length as u64;
        progress(Stage::Reading { done: done.min(size), total: size });
        file.read_exact_at(&mut bytes, offset).map_err(|why| failure = Some(why)).ok()?;
        Some(Bytes::from(bytes))
    };
    let database = EtcdDatabase::read(&mut read_at, size);
    match failure.filter(|why| why.kind() != io::ErrorKind::UnexpectedEof) {
        Some(why) => Err(fault(path)(why)),
        None => database.map_err(|why| unfit(path, why)),
    }
}

fn check_hash(
    path: &Path,
    file: &File,
    size: u64,
    progress: Progress<'_>,
) -> Result<(), BackupFault> {
    if !has_hash(size) {
        return Err(unfit(
            path,
            "it has no SHA-256 at its end, so it is truncated or was copied from a data directory\n  \
             try: --skip-hash-check for a copy of member/snap/db",
        ));
    }
    let covered = size - SHA256_BYTES as u64;
    let mut stored = [0; SHA256_BYTES];
    let computed =
        file.read_exact_at(&mut stored, covered).and_then(|()| hash_of(file, covered, progress));
    match computed.map_err(fault(path))? == stored {
        true => Ok(()),
        false => Err(unfit(path, BoltError::Damaged("its SHA-256"))),
    }
}

pub(super) const fn has_hash(file_bytes: u64) -> bool {
    file_bytes % ALIGN_BYTES == SHA256_BYTES as u64
}

/// The number of commands in a log after the index `applied`.
fn unapplied(log: &Path, applied: u64) -> io::Result<usize> {
    let mut files =
        fs::read_dir(log)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<PathBuf>>>()?;
    files.retain(|path| path.extension().is_some_and(|it| it == "wal"));
    files.sort();
    let mut entries = UnappliedEntries::after(applied);
    for file in &files {
        entries.add(fs::read(file)?.into()).map_err(io::Error::other)?;
    }
    if files.is_empty() { Err(io::Error::other("it has no files")) } else { Ok(entries.count()) }
}
