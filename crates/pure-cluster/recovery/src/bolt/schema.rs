//! The buckets, keys and values of etcd's database, as versions 3.3 to 3.7 have them.

use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use proto::authpb::{Permission, UserAddOptions};

/// Versions, by [`revision_key`]. The values are `mvccpb.KeyValue`.
pub(super) const VERSIONS: &str = "key";
/// [`StoredLease`] by its id, [`StoredUser`] and [`StoredRole`] by name.
pub(super) const LEASES: &str = "lease";
pub(super) const USERS: &str = "authUsers";
pub(super) const ROLES: &str = "authRoles";
/// The values are JSON.
pub(super) const MEMBERS: &str = "members";
/// The keys are `etcdserverpb.AlarmMember`.
pub(super) const ALARMS: &str = "alarm";

/// A bucket and its keys. Numbers are big-endian.
pub(super) const AUTH: &str = "auth";
pub(super) const AUTH_ENABLED: &str = "authEnabled";
pub(super) const AUTH_REVISION: &str = "authRevision";

/// A bucket and its keys. A compaction counts from when it is scheduled.
pub(super) const META: &str = "meta";
pub(super) const APPLIED_INDEX: &str = "consistent_index";
pub(super) const COMPACTED: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];
pub(super) const STORAGE_VERSION: &str = "storageVersion";
pub(super) const TERM: &str = "term";
/// Our own key, which etcd ignores: the member that made the file encrypts its data. It sorts after all others.
pub(super) const FROM_ENCRYPTED: &str = "trimaranFromEncrypted";

/// Follows the key of a version that is a deletion.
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
    /// Sorted.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(super) roles: Vec<Bytes>,
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<UserAddOptions>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredRole {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    /// Sorted by key.
    #[prost(message, repeated, tag = "2")]
    pub(super) permissions: Vec<Permission>,
}

/// The revision, `_`, the place in the revision, and a mark if it is a deletion.
pub(super) fn revision_key(revision: Revision, place: u64, is_deletion: bool) -> Vec<u8> {
    let mark: &[u8] = if is_deletion { &[DELETION] } else { &[] };
    [&revision.0.to_be_bytes()[..], b"_", &place.to_be_bytes(), mark].concat()
}

/// The revision in such a key, and whether it marks a deletion.
pub(super) fn read_revision_key(key: &[u8]) -> Option<(Revision, bool)> {
    let (revision, rest) = key.split_first_chunk()?;
    let is_deletion = match rest.strip_prefix(b"_")?.get(8..)? {
        [] => false,
        [DELETION] => true,
        _ => return None,
    };
    Some((Revision(u64::from_be_bytes(*revision)), is_deletion))
}
