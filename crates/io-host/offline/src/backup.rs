//! Reads a backup, or the data of etcd or ZooKeeper, and makes a member's data directory from it. Needs no server.

use super::age;
pub use super::age::EncryptingWriter;
use super::etcd_files::{self, is_etcd};
pub use super::reading::{Backup, BackupFault, BackupPart, Progress, Stage};
use super::reading::{fault, hash_of, random, unfit};
use super::zookeeper_files::{self, ReadOptions, is_zookeeper};
use base::checksum::hash64;
use base::cipher::MasterKeys;
use base::limits::STATE_BYTES_MAX;
use base::{ClusterId, GroupId};
use bytes::Bytes;
use config::{ServerConfig, ZOOKEEPER_KEYSPACE, ZooKeeperSettings};
use data_dir::zookeeper::Directories;
use data_dir::{ImportRecord, NewDirectory, RealDisk, has_node};
use metadata::keyspace::ServiceKind;
use metadata::state::Metadata;
use metadata::users::Users;
use model::contract::DataModel;
use node::state::machine::GroupMachine;
use node::state::restore::StateRestore;
use recovery::backup::{BackupError, Found, Reading, read_end, read_missing};
pub use recovery::backup::{DIRECTORY, Head, ShardOf, end, missing};
use recovery::bump::RevisionBump;
use recovery::import::{ImportOptions, Importer};
use startup::ClusterToken;
use std::fs::File;
use std::io::{BufReader, Cursor, Read};
use std::path::{Path, PathBuf};

/// The keyspace that every cluster has.
pub const DEFAULT: &str = "default";

/// What to restore of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Selection<'a> {
    /// The only keyspace; `None` selects all.
    pub keyspace: Option<&'a str>,
    /// Whether to restore users and roles.
    pub users: bool,
    /// Whether the shards that the backup lacks start empty. Otherwise the restore is refused.
    pub allow_missing: bool,
    /// Whether the backup of an encrypted cluster may become a plain directory.
    pub allow_plaintext: bool,
    /// How far to raise every revision.
    pub bump: RevisionBump,
    /// Whether the data of a cluster of several members may become a cluster of one.
    pub allow_alone: bool,
    /// Whether a file of etcd may lack its SHA-256, or have a wrong one, and whether ZooKeeper's digest is ignored.
    /// Our own files are always verified.
    pub skip_hash_check: bool,
    /// ZooKeeper's `dataLogDir`, if its logs are not beside its snapshots.
    pub log_dir: Option<&'a Path>,
    /// The file with the private key, if the backup is encrypted.
    pub identity: Option<&'a Path>,
}

impl Selection<'_> {
    /// Selects the keys of etcd's file, from a cluster of any size.
    pub(super) fn keys_only() -> Self {
        Self { allow_alone: true, ..Self::default() }
    }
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

/// Verifies the whole file and returns its summary. An encrypted one needs the file with a private key.
pub fn look(path: &Path, identity: Option<&Path>) -> Result<Backup, BackupFault> {
    check_file(path, identity)?;
    if is_zookeeper(path) {
        let options = ReadOptions {
            checks_digest: true,
            max_buffer_bytes: ZooKeeperSettings::default().max_buffer_bytes,
        };
        let source = Directories::found_in(path, path);
        let (backup, _) = zookeeper_files::read(&source, options, &mut |_| {})?;
        return Ok(backup);
    } else if !is_etcd(path) {
        return read(path, identity, &mut |_| {}, |_| Ok(()));
    }
    let has_hash = path.metadata().is_ok_and(|it| etcd_files::has_hash(it.len()));
    let selection = Selection { users: true, skip_hash_check: !has_hash, ..Selection::keys_only() };
    let mut backup = read_etcd(path, selection, &mut |_| {})?.backup;
    let unchecked = "It has no SHA-256, so damage inside its values cannot be detected.";
    backup.remarks.extend((!has_hash).then(|| unchecked.to_owned()));
    Ok(backup)
}

/// Begins an encrypted backup in `file`, which is empty and has this path. A recipient is a public key, or a file of such keys.
pub fn encrypt(
    file: &File,
    path: &Path,
    recipients: &[String],
) -> std::io::Result<EncryptingWriter> {
    EncryptingWriter::new(file, path, recipients, |path, plain| {
        read_stream(path, plain, &mut |_| {}, |_| Ok(()))
    })
}

/// Refuses a pipe, and a plain file in place of an encrypted one.
pub(super) fn check_file(path: &Path, identity: Option<&Path>) -> Result<(), BackupFault> {
    let Ok(metadata) = path.metadata() else { return Ok(()) };
    if !metadata.is_file() && !metadata.is_dir() {
        return Err(unfit(path, "it is read twice, so it must be a regular file"));
    }
    if identity.is_some() && File::open(path).is_ok() && !age::is_encrypted(path) {
        return Err(unfit(
            path,
            "it is not encrypted, although --identity is given\n  try: without --identity, if you expect a plain backup",
        ));
    }
    Ok(())
}

fn refuse_split(path: &Path, members: usize, selection: Selection<'_>) -> Result<(), BackupFault> {
    if members > 1 && !selection.allow_alone {
        return Err(unfit(
            path,
            format!(
                "it is from a cluster of {members} members, and without --initial-cluster each would become a cluster of its \
             own\n  try: the --name, --initial-cluster and --initial-advertise-peer-urls of this member; for a cluster \
             of one, an --initial-cluster with only this member"
            ),
        ));
    }
    Ok(())
}

/// What etcd's file holds.
pub(super) struct EtcdContents {
    pub(super) backup: Backup,
    pub(super) machine: etcd::Machine,
    users: Users,
    had_users: bool,
    from_encrypted: bool,
}

pub(super) fn read_etcd(
    path: &Path,
    selection: Selection<'_>,
    progress: Progress<'_>,
) -> Result<EtcdContents, BackupFault> {
    let mut database = etcd_files::read(path, !selection.skip_hash_check, progress)?;
    let members = database.members;
    refuse_split(path, members, selection)?;
    progress(Stage::Writing);
    let hash = database.hash;
    let index = database.applied;
    let bytes = database.bytes;
    let storage_version = Some(database.storage_version.clone());
    let had_users = database.is_auth_enabled();
    let from_encrypted = database.from_encrypted;
    let corrupt = "etcd had raised the alarm CORRUPT: its members held different data.";
    let mut remarks: Vec<_> =
        database.is_reported_corrupt.then(|| corrupt.to_owned()).into_iter().collect();
    let users = if selection.users { database.take_users() } else { Ok(Users::default()) };
    let users = users.map_err(|why| unfit(path, why))?;
    let (machine, orphans) =
        database.into_machine(!selection.bump.raises()).map_err(|why| unfit(path, why))?;
    remarks.extend((orphans > 0).then(|| {
        format!("{orphans} keys name a lease that does not exist. They never expire, as in etcd.")
    }));
    let revision = machine.store.revision().0;
    let keys = machine.store.keys();
    let part = BackupPart {
        keyspace: DEFAULT.into(),
        number: 0,
        hash,
        revision,
        index,
        keys,
        bytes,
        partial: false,
    };
    let backup = Backup { members, storage_version, remarks, ..Backup::of_part(part) };
    Ok(EtcdContents { backup, machine, users, had_users, from_encrypted })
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

/// Whether this file begins like a backup of Trimaran or of etcd.
#[must_use]
pub fn is_backup(path: &Path) -> bool {
    path.is_file() && (is_etcd(path) || age::is_encrypted(path))
        || age::open(path, None).is_ok_and(|input| BackupFile::new(path, input).head().is_ok())
}

/// Reads the shards of all keyspaces other than `default`, and whether the metadata restricts access, from the backup of
/// the metadata group, with which the file at `path` starts.
pub fn shards(path: &Path, directory: Vec<u8>) -> Result<(Vec<ShardOf>, bool), BackupFault> {
    let mut file = BackupFile::new(path, Box::new(Cursor::new(directory)));
    file.head()?;
    match file.next()? {
        Found::Chunk(chunk) => recovery::backup::shards(&chunk).map_err(|why| file.unfit(why)),
        Found::Head(_) | Found::End(_) => Err(file.unfit(BackupError::Short)),
    }
}

/// Creates the data directory of a member of a new cluster from a backup. The directory must be empty or missing, and
/// no node starts in it before everything is durable. The result lists only the selected keyspaces.
///
/// The ids of the new cluster and its members follow from the contents too. So the old members cannot join it, and
/// neither can a member that was restored from another file or with other options.
pub fn restore(
    path: &Path,
    selection: Selection<'_>,
    config: &ServerConfig,
    progress: Progress<'_>,
) -> Result<Restored, BackupFault> {
    check_file(path, selection.identity)?;
    // With a dataLogDir, the dataDir of ZooKeeper 3.4 may be empty.
    let is_of_zookeeper = selection.log_dir.is_some() || is_zookeeper(path);
    if is_of_zookeeper && has_node(&config.data_dir) {
        let why = "it holds an earlier import, and all that was written to it since; nothing was changed\n  try: to \
                   import again, as after a rehearsal, stop the nodes and move this directory away on every member";
        return Err(unfit(&config.data_dir, why));
    }
    let master_keys = config.master_keys()?;
    let target = Target { config, master_keys };
    let directory = NewDirectory::begin(&config.data_dir)?;
    let disk = &mut RealDisk::of_new(&directory);
    let (importer, backup, had_users) = if is_of_zookeeper {
        let (importer, backup) = import_zookeeper(path, selection, &target, disk, progress)?;
        (importer, backup, false)
    } else if is_etcd(path) {
        let EtcdContents { mut backup, machine, users, had_users, from_encrypted } =
            read_etcd(path, selection, progress)?;
        target.check_key(from_encrypted, selection)?;
        // Two members of etcd hold the same data in different files.
        let contents = [machine.hash(), Metadata::of_users(users.clone()).state_hash()]
            .map(u64::to_le_bytes)
            .concat();
        let options = import_options(&target, selection, &contents);
        let mut importer = Importer::begin(disk, &options)?;
        backup.remarks.extend(quota_remark(config, machine.bytes_held()));
        importer.add_etcd(disk, machine, users)?;
        (importer, backup, had_users && !selection.users)
    } else {
        let (importer, backup) = import_own(path, selection, &target, disk, progress)?;
        (importer, backup, false)
    };
    progress(Stage::Verifying);
    let imported = importer.finish(disk)?;
    directory.finish()?;
    Ok(Restored { backup, cluster: imported.cluster, lost_users: imported.lost_users || had_users })
}

/// The member for which a directory is made.
struct Target<'a> {
    config: &'a ServerConfig,
    master_keys: Option<MasterKeys>,
}

impl Target<'_> {
    /// A node would encrypt the directory at its start, but the freed blocks of the disk would keep the plaintext.
    fn check_key(&self, from_encrypted: bool, selection: Selection<'_>) -> Result<(), BackupFault> {
        if from_encrypted && self.master_keys.is_none() && !selection.allow_plaintext {
            return Err(BackupFault::NeedsKey);
        }
        Ok(())
    }
}

fn quota_remark(config: &ServerConfig, bytes: u64) -> Option<String> {
    config.quota.is_some_and(|quota| bytes > quota / 10 * 9).then(|| {
        format!("The data takes {bytes} bytes here: start with a --quota-backend-bytes above that.")
    })
}

fn import_zookeeper(
    path: &Path,
    selection: Selection<'_>,
    target: &Target<'_>,
    disk: &mut RealDisk,
    progress: Progress<'_>,
) -> Result<(Importer, Backup), BackupFault> {
    let config = target.config;
    let source = Directories::found_in(path, selection.log_dir.unwrap_or(path));
    let record =
        ImportRecord::of(&source, config.zookeeper.directories.as_ref().map(Directories::below));
    let options = ReadOptions {
        checks_digest: !selection.skip_hash_check,
        max_buffer_bytes: config.zookeeper.settings.max_buffer_bytes,
    };
    let (mut backup, data) = zookeeper_files::read(&source, options, progress)?;
    // What is wrong with the source itself is reported first.
    let record = record?;
    refuse_split(path, backup.members, selection)?;
    backup.remarks.push(tree_quota_remark(config, data.summary().bytes));
    let options = import_options(target, selection, &data.hash().to_le_bytes());
    let mut importer = Importer::begin(disk, &options)?;
    importer.add_zookeeper(disk, ZOOKEEPER_KEYSPACE, data)?;
    record.store(disk, &config.data_dir)?;
    Ok((importer, backup))
}

/// ZooKeeper has no quota for its whole tree, so its operators do not expect one.
fn tree_quota_remark(config: &ServerConfig, bytes: u64) -> String {
    let quota = config.quota.unwrap_or(STATE_BYTES_MAX).min(STATE_BYTES_MAX);
    let needed = bytes.saturating_mul(2).min(STATE_BYTES_MAX);
    let advice = if needed > quota {
        format!("Beyond it, writes are refused: start with --quota-backend-bytes {needed} or more.")
    } else {
        "--quota-backend-bytes sets it.".into()
    };
    format!("The tree takes {bytes} bytes of a quota of {quota}. {advice}")
}

fn import_own(
    path: &Path,
    selection: Selection<'_>,
    target: &Target<'_>,
    disk: &mut RealDisk,
    progress: Progress<'_>,
) -> Result<(Importer, Backup), BackupFault> {
    let Selection { keyspace, allow_missing, .. } = selection;
    let hash = File::open(path).and_then(|file| hash_of(&file, file.metadata()?.len(), progress));
    let hash = hash.map_err(fault(path))?;
    let mut importer = Importer::begin(disk, &import_options(target, selection, &hash))?;
    let mut backup = read(path, selection.identity, progress, |next| {
        match next {
            Found::Head(head) => {
                target.check_key(head.from_encrypted, selection)?;
                importer.open(*head)
            }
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
        importer.add_empty(disk, shard.group)?;
    }
    Ok((importer, backup))
}

/// `contents` identifies what the backup holds.
fn import_options(
    Target { config, master_keys }: &Target<'_>,
    selection: Selection<'_>,
    contents: &[u8],
) -> ImportOptions {
    let Selection { keyspace, users, bump, .. } = selection;
    let bump_id = match bump {
        RevisionBump::By(amount) => amount,
        RevisionBump::To(target) => !target,
    };
    let source = hash64(
        &[
            contents,
            &bump_id.to_le_bytes(),
            &[users.into()],
            keyspace.unwrap_or_default().as_bytes(),
        ]
        .concat(),
    );
    // Only members that must find each other need the same id.
    let source = if config.initial_cluster.len() == 1 { random() } else { source };
    ImportOptions {
        name: config.name.clone(),
        token: ClusterToken::Restored { configured: config.token.clone(), backup: source }
            .to_string(),
        members: config.initial_cluster.clone(),
        protocol: config.protocol.unwrap_or_default(),
        segment_bytes: config.segment_bytes,
        incarnation: random(),
        keyspace: keyspace.map(str::to_owned),
        users,
        bump,
        master_keys: master_keys.clone(),
    }
}

/// Reads the whole file and passes every header, chunk and trailer to `each`.
pub(super) fn read(
    path: &Path,
    identity: Option<&Path>,
    progress: Progress<'_>,
    each: impl FnMut(&Found) -> Result<(), BackupFault>,
) -> Result<Backup, BackupFault> {
    read_stream(path, age::open(path, identity)?, progress, each)
}

/// Reads the whole file, and passes on the state of each group for which `select` names a data model, one at a time.
pub(super) fn read_states(
    path: &Path,
    identity: Option<&Path>,
    select: impl Fn(&Head) -> Option<ServiceKind>,
    mut each: impl FnMut(&Head, GroupMachine) -> Result<(), BackupFault>,
) -> Result<Backup, BackupFault> {
    let mut open = None;
    read(path, identity, &mut |_| {}, |found| match found {
        Found::Head(head) => {
            let group = GroupId(head.keyspace.0);
            open = select(head).map(|service| (*head, StateRestore::new(group, service as u8)));
            Ok(())
        }
        Found::Chunk(chunk) => {
            let Some((_, restore)) = &mut open else { return Ok(()) };
            restore.add(chunk).map_err(|why| unfit(path, why))
        }
        Found::End(_) => {
            let Some((head, restore)) = open.take() else { return Ok(()) };
            each(&head, restore.finish(head.place.index).map_err(|why| unfit(path, why))?)
        }
    })
}

/// Like [`read`], for the plain bytes of that file.
fn read_stream(
    path: &Path,
    input: Box<dyn Read>,
    progress: Progress<'_>,
    mut each: impl FnMut(&Found) -> Result<(), BackupFault>,
) -> Result<Backup, BackupFault> {
    let mut file = BackupFile::new(path, input);
    let total = path.metadata().map_or(0, |it| it.len());
    let mut parts = Vec::new();
    let mut partial = false;
    let mut shards = Vec::new();
    while let Some(head) = file.head()? {
        each(&Found::Head(head))?;
        partial |= head.partial;
        let totals = loop {
            let next = file.next()?;
            progress(Stage::Reading { done: file.size, total });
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
            let Head { revision, place, keys, partial, .. } = head;
            let [a, b, c, d, ..] = totals.sum;
            let hash = u32::from_be_bytes([a, b, c, d]);
            let revision = revision.0;
            let index = place.index.0;
            parts.push(BackupPart {
                keyspace,
                number,
                hash,
                revision,
                index,
                keys,
                bytes: totals.bytes,
                partial,
            });
        }
    }
    let unknown = || file.unfit(BackupError::Damaged { what: "record of a missing shard" });
    let shard =
        |group: &GroupId| shards.iter().find(|it| it.group == *group).cloned().ok_or_else(unknown);
    let missing = file.missing.iter().map(shard).collect::<Result<_, _>>()?;
    Ok(Backup { parts, missing, partial, size: file.size, ..Backup::default() })
}

/// Reads a single backup, or a sequence of backups that starts with that of the metadata group.
struct BackupFile {
    path: PathBuf,
    file: BufReader<Box<dyn Read>>,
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
    fn new(path: &Path, input: Box<dyn Read>) -> Self {
        let file = BufReader::with_capacity(1 << 20, input);
        let reading = Reading::new();
        let missing = Vec::new();
        Self { path: path.into(), file, reading, size: 0, multi_part: false, count: 0, missing }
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
        read.map_err(fault(&self.path))?;
        self.size += bytes.len() as u64;
        Ok(bytes.into())
    }

    fn unfit(&self, why: BackupError) -> BackupFault {
        unfit(&self.path, why)
    }
}
