//! Encodes the metadata checkpoint, which always consists of a single chunk.

use super::keyspaces::replaced::{REPLACED_MAX, Replaced};
use super::keyspaces::tombstones::HOLDERS_MAX;
use super::members::URLS_BYTES_MAX;
use super::{AccessControl, Keyspaces, Membership, Metadata, Rebuilds, Versions};
use crate::member::ZONE_BYTES_MAX;
use crate::rebuild::CURSOR_BYTES_MAX;
use crate::users::Users;
use crate::users::grants::GRANTS_MAX;
use crate::version::Version;
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::codec::{Codec, CodecError, Reader, Writer};
use base::limits::{
    CHUNK_BYTES_MAX, GROUPS_MAX, KEYSPACE_NAME_BYTES_MAX, KEYSPACES_MAX, MEMBERS_MAX,
    NAME_BYTES_MAX, REMOVED_MEMBERS_MAX, URL_BYTES_MAX, URLS_MAX, USERS_BYTES_MAX, VOTERS_MAX,
};
use base::{ClusterIdentity, Index};
use bytes::Bytes;
use model::servers::DETAILS_BYTES_MAX;

/// The checkpoint format at cluster version 1.
const FORMAT_V1: u8 = 10;
/// The checkpoint format from cluster version 2 on. Any format other than these two is rejected.
const FORMAT: u8 = 11;

/// An upper bound on the size of one record's numeric fields and length prefixes, excluding its
/// strings and lists.
const FIELDS_BYTES: usize = 128;

const _: () = {
    let member =
        FIELDS_BYTES + NAME_BYTES_MAX + ZONE_BYTES_MAX + DETAILS_BYTES_MAX + 2 * URLS_MAX * 2;
    let removed = FIELDS_BYTES + URLS_MAX * (2 + URL_BYTES_MAX);
    let keyspace_or_tombstone = FIELDS_BYTES + KEYSPACE_NAME_BYTES_MAX;
    // A shard has its assigned nodes, its initial members, and its holders with an index each.
    let shard = FIELDS_BYTES + 2 * VOTERS_MAX * 8 + HOLDERS_MAX * 18;
    // Deleting a keyspace turns each shard into at most one set of remaining holders, which is
    // smaller than the shard.
    let remaining_holders = 2 + HOLDERS_MAX * 8;
    // The overhead of a user or permission is accounted as 16 bytes, but can take up to 18.
    let users = FIELDS_BYTES + USERS_BYTES_MAX + USERS_BYTES_MAX / 8;
    // A rebuild lists its lost shards and removed members, as well as the keyspaces that have been
    // filled.
    let rebuild =
        3 * FIELDS_BYTES + CURSOR_BYTES_MAX + GROUPS_MAX * 21 + (MEMBERS_MAX + KEYSPACES_MAX) * 10;
    let bytes = rebuild
        + REPLACED_MAX * FIELDS_BYTES
        + MEMBERS_MAX * 10
        + GRANTS_MAX * 8
        + MEMBERS_MAX * member
        + URLS_BYTES_MAX
        + REMOVED_MEMBERS_MAX * removed
        + KEYSPACES_MAX * keyspace_or_tombstone
        + GROUPS_MAX * (shard + remaining_holders)
        + users;
    assert!(bytes <= CHUNK_BYTES_MAX, "the metadata must fit in a single chunk");
};

impl Metadata {
    /// Encodes the metadata as a checkpoint chunk. The result is identical on all nodes at the same
    /// applied index.
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        bytes.put_u8(if self.version() >= Version::V2 { FORMAT } else { FORMAT_V1 });
        bytes.put_u64(self.applied.0);
        bytes.put_varint(self.members.all().count() as u64);
        self.put_state(&mut bytes);
        bytes.into()
    }

    /// Decodes the metadata from a checkpoint chunk.
    pub fn decode(chunk: &Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(chunk.clone());
        let format = reader.u8()?;
        if format != FORMAT && format != FORMAT_V1 {
            return Err(CodecError::Invalid { what: "format", got: u64::from(format) });
        }
        let applied = Index(reader.u64()?);
        let mut members = Membership::take(&mut reader)?;
        let (keyspaces, drained) = Keyspaces::take(&mut reader)?;
        for node in drained {
            members.drain(node, true);
        }
        let mut access = Box::<AccessControl>::default();
        access.users = Users::take(&mut reader)?;
        let versions = Versions::take(&mut reader)?;
        let mut identity = None;
        if versions.cluster() >= Some(Version::V2) {
            members.take_v2(&mut reader)?;
            identity = Some(ClusterIdentity(reader.u64()?)).filter(|it| it.0 > 0);
            access.take_v2(&mut reader)?;
        }
        let mut replaced = Replaced::default();
        if versions.cluster() >= Some(Version::V4) {
            access.users.recent_grants = Codec::take(&mut reader)?;
            replaced = Replaced::take(&mut reader)?;
        }
        let rebuilds = Box::new(Rebuilds::take(&mut reader, replaced)?);
        reader.finish()?;
        Ok(Self { identity, members, keyspaces, rebuilds, access, versions, applied })
    }

    /// Returns a hash of the applied state.
    pub fn state_hash(&self) -> u64 {
        let mut bytes = Vec::new();
        self.put_state(&mut bytes);
        base::checksum::hash64(&bytes)
    }

    fn put_state(&self, bytes: &mut Vec<u8>) {
        self.members.put(bytes);
        self.keyspaces.put(&Vec::from_iter(self.members.drained()), bytes);
        self.users().put(bytes);
        self.versions.put(bytes);
        if self.version() >= Version::V2 {
            self.members.put_v2(bytes);
            bytes.put_u64(self.identity.unwrap_or_default().0);
            self.access.put_v2(bytes);
        }
        if self.version() >= Version::V4 {
            self.users().recent_grants.put(bytes);
            self.rebuilds.replaced.put(bytes);
        }
        // The rebuilds must come last, because they are omitted entirely until the first rebuild.
        self.rebuilds.put(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::{Keyspace, KeyspaceError, Partition, ServiceKind, Shard};
    use crate::member::Member;
    use crate::state::ChangeOutcome;
    use crate::state::change::Change;
    use crate::users::UsersChange;
    use crate::version::Supported;
    use alloc::string::String;
    use base::NodeId;
    use base::{GroupId, KeyspaceId};
    use consensus::kind::ProtocolKind;

    fn apply(metadata: &mut Metadata, change: Change) -> Option<ChangeOutcome> {
        metadata.apply(metadata.applied().next(), Some(change))
    }

    fn with_members(count: u64) -> Metadata {
        let mut metadata = Metadata::default();
        for id in 1..=count {
            let member = Member::new(NodeId(id), format!("n{id}"), vec![format!("http://{id}:1")]);
            apply(&mut metadata, Change::Join(member));
        }
        metadata
    }

    fn create(name: &str, shards: Vec<Shard>) -> Change {
        Change::CreateKeyspace(Keyspace {
            id: KeyspaceId::named(name),
            name: name.into(),
            partition: Partition::default(),
            service: ServiceKind::Etcd,
            protocol: ProtocolKind::Raft,
            replicas: 1,
            has_automatic_replicas: false,
            quota: None,
            shards,
        })
    }

    fn assert_read_back(metadata: &Metadata) {
        let chunk = metadata.encode();
        assert!(chunk.len() <= CHUNK_BYTES_MAX, "{} bytes", chunk.len());
        assert_eq!(Metadata::decode(&chunk).map(|it| it == *metadata), Ok(true));
    }

    #[test]
    fn repeatedly_reassigned_shard_round_trips() {
        let mut metadata = with_members(70);
        apply(&mut metadata, create("orders", vec![Shard::new(vec![NodeId(1)], NodeId(1))]));
        for leader in (2..=70).map(NodeId) {
            apply(&mut metadata, Change::Assign { group: GroupId(2), nodes: vec![leader], leader });
        }
        assert_read_back(&metadata);
    }

    #[test]
    fn a_new_password_cannot_outgrow_the_chunk() {
        let mut metadata = with_members(1);
        let password = Bytes::from(vec![0; CHUNK_BYTES_MAX / 2]);
        let names = ["ann", "bob"].map(Bytes::from);
        let add =
            names.clone().map(|name| UsersChange::AddUser { name, password: Some("short".into()) });
        let change =
            names.map(|name| UsersChange::ChangePassword { name, password: password.clone() });
        for change in add.into_iter().chain(change) {
            apply(&mut metadata, Change::Users(change));
        }
        assert_read_back(&metadata);
    }

    #[test]
    fn urls_that_change_after_a_join_are_bounded_too() {
        let count = 200;
        let urls = |id: u64| -> Vec<String> {
            (0..URLS_MAX).map(|it| format!("{:<URL_BYTES_MAX$}", format!("{id}:{it}"))).collect()
        };
        let moved = |id| Change::Move { node: NodeId(id), peer_urls: urls(id) };
        let supported = Supported::BUILD;
        let published = |id| Change::Publish { node: NodeId(id), client_urls: urls(id), supported };
        for change in [&moved as &dyn Fn(u64) -> Change, &published] {
            let mut metadata = with_members(count);
            (1..=count).for_each(|id| drop(apply(&mut metadata, change(id))));
            assert!(metadata.encode().len() < 1200 << 10);
            assert_read_back(&metadata);
        }
    }

    /// No node confirms the deletions, and every shard has a different set of holders.
    #[test]
    fn deleted_keyspaces_do_not_pile_up() {
        let mut metadata = with_members(128);
        let shard =
            |at: u64| Shard::new(vec![NodeId(1 + at / 64), NodeId(65 + at % 64)], NodeId(1));
        let outcomes = ["a", "b", "c"].map(|name| {
            let shards = (0..GROUPS_MAX as u64).map(shard).collect();
            let outcome = apply(&mut metadata, create(name, shards));
            apply(&mut metadata, Change::DeleteKeyspace(KeyspaceId::named(name)));
            matches!(outcome, Some(ChangeOutcome::Keyspaces(Err(KeyspaceError::Unconfirmed(_)))))
        });
        assert_eq!(outcomes, [false, false, true]);
        assert_read_back(&metadata);
    }
}
