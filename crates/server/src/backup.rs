//! Reads the file of a backup, and makes a new member's data directory from it. No server has to
//! run for that.

use crate::clock;
use crate::config::ServerConfig;
use crate::directory::{beside, remove_unfinished};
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

/// What the backup of the directory is of.
pub const DIRECTORY: KeyspaceId = KeyspaceId(0);

/// The keyspace that every cluster has.
pub const DEFAULT: &str = "default";

/// What a file holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backup {
    /// The state of `default`, and of each shard of the other keyspaces, in the order of the file.
    pub parts: Vec<Part>,
    /// No majority has confirmed of some of it that there was nothing newer.
    pub partial: bool,
    /// Bytes of the file.
    pub size: u64,
}

/// The state of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    /// The keyspace that it is of.
    pub keyspace: String,
    /// Which of its shards it is, from 0 on.
    pub number: usize,
    /// Whose state it is, and of when.
    pub head: Head,
    /// What its chunks come to.
    pub totals: Totals,
}

/// A data directory that was made from a backup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// What it was made from.
    pub backup: Backup,
    /// The new cluster.
    pub cluster: ClusterId,
    /// Authentication was enabled in the old one, and is not in the new one.
    pub lost_users: bool,
}

/// Why a file is of no use, or a directory was not made. Nothing is left behind.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupFault {
    /// The file cannot be read.
    #[error("{}: {why}", path.display())]
    File {
        /// Which one.
        path: PathBuf,
        /// The system's reason.
        why: io::Error,
    },
    /// The file is no backup that can be used.
    #[error("{}: {why}", path.display())]
    Unfit {
        /// Which one.
        path: PathBuf,
        /// What is wrong.
        why: BackupError,
    },
    /// There is a data directory already.
    #[error(
        "{} is there already: a restore makes a new data directory and never touches an old one",
        .0.display()
    )]
    Exists(PathBuf),
    /// The system does not let a directory be made.
    #[error("the data directory {}: {why}", path.display())]
    Directory {
        /// Which one.
        path: PathBuf,
        /// The system's reason.
        why: io::Error,
    },
    /// The new directory cannot be used.
    #[error("{0}")]
    Server(ServerError),
    /// The file makes no member of the cluster that was asked for.
    #[error("cannot restore: {0}")]
    Found(ImportError),
}

/// Reads the whole file and says what it holds, if nothing is wrong with it.
pub fn look(path: &Path) -> Result<Backup, BackupFault> {
    read(path, |_| Ok(()))
}

/// What a file begins with that is being received, if it is a backup of ours.
#[must_use]
pub fn head(begin: &Bytes) -> Option<Head> {
    let mut reading = Reading::new();
    match reading.take(&begin.slice(..reading.wants().min(begin.len()))) {
        Ok(Some(Found::Head(head))) => Some(head),
        _ => None,
    }
}

/// The shards of all keyspaces beside `default`, and whether there are users, as a file says that begins with the
/// backup of the directory.
pub fn shards(path: &Path) -> Result<(Vec<ShardOf>, bool), BackupFault> {
    let mut file = Opened::open(path)?;
    file.head()?;
    match file.next()? {
        Found::Chunk(chunk) => node::backup::shards(&chunk).map_err(|why| file.unfit(why)),
        Found::Head(_) | Found::End(_) => Err(file.unfit(BackupError::Short)),
    }
}

/// Makes the data directory of a member of a new cluster, which begins with what the backup has,
/// or with one `keyspace` of it, with its `users` if they are wanted. It gets its name when all is on disk.
pub fn restore(
    path: &Path,
    (keyspace, users): (Option<&str>, bool),
    config: &ServerConfig,
) -> Result<Restored, BackupFault> {
    let target = &config.data_dir;
    let beside = beside(target);
    if let Some(there) = in_the_way(target, &beside) {
        return Err(BackupFault::Exists(there));
    }
    let keyspace = keyspace.map(str::to_owned);
    let options = ImportOptions { keyspace, users, ..found_options(config) };
    let restored = fill(path, &beside, &options).and_then(|restored| {
        give_name(&beside, target)
            .map(|()| restored)
            .map_err(|why| BackupFault::Directory { path: target.clone(), why })
    });
    if restored.is_err() {
        // It was made here; what is wrong was said.
        let _ = fs::remove_dir_all(&beside);
    }
    restored
}

/// What stands where a new data directory is to be, or where it is made. What an interrupted
/// process left there does not count, and goes.
pub(crate) fn in_the_way(target: &Path, beside: &Path) -> Option<PathBuf> {
    let there = |path: &Path| fs::symlink_metadata(path).is_ok();
    if there(target) {
        return Some(target.into());
    }
    (there(beside) && !remove_unfinished(beside)).then(|| beside.into())
}

pub(crate) fn give_name(beside: &Path, target: &Path) -> io::Result<()> {
    fs::rename(beside, target)?;
    let parent = target.canonicalize()?.parent().map(File::open).transpose()?;
    parent.map_or(Ok(()), |parent| parent.sync_all())
}

fn fill(path: &Path, directory: &Path, options: &ImportOptions) -> Result<Restored, BackupFault> {
    let found = BackupFault::Found;
    let mut making: Option<(RealDisk, Importer)> = None;
    let backup = read(path, |next| {
        if making.is_none() {
            // The head was read: what is no backup makes no directory.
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

/// Reads all of a file, and shows `each` thing that is found in it.
fn read(
    path: &Path,
    mut each: impl FnMut(&Found) -> Result<(), BackupFault>,
) -> Result<Backup, BackupFault> {
    let mut file = Opened::open(path)?;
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
            parts.push(Part { keyspace, number, head, totals });
        }
    }
    Ok(Backup { parts, partial, size: file.size })
}

/// A file that is read as a backup, or as a row of them that begins with that of the directory.
struct Opened {
    path: PathBuf,
    file: BufReader<File>,
    reading: Reading,
    size: u64,
    /// Whether it is a row.
    row: bool,
    /// How many backups were begun.
    count: u64,
}

impl Opened {
    fn open(path: &Path) -> Result<Self, BackupFault> {
        let fault = |why| BackupFault::File { path: path.into(), why };
        let file = BufReader::with_capacity(1 << 20, File::open(path).map_err(fault)?);
        let reading = Reading::new();
        Ok(Self { path: path.into(), file, reading, size: 0, row: false, count: 0 })
    }

    /// What the next backup begins with; nothing at the end, behind which no byte stands.
    fn head(&mut self) -> Result<Option<Head>, BackupFault> {
        if self.count > 0 && !self.row {
            return self.end();
        }
        self.reading = Reading::new();
        let bytes = self.take(self.reading.wants())?;
        if self.row
            && let Some(count) = read_end(&bytes).map_err(|why| self.unfit(why))?
        {
            let whole = count == self.count;
            let lacks = BackupError::Damaged { what: "count of backups" };
            return if whole { self.end() } else { Err(self.unfit(lacks)) };
        }
        match self.reading.take(&bytes).map_err(|why| self.unfit(why))? {
            Some(Found::Head(head)) => {
                self.row |= head.keyspace == DIRECTORY;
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

    /// What is found next of the backup.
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
