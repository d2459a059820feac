//! Reads a backup file and restores a new member's data directory from it. Needs no running server.

use crate::config::ServerConfig;
use crate::error::ServerError;
use crate::os::clock;
use crate::os::directory::NewDirectory;
use crate::os::disk::RealDisk;
use base::{ClusterId, GroupId, KeyspaceId};
use bytes::Bytes;
use metadata::bootstrap::MemberSpec;
use recovery::backup::{BackupError, Found, Reading, read_end, read_missing};
pub use recovery::backup::{Head, ShardOf, Totals, end, missing};
use recovery::import::{ImportError, ImportOptions, Importer};
use std::fs::File;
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
    /// The shards that no member could provide.
    pub missing: Vec<ShardOf>,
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

/// What to restore of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Selection<'a> {
    /// The only keyspace; `None` selects all.
    pub keyspace: Option<&'a str>,
    /// Whether to restore users and roles.
    pub users: bool,
    /// Whether the shards that the backup lacks start empty. Otherwise the restore is refused.
    pub allow_missing: bool,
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
    /// The backup lacks these shards of the selected keyspaces.
    #[error("the backup lacks {} shards", .0.len())]
    Incomplete(Vec<ShardOf>),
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

/// Whether this file begins like a Trimaran backup.
#[must_use]
pub fn is_backup(path: &Path) -> bool {
    BackupFile::open(path).is_ok_and(|mut file| file.head().is_ok())
}

/// Reads the shards of all keyspaces other than `default`, and whether there are users, from a file that starts with
/// the backup of the metadata group.
pub fn shards(path: &Path) -> Result<(Vec<ShardOf>, bool), BackupFault> {
    let mut file = BackupFile::open(path)?;
    file.head()?;
    match file.next()? {
        Found::Chunk(chunk) => recovery::backup::shards(&chunk).map_err(|why| file.unfit(why)),
        Found::Head(_) | Found::End(_) => Err(file.unfit(BackupError::Short)),
    }
}

/// Creates the data directory of a member of a new cluster from a backup. The directory must be empty or missing, and
/// no node starts in it before everything is durable. The result lists only the selected keyspaces.
pub fn restore(
    path: &Path,
    selection: Selection<'_>,
    config: &ServerConfig,
) -> Result<Restored, BackupFault> {
    let Selection { keyspace, users, allow_missing } = selection;
    let options =
        ImportOptions { keyspace: keyspace.map(str::to_owned), users, ..found_options(config) };
    let directory = NewDirectory::begin(&config.data_dir).map_err(BackupFault::Server)?;
    let disk = &mut RealDisk::of(directory.directory());
    let mut importer = Importer::begin(disk, &options).map_err(BackupFault::Found)?;
    let mut backup = read(path, |next| {
        match next {
            Found::Head(head) => importer.open(*head),
            Found::Chunk(chunk) => importer.add(disk, chunk),
            Found::End(_) => importer.close(disk),
        }
        .map_err(BackupFault::Found)
    })?;
    let is_selected = |name: &str| keyspace.is_none_or(|only| only == name);
    backup.parts.retain(|part| is_selected(&part.keyspace));
    backup.missing.retain(|shard| is_selected(&shard.keyspace));
    if !allow_missing && !backup.missing.is_empty() {
        return Err(BackupFault::Incomplete(backup.missing));
    }
    for shard in &backup.missing {
        importer.add_empty(disk, shard.group).map_err(BackupFault::Found)?;
    }
    let imported = importer.finish(disk).map_err(BackupFault::Found)?;
    directory.finish().map_err(BackupFault::Server)?;
    Ok(Restored { backup, cluster: imported.cluster, lost_users: imported.lost_users })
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
                    (shards, _) =
                        recovery::backup::shards(&chunk).map_err(|why| file.unfit(why))?;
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
    let unknown = || file.unfit(BackupError::Damaged { what: "record of a missing shard" });
    let shard =
        |group: &GroupId| shards.iter().find(|it| it.group == *group).cloned().ok_or_else(unknown);
    let missing = file.missing.iter().map(shard).collect::<Result<_, _>>()?;
    Ok(Backup { parts, missing, partial, size: file.size })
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
    /// The shards that are recorded as missing.
    missing: Vec<GroupId>,
}

impl BackupFile {
    fn open(path: &Path) -> Result<Self, BackupFault> {
        let fault = |why| BackupFault::File { path: path.into(), why };
        let file = BufReader::with_capacity(1 << 20, File::open(path).map_err(fault)?);
        let (reading, missing) = (Reading::new(), Vec::new());
        Ok(Self { path: path.into(), file, reading, size: 0, multi_part: false, count: 0, missing })
    }

    /// Reads the next backup's header. `None` at the end; trailing bytes are an error.
    fn head(&mut self) -> Result<Option<Head>, BackupFault> {
        if self.count > 0 && !self.multi_part {
            return self.end();
        }
        self.reading = Reading::new();
        let mut bytes = self.take(self.reading.wants())?;
        while self.multi_part
            && let Some(group) = read_missing(&bytes).map_err(|why| self.unfit(why))?
        {
            self.missing.push(group);
            self.count += 1;
            bytes = self.take(self.reading.wants())?;
        }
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
