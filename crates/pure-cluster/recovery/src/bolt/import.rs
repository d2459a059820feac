//! Reads an etcd database and converts it to the `default` keyspace, users and roles.

use super::error::{BoltError, check};
use super::read::{Database, ReadAt};
use super::schema::{
    ALARMS, APPLIED_INDEX, AUTH, AUTH_ENABLED, CLOSED, COMPACTED, FROM_ENCRYPTED, LEASES, MEMBERS,
    META, ROLES, STORAGE_VERSION, StoredLease, StoredRole, StoredUser, USERS, VERSIONS,
    read_revision_key,
};
use super::users::from_records;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::checksum::crc32c_append;
use base::limits::{LEASE_TTL_S_MAX, REQUEST_BYTES_MAX, STATE_BYTES_MAX};
use base::{Index, KeyspaceId, Revision};
use bytes::Bytes;
use etcd::store::REVISION_EMPTY;
use etcd::{Data, KeyValue, Machine, StoredVersion};
use metadata::users::Users;
use model::session::{SessionTime, Sessions};
use prost::Message;
use proto::etcdserverpb::{AlarmMember, AlarmType};
use proto::mvccpb;

/// The highest accepted revision. It is far above any real revision, and below the values that have
/// a special meaning.
const REVISION_MAX: u64 = 1 << 60;

/// The maximum length of the storage version string. Longer strings are truncated.
const STORAGE_VERSION_BYTES_MAX: usize = 64;

/// The contents of an etcd database.
#[derive(Debug, Default)]
pub struct EtcdDatabase {
    /// The CRC-32C of all bucket names, keys and values, which `etcdutl snapshot status` prints.
    pub hash: u32,
    /// The size of the database in bytes, excluding any trailing SHA-256 or unused space.
    pub bytes: u64,
    /// The index of the last etcd log entry that was applied to the database.
    pub applied: u64,
    /// Whether etcd had raised a corruption alarm because its members' data differed.
    pub is_reported_corrupt: bool,
    /// Whether the file was exported by a Trimaran member that uses encryption at rest.
    pub from_encrypted: bool,
    /// Whether the file was exported by a Trimaran cluster that does not admit anonymous clients.
    pub from_closed: bool,
    /// The number of members in the etcd cluster.
    pub members: usize,
    /// The schema version, such as `3.6.0`. Empty for etcd versions before 3.6.
    pub storage_version: String,
    revision: Revision,
    compacted: Option<Revision>,
    versions: Vec<StoredVersion>,
    leases: Sessions,
    users: Vec<StoredUser>,
    roles: Vec<StoredRole>,
    is_auth_enabled: bool,
}

impl EtcdDatabase {
    /// Reads a whole database into memory. Never panics.
    pub fn read(read_at: ReadAt<'_>, file_bytes: u64) -> Result<Self, BoltError> {
        let mut database = Database::open(read_at, file_bytes)?;
        let mut contents =
            Self { bytes: database.bytes(), revision: REVISION_EMPTY, ..Self::default() };
        let buckets = database.buckets()?;
        if ![VERSIONS, META].iter().all(|name| buckets.iter().any(|it| it.0 == name.as_bytes())) {
            return Err(BoltError::NotEtcd);
        }
        for (name, root) in buckets {
            contents.hash = crc32c_append(contents.hash, &name);
            let name = String::from_utf8_lossy(&name);
            database.each(root, 0, &mut |key, value| {
                contents.hash = crc32c_append(crc32c_append(contents.hash, &key), &value);
                contents.add(&name, key, value)
            })?;
        }
        Ok(contents)
    }

    fn add(&mut self, bucket: &str, key: Bytes, value: Bytes) -> Result<(), BoltError> {
        match bucket {
            VERSIONS => self.add_version(&key, value)?,
            LEASES => {
                let StoredLease { id, ttl_s } = decode(value, "a lease")?;
                let ttl_ms = u64::try_from(ttl_s).unwrap_or(0).clamp(1, LEASE_TTL_S_MAX) * 1_000;
                let lease = SessionTime { id, ttl_ms, since: 0, fixed: false };
                check(self.leases.restore(lease), "a lease ID")?;
            }
            MEMBERS => self.members += 1,
            USERS => self.users.push(decode(value, "a user")?),
            ROLES => self.roles.push(decode(value, "a role")?),
            ALARMS => {
                let AlarmMember { alarm, .. } = decode(key, "an alarm")?;
                self.is_reported_corrupt |= alarm == AlarmType::Corrupt as i32;
            }
            AUTH if key == AUTH_ENABLED => {
                check(matches!(value[..], [0 | 1]), "the authEnabled flag")?;
                self.is_auth_enabled = value[..] == [1];
            }
            META if key == APPLIED_INDEX => {
                self.applied = value.first_chunk().copied().map_or(0, u64::from_be_bytes);
            }
            META if key == CLOSED => self.from_closed = true,
            META if key == FROM_ENCRYPTED => self.from_encrypted = true,
            META if key == STORAGE_VERSION => {
                let start = value.get(..STORAGE_VERSION_BYTES_MAX).unwrap_or(&value);
                self.storage_version = start.escape_ascii().to_string();
            }
            META if COMPACTED.iter().any(|it| key == *it) => {
                self.compacted = self.compacted.max(Some(self.note_revision(&value)?.0));
            }
            _ => {}
        }
        Ok(())
    }

    /// Decodes a revision key, and advances the latest known revision to include it.
    fn note_revision(&mut self, key: &[u8]) -> Result<(Revision, bool), BoltError> {
        let read = read_revision_key(key).filter(|(revision, _)| revision.0 <= REVISION_MAX);
        let (revision, deleted) = read.ok_or(BoltError::Damaged("a revision"))?;
        self.revision = self.revision.max(revision);
        Ok((revision, deleted))
    }

    fn add_version(&mut self, key: &[u8], value: Bytes) -> Result<(), BoltError> {
        let (modified, deleted) = self.note_revision(key)?;
        // `etcdutl snapshot restore --bump-revision` leaves an entry with an empty value.
        if value.is_empty() {
            return Ok(());
        }
        let mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease } =
            decode(value, "a key-value record")?;
        check(
            deleted || mod_revision.cast_unsigned() == modified.0,
            "the revision of a key-value record",
        )?;
        if key.len() + value.len() > REQUEST_BYTES_MAX {
            let name = key.get(..200).unwrap_or(&key).escape_ascii();
            return Err(BoltError::TooLarge(format!(
                "the key \"{name}\" and its value exceed {REQUEST_BYTES_MAX} bytes at revision \
                 {}\n  \
                 try: delete the key in etcd, then compact the history",
                modified.0
            )));
        }
        let create = Revision(create_revision.cast_unsigned());
        let version = version.cast_unsigned();
        let kv = KeyValue { key, create, modified, version, lease, value, extension: Bytes::new() };
        self.versions.push(StoredVersion { kv, deleted });
        Ok(())
    }

    /// Removes the users and roles from the database, and returns them.
    pub fn take_users(&mut self) -> Result<Users, BoltError> {
        let users = core::mem::take(&mut self.users);
        let roles = core::mem::take(&mut self.roles);
        from_records(users, roles, self.is_auth_enabled)
    }

    /// Returns true if authentication was enabled.
    #[must_use]
    pub const fn is_auth_enabled(&self) -> bool {
        self.is_auth_enabled
    }

    /// Converts the keys and leases into the state machine for the `default` keyspace. Also returns
    /// the number of keys that are attached to a nonexistent lease.
    pub fn into_machine(self, with_history: bool) -> Result<(Machine, u64), BoltError> {
        let compacted = if with_history { self.compacted } else { Some(self.revision) };
        let (data, orphans) =
            Data::from_versions(&self.versions, self.revision, compacted, self.leases)
                .map_err(|why| BoltError::History(why.to_string()))?;
        if data.bytes_held() > STATE_BYTES_MAX {
            return Err(BoltError::TooLarge(format!(
                "the keys and their history require {} bytes, but a shard can hold at most \
                 {STATE_BYTES_MAX} bytes",
                data.bytes_held()
            )));
        }
        let mut machine = Machine::with(KeyspaceId::DEFAULT, data);
        // Index zero means "no checkpoint", so start at index 1.
        machine.skip(Index(1));
        Ok((machine, orphans))
    }
}

fn decode<M: Message + Default>(value: Bytes, what: &'static str) -> Result<M, BoltError> {
    M::decode(value).map_err(|_| BoltError::Damaged(what))
}
