//! Replaces a member that has lost its disk by one with a new id. See docs/decisions/0067-replacing-an-emptied-member.md.
//!
//! The member has forgotten its votes and entries. Under its old id it could vote twice in one term, or help to elect a
//! leader that lacks committed entries. So one entry retires that id, and gives the name, addresses, role and shards to
//! a new one. The successor joins the existing groups and founds none (I162).

use super::keyspaces::tombstones::HOLDERS_MAX;
use super::{Keyspaces, Metadata};
use crate::member::{Member, Presence, Role};
use base::{Index, NodeId};

impl Metadata {
    /// The member that has the peer URL of a removed one.
    pub fn successor(&self, node: NodeId) -> Option<&Member> {
        let urls = self.gone(node)?;
        self.all().find(|member| member.peer_urls.iter().any(|url| urls.contains(url)))
    }

    /// Retires `old`, and gives its name, addresses, role and shards to `new`, which has no disk yet. It does nothing
    /// a second time, or while the lost disk is the only way to bring a shard back.
    pub(super) fn replace(&mut self, index: Index, old: NodeId, new: NodeId) {
        let Some(member) = self.member(old).cloned() else { return };
        let is_taken = self.has(new) || self.gone(new).is_some();
        if is_taken || self.v1_shard_that_needs(old, |_| true).is_some() {
            return;
        }
        if member.role != Role::Standby {
            self.roles_changed = index;
        }
        let presence = match member.presence {
            Presence::Up | Presence::Dead => Presence::Up,
            Presence::Offline => Presence::Offline,
        };
        self.keyspaces.on_replaced(index, old, new);
        self.keyspaces.on_removed(index, old, |node| self.members.contains_key(&node));
        let is_newcomer = self.is_newcomer(old);
        self.forget(old);
        if member.role != Role::Learner {
            self.begin_transition(index, new, Role::Standby);
        }
        if is_newcomer {
            self.mark_newcomer(new);
        }
        self.members.insert(new, Member { id: new, presence, ..member });
    }
}

impl Keyspaces {
    /// Assigns the shards of `old` to `new`. That is a holder since `index`, so it founds no group. A shard without room
    /// for another holder must settle first, and gets its missing replica from the planner.
    fn on_replaced(&mut self, index: Index, old: NodeId, new: NodeId) {
        if self.is_drained(old) {
            self.drain(new, true);
        }
        for shard in self.all.values_mut().flat_map(|keyspace| &mut keyspace.shards) {
            if shard.nodes.contains(&old) && shard.holders.len() < HOLDERS_MAX {
                shard.nodes.retain(|node| *node != old);
                shard.nodes.push(new);
                shard.nodes.sort_unstable();
                shard.hold(index);
                base::invariant!(I162, shard.since(new) > Some(shard.made));
                if shard.leader == old {
                    shard.leader = new;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::keyspaces::tests::{GROUP, assign, keyspaces, nodes};
    use super::*;
    use crate::state::change::Change;
    use placement::risk::Risk;

    const OLD: NodeId = NodeId(1);
    const NEW: NodeId = NodeId(9);

    /// Four voters, of which the first three hold a shard.
    fn metadata() -> Metadata {
        let member = |id| Member::new(id, format!("{id}"), vec![format!("http://{id}:1")]);
        let members = nodes(&[1, 2, 3, 4]).into_iter().map(|id| (id, member(id))).collect();
        Metadata { members, keyspaces: keyspaces(), ..Metadata::default() }
    }

    #[test]
    fn the_successor_takes_the_place_of_a_member_once_and_founds_no_shard() {
        let mut metadata = metadata();
        metadata.keyspaces.drain(OLD, true);
        let before = metadata.member(OLD).unwrap().clone();
        metadata.apply(Index(7), Some(Change::Replace { old: OLD, new: NEW }));
        metadata.apply(Index(8), Some(Change::Replace { old: OLD, new: NodeId(10) }));
        metadata.apply(Index(9), Some(Change::Replace { old: NEW, new: OLD }));
        assert_eq!(metadata.successor(OLD), Some(&Member { id: NEW, ..before }));
        assert_eq!(metadata.all().count(), 4);
        assert!(metadata.keyspaces.drained().eq([NEW]));
        let shard = metadata.keyspaces.shard(GROUP).unwrap();
        assert_eq!((&shard.nodes, shard.leader, shard.moving), (&nodes(&[2, 3, 9]), NEW, true));
        assert_eq!((shard.made, shard.since(NEW)), (Index(5), Some(Index(7))));
    }

    /// A removed member stays a holder until the move has settled, and never confirms a deletion.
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

    /// A node on a volume that does not survive its restarts.
    #[test]
    fn successors_that_never_catch_up_do_not_exceed_the_holders_of_a_shard() {
        let mut metadata = metadata();
        let mut old = OLD;
        for number in 10..10 + 2 * HOLDERS_MAX as u64 {
            let new = NodeId(number);
            metadata.apply(Index(number), Some(Change::Replace { old, new }));
            assert!(metadata.has(new));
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
        assert_eq!(risks, [Risk::MajorityInDoubt(GROUP)], "it may have nothing yet");
        metadata.apply(Index(9), Some(Change::Replace { old: OLD, new: NEW }));
        assert!(metadata.has(OLD) && !metadata.has(NEW));
    }
}
