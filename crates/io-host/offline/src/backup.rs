//! Reads Trimaran backups and etcd or ZooKeeper data, and restores them into a member's data
//! directory. Does not require a running server.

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

/// The name of the keyspace that exists in every cluster.
pub const DEFAULT: &str = "default";

/// Options that control what is restored from a backup, and how.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Selection<'a> {
    /// The single keyspace to restore, or `None` to restore all keyspaces.
    pub keyspace: Option<&'a str>,
    /// Whether to restore users and roles.
    pub users: bool,
    /// If true, shards that are missing from the backup are created empty. Otherwise the restore
    /// fails.
    pub allow_missing: bool,
    /// If true, a backup of an encrypted cluster may be restored into an unencrypted directory.
    pub allow_plaintext: bool,
    /// The amount by which to increase all revisions.
    pub bump: RevisionBump,
    /// If true, data from a multi-member cluster may be restored as a single-member cluster.
    pub allow_alone: bool,
    /// If true, a missing or incorrect SHA-256 in an etcd snapshot is accepted, and the ZooKeeper
    /// digest is ignored. Trimaran backups are always verified.
    pub skip_hash_check: bool,
    /// ZooKeeper's `dataLogDir`, if the logs are stored separately from the snapshots.
    pub log_dir: Option<&'a Path>,
    /// The path of the private key file, if the backup is encrypted.
    pub identity: Option<&'a Path>,
}

impl Selection<'_> {
    /// Returns options that select only the keys in an etcd snapshot, regardless of the cluster's
    /// size.
    pub(super) fn keys_only() -> Self {
        Self { allow_alone: true, ..Self::default() }
    }
}

/// The result of restoring a backup into a data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// A summary of the source backup.
    pub backup: Backup,
    /// The ID of the new cluster.
    pub cluster: ClusterId,
    /// True if authentication was enabled in the old cluster but is disabled in the new one.
    pub lost_users: bool,
    /// True if the new cluster is closed.
    pub is_closed: bool,
}

/// Verifies an entire backup and returns its summary. An encrypted backup requires `identity`, the
/// path of a private key file.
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
    let unchecked = "The file has no SHA-256 checksum, so damaged values cannot be detected.";
    backup.remarks.extend((!has_hash).then(|| unchecked.to_owned()));
    Ok(backup)
}

/// Starts writing an encrypted backup to `file`, which must be empty and located at `path`. Each
/// recipient is either a public key or the path of a file of public keys.
pub fn encrypt(
    file: &File,
    path: &Path,
    recipients: &[String],
) -> std::io::Result<EncryptingWriter> {
    EncryptingWriter::new(file, path, recipients, |path, plain| {
        read_stream(path, plain, &mut |_| {}, |_| Ok(()))
    })
}

/// Returns an error if the path is a pipe, or if the file is unencrypted although an identity was
/// given.
pub(super) fn check_file(path: &Path, identity: Option<&Path>) -> Result<(), BackupFault> {
    let Ok(metadata) = path.metadata() else { return Ok(()) };
    if !metadata.is_file() && !metadata.is_dir() {
        return Err(unfit(path, "the backup must be a regular file, because it is read twice"));
    }
    if identity.is_some() && File::open(path).is_ok() && !age::is_encrypted(path) {
        return Err(unfit(
            path,
            "--identity was given, but the backup is not encrypted\n  \
             try: omit --identity if you expect an unencrypted backup",
        ));
    }
    Ok(())
}

fn reject_split(path: &Path, members: usize, selection: Selection<'_>) -> Result<(), BackupFault> {
    if members > 1 && !selection.allow_alone {
        return Err(unfit(
            path,
            format!(
                "the data is from a cluster of {members} members, and without --initial-cluster \
                 each member would form a separate cluster\n  \
                 try: pass this member's --name, --initial-cluster and \
                 --initial-advertise-peer-urls; for a single-member cluster, list only this \
                 member in --initial-cluster"
            ),
        ));
    }
    Ok(())
}

/// The contents of an etcd snapshot or data directory.
pub(super) struct EtcdContents {
    pub(super) backup: Backup,
    pub(super) machine: etcd::Machine,
    users: Users,
    had_users: bool,
    pub(crate) from_encrypted: bool,
}

pub(super) fn read_etcd(
    path: &Path,
    selection: Selection<'_>,
    progress: Progress<'_>,
) -> Result<EtcdContents, BackupFault> {
    let mut database = etcd_files::read(path, !selection.skip_hash_check, progress)?;
    let members = database.members;
    reject_split(path, members, selection)?;
    progress(Stage::Writing);
    let hash = database.hash;
    let index = database.applied;
    let bytes = database.bytes;
    let storage_version = Some(database.storage_version.clone());
    let had_users = database.is_auth_enabled() || database.from_closed;
    let from_encrypted = database.from_encrypted;
    let corrupt =
        "etcd had an active CORRUPT alarm, which means that its members had inconsistent data.";
    let mut remarks: Vec<_> =
        database.is_reported_corrupt.then(|| corrupt.to_owned()).into_iter().collect();
    let users = if selection.users { database.take_users() } else { Ok(Users::default()) };
    let users = users.map_err(|why| unfit(path, why))?;
    let (machine, orphans) =
        database.into_machine(!selection.bump.raises()).map_err(|why| unfit(path, why))?;
    remarks.extend((orphans > 0).then(|| {
        format!(
            "{orphans} keys are attached to a lease that does not exist. As in etcd, they will \
             never expire."
        )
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

/// Parses the backup header from the first bytes of a download. Returns `None` if it is not a
/// Trimaran backup.
#[must_use]
pub fn head(begin: &Bytes) -> Option<Head> {
    let mut reading = Reading::new();
    match reading.take(&begin.slice(..reading.wants().min(begin.len()))) {
        Ok(Some(Found::Head(head))) => Some(head),
        _ => None,
    }
}

/// Returns true if the file looks like a Trimaran backup or an etcd snapshot, based on its header.
#[must_use]
pub fn is_backup(path: &Path) -> bool {
    path.is_file() && (is_etcd(path) || age::is_encrypted(path))
        || age::open(path, None).is_ok_and(|input| BackupFile::new(path, input).head().is_ok())
}

/// Parses the metadata group's backup, which is the first part of the file at `path`. Returns the
/// shards of all keyspaces except `default`, and whether the metadata restricts access.
pub fn shards(path: &Path, directory: Vec<u8>) -> Result<(Vec<ShardOf>, bool), BackupFault> {
    let mut file = BackupFile::new(path, Box::new(Cursor::new(directory)));
    file.head()?;
    match file.next()? {
        Found::Chunk(chunk) => recovery::backup::shards(&chunk).map_err(|why| file.unfit(why)),
        Found::Head(_) | Found::End(_) => Err(file.unfit(BackupError::Short)),
    }
}

/// Restores a backup into the data directory of a member of a new cluster. The directory must be
/// empty or missing, and a node cannot start in it until everything is durable. The result lists
/// only the selected keyspaces.
///
/// The new cluster and member IDs are derived in part from the backup's contents. This prevents
/// members of the old cluster from joining, as well as members that were restored from a different
/// file or with different options.
pub fn restore(
    path: &Path,
    selection: Selection<'_>,
    config: &ServerConfig,
    progress: Progress<'_>,
) -> Result<Restored, BackupFault> {
    check_file(path, selection.identity)?;
    // With ZooKeeper 3.4, the dataDir may be empty if there is a separate dataLogDir.
    let is_of_zookeeper = selection.log_dir.is_some() || is_zookeeper(path);
    if is_of_zookeeper && has_node(&config.data_dir) {
        let why = "the directory already contains an earlier import and any writes made since; \
             nothing was changed\n  \
             try: to import again, for example after a trial run, stop all members and move \
             this directory elsewhere on each of them";
        return Err(unfit(&config.data_dir, why));
    }
    let master_keys = config.master_keys()?;
    let target = Target { config, master_keys };
    let directory = NewDirectory::begin(&config.data_dir)?;
    let disk = &mut RealDisk::of_new(&directory);
    let (importer, backup) = if is_of_zookeeper {
        import_zookeeper(path, selection, &target, disk, progress)?
    } else if is_etcd(path) {
        let EtcdContents { mut backup, machine, users, had_users, from_encrypted } =
            read_etcd(path, selection, progress)?;
        target.check_key(from_encrypted, selection)?;
        // Hash the logical state, because the files of two etcd members differ even when their data
        // is identical.
        let contents = [machine.hash(), Metadata::of_users(users.clone()).state_hash()]
            .map(u64::to_le_bytes)
            .concat();
        let options = import_options(&target, selection, &contents);
        let mut importer = Importer::begin(disk, &options)?;
        backup.remarks.extend(quota_remark(config, machine.bytes_held()));
        importer.add_etcd(disk, machine, users)?;
        if had_users {
            importer.mark_protected();
        }
        (importer, backup)
    } else {
        import_own(path, selection, &target, disk, progress)?
    };
    progress(Stage::Verifying);
    let imported = importer.finish(disk)?;
    directory.finish()?;
    Ok(Restored {
        backup,
        cluster: imported.cluster,
        lost_users: imported.lost_users,
        is_closed: imported.is_closed,
    })
}

/// The member that a data directory is being restored for.
struct Target<'a> {
    config: &'a ServerConfig,
    master_keys: Option<MasterKeys>,
}

impl Target<'_> {
    /// Refuses to restore an encrypted cluster's data without a key. The node would encrypt the
    /// directory at startup, but the plaintext would remain in the disk's freed blocks.
    fn check_key(&self, from_encrypted: bool, selection: Selection<'_>) -> Result<(), BackupFault> {
        if from_encrypted && self.master_keys.is_none() && !selection.allow_plaintext {
            return Err(BackupFault::NeedsKey);
        }
        Ok(())
    }
}

fn quota_remark(config: &ServerConfig, bytes: u64) -> Option<String> {
    config.quota.is_some_and(|quota| bytes > quota / 10 * 9).then(|| {
        format!(
            "The data takes up {bytes} bytes in Trimaran. Start the server with a higher \
             --quota-backend-bytes than that."
        )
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
    // Report errors in the source itself first.
    let record = record?;
    reject_split(path, backup.members, selection)?;
    backup.remarks.push(tree_quota_remark(config, data.summary().bytes));
    let options = import_options(target, selection, &data.hash().to_le_bytes());
    let mut importer = Importer::begin(disk, &options)?;
    importer.add_zookeeper(disk, ZOOKEEPER_KEYSPACE, data)?;
    record.store(disk, &config.data_dir)?;
    Ok((importer, backup))
}

/// Returns a note about the quota. ZooKeeper has no limit on the total size of the tree, so its
/// operators will not expect one.
fn tree_quota_remark(config: &ServerConfig, bytes: u64) -> String {
    let quota = config.quota.unwrap_or(STATE_BYTES_MAX).min(STATE_BYTES_MAX);
    let needed = bytes.saturating_mul(2).min(STATE_BYTES_MAX);
    let advice = if needed > quota {
        format!(
            "Writes are rejected once the quota is reached, so start the server with \
             --quota-backend-bytes {needed} or more."
        )
    } else {
        "Use --quota-backend-bytes to change the quota.".into()
    };
    format!("The tree uses {bytes} bytes of the {quota}-byte quota. {advice}")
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
        .map_err(BackupFault::Import)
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

/// Builds the import options. `contents` is a fingerprint of the backup's contents.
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
    // The ID only needs to be deterministic if there are several members that must agree on it.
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

/// Reads the entire file, calling `each` for every header, chunk and trailer.
pub(super) fn read(
    path: &Path,
    identity: Option<&Path>,
    progress: Progress<'_>,
    each: impl FnMut(&Found) -> Result<(), BackupFault>,
) -> Result<Backup, BackupFault> {
    read_stream(path, age::open(path, identity)?, progress, each)
}

/// Reads the entire file, calling `each` with the state of every group for which `select` returns a
/// data model. Groups are loaded one at a time.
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

/// Like [`read`], but reads the file's plaintext from `input`.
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
    let unknown = || file.unfit(BackupError::Damaged { what: "placeholder for a missing shard" });
    let shard =
        |group: &GroupId| shards.iter().find(|it| it.group == *group).cloned().ok_or_else(unknown);
    let missing = file.missing.iter().map(shard).collect::<Result<_, _>>()?;
    Ok(Backup { parts, missing, partial, size: file.size, ..Backup::default() })
}

/// A reader for a backup file. The file contains either a single backup, or a sequence of backups
/// starting with the metadata group's.
struct BackupFile {
    path: PathBuf,
    file: BufReader<Box<dyn Read>>,
    reading: Reading,
    size: u64,
    /// True if the file contains a sequence of backups.
    multi_part: bool,
    /// The number of backups encountered so far.
    count: u64,
    /// The shards that the file records as missing.
    missing: Vec<GroupId>,
}

impl BackupFile {
    fn new(path: &Path, input: Box<dyn Read>) -> Self {
        let file = BufReader::with_capacity(1 << 20, input);
        let reading = Reading::new();
        let missing = Vec::new();
        Self { path: path.into(), file, reading, size: 0, multi_part: false, count: 0, missing }
    }

    /// Reads the header of the next backup. Returns `None` at the end of the file, or an error if
    /// there is trailing data.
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
            let is_missing = BackupError::Damaged { what: "backup count" };
            return if whole { self.end() } else { Err(self.unfit(is_missing)) };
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
