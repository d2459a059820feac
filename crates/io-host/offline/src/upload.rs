//! Reads a single keyspace from a backup in order to restore it into a running cluster. Only one
//! shard is held in memory at a time.

use super::backup::{DEFAULT, DIRECTORY, Selection, check_file, read, read_etcd, read_states};
use super::etcd_files::is_etcd;
use super::reading::{Backup, BackupFault, BackupPart, Progress, unfit};
use base::checksum::hash64;
use base::codec::Codec;
use base::limits::LARGE_VALUE_BYTES;
use base::{GroupId, Revision};
use bytes::Bytes;
use config::service_named;
use metadata::keyspace::ServiceKind;
use metadata::state::Metadata;
pub use model::transfer::Fingerprint;
use model::{Access, AclCoverage, Shards};
use node::state::machine::GroupMachine;
use proto::trimaranpb as wire;
use recovery::backup::{Found, Head, ShardUpload};
use recovery::messages::{from_wire, log_end, to_wire};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The approximate overhead that a data model charges for each key or session, in addition to its
/// contents.
const ITEM_OVERHEAD_BYTES: u64 = 300;

/// A keyspace in a verified backup.
#[derive(Clone, Debug, Default)]
pub struct SavedKeyspace {
    path: PathBuf,
    identity: Option<PathBuf>,
    service: ServiceKind,
    /// The keyspace's name, partitioning, protocol, quota and groups in the original cluster.
    pub shape: wire::Keyspace,
    /// The replication factor, if an operator has chosen one.
    pub chosen_replicas: Option<u32>,
    /// The shards that are present in the backup.
    pub parts: Vec<BackupPart>,
    /// Notes about the backup for the operator, as complete sentences.
    pub remarks: Vec<String>,
    /// The ID of the original cluster, or 0 for an etcd snapshot.
    pub cluster: u64,
    /// Whether the original cluster was encrypted at rest.
    pub from_encrypted: bool,
    /// The position of the last applied log entry in each group, by group ID.
    pub log_ends: BTreeMap<u64, wire::LogEnd>,
}

/// The part of a keyspace to upload.
#[derive(Clone, Default, Debug)]
pub struct UploadScope {
    /// If set, this shard is uploaded as of an earlier revision.
    pub past: Option<PastShard>,
    /// If set, only the keys and sessions that belong to these shards are uploaded.
    pub only: Option<ShardSubset>,
}

/// A shard at an earlier revision.
#[derive(Clone, Copy, Debug)]
pub struct PastShard {
    /// The shard number in the backup.
    pub number: usize,
    /// The revision to restore.
    pub revision: u64,
}

/// A subset of the shards in a live keyspace.
#[derive(Clone, Debug)]
pub struct ShardSubset {
    /// The keyspace's current layout.
    pub keyspace: wire::Keyspace,
    /// The selected shard numbers.
    pub numbers: Vec<usize>,
}

/// One page of an upload.
#[derive(Debug)]
pub struct UploadPage {
    /// The encoded `page` field of a [`wire::UploadRequest`].
    pub bytes: Bytes,
    /// The number of keys and sessions in the page.
    pub items: usize,
}

/// The properties of an upload that are needed to plan a rebuild.
#[derive(Clone, Default, Debug)]
pub struct UploadSurvey {
    /// The size of the uploaded keys and sessions, by target shard number.
    pub sizes: BTreeMap<usize, wire::DataSize>,
    /// The longest time that a client may assume it still holds a lock from one of the uploaded
    /// sessions, in milliseconds.
    pub lock_lifetime_ms: u64,
    /// The minimum cluster version required for all members to read the upload.
    pub needed_version: u32,
    /// The protection provided by the upload's ACLs. Data models with ACLs always have a single
    /// shard.
    protection: Option<AclCoverage>,
}

impl UploadSurvey {
    /// Returns true if the upload has ACLs that restrict access in any way.
    #[must_use]
    pub fn has_acls(&self) -> bool {
        self.protection.is_some_and(|it| it.has_acls)
    }

    /// Returns true if the upload's default ACL policy is `allow`.
    #[must_use]
    pub fn allows_by_default(&self) -> bool {
        self.protection.is_some_and(|it| it.allows_by_default)
    }

    /// Returns true if the upload has weaker ACLs than the shard it would replace. The shard's
    /// default policy is passed separately, because its status does not include it.
    #[must_use]
    pub fn weakens(&self, shard: &wire::Held, allows_by_default: bool) -> bool {
        let anonymous = Access { read: shard.anonymous_reads, write: shard.anonymous_writes };
        let present = AclCoverage {
            has_acls: shard.has_acls,
            anonymous,
            allows_by_default,
            anonymous_administers: shard.anonymous_administers,
        };
        self.protection.unwrap_or(AclCoverage::NONE).is_weaker_than(present)
    }
}

impl SavedKeyspace {
    /// Verifies an entire backup and looks up the keyspace `name` in it. An etcd snapshot contains
    /// a single keyspace, which matches any name.
    pub fn find(
        path: PathBuf,
        identity: Option<PathBuf>,
        name: &str,
        progress: Progress<'_>,
    ) -> Result<Self, BackupFault> {
        check_file(&path, identity.as_deref())?;
        let shape = wire::Keyspace {
            name: name.into(),
            shards: vec![wire::Shard { group: GroupId::DEFAULT.0, ..Default::default() }],
            ..Default::default()
        };
        if is_etcd(&path) {
            let contents = read_etcd(&path, Selection::keys_only(), progress)?;
            let Backup { parts, remarks, .. } = contents.backup;
            let from_encrypted = contents.from_encrypted;
            return Ok(Self {
                path,
                identity,
                shape,
                parts,
                remarks,
                from_encrypted,
                ..Self::default()
            });
        }
        let mut saved = Self { shape, ..Self::default() };
        let mut is_directory = false;
        let backup = read(&path, identity.as_deref(), progress, |found| {
            match found {
                Found::Head(head) => {
                    is_directory = head.keyspace == DIRECTORY;
                    saved.cluster = head.cluster.0;
                    saved.from_encrypted |= head.from_encrypted;
                    let end = log_end(head.place.ballot, head.place.index);
                    saved.log_ends.insert(head.keyspace.0, end);
                }
                Found::Chunk(chunk) if is_directory => {
                    let metadata = Metadata::decode(chunk).map_err(|why| unfit(&path, why))?;
                    if let Some(keyspace) = metadata.keyspaces().all().find(|it| it.name == name) {
                        saved.service = keyspace.service;
                        saved.shape = to_wire(keyspace.clone());
                        saved.chosen_replicas =
                            (!keyspace.has_automatic_replicas).then_some(saved.shape.replicas);
                    }
                }
                Found::Chunk(_) | Found::End(_) => {}
            }
            Ok(())
        })?;
        let mut names: Vec<&str> = backup.parts.iter().map(|it| it.keyspace.as_str()).collect();
        names.dedup();
        if !names.contains(&name) {
            return Err(unfit(
                &path,
                format!(
                    "the backup has no data for keyspace {name:?}; it contains: {}",
                    names.join(", ")
                ),
            ));
        }
        let parts = backup.parts.into_iter().filter(|it| it.keyspace == name).collect();
        Ok(Self { path, identity, parts, remarks: backup.remarks, ..saved })
    }

    /// Returns true if the keyspace uses the etcd data model.
    #[must_use]
    pub fn is_etcd(&self) -> bool {
        self.service == ServiceKind::Etcd
    }

    /// Returns true if this data can be restored into the keyspace `name`, which must have the same
    /// data model and must not be `default`.
    #[must_use]
    pub fn fits(&self, name: &str) -> bool {
        name != DEFAULT && service_named(name) == self.service
    }

    /// Returns the numbers of the shards that are missing from the backup.
    #[must_use]
    pub fn missing(&self) -> Vec<usize> {
        (0..self.shape.shards.len())
            .filter(|number| self.parts.iter().all(|it| it.number != *number))
            .collect()
    }

    /// Returns a nonzero ID that identifies the upload.
    #[must_use]
    pub fn source(&self, scope: &UploadScope) -> u64 {
        let only = scope.only.as_ref().map(|it| &it.numbers);
        hash64(format!("{:?} {:?} {only:?}", self.parts, scope.past).as_bytes()).max(1)
    }

    /// Rereads the file and calls `send` for each page, stopping with an error if it returns false.
    /// Returns the fingerprint of all pages.
    pub fn upload(
        &self,
        scope: &UploadScope,
        mut send: impl FnMut(UploadPage) -> bool,
    ) -> Result<Fingerprint, BackupFault> {
        let mut fingerprint = Fingerprint::default();
        self.each_shard(|number, upload| {
            let mut upload = self.select(scope, number, upload)?;
            fingerprint = fingerprint.and(upload.fingerprint());
            let is_sent = upload.all(|page| {
                let mut bytes = Vec::new();
                page.put(&mut bytes);
                send(UploadPage { bytes: bytes.into(), items: page.items.len() })
            });
            if is_sent { Ok(()) } else { Err(unfit(&self.path, "the upload was interrupted")) }
        })?;
        Ok(fingerprint)
    }

    /// Rereads the file to measure how much data [`Self::upload`] would send to each shard of
    /// `target`. The file size is a poor estimate, because it includes history.
    pub fn survey(
        &self,
        scope: &UploadScope,
        target: &wire::Keyspace,
    ) -> Result<UploadSurvey, BackupFault> {
        let shards = spread(target);
        let mut survey = UploadSurvey::default();
        self.each_shard(|number, upload| {
            let upload = self.select(scope, number, upload)?;
            survey.needed_version = survey.needed_version.max(upload.needed_version().0.into());
            survey.protection = Some(upload.protection());
            survey.lock_lifetime_ms = survey.lock_lifetime_ms.max(upload.lock_lifetime_ms());
            for item in upload.flat_map(|page| page.items) {
                let size = survey.sizes.entry(item.shard(&shards).unwrap_or(0)).or_default();
                let bytes = item.body.len();
                size.small += ITEM_OVERHEAD_BYTES;
                if self.service == ServiceKind::Etcd && bytes >= LARGE_VALUE_BYTES {
                    size.large += bytes as u64;
                } else {
                    size.small += bytes as u64;
                }
            }
            Ok(())
        })?;
        Ok(survey)
    }

    /// Returns the part of shard `number` that is within `scope`.
    fn select(
        &self,
        scope: &UploadScope,
        number: usize,
        mut upload: ShardUpload,
    ) -> Result<ShardUpload, BackupFault> {
        if let Some(past) = scope.past.filter(|it| it.number == number) {
            upload = self.as_of(upload, past)?;
        }
        if let Some(ShardSubset { keyspace, numbers }) = &scope.only {
            upload = upload.only(&spread(keyspace), numbers);
        }
        Ok(upload)
    }

    /// Rereads the file, and returns an error if the backup does not contain the given revision.
    pub fn check(&self, past: PastShard) -> Result<(), BackupFault> {
        self.each_shard(|number, upload| {
            if number == past.number { self.as_of(upload, past).map(drop) } else { Ok(()) }
        })
    }

    fn as_of(
        &self,
        upload: ShardUpload,
        PastShard { revision, .. }: PastShard,
    ) -> Result<ShardUpload, BackupFault> {
        let why = |why| match why {
            etcd::KvError::Compacted { oldest: Revision(oldest) } => {
                format!(
                    "the backup's history starts at revision {oldest}\n  \
                     try: use an earlier backup"
                )
            }
            _ => format!(
                "the backup was saved before revision {revision}\n  \
                 try: use a later backup"
            ),
        };
        upload.as_of(Revision(revision)).map_err(|it| unfit(&self.path, why(it)))
    }

    fn each_shard(
        &self,
        mut each: impl FnMut(usize, ShardUpload) -> Result<(), BackupFault>,
    ) -> Result<(), BackupFault> {
        let path = &self.path;
        if is_etcd(path) {
            let machine = read_etcd(path, Selection::keys_only(), &mut |_| {})?.machine;
            return each(0, ShardUpload::new(machine.into()));
        }
        let shards = &self.shape.shards;
        let number = |head: &Head| shards.iter().position(|it| it.group == head.keyspace.0);
        let select = |head: &Head| number(head).is_some().then_some(self.service);
        let backup = read_states(path, self.identity.as_deref(), select, |head, machine| {
            match (number(head), machine) {
                (Some(number), GroupMachine::Service(state)) => {
                    each(number, ShardUpload::new(*state))
                }
                _ => Err(unfit(path, "the backup contains no state for one of the shards")),
            }
        })?;
        let is_unchanged =
            backup.parts.iter().filter(|it| it.keyspace == self.shape.name).eq(&self.parts);
        if is_unchanged {
            Ok(())
        } else {
            Err(unfit(path, "the file changed while it was being read"))
        }
    }
}

fn spread(keyspace: &wire::Keyspace) -> Shards {
    let partition = from_wire(keyspace.partition.unwrap_or_default()).unwrap_or_default();
    Shards { count: keyspace.shards.len(), partition }
}
