//! Types and helpers shared by the backup, etcd and ZooKeeper readers: summaries, progress
//! reporting, errors and file hashing.

use base::checksum::{Digest, SHA256_BYTES, Sha256};
use config::SecretError;
use data_dir::DirectoryError;
use recovery::backup::ShardOf;
use recovery::import::ImportError;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;

/// A summary of a backup file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Backup {
    /// A summary of `default` and of each shard of the other keyspaces, in file order.
    pub parts: Vec<BackupPart>,
    /// The shards that could not be fetched from any member.
    pub missing: Vec<ShardOf>,
    /// True if some of the data was not confirmed as up to date by a majority.
    pub partial: bool,
    /// The file size, in bytes.
    pub size: u64,
    /// The number of members in the original etcd or ZooKeeper cluster, or 0 if unknown.
    pub members: usize,
    /// The storage version, if this is an etcd snapshot. It is empty for versions before etcd 3.6.
    pub storage_version: Option<String>,
    /// Notes for the operator, as complete sentences.
    pub remarks: Vec<String>,
}

impl Backup {
    /// Returns the summary for etcd or ZooKeeper data, which always consists of a single shard.
    pub(super) fn of_part(part: BackupPart) -> Self {
        Self { size: part.bytes, parts: vec![part], ..Self::default() }
    }
}

/// A summary of one shard in a backup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupPart {
    /// The name of the shard's keyspace.
    pub keyspace: String,
    /// The zero-based shard number within the keyspace.
    pub number: usize,
    /// The first four bytes of the shard's checksum. For etcd snapshots, this is the hash that
    /// etcdutl prints.
    pub hash: u32,
    /// The revision at which the shard was saved.
    pub revision: u64,
    /// The log index at which the shard was saved.
    pub index: u64,
    /// The number of keys.
    pub keys: u64,
    /// The shard's size in the file, in bytes.
    pub bytes: u64,
    /// True if the shard may have had writes after `revision` that are not in the backup.
    pub partial: bool,
}

/// The current stage of a restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the fields count bytes")]
pub enum Stage {
    /// Computing the file's SHA-256 checksum.
    Hashing { done: u64, total: u64 },
    /// Reading the file.
    Reading { done: u64, total: u64 },
    /// Converting etcd or ZooKeeper data and writing it to the data directory.
    Writing,
    /// Reading back the new data directory to verify it.
    Verifying,
}

/// A callback that reports the progress of a restore.
pub type Progress<'a> = &'a mut dyn FnMut(Stage);

/// An error from reading or restoring a backup. No files are left behind on disk.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupFault {
    /// These shards of the selected keyspaces are missing from the backup.
    #[error("the backup is missing {} shards", .0.len())]
    Incomplete(Vec<ShardOf>),
    /// The backup is from an encrypted cluster, but no master key was given.
    #[error(
        "nothing was restored, because the backup is from an encrypted cluster and would be \
         written to disk as plaintext\n  \
         try: pass the --encryption-key-file or --encryption-key-command that the member will \
         use, or --allow-plaintext"
    )]
    NeedsKey,
    /// The master keys could not be loaded.
    #[error("{0}")]
    Secret(#[from] SecretError),
    /// The backup file or the new data directory is unusable.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// The requested member could not be bootstrapped from the backup.
    #[error("cannot restore: {0}")]
    Import(#[from] ImportError),
}

/// Returns the SHA-256 of the first `total` bytes of a file.
pub(super) fn hash_of(
    file: &File,
    total: u64,
    progress: Progress<'_>,
) -> io::Result<[u8; SHA256_BYTES]> {
    let mut sum = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    let mut done = 0;
    while done < total {
        buffer.truncate(usize::try_from(total - done).unwrap_or(usize::MAX));
        std::os::unix::fs::FileExt::read_exact_at(file, &mut buffer, done)?;
        sum.update(&buffer);
        done += buffer.len() as u64;
        progress(Stage::Hashing { done, total });
    }
    Ok(sum.finalize().into())
}

pub(crate) fn unfit(path: &Path, why: impl ToString) -> BackupFault {
    data_dir::unfit(path, why).into()
}

pub(crate) fn fault(path: &Path) -> impl FnOnce(io::Error) -> BackupFault {
    |why| data_dir::fault(path)(why).into()
}

/// Returns a random number, using the OS-provided seed of the standard library's hash maps.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(())
}
