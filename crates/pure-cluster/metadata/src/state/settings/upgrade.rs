//! Keeps the cluster version. It never falls, and rises only to a version that every node supports.
//!
//! A replica stops at an entry that it cannot decode, so a new release must not write new kinds of entries while an old
//! one may read them. Each member reports the versions that it supports. Members that are down count too, as do removed
//! nodes that still hold shards, because they may yet get entries.

use crate::member::MemberError;
use crate::state::change::Change;
use crate::state::{LocalNode, Metadata};
use crate::version::{NodeVersions, Supported, Unsupported, Version, VersionReport};
use alloc::string::String;
use base::NodeId;

impl Metadata {
    /// The cluster version as of the applied entries. The true one is never lower.
    pub fn version(&self) -> Version {
        self.versions.cluster.unwrap_or(Version::V1)
    }

    /// The version to tell operators and joining nodes. This build stops in a cluster below [`Version::OLDEST`], so a lower
    /// [`Self::version`] only means that the cluster is new or that the log is being replayed.
    pub fn reported_version(&self) -> Version {
        self.version().max(Version::OLDEST)
    }

    /// The cluster version, and what each node supports.
    pub fn version_report(&self) -> VersionReport {
        let node = |id| NodeVersions {
            id,
            name: self.members.get(id).map_or_else(String::new, |it| it.name.clone()),
            supported: self.versions.supported_by(id),
        };
        VersionReport {
            cluster: self.reported_version(),
            nodes: self.readers().map(node).collect(),
        }
    }

    /// How many nodes keep the cluster from rising to this version.
    pub fn count_unsupporting(&self, version: Version) -> usize {
        let supports =
            |node| self.versions.supported_by(node).is_some_and(|it| it.check(version).is_ok());
        self.readers().filter(|node| !supports(*node)).count()
    }

    /// Fails if this node must stop, because its build does not support the cluster version.
    ///
    /// A version that is too old is judged only as of the end of the log, because a checkpoint of an upgraded cluster can be
    /// older than the upgrade. `unapplied` yields the changes after the applied ones, with `None` for a gap. It is `None`
    /// itself if the log has lost entries.
    pub fn check_version(
        &self,
        own: &LocalNode,
        unapplied: Option<impl Iterator<Item = Option<Change>>>,
    ) -> Result<(), Unsupported> {
        let mut version = self.versions.cluster;
        if let Some(version) = version.filter(|it| *it >= own.supported.oldest) {
            return own.supported.check(version);
        }
        let Some(unapplied) = unapplied else { return Ok(()) };
        // A new node replays versions that the cluster has long left. Only the entry that registers its disk shows that it
        // has caught up, and only if no entry before that is missing.
        let mut registered = self.members.incarnation(own.me);
        let mut has_gap = false;
        for change in unapplied {
            match change {
                None => has_gap = true,
                Some(Change::Publish { supported, .. }) => {
                    version = version.or(Some(supported.newest));
                }
                Some(Change::RaiseVersion(raised)) => version = version.max(Some(raised)),
                Some(Change::Incarnation { node, incarnation }) if node == own.me && !has_gap => {
                    registered = registered.or(Some(incarnation));
                }
                Some(_) => {}
            }
        }
        match version.filter(|it| *it < own.supported.oldest) {
            Some(version) if registered == Some(own.owner.incarnation) => {
                own.supported.check(version)
            }
            _ => Ok(()),
        }
    }

    /// Records what a member supports. A new cluster gets the newest version of the first member that reports.
    pub(in crate::state) fn on_supported(&mut self, node: NodeId, supported: Supported) {
        self.versions.supported.insert(node, supported);
        if self.versions.cluster.is_none() {
            self.access.inherits_protection =
                supported.newest > Version::V1 && self.is_protected_by_data();
            self.versions.cluster = Some(supported.newest);
        }
    }

    /// Does nothing if the cluster has this version already, or a higher one.
    pub(in crate::state) fn raise_version(&mut self, version: Version) -> Result<(), MemberError> {
        if version > self.version() {
            if self.count_unsupporting(version) > 0 {
                return Err(MemberError::NotUpgraded);
            }
            self.access.inherits_protection = self.is_protected_by_data();
            self.versions.cluster = Some(version);
        }
        Ok(())
    }

    /// Raises version 1 in a recovered cluster, which could not start otherwise. Its only member supports version 2.
    pub(in crate::state) fn leave_version_1(&mut self) {
        if self.versions.cluster == Some(Version::V1) {
            self.access.inherits_protection = self.is_protected_by_data();
            self.versions.cluster = Some(Version::V2);
        }
    }

    /// The nodes that get entries, now or when they return.
    fn readers(&self) -> impl Iterator<Item = NodeId> {
        let leaving = self.members.all_gone().filter(|node| self.keyspaces.has_holder(*node));
        self.members.all().map(|it| it.id).chain(leaving)
    }
}
