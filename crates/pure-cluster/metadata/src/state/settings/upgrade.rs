//! Maintains the cluster version. It never decreases, and can only be raised to a version that
//! every node supports.
//!
//! A replica halts at an entry that it cannot decode, so a new release must not write new kinds of
//! entries while an old release might read them. Each member therefore reports the versions that it
//! supports. Members that are down also count, as do removed nodes that still hold shards, because
//! they may still receive entries.

use crate::member::MemberError;
use crate::state::change::Change;
use crate::state::{LocalNode, Metadata};
use crate::version::{NodeVersions, Standing, Supported, Unsupported, Version, VersionReport};
use alloc::string::String;
use base::NodeId;

impl Metadata {
    /// Returns the cluster version as of the last applied entry. The latest committed version may
    /// be higher, but never lower.
    pub fn version(&self) -> Version {
        self.versions.cluster.unwrap_or(Version::V1)
    }

    /// Returns the cluster version to report to operators and joining nodes.
    ///
    /// This release does not run in a cluster below [`Version::OLDEST`], so a lower
    /// [`Self::version`] only means that the cluster is new or that the log is still being
    /// replayed.
    pub fn reported_version(&self) -> Version {
        self.version().max(Version::OLDEST)
    }

    /// Returns the cluster version and the versions that each node supports.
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

    /// Returns the number of nodes that have not reported support for `version`, and so block an
    /// upgrade to it.
    pub fn count_unsupporting(&self, version: Version) -> usize {
        let supports =
            |node| self.versions.supported_by(node).is_some_and(|it| it.check(version).is_ok());
        self.readers().filter(|node| !supports(*node)).count()
    }

    /// Returns what this node may do at the cluster version, or an error if it must stop.
    ///
    /// Whether the version is too old is decided as of the end of the log, because an upgraded
    /// cluster can have a checkpoint from before the upgrade. `unapplied` yields the changes that
    /// have not been applied yet, with `None` for a gap. The argument itself is `None` if the log
    /// has lost entries.
    pub fn check_version(
        &self,
        own: &LocalNode,
        unapplied: Option<impl Iterator<Item = Option<Change>>>,
    ) -> Result<Standing, Unsupported> {
        let mut version = self.versions.cluster;
        if let Some(version) = version.filter(|it| *it >= own.supported.oldest) {
            return own.supported.check(version).map(|()| Standing::Supported);
        }
        // A new node replays versions that the cluster left long ago. It is only known to have
        // caught up once it sees the entry that registers its own disk, with no gaps before that
        // entry.
        let mut registered = self.members.incarnation(own.me).filter(|_| unapplied.is_some());
        let mut has_gap = false;
        let mut has_consent = own.may_migrate;
        for change in unapplied.into_iter().flatten() {
            match change {
                None => has_gap = true,
                Some(Change::Publish { supported, .. }) => {
                    version = version.or(Some(supported.newest));
                }
                Some(Change::RaiseVersion(raised)) => version = version.max(Some(raised)),
                // The entry may never commit, but it shows that the operator has consented.
                Some(Change::Migrate { .. }) => has_consent = true,
                Some(Change::Incarnation { node, incarnation }) if node == own.me && !has_gap => {
                    registered = registered.or(Some(incarnation));
                }
                Some(_) => {}
            }
        }
        match version {
            Some(cluster) if cluster >= own.supported.oldest => Ok(Standing::Supported),
            // This includes a node that has lost its data, which could otherwise connect to the
            // earlier release, and then migrate a cluster that is still running.
            _ if has_consent => Ok(Standing::Migrating),
            Some(cluster) if registered == Some(own.owner.incarnation) => {
                Err(Unsupported { cluster, supported: own.supported })
            }
            _ => Ok(Standing::Supported),
        }
    }

    /// Records the versions that a member supports. A new cluster starts at the newest version
    /// supported by the first member that reports.
    pub(in crate::state) fn on_supported(&mut self, node: NodeId, supported: Supported) {
        self.versions.supported.insert(node, supported);
        if self.versions.cluster.is_none() {
            self.access.inherits_protection =
                supported.newest > Version::V1 && self.is_protected_by_data();
            self.versions.cluster = Some(supported.newest);
        }
    }

    /// Raises the cluster version. Does nothing if the cluster is already at this version or a
    /// higher one.
    pub(in crate::state) fn raise_version(&mut self, version: Version) -> Result<(), MemberError> {
        if version > self.version() {
            if self.count_unsupporting(version) > 0 {
                return Err(MemberError::NotUpgraded);
            }
            self.advance_to(version);
        }
        Ok(())
    }

    /// Raises the cluster version without waiting for the members that are down. Does nothing if
    /// the version has changed since the entry was proposed, because the cluster may then be in a
    /// rolling upgrade that the operator can still roll back.
    pub(in crate::state) fn migrate(&mut self, from: Version, to: Version) {
        if self.versions.cluster == Some(from) {
            self.advance_to(to);
        }
    }

    /// Raises the version of the cluster to at least `version`.
    fn advance_to(&mut self, version: Version) {
        if self.version() < version {
            self.access.inherits_protection = self.is_protected_by_data();
            self.versions.cluster = Some(version);
        }
    }

    /// Closes a restored or recovered cluster whose data was protected by users or settings that
    /// it no longer has.
    pub fn close(&mut self) {
        self.versions.cluster.get_or_insert(Version::NEWEST);
        self.access.users.close(crate::protection::Protection::Closed);
    }

    /// Raises a recovered cluster to a version that its only member supports, so that it starts
    /// without a migration.
    pub(in crate::state) fn leave_old_versions(&mut self) {
        if self.versions.cluster.is_some() {
            self.advance_to(Version::OLDEST);
        }
    }

    /// Returns the nodes that receive log entries, including those that are currently down.
    fn readers(&self) -> impl Iterator<Item = NodeId> {
        let leaving = self.members.all_removed().filter(|node| self.keyspaces.has_holder(*node));
        self.members.all().map(|it| it.id).chain(leaving)
    }
}
