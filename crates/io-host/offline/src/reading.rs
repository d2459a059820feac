//! What the readers of backups and of other stores' files share: the summary, progress, errors, and the hash of a file.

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
    /// The state of `default`, and of each shard of the other keyspaces, in the order of the file.
    pub parts: Vec<BackupPart>,
    /// The shards that no member could provide.
    pub missing: Vec<ShardOf>,
    /// For some of the data, no majority confirmed that it was the latest.
    pub partial: bool,
    /// Bytes of the file.
    pub size: u64,
    /// The number of members that the cluster had, if etcd's or ZooKeeper's files say so; otherwise 0.
    pub members: usize,
    /// The storage version, if the file is in etcd's format. It is empty before etcd 3.6.
    pub storage_version: Option<String>,
    /// What an operator should know about it, as whole sentences.
    pub remarks: Vec<String>,
}

impl Backup {
    /// The summary of another store's files, which hold one shard.
    pub(super) fn of_part(part: BackupPart) -> Self {
        Self { size: part.bytes, parts: vec![part], ..Self::default() }
    }
}

/// The state of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupPart {
    /// The keyspace it belongs to.
    pub keyspace: String,
    /// The shard's number in the keyspace, from 0.
    pub number: usize,
    /// The start of its checksum; for etcd's files, the hash that etcdutl prints.
    pub hash: u32,
    /// The revision at which it was saved.
    pub revision: u64,
    /// The log index there.
    pub index: u64,
    /// How many keys exist.
    pub keys: u64,
    /// Its size in the file.
    pub bytes: u64,
    /// Writes after the revision may be missing.
    pub partial: bool,
}

/// What a restore is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the fields count bytes")]
pub enum Stage {
    /// It computes the file's SHA-256.
    Hashing { done: u64, total: u64 },
    /// It reads the file.
    Reading { done: u64, total: u64 },
    /// It builds the state from another store's data, and writes it.
    Writing,
    /// It reads the new directory back.
    Verifying,
}

/// Is told of each step of a restore.
pub type Progress<'a> = &'a mut dyn FnMut(Stage);

/// Why reading or restoring a backup failed. Nothing is left on disk.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupFault {
    /// The backup lacks these shards of the selected keyspaces.
    #[error("the backup lacks {} shards", .0.len())]
    Incomplete(Vec<ShardOf>),
    /// The backup is from an encrypted cluster, and no master key was given.
    #[error(
        "nothing was restored: the backup is from a cluster that encrypts its data, and this would write it as plaintext\n  \
         try: the --encryption-key-file or --encryption-key-command with which the member will start, or --allow-plaintext"
    )]
    NeedsKey,
    /// The master keys cannot be used.
    #[error("{0}")]
    Secret(#[from] SecretError),
    /// A file or the new directory cannot be used.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// The requested cluster member cannot be bootstrapped from the file.
    #[error("cannot restore: {0}")]
    Found(#[from] ImportError),
}

/// The SHA-256 of the first bytes of a file.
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

/// An unpredictable number, from the seed that the operating system gives to hash maps.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(())
}
