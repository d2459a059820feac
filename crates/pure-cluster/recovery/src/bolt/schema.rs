//! Defines the buckets, keys and values in the database of etcd 3.3 to 3.7.

use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use proto::authpb::{Permission, UserAddOptions};

/// The bucket that maps each [`revision_key`] to an `mvccpb.KeyValue`.
pub(super) const VERSIONS: &str = "key";
/// The bucket that maps lease IDs to [`StoredLease`]. The next two buckets map names to
/// [`StoredUser`] and [`StoredRole`].
pub(super) const LEASES: &str = "lease";
pub(super) const USERS: &str = "authUsers";
pub(super) const ROLES: &str = "authRoles";
/// The bucket for cluster members. Its values are JSON.
pub(super) const MEMBERS: &str = "members";
/// The bucket for alarms. Its keys are encoded `etcdserverpb.AlarmMember` messages.
pub(super) const ALARMS: &str = "alarm";

/// The bucket for authentication state, followed by its keys. Numbers are big-endian.
pub(super) const AUTH: &str = "auth";
pub(super) const AUTH_ENABLED: &str = "authEnabled";
pub(super) const AUTH_REVISION: &str = "authRevision";

/// The bucket for metadata, followed by its keys. A compaction is treated as complete as soon as it
/// is scheduled.
pub(super) const META: &str = "meta";
pub(super) const APPLIED_INDEX: &str = "consistent_index";
pub(super) const COMPACTED: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];
pub(super) const STORAGE_VERSION: &str = "storageVersion";
pub(super) const TERM: &str = "term";
/// A Trimaran-specific key that marks a file from a cluster that does not admit anonymous clients.
/// It sorts after all of etcd's keys in the bucket.
pub(super) const CLOSED: &str = "trimaranClosed";
/// A Trimaran-specific key that marks a file exported by a member with encryption at rest. etcd
/// ignores it. It sorts after all other keys in the bucket.
pub(super) const FROM_ENCRYPTED: &str = "trimaranFromEncrypted";

/// The suffix that marks a revision key as a tombstone.
const DELETION: u8 = b't';

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredLease {
    #[prost(int64, tag = "1")]
    pub(super) id: i64,
    #[prost(int64, tag = "2")]
    pub(super) ttl_s: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredUser {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    /// A bcrypt hash.
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) password: Bytes,
    /// The user's roles, in sorted order.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(super) roles: Vec<Bytes>,
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<UserAddOptions>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredRole {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    /// The role's permissions, sorted by key.
    #[prost(message, repeated, tag = "2")]
    pub(super) permissions: Vec<Permission>,
}

/// Encodes a revision key: the revision, `_`, the sub-revision, and a tombstone marker for a
/// deletion.
pub(super) fn revision_key(revision: Revision, place: u64, is_deletion: bool) -> Vec<u8> {
    let mark: &[u8] = if is_deletion { &[DELETION] } else { &[] };
    [&revision.0.to_be_bytes()[..], b"_", &place.to_be_bytes(), mark].concat()
}

/// Decodes a revision key. Returns the revision, and whether the key is a tombstone.
pub(super) fn read_revision_key(key: &[u8]) -> Option<(Revision, bool)> {
    let (revision, rest) = key.split_first_chunk()?;
    let is_deletion = match rest.strip_prefix(b"_")?.get(8..)? {
        [] => false,
        [DELETION] => true,
        _ => return None,
    };
    Some((Revision(u64::from_be_bytes(*revision)), is_deletion))
}
