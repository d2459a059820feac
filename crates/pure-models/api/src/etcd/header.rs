//! Converts response headers, numbers and key-value pairs to their wire format.

use base::{ClusterId, NodeId, Revision};
use etcd::KeyValue;
use proto::{etcdserverpb, mvccpb};

/// The response header, which identifies the responding member and its revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// The cluster ID. Never 0 on the wire.
    pub cluster_id: ClusterId,
    /// The ID of the responding member. Never 0 on the wire.
    pub member_id: NodeId,
    /// The latest revision known to the member. Responses that have their own revision override it.
    pub revision: Revision,
    /// The term reported to clients. Never 0 on the wire.
    pub raft_term: u64,
}

impl Header {
    /// Returns a copy of the header with the given revision.
    #[must_use]
    pub const fn at(self, revision: Revision) -> Self {
        Self { revision, ..self }
    }

    /// Converts the header to its wire format.
    #[must_use]
    pub fn wire(self) -> etcdserverpb::ResponseHeader {
        etcdserverpb::ResponseHeader {
            cluster_id: self.cluster_id.0,
            member_id: self.member_id.0,
            revision: signed(self.revision.0),
            raft_term: self.raft_term,
        }
    }
}

/// Converts a count or revision to `i64`, saturating on overflow. These values start at zero and
/// grow by one, so they never overflow in practice.
#[must_use]
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Converts a key-value pair to its wire format.
#[must_use]
pub fn pair(kv: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key,
        create_revision: signed(kv.create.0),
        mod_revision: signed(kv.modified.0),
        version: signed(kv.version),
        value: kv.value,
        lease: kv.lease,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn header_carries_cluster_id_member_id_revision_and_term() {
        let header = Header {
            cluster_id: ClusterId(7),
            member_id: NodeId(2),
            revision: Revision(40),
            raft_term: 3,
        };
        let wire = header.at(Revision(41)).wire();
        assert_eq!((wire.cluster_id, wire.member_id, wire.revision, wire.raft_term), (7, 2, 41, 3));
    }

    #[test]
    fn signed_conversion_saturates_at_i64_max() {
        assert_eq!(signed(0), 0);
        assert_eq!(signed(i64::MAX as u64), i64::MAX);
        assert_eq!(signed(u64::MAX), i64::MAX);
    }

    #[test]
    fn key_value_conversion_keeps_every_etcd_field() {
        let wire = pair(KeyValue {
            key: Bytes::from_static(b"k"),
            create: Revision(2),
            modified: Revision(5),
            version: 3,
            lease: 9,
            value: Bytes::from_static(b"v"),
            extension: Bytes::from_static(b"not etcd's"),
        });
        assert_eq!((&wire.key[..], &wire.value[..]), (&b"k"[..], &b"v"[..]));
        assert_eq!((wire.create_revision, wire.mod_revision), (2, 5));
        assert_eq!((wire.version, wire.lease), (3, 9));
    }
}
