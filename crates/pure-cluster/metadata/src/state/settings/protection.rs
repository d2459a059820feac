//! Maintains the cluster's protection level, which is the highest level that any member has
//! requested since an administrator last opened the cluster.
//!
//! If each node only followed its own configuration, a single member that started without the
//! setting would expose everyone's data. The recorded level is therefore at least as high as every
//! member's request (I213). It does not decrease when a member drops its request or leaves, and an
//! administrator can only open the cluster when no member requests protection.

use crate::codec::ByMember;
use crate::keyspace::{KeyspaceError, ServiceKind};
use crate::protection::Protection;
use crate::state::keyspaces::Keyspaces;
use crate::state::members::Membership;
use crate::users::grants::Grant;
use crate::users::{Users, UsersChange, UsersError};
use crate::version::Version;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::{Codec, Format, Read, Reader};
use base::{NodeId, invariant};
use model::acl_memory::{AclRecord, SeenAcls};

/// The cluster's access control state: the users, the protection level, and the recorded state of
/// Consul ACLs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AccessControl {
    pub(in crate::state) users: Users,
    pub(super) acls: AclRecord,
    /// The level that each member has requested. Only a removed member's request can be above the
    /// recorded level (I213).
    requested_levels: BTreeMap<NodeId, Protection>,
    /// True if the data comes from cluster version 1, and no node has recorded yet whether it
    /// contains ACLs.
    pub(super) inherits_protection: bool,
}

impl AccessControl {
    /// Returns the recorded state of Consul ACLs.
    pub const fn acls(&self) -> AclRecord {
        self.acls
    }

    /// Returns true if there is any access control state to preserve. If so, a backup must include
    /// the metadata even if there are no keyspaces.
    pub fn is_restricted(&self) -> bool {
        !self.users.is_untouched()
            || self.users.protection > Protection::Open
            || self.acls != AclRecord::Never
    }

    /// Returns the level that a member requests, or `None` if that is unknown. In an open cluster,
    /// a member that has not reported a level is assumed to request `Open`.
    pub(crate) fn requested_level(&self, node: NodeId) -> Option<Protection> {
        let unreported = (self.users.protection == Protection::Open).then_some(Protection::Open);
        self.requested_levels.get(&node).copied().or(unreported)
    }

    pub(crate) fn protect(&mut self, members: &Membership, node: NodeId, level: Protection) {
        if members.has(node) {
            self.users.close(level);
            self.requested_levels.insert(node, level);
            self.requested_levels.retain(|node, _| members.has(*node));
        }
    }

    pub(crate) fn inherit_protection(&mut self, level: Protection) {
        if core::mem::take(&mut self.inherits_protection) {
            self.users.close(level);
        }
    }

    /// Applies a change to the users. Rejects opening the cluster if a member would immediately
    /// close it again.
    pub(crate) fn change_users(
        &mut self,
        members: &Membership,
        version: Version,
        change: UsersChange,
    ) -> Result<(), UsersError> {
        if change == UsersChange::Open {
            if members.all().any(|it| self.requested_level(it.id) != Some(Protection::Open)) {
                return Err(UsersError::ClosedByMember);
            }
            self.inherits_protection = false;
        }
        if version < Version::V4 {
            return self.users.apply(change);
        }
        // Setting the current password again must not invalidate any tokens.
        if let UsersChange::ChangePassword { name, password } = &change
            && self.users.users.get(name).is_some_and(|it| it.password.as_ref() == Some(password))
        {
            return Ok(());
        }
        let grant = match &change {
            UsersChange::GrantRole { user, role } => Some(Grant::of_role(user, role)),
            UsersChange::GrantPermission { role, permission } => {
                Some(permission.scope.grant_to(role))
            }
            _ => None,
        };
        let revision = self.users.revision();
        self.users.apply(change)?;
        if let Some(grant) = grant.filter(|_| self.users.revision() > revision) {
            self.users.recent_grants.push(grant);
        }
        Ok(())
    }

    /// Records the ACL state reported by a shard. A report from a group that has been replaced is
    /// rejected, because members may already be serving its replacement.
    pub(crate) fn remember_acls(
        &mut self,
        keyspaces: &Keyspaces,
        seen: SeenAcls,
    ) -> Result<(), KeyspaceError> {
        keyspaces.shard(seen.group).ok_or(KeyspaceError::Replaced)?;
        self.acls.note(seen);
        Ok(())
    }

    /// Returns the Consul ACL state that a new cluster with these keyspaces must inherit.
    pub(super) fn inherited_acls(&self, keyspaces: &Keyspaces) -> AclRecord {
        self.acls.inherited(keyspaces.all().any(|it| it.service == ServiceKind::Consul))
    }

    /// Adapts the state for a new cluster with the same data and different members.
    pub(crate) fn rescue(&mut self, keyspaces: &Keyspaces, version: Version) {
        if version >= Version::V2 {
            self.acls = self.inherited_acls(keyspaces);
        }
        self.requested_levels.clear();
    }

    /// Encodes the fields other than the users. They are part of the checkpoint from cluster
    /// version 2 on.
    pub(crate) fn put_v2(&self, bytes: &mut Vec<u8>) {
        bytes.extend([self.users.protection as u8, u8::from(self.inherits_protection)]);
        ByMember::put(&self.requested_levels, bytes);
        self.acls.put(bytes);
    }

    pub(crate) fn take_v2(&mut self, reader: &mut Reader) -> Read<()> {
        self.users.protection = Protection::take(reader)?;
        self.inherits_protection = reader.u8()? != 0;
        self.requested_levels = ByMember::take(reader)?;
        self.acls = Codec::take(reader)?;
        Ok(())
    }

    /// Checks the invariants, and panics if one is violated.
    pub(crate) fn validate(&self, members: &Membership, version: Version) {
        let level = self.users.protection();
        invariant!(I213, members.all().all(|it| self.requested_level(it.id) <= Some(level)));
        invariant!(I213, version >= Version::V2 || level == Protection::Open);
        invariant!(I237, version >= Version::V2 || self.requested_levels.is_empty());
        self.users.validate();
    }
}
