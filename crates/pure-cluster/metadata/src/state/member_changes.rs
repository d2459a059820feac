//! Applies the membership changes that also involve other parts of the metadata, and produces their
//! outcomes.
//!
//! A member that still holds shards can only be removed by declaring it dead.
//!
//! A member that has lost its disk has forgotten its votes and entries. Under its old ID, it could
//! vote twice in one term, or help elect a leader that is missing committed entries. A single entry
//! therefore retires that ID, and transfers the name, addresses, role and shards to a new one. The
//! successor joins the existing groups, and never bootstraps any of them (I162). See
//! docs/design/repair.md.

use super::change::Change;
use super::risks::v1;
use super::{ChangeOutcome, Metadata};
use crate::member::{Member, MemberError, Role};
use crate::version::Version;
use base::NodeId;

impl Metadata {
    /// Applies a change whose outcome is the list of members. Other changes are delegated to
    /// `apply_to_keyspaces`.
    pub(super) fn apply_to_members(&mut self, change: Change) -> Option<ChangeOutcome> {
        let entry = self.entry();
        let Self { members, keyspaces, .. } = self;
        let changed = match change {
            Change::Join(member) => {
                // A server that is admitted through a `zoo.cfg` is already running, so it counts as
                // a newcomer. Release 0.1 only gave listings to learners.
                let is_newcomer = member.listing.is_some() && member.role == Role::Standby;
                return Some(self.add(member, is_newcomer));
            }
            Change::Arrive(member) => return Some(self.add(member, true)),
            Change::Reconfigure { change, seed } => {
                members.reconfigure(entry, &change, seed, keyspaces)
            }
            Change::Promote(node) => members.promote(entry, node),
            Change::Retire { node, kept } => members.retire(entry, node, kept, keyspaces),
            Change::Move { node, peer_urls } => members.relocate(node, peer_urls),
            Change::Moved { node, peer_urls } => members.set_peer_urls(node, peer_urls),
            Change::Remove { node, dead } => self.depart(node, dead),
            Change::RaiseVersion(version) => self.raise_version(version),
            other => return self.apply_to_keyspaces(other),
        };
        Some(ChangeOutcome::Members(changed.map(|()| self.members.shown())))
    }

    fn add(&mut self, member: Member, is_newcomer: bool) -> ChangeOutcome {
        let node = member.id;
        if let Err(why) = self.members.join(self.entry(), member) {
            return ChangeOutcome::Members(Err(why));
        }
        if is_newcomer {
            self.members.mark_newcomer(node);
        }
        ChangeOutcome::Joined { node, members: self.members.shown() }
    }

    /// Removes a member. Clients continue to see it until no group depends on it any more.
    /// Repeating the removal has no effect.
    fn depart(&mut self, node: NodeId, dead: bool) -> Result<(), MemberError> {
        if self.members.is_departing(node) {
            return Ok(());
        }
        let member = self.members.get(node).ok_or(MemberError::Unknown)?.clone();
        let shown = self.members.shown_role(&member);
        let is_v1 = self.version() < Version::V2;
        if is_v1 {
            v1::check_removal(&self.members, &self.keyspaces, node)?;
        }
        if !dead && self.keyspaces.has_holder(node) {
            return Err(MemberError::HoldsShards);
        }
        if is_v1 && !v1::has_majorities_without(&self.members, &self.keyspaces, node) {
            return Err(MemberError::NoMajority);
        }
        self.remove(node);
        if let Some(transition) = self.members.begin_transition(self.entry(), node, shown) {
            transition.removed = Some(member);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        self.keyspaces.on_removed(self.applied, node, |id| self.members.has(id));
        self.members.remove(self.entry(), node, &self.keyspaces);
        self.versions.forget(node);
    }

    /// Retires `old`, and transfers its name, addresses, role and shards to `new`, which has no
    /// registered disk yet.
    ///
    /// Does nothing if the replacement has already happened, or if the lost disk is the only way to
    /// recover one of the shards.
    pub(super) fn replace(&mut self, old: NodeId, new: NodeId) {
        let entry = self.entry();
        let Self { members, keyspaces, versions, .. } = self;
        let Some(member) = members.get(old).cloned() else { return };
        let is_taken = members.has(new) || members.gone(new).is_some();
        if is_taken
            || entry.version < Version::V2 && v1::is_needed(keyspaces, old, |it| members.has(it))
        {
            return;
        }
        keyspaces.on_replaced(entry.index, old, new);
        keyspaces.on_removed(entry.index, old, |node| members.has(node));
        members.replace(entry, member, new, keyspaces);
        versions.forget(old);
    }
}

#[cfg(test)]
mod tests {
    use super::super::keyspaces::tests::{GROUP, assign, keyspaces, nodes};
    use super::*;
    use crate::bootstrap::Bootstrap;
    use crate::state::keyspaces::tombstones::HOLDERS_MAX;
    use base::Index;
    use consensus::quorum::Voters;
    use placement::risk::Risk;

    const OLD: NodeId = NodeId(1);
    const NEW: NodeId = NodeId(9);

    /// Returns a cluster of four voters, the first three of which hold a shard.
    fn metadata() -> Metadata {
        let member = |id| Member::new(id, format!("{id}"), vec![format!("http://{id}:1")]);
        let members = nodes(&[1, 2, 3, 4]).into_iter().map(member).collect();
        let voters = Voters::majority(nodes(&[1, 2, 3, 4]));
        let record = Bootstrap {
            token: "t".into(),
            protocol: Default::default(),
            members,
            voters,
            joined: None,
        };
        Metadata { keyspaces: keyspaces(), ..Metadata::default().after(Change::Bootstrap(record)) }
    }

    #[test]
    fn successor_replaces_a_member_once_and_bootstraps_no_shard() {
        let mut metadata = metadata();
        metadata.members.drain(OLD, true);
        let before = metadata.members.get(OLD).unwrap().clone();
        metadata.apply(Index(7), Some(Change::Replace { old: OLD, new: NEW }));
        metadata.apply(Index(8), Some(Change::Replace { old: OLD, new: NodeId(10) }));
        metadata.apply(Index(9), Some(Change::Replace { old: NEW, new: OLD }));
        assert_eq!(metadata.members.successor(OLD), Some(&Member { id: NEW, ..before }));
        assert_eq!(metadata.members.all().count(), 4);
        assert!(metadata.members.drained().eq([NEW]));
        let shard = metadata.keyspaces.shard(GROUP).unwrap();
        assert_eq!((&shard.nodes, shard.leader, shard.moving), (&nodes(&[2, 3, 9]), NEW, true));
        assert_eq!((shard.made, shard.since(NEW)), (Index(5), Some(Index(7))));
    }

    /// A removed member remains a holder until the move has settled, but will never confirm a
    /// deletion.
    #[test]
    fn a_deleted_name_does_not_wait_for_a_holder_that_was_removed_before() {
        let mut metadata = metadata();
        let id = base::KeyspaceId::named("orders");
        metadata.apply(Index(7), Some(Change::Replace { old: OLD, new: NEW }));
        metadata.apply(Index(8), Some(Change::DeleteKeyspace(id)));
        for node in nodes(&[2, 3, 9]) {
            assert!(metadata.keyspaces.free_id("orders").is_err());
            metadata.apply(Index(8 + node.0), Some(Change::Cleared { node, until: Index(8) }));
        }
        assert_eq!(metadata.keyspaces.free_id("orders"), Ok(id));
    }

    /// Simulates a node whose volume is wiped on every restart.
    #[test]
    fn successors_that_never_catch_up_do_not_exceed_the_holders_of_a_shard() {
        let mut metadata = metadata();
        let mut old = OLD;
        for number in 10..10 + 2 * HOLDERS_MAX as u64 {
            let new = NodeId(number);
            metadata.apply(Index(number), Some(Change::Replace { old, new }));
            assert!(metadata.members.has(new));
            old = new;
        }
        let shard = metadata.keyspaces.shard(GROUP).unwrap();
        assert_eq!(shard.holders.len(), HOLDERS_MAX);
        assert_eq!(shard.nodes, nodes(&[2, 3]));
    }

    #[test]
    fn only_a_complete_replica_without_which_there_is_no_majority_is_needed() {
        let mut metadata = metadata();
        assert_eq!(metadata.risks_of_losing(OLD, |_| true), []);
        let risks = metadata.risks_of_losing(OLD, |node| node != NodeId(2));
        assert_eq!(risks.first(), Some(&Risk::NoMajority(GROUP)));
        metadata.keyspaces.replicate(base::KeyspaceId::named("orders"), 1).unwrap();
        assign(&mut metadata.keyspaces, 6, &[1]);
        metadata.keyspaces.on_settled(Index(7), GROUP, Index(6));
        assign(&mut metadata.keyspaces, 8, &[1, 4]);
        let risks = metadata.risks_of_losing(NodeId(4), |_| true);
        assert_eq!(
            risks,
            [Risk::MajorityInDoubt(GROUP)],
            "the new holder may not have any data yet"
        );
        metadata.apply(Index(9), Some(Change::Replace { old: OLD, new: NEW }));
        assert!(metadata.members.has(OLD) && !metadata.members.has(NEW));
    }
}
