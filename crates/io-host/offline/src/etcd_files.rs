//! Reads an etcd snapshot or the data directory of a stopped etcd member, without modifying it.

use super::reading::{BackupFault, Progress, Stage, fault, hash_of, unfit};
use base::checksum::SHA256_BYTES;
use bytes::Bytes;
use recovery::bolt::{BoltError, EtcdDatabase, UnappliedEntries, is_bolt};
use rustix::fs::{FlockOperation, flock};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The size of a database is always a multiple of this. A file with exactly 32 extra bytes
/// therefore ends with a SHA-256 checksum.
const ALIGN_BYTES: u64 = 512;

/// Returns true if the path is a directory, or a file with an etcd database header.
pub(super) fn is_etcd(path: &Path) -> bool {
    let mut start = [0; 32];
    path.is_dir()
        || File::open(path)
            .and_then(|file| file.read_exact_at(&mut start, 0))
            .is_ok_and(|()| is_bolt(&start))
}

/// Reads an etcd database. `path` may be a snapshot, a database file, or a data directory.
pub(super) fn read(
    path: &Path,
    checks_hash: bool,
    progress: Progress<'_>,
) -> Result<EtcdDatabase, BackupFault> {
    if !path.is_dir() {
        return read_file(path, checks_hash, progress);
    }
    if data_dir::has_node(path) || path.join(node::lane::boot::IDENTITY_FILE).exists() {
        let why = "this is a Trimaran data directory, not a snapshot\n  \
             try: run `trimaran snapshot save` while the member is running, or `trimaran \
             recover quorum` on its data directory";
        return Err(unfit(path, why));
    }
    let member =
        [path.join("member"), path.into()].into_iter().find(|it| it.join("snap/db").is_file());
    let member = member.ok_or_else(|| {
        unfit(path, "not an etcd or ZooKeeper data directory (member/snap/db is missing)")
    })?;
    let database = read_file(&member.join("snap/db"), false, progress)?;
    let log = member.join("wal");
    if !log.exists() {
        let why = format!(
            "{} is missing\n  \
             try: if etcd ran with --wal-dir, create a symlink to that directory at this path",
            log.display()
        );
        return Err(unfit(path, why));
    }
    let doubt = match unapplied(&log, database.applied) {
        Ok(0) => return Ok(database),
        Ok(count) => format!(
            "the etcd log has {count} entries that were not applied to the database, which may \
             include acknowledged writes"
        ),
        Err(why) => format!(
            "cannot verify that the etcd database contains all writes, because the log cannot \
             be read ({why})"
        ),
    };
    Err(unfit(
        path,
        format!(
            "{doubt}\n  \
             try: restart etcd and stop it with SIGTERM while no clients are writing, or use \
             `etcdctl snapshot save`. To discard these writes instead, pass {} with \
             --skip-hash-check",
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
            "the database is in use by a running etcd\n  \
             try: stop etcd, or use `etcdctl snapshot save`",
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
            "the file does not end with a SHA-256 checksum, so it was either truncated or \
             copied from a data directory\n  \
             try: use --skip-hash-check if this is a copy of member/snap/db",
        ));
    }
    let covered = size - SHA256_BYTES as u64;
    let mut stored = [0; SHA256_BYTES];
    let computed =
        file.read_exact_at(&mut stored, covered).and_then(|()| hash_of(file, covered, progress));
    match computed.map_err(fault(path))? == stored {
        true => Ok(()),
        false => Err(unfit(path, BoltError::Damaged("the SHA-256"))),
    }
}

pub(super) const fn has_hash(file_bytes: u64) -> bool {
    file_bytes % ALIGN_BYTES == SHA256_BYTES as u64
}

/// Returns the number of commands in the log after the index `applied`.
fn unapplied(log: &Path, applied: u64) -> io::Result<usize> {
    let mut files =
        fs::read_dir(log)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<PathBuf>>>()?;
    files.retain(|path| path.extension().is_some_and(|it| it == "wal"));
    files.sort();
    let mut entries = UnappliedEntries::after(applied);
    for file in &files {
        entries.add(fs::read(file)?.into()).map_err(io::Error::other)?;
    }
    if files.is_empty() { Err(io::Error::other("no WAL files found")) } else { Ok(entries.count()) }
}
