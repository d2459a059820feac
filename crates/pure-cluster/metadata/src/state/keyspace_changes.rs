//! Validates keyspace changes against the membership and applies them.
//!
//! A placement is computed before it is proposed, and a member may be removed or drained in between. The operator may
//! then have stopped that machine. So the nodes of a placement are checked again when its entry is applied: a stale
//! creation fails, and a stale assignment is ignored.

use super::{ChangeOutcome, Metadata};
use crate::keyspace::KeyspaceError;
use crate::keyspace::{Keyspace, ServiceKind};
use crate::member::{Member, Presence, Role};
use crate::state::change::Change;
use crate::version::Version;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::limits::REPLICAS_USUAL;
use base::limits::VOTERS_MAX;
use base::{Index, KeyspaceId, NodeId};
use model::acl_memory::{AclMemory, SeenAcls};
use placement::plan::PlanError;

impl Metadata {
    /// Applies a keyspace change. Returns the response if the change has one.
    pub(super) fn apply_to_keyspaces(
        &mut self,
        index: Index,
        change: Change,
    ) -> Option<ChangeOutcome> {
        match change {
            Change::BeginRebuild(keyspace, plan, sizes) => {
                let begun = self.begin_rebuild(index, keyspace, *plan, sizes);
                Some(self.keyspaces_or(begun))
            }
            Change::UpdateRebuild(id, update) => {
                let updated = self.update_rebuild(index, id, update);
                Some(self.keyspaces_or(updated))
            }
            Change::CreateKeyspace(keyspace) => {
                let created = self.create_keyspace(index, keyspace);
                Some(self.keyspaces_or(created))
            }
            Change::Assign { group, nodes, leader } => {
                let assignable = self.assignable();
                self.keyspaces.assign(index, group, &nodes, leader, |it| assignable.contains(&it));
                None
            }
            Change::Settled { group, assigned } => {
                self.keyspaces.on_settled(index, group, assigned);
                None
            }
            Change::Drain { node, on } => {
                let drained = self.drain(node, on);
                Some(self.keyspaces_or(drained))
            }
            Change::Leave(node) => {
                if self.has(node) && self.v1_can_leave(node) {
                    self.keyspaces.drain(node, true);
                }
                None
            }
            Change::Offline { node, on } => {
                let presence = if on { Presence::Offline } else { Presence::Up };
                let marked = self.members.get_mut(&node).map(|member| member.presence = presence);
                Some(self.keyspaces_or(marked.ok_or(KeyspaceError::NoMember)))
            }
            Change::Replicate { keyspace, replicas } => {
                let done = match replicas {
                    0 => Err(KeyspaceError::Plan(PlanError::NoReplicas)),
                    many if many > VOTERS_MAX => Err(KeyspaceError::Replicas),
                    _ => self.v1_check_replicas(replicas),
                };
                let done = done.and_then(|()| self.keyspaces.replicate(keyspace, replicas));
                Some(self.keyspaces_or(done))
            }
            Change::Place { group, nodes } => {
                let fit = nodes.iter().all(|node| self.holders().any(|it| it.id == *node));
                let done = if fit { Ok(()) } else { Err(KeyspaceError::Nodes) };
                let done = done.and_then(|()| self.keyspaces.place(index, group, &nodes));
                Some(self.keyspaces_or(done))
            }
            Change::SetQuota { keyspace, quota } => {
                let done = self.keyspaces.set_quota(keyspace, quota);
                Some(self.keyspaces_or(done))
            }
            Change::DeleteKeyspace(id) => {
                let deleted = self.delete_keyspace(index, id);
                Some(self.keyspaces_or(deleted))
            }
            Change::Cleared { node, until } => {
                self.keyspaces.tombstones.on_cleared(node, until);
                None
            }
            Change::RememberAcls(seen) => Some(self.remember_acls(seen)),
            // `apply` handles the other variants.
            _ => None,
        }
    }

    /// What the cluster remembers of Consul's ACLs.
    pub const fn acls(&self) -> AclMemory {
        self.acls
    }

    /// What a new cluster with this one's data must remember of Consul's ACLs.
    pub(super) fn inherited_acls(&self) -> AclMemory {
        self.acls.inherited(self.keyspaces.all().any(|it| it.service == ServiceKind::Consul))
    }

    /// The report about a replaced group is refused, because members may serve the new one already.
    fn remember_acls(&mut self, seen: SeenAcls) -> ChangeOutcome {
        if self.keyspaces.shard(seen.group).is_none() {
            return self.keyspaces_or(Err(KeyspaceError::Replaced));
        }
        self.acls.note(seen);
        self.keyspaces_or(Ok(()))
    }

    fn create_keyspace(&mut self, index: Index, keyspace: Keyspace) -> Result<(), KeyspaceError> {
        self.check_not_rebuilt(keyspace.id)?;
        self.v1_check_drains(&keyspace, &[])?;
        let assignable = self.assignable();
        self.keyspaces.create(index, keyspace, |node| assignable.contains(&node))
    }

    /// The members that a placement may name. It may have been planned before a drain, whose success has meanwhile
    /// permitted the operator to stop that member.
    pub(super) fn assignable(&self) -> BTreeSet<NodeId> {
        let candidates = self.all().filter(|it| it.role != Role::Learner);
        let mut nodes: BTreeSet<NodeId> = candidates.map(|it| it.id).collect();
        if self.version() >= Version::V2 {
            nodes.retain(|it| !self.keyspaces.is_drained(*it) || self.keyspaces.has_holder(*it));
        }
        nodes
    }

    fn delete_keyspace(&mut self, index: Index, id: KeyspaceId) -> Result<(), KeyspaceError> {
        self.check_not_rebuilt(id)?;
        self.keyspaces.delete(index, id, |node| self.members.contains_key(&node))?;
        self.users.forget_keyspace(id);
        self.on_keyspace_deleted(id);
        Ok(())
    }

    fn drain(&mut self, node: NodeId, on: bool) -> Result<(), KeyspaceError> {
        if self.members.get(&node).ok_or(KeyspaceError::NoMember)?.role == Role::Learner {
            return Err(KeyspaceError::Learner);
        }
        self.v1_check_drain(node, on)?;
        self.keyspaces.drain(node, on);
        Ok(())
    }

    /// The number of replicas that a keyspace has unless an operator sets one, if there are enough members. A service
    /// without shards stands for a whole cluster of its own kind, and tolerates as many failures as `default`.
    pub fn usual_replicas(&self, service: ServiceKind) -> usize {
        if service.is_sharded() {
            return REPLICAS_USUAL;
        }
        if self.version() < Version::V2 {
            return self.voters_max();
        }
        // A newcomer and the dead voter whose place it takes count as one.
        let has_lost_vote = |it: &Member| it.role == Role::Standby && it.presence == Presence::Dead;
        let counted = self.holders().filter(|it| !has_lost_vote(it) && !self.awaits_role(it.id));
        counted.count().min(self.voters_max()).max(1)
    }

    /// Makes the automatic numbers of replicas follow the members. The planner then adds or removes replicas.
    pub(super) fn adjust_replicas(&mut self) {
        let holders = self.holders().count().max(1);
        let automatic = self.keyspaces.all().filter(|it| it.has_automatic_replicas);
        let wanted = |it: &Keyspace| (it.id, self.usual_replicas(it.service).min(holders));
        for (id, replicas) in automatic.map(wanted).collect::<Vec<_>>() {
            self.keyspaces.all.entry(id).and_modify(|it| it.replicas = replicas);
        }
    }

    /// The members that may hold shards.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Member> {
        let holds = |it: &&Member| it.may_hold() && !self.keyspaces.is_drained(it.id);
        let is_replaced = |it: &Member| self.version() >= Version::V2 && self.is_replaced(it);
        self.members.values().filter(holds).filter(move |it| !is_replaced(it))
    }

    fn keyspaces_or(&self, done: Result<(), KeyspaceError>) -> ChangeOutcome {
        ChangeOutcome::Keyspaces(done.map(|()| self.keyspaces.all().cloned().collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::{Partition, Shard};
    use crate::rebuild::{DataSize, RebuildKind, RebuildPlan, SpaceCheck};
    use consensus::kind::ProtocolKind;

    /// A keyspace that was placed on members 1 to 3.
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

    /// A cluster whose member 3 has begun to leave.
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
        let mut metadata = draining(4);
        metadata.apply(metadata.applied().next(), Change::decode(&change.encode()).ok());
        assert_eq!(Metadata::decode(&metadata.encode()).unwrap().rebuild_sizes(), sizes);
    }

    #[test]
    fn a_placement_from_before_a_drain_is_refused_if_the_drain_could_never_end() {
        let restore = RebuildPlan {
            kind: RebuildKind::Restore,
            replaces: None,
            upload: Some(1),
            backup_revision: 0,
            quota: None,
            lost: vec![],
            removed: vec![],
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
            draining(4).v1_check_drains(&planned(), &[NodeId(4)]),
            Err(KeyspaceError::Changed)
        );
        let automatic = Keyspace { has_automatic_replicas: true, ..planned() };
        assert!(is_accepted(3, Change::CreateKeyspace(automatic)));
    }
}
