//! Validates keyspace changes against the membership, and applies them.
//!
//! A placement is computed before it is proposed. A member can be removed or drained in the
//! meantime, after which the operator may stop that machine. The nodes in a placement are therefore
//! checked again when the entry is applied. If they are out of date, creating a keyspace fails, and
//! an assignment is ignored.

use super::risks::v1;
use super::{ChangeOutcome, Metadata};
use crate::keyspace::{Keyspace, KeyspaceError, ServiceKind};
use crate::member::Role;
use crate::rebuild::{RebuildKind, RebuildPlan, RebuildUpdate, SpaceCheck};
use crate::state::change::Change;
use crate::version::Version;
use base::limits::VOTERS_MAX;
use base::{Index, KeyspaceId, NodeId};
use placement::plan::PlanError;

impl Metadata {
    /// Applies a change whose outcome is the list of keyspaces.
    pub(super) fn apply_to_keyspaces(&mut self, change: Change) -> Option<ChangeOutcome> {
        let changed = match change {
            Change::BeginRebuild(new, plan, sizes) => self.begin_rebuild(new, *plan, sizes),
            Change::UpdateRebuild(id, update) => self.update_rebuild(id, update),
            Change::CreateKeyspace(keyspace) => self.create_keyspace(keyspace),
            Change::DeleteKeyspace(id) => self.delete_keyspace(id),
            Change::Drain { node, on } => self.drain(node, on),
            Change::Offline { .. } => self.members.record(change).ok_or(KeyspaceError::NoMember),
            Change::Replicate { keyspace, replicas } => self.replicate(keyspace, replicas),
            Change::Place { nodes, .. }
                if !nodes.iter().all(|node| self.holders().any(|it| it.id == *node)) =>
            {
                Err(KeyspaceError::Nodes)
            }
            Change::Place { group, nodes } => self.keyspaces.place(self.applied, group, &nodes),
            Change::SetQuota { keyspace, quota } => self.keyspaces.set_quota(keyspace, quota),
            Change::RememberAcls(seen) => self.access.remember_acls(&self.keyspaces, seen),
            // `apply_change` and `apply_to_members` handle the other variants.
            _ => return None,
        };
        Some(ChangeOutcome::Keyspaces(changed.map(|()| self.keyspaces.all().cloned().collect())))
    }

    fn create_keyspace(&mut self, keyspace: Keyspace) -> Result<(), KeyspaceError> {
        self.rebuilds.check_not_rebuilt(keyspace.id)?;
        if self.version() < Version::V2 {
            v1::check_placement(&self.members, &keyspace, &[])?;
        }
        let assignable = self.assignable();
        self.keyspaces.create(self.applied, keyspace, |node| assignable.contains(&node))
    }

    fn delete_keyspace(&mut self, id: KeyspaceId) -> Result<(), KeyspaceError> {
        self.rebuilds.check_not_rebuilt(id)?;
        self.keyspaces.delete(self.applied, id, |node| self.members.has(node))?;
        self.access.users.forget_keyspace(id);
        self.rebuilds.on_keyspace_deleted(&mut self.keyspaces, id);
        Ok(())
    }

    fn begin_rebuild(
        &mut self,
        new: Keyspace,
        plan: RebuildPlan,
        sizes: Option<SpaceCheck>,
    ) -> Result<(), KeyspaceError> {
        self.rebuilds.check_plan(&self.members, &self.keyspaces, &new, &plan)?;
        if self.version() < Version::V2 {
            v1::check_placement(&self.members, &new, &plan.removed)?;
        }
        let assignable = self.assignable();
        let is_online = self.version() >= Version::V3
            && new.service == ServiceKind::Etcd
            && plan.kind == RebuildKind::Reshape
            && plan.upload.is_none();
        self.rebuilds.begin(&mut self.keyspaces, &assignable, self.applied, new, plan, sizes)?;
        if is_online {
            self.rebuilds.start_online();
        }
        self.remove_lost_holders();
        Ok(())
    }

    fn update_rebuild(&mut self, id: Index, update: RebuildUpdate) -> Result<(), KeyspaceError> {
        let version = self.version();
        if self.rebuilds.update(&mut self.keyspaces, version, id, update)? {
            self.remove_lost_holders();
        }
        Ok(())
    }

    /// Removes the members that a recovery has declared lost. A member with the last replica of a
    /// shard is kept until that shard has been replaced, so this is called again after the switch.
    fn remove_lost_holders(&mut self) {
        for node in self.rebuilds.newest().map(|it| it.plan.removed.clone()).unwrap_or_default() {
            self.remove_lost(node);
        }
    }

    fn drain(&mut self, node: NodeId, on: bool) -> Result<(), KeyspaceError> {
        if self.members.get(node).ok_or(KeyspaceError::NoMember)?.role == Role::Learner {
            return Err(KeyspaceError::Learner);
        }
        if on && self.version() < Version::V2 {
            v1::check_drain(&self.members, &self.keyspaces, node)?;
        }
        self.members.drain(node, on);
        Ok(())
    }

    /// Drains a member in preparation for its removal.
    pub(super) fn leave(&mut self, node: NodeId) {
        let may_leave =
            self.version() >= Version::V2 || v1::can_leave(&self.members, &self.keyspaces, node);
        if self.members.has(node) && may_leave {
            self.members.drain(node, true);
        }
    }

    fn replicate(&mut self, id: KeyspaceId, replicas: usize) -> Result<(), KeyspaceError> {
        let nodes = self.members.holders().count();
        match replicas {
            0 => Err(KeyspaceError::Plan(PlanError::NoReplicas)),
            many if many > VOTERS_MAX => Err(KeyspaceError::Replicas),
            many if many > nodes && self.version() < Version::V2 => {
                Err(KeyspaceError::Plan(PlanError::TooFewNodes { replicas, nodes }))
            }
            _ => self.keyspaces.replicate(id, replicas),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::ServiceKind;
    use crate::keyspace::{Partition, Shard};
    use crate::member::Member;
    use crate::rebuild::DataSize;
    use consensus::kind::ProtocolKind;

    /// Returns a keyspace that is placed on members 1 to 3.
    fn planned() -> Keyspace {
        Keyspace {
            id: KeyspaceId::named("orders"),
            name: "orders".into(),
            partition: Partition::default(),
            service: ServiceKind::Etcd,
            protocol: ProtocolKind::Raft,
            replicas: 3,
            has_automatic_replicas: false,
            quota: None,
            shards: vec![Shard::new((1..=3).map(NodeId).collect(), NodeId(1))],
        }
    }

    /// Returns a cluster in which member 3 is being drained for removal.
    fn draining(members: u64) -> Metadata {
        let member = |id| Member::new(NodeId(id), format!("n{id}"), vec![format!("http://{id}:1")]);
        let joins = (1..=members).map(member).map(Change::Join);
        let mut metadata = Metadata::default();
        for change in joins.chain([Change::Leave(NodeId(3))]) {
            metadata.apply(metadata.applied().next(), Some(change));
        }
        metadata
    }

    fn is_accepted(members: u64, change: Change) -> bool {
        let mut metadata = draining(members);
        metadata.apply(metadata.applied().next(), Some(change));
        metadata.keyspaces.all().count() == 1
    }

    #[test]
    fn the_sizes_of_a_rebuild_need_version_2_and_are_in_its_entry_and_in_checkpoints() {
        let size = DataSize { small: 4, large: 3 };
        let largest = DataSize { small: 2, large: 1 };
        let sizes = Some(SpaceCheck { size, largest, is_dry_run: false });
        let plan = RebuildPlan::new(RebuildKind::Restore, None);
        let change = Change::BeginRebuild(planned(), plan.into(), sizes);
        assert_eq!(change.since(), Version::V2);
        let entry = change.encode();
        assert!(
            Change::decode(&entry.slice(..entry.len() - 32)).is_err(),
            "kind 54 must include sizes"
        );
        let of_v1 = [&[entry[0], 47], &entry[2..]].concat();
        assert!(Change::decode(&of_v1.into()).is_err(), "kind 47 must not include sizes");
        let mut metadata = draining(4);
        metadata.apply(metadata.applied().next(), Change::decode(&change.encode()).ok());
        assert_eq!(Metadata::decode(&metadata.encode()).unwrap().rebuilds().sizes(), sizes);
    }

    #[test]
    fn a_recovery_that_names_non_voting_holders_needs_version_3_and_keeps_its_bytes() {
        let plain = RebuildPlan::new(RebuildKind::Recover, None);
        let plan = RebuildPlan { non_voting: vec![NodeId(7)], ..plain.clone() };
        let change = |plan: RebuildPlan| Change::BeginRebuild(planned(), plan.into(), None);
        assert_eq!(change(plain.clone()).since(), Version::V1);
        assert_eq!(change(plan.clone()).since(), Version::V3);
        assert!(change(plain).encode().ends_with(&[3, 0, 0, 0, 0, 0, 0, 0, 0]));
        let entry = change(plan.clone()).encode();
        assert!(entry.ends_with(&[4, 1, 7, 0, 0, 0, 0, 0, 0, 0, 0]), "{:?}", &entry[..]);
        assert_eq!(Change::decode(&entry), Ok(change(plan)));
    }

    #[test]
    fn stale_placement_is_rejected_if_it_would_block_a_drain() {
        let restore = RebuildPlan {
            kind: RebuildKind::Restore,
            replaces: None,
            upload: Some(1),
            backup_revision: 0,
            quota: None,
            lost: vec![],
            removed: vec![],
            non_voting: vec![],
            margin: 0,
            lock_delay_ms: None,
        };
        for change in [
            Change::CreateKeyspace(planned()),
            Change::BeginRebuild(planned(), restore.into(), None),
        ] {
            assert!(is_accepted(4, change.clone()));
            assert!(!is_accepted(3, change));
        }
        assert_eq!(
            v1::check_placement(draining(4).members(), &planned(), &[NodeId(4)]),
            Err(KeyspaceError::Changed)
        );
        let automatic = Keyspace { has_automatic_replicas: true, ..planned() };
        assert!(is_accepted(3, Change::CreateKeyspace(automatic)));
    }
}
