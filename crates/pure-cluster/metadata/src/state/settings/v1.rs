//! Carries the protection of cluster version 1, which ACLs in the data switch on, over into a recorded level.
//!
//! Version 1 records no level, so raising the version would otherwise open such a cluster. The old rule stays in force
//! until one entry has recorded what a node found in the data.

use crate::state::Metadata;
use crate::version::Version;
use base::Index;

impl Metadata {
    /// Whether the level depends on ACLs in data from version 1, and no applied entry has recorded it yet.
    pub fn inherits_protection(&self) -> bool {
        self.versions.cluster == Some(Version::V1)
            || self.access.inherits_protection
            || self.is_restored_by_v1()
    }

    /// Whether release 0.1 has restored data that may have ACLs, and no member has started on it. Later releases set a version.
    fn is_restored_by_v1(&self) -> bool {
        let with_acls = self.keyspaces.all().filter(|it| it.service.has_acls());
        // Only a restore makes shards at the index of the bootstrap record.
        self.versions.cluster.is_none()
            && !self.members.is_empty()
            && with_acls.flat_map(|it| &it.shards).any(|it| it.made == Index(1))
    }

    /// Whether ACLs in the data close the cluster, and some keyspace may have ACLs.
    pub(super) fn is_protected_by_data(&self) -> bool {
        self.inherits_protection() && self.keyspaces.all().any(|it| it.service.has_acls())
    }

    /// Gives a restored cluster the protection of the one that was backed up.
    pub(in crate::state) fn keep_protection_of(&mut self, old: &Self) {
        self.access.users.protection = old.users().protection;
        self.access.inherits_protection = old.is_protected_by_data();
        self.access.acls = old.access.inherited_acls(&old.keyspaces);
        if old.keyspaces.all().any(|it| it.service.has_acls()) || self.access.is_restricted() {
            // The format of version 1 cannot hold a level or ACLs, and ACLs in its data would close the cluster.
            self.versions.cluster = Some(old.version().max(Version::V2));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::{Bootstrap, MemberSpec};
    use crate::keyspace::{Keyspace, ServiceKind, Shard};
    use crate::state::change::Change;
    use crate::version::Supported;
    use base::KeyspaceId;

    /// The first start gave such a directory version 2, and so opened it.
    #[test]
    fn acls_count_in_a_directory_that_only_version_1_has_written() {
        let spec = MemberSpec { name: "a".into(), peer_urls: ["http://a:1".into()].into() };
        let bootstrap = Bootstrap::new("t", Default::default(), &[spec]).unwrap();
        let node = bootstrap.members[0].id;
        let keyspace = Keyspace {
            quota: None,
            id: KeyspaceId::named("zookeeper"),
            name: "zookeeper".into(),
            partition: Default::default(),
            service: ServiceKind::ZooKeeper,
            protocol: bootstrap.protocol,
            replicas: 1,
            has_automatic_replicas: true,
            shards: [Shard::new([].into(), Default::default())].into(),
        };
        let mut old = Metadata::default();
        old.apply(Index(1), Some(Change::CreateKeyspace(keyspace)));
        let current = old.refounded(bootstrap, false);
        let of_v1 = Metadata { versions: Default::default(), ..current.clone() };
        for (mut metadata, counts_acls) in [(current, false), (of_v1, true)] {
            assert_eq!(metadata.inherits_protection(), counts_acls);
            metadata.on_supported(node, Supported::BUILD);
            assert_eq!(metadata.inherits_protection(), counts_acls);
        }
    }
}
