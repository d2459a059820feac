//! Keeps the level of protection: the highest that a member has asked for since an administrator last opened the cluster.
//!
//! If each node followed only its own configuration, one member that starts without the setting would expose the data
//! of all. So the recorded level is at least what each member asks for (I213). It does not fall when a member stops
//! asking or leaves, and an administrator can open the cluster only when no member asks for protection.

use crate::codec::ByMember;
use crate::keyspace::{KeyspaceError, ServiceKind};
use crate::protection::Protection;
use crate::state::keyspaces::Keyspaces;
use crate::state::members::Membership;
use crate::users::{Users, UsersChange, UsersError};
use crate::version::Version;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::{Codec, Format, Read, Reader};
use base::{NodeId, invariant};
use model::acl_memory::{AclMemory, SeenAcls};

/// Who may use the cluster: the users, the level of protection, and what is remembered of Consul's ACLs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AccessControl {
    pub(in crate::state) users: Users,
    pub(super) acls: AclMemory,
    /// The levels that the members have reported. Only those of removed ones may be above the recorded level (I213).
    asked_levels: BTreeMap<NodeId, Protection>,
    /// The data is from cluster version 1, and no node has recorded yet whether it has ACLs.
    pub(super) inherits_protection: bool,
}

impl AccessControl {
    /// What the cluster remembers of Consul's ACLs.
    pub const fn acls(&self) -> AclMemory {
        self.acls
    }

    /// Whether a backup needs the metadata even without keyspaces: for the users, the level or the memory of Consul's ACLs.
    pub fn is_restricted(&self) -> bool {
        !self.users.is_untouched()
            || self.users.protection > Protection::Open
            || self.acls != AclMemory::Never
    }

    /// What a member asks for, if that is known. Only a closed cluster needs the reports of those that ask for nothing.
    pub(crate) fn asked_level(&self, node: NodeId) -> Option<Protection> {
        let unreported = (self.users.protection == Protection::Open).then_some(Protection::Open);
        self.asked_levels.get(&node).copied().or(unreported)
    }

    pub(crate) fn protect(&mut self, members: &Membership, node: NodeId, level: Protection) {
        if members.has(node) {
            self.users.close(level);
            self.asked_levels.insert(node, level);
            self.asked_levels.retain(|node, _| members.has(*node));
        }
    }

    pub(crate) fn inherit_protection(&mut self, level: Protection) {
        if core::mem::take(&mut self.inherits_protection) {
            self.users.close(level);
        }
    }

    /// Applies a change of the users, unless it opens a cluster that a member would close again.
    pub(crate) fn change_users(
        &mut self,
        members: &Membership,
        change: UsersChange,
    ) -> Result<(), UsersError> {
        if change == UsersChange::Open {
            if members.all().any(|it| self.asked_level(it.id) != Some(Protection::Open)) {
                return Err(UsersError::ClosedByMember);
            }
            self.inherits_protection = false;
        }
        self.users.apply(change)
    }

    /// The report about a replaced group is refused, because members may serve the new one already.
    pub(crate) fn remember_acls(
        &mut self,
        keyspaces: &Keyspaces,
        seen: SeenAcls,
    ) -> Result<(), KeyspaceError> {
        keyspaces.shard(seen.group).ok_or(KeyspaceError::Replaced)?;
        self.acls.note(seen);
        Ok(())
    }

    /// What a new cluster with these keyspaces must remember of Consul's ACLs.
    pub(super) fn inherited_acls(&self, keyspaces: &Keyspaces) -> AclMemory {
        self.acls.inherited(keyspaces.all().any(|it| it.service == ServiceKind::Consul))
    }

    /// Keeps what holds in a new cluster with the same data and other members.
    pub(crate) fn rescue(&mut self, keyspaces: &Keyspaces, version: Version) {
        if version >= Version::V2 {
            self.acls = self.inherited_acls(keyspaces);
        }
        self.asked_levels.clear();
    }

    /// Appends what a checkpoint has beside the users, from cluster version 2 on.
    pub(crate) fn put_v2(&self, bytes: &mut Vec<u8>) {
        bytes.extend([self.users.protection as u8, u8::from(self.inherits_protection)]);
        ByMember::put(&self.asked_levels, bytes);
        self.acls.put(bytes);
    }

    pub(crate) fn take_v2(&mut self, reader: &mut Reader) -> Read<()> {
        self.users.protection = Protection::take(reader)?;
        self.inherits_protection = reader.u8()? != 0;
        self.asked_levels = ByMember::take(reader)?;
        self.acls = Codec::take(reader)?;
        Ok(())
    }

    /// Stops the process on a violation.
    pub(crate) fn validate(&self, members: &Membership, version: Version) {
        let level = self.users.protection();
        invariant!(I213, members.all().all(|it| self.asked_level(it.id) <= Some(level)));
        invariant!(I213, version >= Version::V2 || level == Protection::Open);
        invariant!(I237, version >= Version::V2 || self.asked_levels.is_empty());
        self.users.validate();
    }
}
