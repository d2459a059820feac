//! Converts the implicit protection of cluster version 1 into a recorded protection level.
//!
//! At version 1, a cluster is closed if its data contains ACLs, and no level is recorded. Raising
//! the version would therefore open such a cluster. To prevent that, the old rule remains in effect
//! until a node has inspected the data and an entry has recorded the result.

use crate::state::Metadata;
use crate::version::Version;
use base::Index;

impl Metadata {
    /// Returns true if the protection level still depends on ACLs in data from version 1, because
    /// no applied entry has recorded it yet.
    pub fn inherits_protection(&self) -> bool {
        self.versions.cluster == Some(Version::V1)
            || self.access.inherits_protection
            || self.is_restored_by_v1()
    }

    /// Returns true if release 0.1 restored data that may contain ACLs, and no member has started
    /// on it yet. Later releases set a cluster version when they restore.
    fn is_restored_by_v1(&self) -> bool {
        let with_acls = self.keyspaces.all().filter(|it| it.service.has_acls());
        // Only a restore creates shards at the same index as the bootstrap record.
        self.versions.cluster.is_none()
            && !self.members.is_empty()
            && with_acls.flat_map(|it| &it.shards).any(|it| it.made == Index(1))
    }

    /// Returns true if the version 1 rule is in effect and some keyspace may contain ACLs.
    pub(super) fn is_protected_by_data(&self) -> bool {
        self.inherits_protection() && self.keyspaces.all().any(|it| it.service.has_acls())
    }

    /// Copies the protection settings of a backed-up cluster to the cluster that is restored from
    /// it.
    pub(in crate::state) fn keep_protection_of(&mut self, old: &Self) {
        self.access.users.protection = old.users().protection;
        self.access.inherits_protection = old.is_protected_by_data();
        self.access.acls = old.access.inherited_acls(&old.keyspaces);
        if old.keyspaces.all().any(|it| it.service.has_acls()) || self.access.is_restricted() {
            // Without a version, the metadata cannot store a protection level or the ACL state,
            // and any ACLs in the data would close the cluster.
            self.versions.cluster = Some(old.version().max(Version::OLDEST));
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

    /// Regression test: the first start upgraded such a directory to version 2, which opened the
    /// cluster.
    #[test]
    fn acls_still_protect_a_directory_written_only_by_version_1() {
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
        let current = old.rebootstrapped(bootstrap, false);
        let of_v1 = Metadata { versions: Default::default(), ..current.clone() };
        for (mut metadata, counts_acls) in [(current, false), (of_v1, true)] {
            assert_eq!(metadata.inherits_protection(), counts_acls);
            metadata.on_supported(node, Supported::BUILD);
            assert_eq!(metadata.inherits_protection(), counts_acls);
        }
    }
}
