//! Keeps the level of protection: the highest that a member has asked for since an administrator last opened the cluster.
//!
//! If each node followed only its own configuration, one member that starts without the setting would expose the data
//! of all. So the recorded level is at least what each member asks for (I213). It does not fall when a member stops
//! asking or leaves, and an administrator can open the cluster only when no member asks for protection.

use crate::protection::Protection;
use crate::state::change::Change;
use crate::state::{ChangeOutcome, LocalNode, Metadata};
use crate::users::{UsersChange, UsersError};
use crate::version::Version;
use base::NodeId;
use model::acl_memory::AclMemory;

impl Metadata {
    /// The change that records what this node asks for, if the metadata lacks that.
    pub(in crate::state) fn lacks_protection(&self, own: &LocalNode) -> Option<Change> {
        let level = own.protection?;
        (self.version() >= Version::V2 && self.asked_level(own.me) != Some(level))
            .then_some(Change::Protect { node: own.me, level })
    }

    /// What a member asks for, if that is known. Only a closed cluster needs the reports of those that ask for nothing.
    fn asked_level(&self, node: NodeId) -> Option<Protection> {
        let unreported = (self.users.protection == Protection::Open).then_some(Protection::Open);
        self.asked_levels.get(&node).copied().or(unreported)
    }

    pub(in crate::state) fn protect(
        &mut self,
        node: NodeId,
        level: Protection,
    ) -> Option<ChangeOutcome> {
        if self.has(node) && self.version() >= Version::V2 {
            self.users.close(level);
            self.asked_levels.insert(node, level);
            self.asked_levels.retain(|node, _| self.members.contains_key(node));
        }
        None
    }

    /// Applies a change of the users, unless it conflicts with the rest of the metadata.
    pub(in crate::state) fn change_users(&mut self, change: UsersChange) -> ChangeOutcome {
        match &change {
            UsersChange::GrantPermission { permission, .. }
                if self.keyspaces.lacks(permission.scope.keyspace) =>
            {
                return ChangeOutcome::NoSuchKeyspace;
            }
            UsersChange::Open
                if self.all().any(|it| self.asked_level(it.id) != Some(Protection::Open)) =>
            {
                return ChangeOutcome::Users(Err(UsersError::ClosedByMember));
            }
            UsersChange::Open => self.inherits_protection = false,
            _ => {}
        }
        ChangeOutcome::Users(self.users.apply(change))
    }

    /// Whether a backup needs the metadata even without keyspaces: for the users, the level or the memory of Consul's ACLs.
    pub fn restricts_access(&self) -> bool {
        !self.users.is_untouched()
            || self.users.protection > Protection::Open
            || self.acls != AclMemory::Never
    }

    /// Gives a restored cluster the protection of the one that was backed up.
    pub(in crate::state) fn keep_protection_of(&mut self, old: &Self) {
        self.users.protection = old.users.protection;
        self.inherits_protection = old.is_protected_by_data();
        self.acls = old.inherited_acls();
        if old.keyspaces.all().any(|it| it.service.has_acls())
            || self.users.protection > Protection::Open
            || self.acls != AclMemory::Never
        {
            // The format of version 1 cannot hold any of them, and ACLs in its data would close the cluster.
            self.version = Some(old.version().max(Version::V2));
        }
    }
}
