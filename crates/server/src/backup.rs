//! Reads a backup file and restores a new member's data directory from it. Needs no running server.

use crate::clock;
use crate::config::ServerConfig;
use crate::directory::{remove_unfinished, staging_path};
use crate::disk::RealDisk;
use crate::error::ServerError;
use base::{ClusterId, KeyspaceId};
use bytes::Bytes;
use node::backup::{BackupError, Found, Reading, read_end};
pub use node::backup::{Head, ShardOf, Totals, end};
use node::bootstrap::MemberSpec;
use node::import::{ImportError, ImportOptions, Importer};
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

/// The keyspace id under which the metadata group is backed up.
pub const DIRECTORY: KeyspaceId = KeyspaceId(0);

/// The keyspace that every cluster has.
pub const DEFAULT: &str = "default";

/// A summary of a backup file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backup {
    /// The state of `default`, and of each shard of the other keyspaces, in the order of the file.
    pub parts: Vec<BackupPart>,
    /// For some of the data, no majority confirmed that it was the latest.
    pub partial: bool,
    /// Bytes of the file.
    pub size: u64,
}

/// The state of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupPart {
    /// The keyspace it belongs to.
    pub keyspace: String,
    /// The shard's number in the keyspace, from 0.
    pub number: usize,
    /// The origin and position of the state.
    pub head: Head,
    /// Totals over its chunks.
    pub totals: Totals,
}

/// A data directory that was made from a backup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// The source backup.
    pub backup: Backup,
    /// The new cluster.
    pub cluster: ClusterId,
    /// Authentication was enabled in the old one, and is not in the new one.
    pub lost_users: bool,
}

/// Why reading or restoring a backup failed. Nothing is left on disk.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupFault {
    /// The file cannot be read.
    #[error("{}: {why}", path.display())]
    File {
        /// The path.
        path: PathBuf,
        /// The OS error.
        why: io::Error,
    },
    /// The file is not a usable backup.
    #[error("{}: {why}", path.display())]
    Unfit {
        /// The path.
        path: PathBuf,
        /// The cause.
        why: BackupError,
    },
    /// There is a data directory already.
    #[error(
        "{} is there already: a restore makes a new data directory and never touches an old one",
        .0.display()
    )]
    Exists(PathBuf),
    /// The directory cannot be created.
    #[error("the data directory {}: {why}", path.display())]
    Directory {
        /// The path.
        path: PathBuf,
        /// The OS error.
        why: io::Error,
    },
    /// The new directory cannot be used.
    #[error("{0}")]
    Server(ServerError),
    /// The requested cluster member cannot be bootstrapped from the file.
    #[error("cannot restore: {0}")]
    Found(ImportError),
}

/// Verifies the whole file and returns its summary.
pub fn look(path: &Path) -> Result<Backup, BackupFault> {
    read(path, |_| Ok(()))
}

/// Parses the header from the first bytes of a download. `None` if it is not a Trimaran backup.
#[must_use]
pub fn head(begin: &Bytes) -> Option<Head> {
    let mut reading = Reading::new();
    match reading.take(&begin.slice(..reading.wants().min(begin.len()))) {
        Ok(Some(Found::Head(head))) => Some(head),
        _ => None,
    }
}

/// Reads the shards of all keyspaces other than `default`, and whether there are users, from a file that starts with
/// the backup of the metadata group.
pub fn shards(path: &Path) -> Result<(Vec<ShardOf>, bool), BackupFault> {
    let mut file = BackupFile::open(path)?;
    file.head()?;
    match file.next()? {
        Found::Chunk(chunk) => node::backup::shards(&chunk).map_err(|why| file.unfit(why)),
        Found::Head(_) | Found::End(_) => Err(file.unfit(BackupError::Short)),
    }
}

/// Creates the data directory of a member of a new cluster from a backup, optionally restricted to one `keyspace`,
/// with or without its `users`. The directory is renamed into place once everything is durable.
pub fn restore(
    path: &Path,
    (keyspace, users): (Option<&str>, bool),
    config: &ServerConfig,
) -> Result<Restored, BackupFault> {
    let target = &config.data_dir;
    let staging_path = staging_path(target);
    if let Some(there) = conflicting_path(target, &staging_path) {
        return Err(BackupFault::Exists(there));
    }
    let keyspace = keyspace.map(str::to_owned);
    let options = ImportOptions { keyspace, users, ..found_options(config) };
    let restored = fill(path, &staging_path, &options).and_then(|restored| {
        rename_into_place(&staging_path, target)
            .map(|()| restored)
            .map_err(|why| BackupFault::Directory { path: target.clone(), why })
    });
    if restored.is_err() {
        // Best-effort cleanup; the original error is returned.
        let _ = fs::remove_dir_all(&staging_path);
    }
    restored
}

/// Returns the target or staging path if it is occupied. Leftovers of an interrupted process are removed instead.
pub(crate) fn conflicting_path(target: &Path, staging_path: &Path) -> Option<PathBuf> {
    let there = |path: &Path| fs::symlink_metadata(path).is_ok();
    if there(target) {
        return Some(target.into());
    }
    (there(staging_path) && !remove_unfinished(staging_path)).then(|| staging_path.into())
}

pub(crate) fn rename_into_place(staging_path: &Path, target: &Path) -> io::Result<()> {
    fs::rename(staging_path, target)?;
    let parent = target.canonicalize()?.parent().map(File::open).transpose()?;
    parent.map_or(Ok(()), |parent| parent.sync_all())
}

fn fill(path: &Path, directory: &Path, options: &ImportOptions) -> Result<Restored, BackupFault> {
    let found = BackupFault::Found;
    let mut making: Option<(RealDisk, Importer)> = None;
    let backup = read(path, |next| {
        if making.is_none() {
            // Create the directory only after a valid header has been read.
            let mut disk = RealDisk::open(directory).map_err(BackupFault::Server)?;
            let founding = Importer::begin(&mut disk, options).map_err(found)?;
            making = Some((disk, founding));
        }
        let Some((disk, founding)) = &mut making else { return Ok(()) };
        match next {
            Found::Head(head) => founding.open(*head),
            Found::Chunk(chunk) => founding.add(disk, chunk),
            Found::End(_) => founding.close(disk),
        }
        .map_err(found)
    })?;
    let (mut disk, founding) =
        making.ok_or_else(|| BackupFault::Unfit { path: path.into(), why: BackupError::Short })?;
    let founded = founding.finish(&mut disk).map_err(found)?;
    Ok(Restored { backup, cluster: founded.cluster, lost_users: founded.lost_users })
}

fn found_options(config: &ServerConfig) -> ImportOptions {
    let member = |(name, peer_urls): &(String, Vec<String>)| MemberSpec {
        name: name.clone(),
        peer_urls: peer_urls.clone(),
    };
    ImportOptions {
        name: config.name.clone(),
        token: config.token.clone(),
        members: config.initial_cluster.iter().map(member).collect(),
        protocol: config.protocol.unwrap_or_default(),
        quorums: config.quorums.clone().unwrap_or_default(),
        segment_bytes: config.segment_bytes,
        incarnation: clock::random(),
        keyspace: None,
        users: true,
    }
}

/// Reads the whole file and passes every header, chunk and trailer to `each`.
fn read(
    path: &Path,
    mut each: impl FnMut(&Found) -> Result<(), BackupFault>,
) -> Result<Backup, BackupFault> {
    let mut file = BackupFile::open(path)?;
    let (mut parts, mut partial, mut shards) = (Vec::new(), false, Vec::new());
    while let Some(head) = file.head()? {
        each(&Found::Head(head))?;
        partial |= head.partial;
        let totals = loop {
            let next = file.next()?;
            each(&next)?;
            match next {
                Found::Chunk(chunk) if head.keyspace == DIRECTORY => {
                    (shards, _) = node::backup::shards(&chunk).map_err(|why| file.unfit(why))?;
                }
                Found::End(totals) => break totals,
                Found::Chunk(_) | Found::Head(_) => {}
            }
        };
        if head.keyspace != DIRECTORY {
            let of = |shard: &&ShardOf| shard.group.0 == head.keyspace.0;
            let (keyspace, number) = match shards.iter().find(of) {
                Some(shard) => (shard.keyspace.clone(), shard.number),
                None => (DEFAULT.to_owned(), 0),
            };
            parts.push(BackupPart { keyspace, number, head, totals });
        }
    }
    Ok(Backup { parts, partial, size: file.size })
}

/// Reads a single backup, or a sequence of backups that starts with that of the metadata group.
struct BackupFile {
    path: PathBuf,
    file: BufReader<File>,
    reading: Reading,
    size: u64,
    /// Whether the file is a sequence of backups.
    multi_part: bool,
    /// How many backups were begun.
    count: u64,
}

impl BackupFile {
    fn open(path: &Path) -> Result<Self, BackupFault> {
        let fault = |why| BackupFault::File { path: path.into(), why };
        let file = BufReader::with_capacity(1 << 20, File::open(path).map_err(fault)?);
        let reading = Reading::new();
        Ok(Self { path: path.into(), file, reading, size: 0, multi_part: false, count: 0 })
    }

    /// Reads the next backup's header. `None` at the end; trailing bytes are an error.
    fn head(&mut self) -> Result<Option<Head>, BackupFault> {
        if self.count > 0 && !self.multi_part {
            return self.end();
        }
        self.reading = Reading::new();
        let bytes = self.take(self.reading.wants())?;
        if self.multi_part
            && let Some(count) = read_end(&bytes).map_err(|why| self.unfit(why))?
        {
            let whole = count == self.count;
            let lacks = BackupError::Damaged { what: "count of backups" };
            return if whole { self.end() } else { Err(self.unfit(lacks)) };
        }
        match self.reading.take(&bytes).map_err(|why| self.unfit(why))? {
            Some(Found::Head(head)) => {
                self.multi_part |= head.keyspace == DIRECTORY;
                self.count += 1;
                Ok(Some(head))
            }
            _ => Err(self.unfit(BackupError::Short)),
        }
    }

    fn end(&mut self) -> Result<Option<Head>, BackupFault> {
        let more = self.take(1)?;
        if more.is_empty() { Ok(None) } else { Err(self.unfit(BackupError::Long)) }
    }

    /// Reads the next element of the current backup.
    fn next(&mut self) -> Result<Found, BackupFault> {
        loop {
            let bytes = self.take(self.reading.wants())?;
            if let Some(found) = self.reading.take(&bytes).map_err(|why| self.unfit(why))? {
                return Ok(found);
            }
        }
    }

    fn take(&mut self, wants: usize) -> Result<Bytes, BackupFault> {
        let mut bytes = Vec::with_capacity(wants);
        let read = self.file.by_ref().take(wants as u64).read_to_end(&mut bytes);
        read.map_err(|why| BackupFault::File { path: self.path.clone(), why })?;
        self.size += bytes.len() as u64;
        Ok(bytes.into())
    }

    fn unfit(&self, why: BackupError) -> BackupFault {
        BackupFault::Unfit { path: self.path.clone(), why }
    }
}
