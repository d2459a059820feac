//! Reads one keyspace of a backup, to restore it into a running cluster. One shard at a time is in memory.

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

/// About what a data model counts for a key or a session beside its bytes.
const ITEM_OVERHEAD_BYTES: u64 = 300;

/// A keyspace in a backup that was verified.
#[derive(Clone, Debug, Default)]
pub struct SavedKeyspace {
    path: PathBuf,
    identity: Option<PathBuf>,
    service: ServiceKind,
    /// Its name, partition, protocol, quota and groups in its cluster.
    pub shape: wire::Keyspace,
    /// The shards that the backup has.
    pub parts: Vec<BackupPart>,
    /// What an operator should know about the backup, as whole sentences.
    pub remarks: Vec<String>,
    /// The id of its cluster; 0 for a snapshot of etcd.
    pub cluster: u64,
    /// The last log entry in the state of each group.
    pub log_ends: BTreeMap<u64, wire::LogEnd>,
}

/// What to upload of a keyspace.
#[derive(Clone, Default, Debug)]
pub struct UploadScope {
    /// A shard of the backup that is taken as it was earlier.
    pub past: Option<PastShard>,
    /// If set, only the keys and sessions of these shards.
    pub only: Option<ShardSubset>,
}

/// A shard at an earlier revision.
#[derive(Clone, Copy, Debug)]
pub struct PastShard {
    /// Its number in the backup.
    pub number: usize,
    /// The revision.
    pub revision: u64,
}

/// Some shards of a keyspace as it is now.
#[derive(Clone, Debug)]
pub struct ShardSubset {
    /// The keyspace.
    pub keyspace: wire::Keyspace,
    /// Their numbers.
    pub numbers: Vec<usize>,
}

/// A part of an upload.
#[derive(Debug)]
pub struct UploadPage {
    /// The `page` of an [`wire::UploadRequest`].
    pub bytes: Bytes,
    /// How many keys and sessions it has.
    pub items: usize,
}

/// What the plan of a rebuild must know of an upload.
#[derive(Clone, Default, Debug)]
pub struct UploadSurvey {
    /// The size of its keys and sessions, by the number of the new shard.
    pub sizes: BTreeMap<usize, wire::DataSize>,
    /// For how many milliseconds a client may count on a lock of those sessions.
    pub lock_lifetime_ms: u64,
    /// The lowest cluster version at which every member can read it.
    pub needed_version: u32,
    /// What its ACLs protect. A data model with ACLs has one shard.
    protection: Option<AclCoverage>,
}

impl UploadSurvey {
    /// Whether the upload has ACLs that deny anybody anything.
    #[must_use]
    pub fn has_acls(&self) -> bool {
        self.protection.is_some_and(|it| it.has_acls)
    }

    /// Whether the upload has the default policy `allow`.
    #[must_use]
    pub fn allows_by_default(&self) -> bool {
        self.protection.is_some_and(|it| it.allows_by_default)
    }

    /// Whether the upload has weaker ACLs than the shard that it would replace, whose status lacks the default policy.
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
    /// Verifies a whole backup, and finds the keyspace `name` in it. A snapshot of etcd has one, which may be given any name.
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
            let Backup { parts, remarks, .. } =
                read_etcd(&path, Selection::keys_only(), progress)?.backup;
            return Ok(Self { path, identity, shape, parts, remarks, ..Self::default() });
        }
        let mut saved = Self { shape, ..Self::default() };
        let mut is_directory = false;
        let backup = read(&path, identity.as_deref(), progress, |found| {
            match found {
                Found::Head(head) => {
                    is_directory = head.keyspace == DIRECTORY;
                    saved.cluster = head.cluster.0;
                    let end = log_end(head.place.ballot, head.place.index);
                    saved.log_ends.insert(head.keyspace.0, end);
                }
                Found::Chunk(chunk) if is_directory => {
                    let metadata = Metadata::decode(chunk).map_err(|why| unfit(&path, why))?;
                    if let Some(keyspace) = metadata.keyspaces().all().find(|it| it.name == name) {
                        saved.service = keyspace.service;
                        saved.shape = to_wire(keyspace.clone());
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
                format!("it has no data of the keyspace {name:?}, only of: {}", names.join(", ")),
            ));
        }
        let parts = backup.parts.into_iter().filter(|it| it.keyspace == name).collect();
        Ok(Self { path, identity, parts, remarks: backup.remarks, ..saved })
    }

    /// Whether its data model is etcd's.
    #[must_use]
    pub fn is_etcd(&self) -> bool {
        self.service == ServiceKind::Etcd
    }

    /// Whether a keyspace of this name has its data model.
    #[must_use]
    pub fn fits(&self, name: &str) -> bool {
        name != DEFAULT && service_named(name) == self.service
    }

    /// The numbers of the shards that the backup lacks.
    #[must_use]
    pub fn missing(&self) -> Vec<usize> {
        (0..self.shape.shards.len())
            .filter(|number| self.parts.iter().all(|it| it.number != *number))
            .collect()
    }

    /// Identifies an upload. It is not 0.
    #[must_use]
    pub fn source(&self, scope: &UploadScope) -> u64 {
        let only = scope.only.as_ref().map(|it| &it.numbers);
        hash64(format!("{:?} {:?} {only:?}", self.parts, scope.past).as_bytes()).max(1)
    }

    /// Reads the file again, and passes on the pages until `send` returns false. Returns their fingerprint.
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
            if is_sent { Ok(()) } else { Err(unfit(&self.path, "its upload has ended early")) }
        })?;
        Ok(fingerprint)
    }

    /// Reads the file again to measure what [`Self::upload`] would send to shards like those of `target`.
    /// The file's size says little: it has the history too.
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

    /// The part of the shard `number` that is in this scope.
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

    /// Fails unless the backup has this revision. It reads the file again.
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
                format!("its history begins at revision {oldest}\n  try: an earlier backup")
            }
            _ => format!("it was saved before revision {revision}\n  try: a later backup"),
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
                _ => Err(unfit(path, "it has no state of a shard")),
            }
        })?;
        let is_unchanged =
            backup.parts.iter().filter(|it| it.keyspace == self.shape.name).eq(&self.parts);
        if is_unchanged { Ok(()) } else { Err(unfit(path, "it has changed while it was read")) }
    }
}

fn spread(keyspace: &wire::Keyspace) -> Shards {
    let partition = from_wire(keyspace.partition.unwrap_or_default()).unwrap_or_default();
    Shards { count: keyspace.shards.len(), partition }
}
