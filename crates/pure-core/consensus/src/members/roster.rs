//! Tracks the membership entries in a log, as seen by one replica.

use super::set::Members;
use crate::members::quorum::Voters;
use alloc::vec::Vec;
use base::{Index, NodeId};

/// A placeholder ID for an earlier incarnation of the local node. It represents a voter that no
/// longer exists.
const FORMER: NodeId = NodeId(u64::MAX);

/// Identifies the replica from whose point of view a membership is interpreted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Viewer {
    pub node: NodeId,
    pub incarnation: u64,
}

impl Viewer {
    /// Returns the membership as this replica must interpret it.
    ///
    /// If a node was removed and later rejoined, old log entries list its earlier incarnation as a
    /// voter. The new replica must not use that vote while it replays those entries, because it
    /// does not have the data that the earlier incarnation promised to keep.
    #[must_use]
    pub fn sees(self, logged: &Members) -> Members {
        let Self { node, incarnation } = self;
        let other =
            logged.incarnations.iter().any(|(id, since)| *id == node && *since != incarnation);
        if !base::mutant!(FormerReplicaVoteCounts, other, false) {
            return logged.clone();
        }
        let seen = |voters: &Voters| {
            let ids = voters.ids().map(|id| if id == node { FORMER } else { id });
            let mut ids: Vec<NodeId> = ids.collect();
            ids.sort_unstable();
            Voters::majority(ids)
        };
        let learners = logged.learners.iter().copied().filter(|id| *id != node).collect();
        let voters = seen(&logged.voters);
        let next = logged.next.as_ref().map(seen);
        Members { voters, next, learners, incarnations: logged.incarnations.clone(), by: logged.by }
    }
}

/// The history of memberships in a log, starting with the membership at the log's base.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Roster {
    viewer: Viewer,
    /// The membership at the base.
    first: MembersView,
    /// The membership entries after the base, in index order.
    later: Vec<(Index, MembersView)>,
}

/// A membership as it appears in the log, and as this replica interprets it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct MembersView {
    logged: Members,
    seen: Members,
}

impl Default for Roster {
    fn default() -> Self {
        Self::new(Members::new(Voters::majority([])))
    }
}

impl Roster {
    /// Creates a roster with this initial membership.
    #[must_use]
    pub fn new(first: Members) -> Self {
        let first = MembersView { seen: first.clone(), logged: first };
        Self { viewer: Viewer::default(), first, later: Vec::new() }
    }

    /// Sets the replica from whose point of view memberships are interpreted.
    pub(crate) fn view_as(&mut self, viewer: Viewer) {
        self.viewer = viewer;
        let views = self.later.iter_mut().map(|(_, view)| view).chain([&mut self.first]);
        views.for_each(|view| view.seen = viewer.sees(&view.logged));
    }

    pub(crate) const fn viewer(&self) -> Viewer {
        self.viewer
    }

    /// Discards the history and starts from `members`.
    pub(crate) fn reset_to(&mut self, members: Members) {
        self.first = self.view(members);
        self.later.clear();
    }

    fn view(&self, logged: Members) -> MembersView {
        MembersView { seen: self.viewer.sees(&logged), logged }
    }

    /// Returns the membership that is currently in effect, which is the last one in the log.
    #[must_use]
    pub fn newest(&self) -> &Members {
        &self.later.last().map_or(&self.first, |(_, view)| view).seen
    }

    /// Returns the index of the entry that introduced the current membership, or 0 if that entry is
    /// at or before the base.
    #[must_use]
    pub fn since(&self) -> Index {
        self.later.last().map_or(Index::ZERO, |(index, _)| *index)
    }

    /// Returns the membership in effect at `index`, exactly as it appears in the log. `index` must
    /// not be below the base.
    #[must_use]
    pub fn at(&self, index: Index) -> &Members {
        &self.view_at(index).logged
    }

    /// Returns the membership from which the next leader may need a quorum if the current leader
    /// fails.
    ///
    /// A joint configuration still applies until the entry that ends it is committed, because the
    /// current leader may be the only replica that has that entry. Under Multi-Paxos the log
    /// contains only committed entries, so this is always the newest membership.
    #[must_use]
    pub fn needed_after_failover(&self, commit: Index) -> &Members {
        let earlier = self.later.iter().rev().nth(1).map_or(&self.first, |(_, view)| view);
        if commit < self.since() && earlier.seen.is_joint() { &earlier.seen } else { self.newest() }
    }

    fn view_at(&self, index: Index) -> &MembersView {
        let named = self.later.iter().rev().find(|(at, _)| *at <= index);
        named.map_or(&self.first, |(_, view)| view)
    }

    /// Returns all nodes that were members at `index` or at any later index.
    #[must_use]
    pub fn all_since(&self, index: Index) -> Vec<NodeId> {
        let later = self.later.iter().filter(|(at, _)| *at > index).map(|(_, view)| view);
        let views = [self.view_at(index)].into_iter().chain(later);
        let mut all: Vec<NodeId> = views.flat_map(|view| view.seen.ids()).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns true if `id` was a voter at `index` or at any later index. A node whose removal is
    /// not committed yet may still be needed to replicate the entry that removes it (Ongaro's
    /// dissertation, 4.2.2, figure 4.6).
    #[must_use]
    pub fn votes_since(&self, index: Index, id: NodeId) -> bool {
        let later = self.later.iter().filter(|(at, _)| *at > index);
        self.view_at(index).seen.votes(id) || { later }.any(|(_, view)| view.seen.votes(id))
    }

    pub(crate) fn name(&mut self, index: Index, members: Members) {
        let view = self.view(members);
        self.later.push((index, view));
    }

    /// Removes the membership entries at index `from` and above.
    pub(crate) fn cut(&mut self, from: Index) {
        self.later.retain(|(index, _)| *index < from);
    }

    /// Moves the base to `index`.
    pub(crate) fn advance_base(&mut self, index: Index) {
        self.first = self.view_at(index).clone();
        self.later.retain(|(at, _)| *at > index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::Change;
    use crate::members::set::tests::members;

    /// A node is removed, rejoins with an empty disk, and replays log entries that list it as a
    /// voter.
    #[test]
    fn re_added_node_does_not_inherit_the_vote_of_its_old_incarnation() {
        let [one, two] = [NodeId(1), NodeId(2)];
        let first = members(&[1], &[], &[]).since(5);
        let both = first.changed(Change::Add(two, 7)).unwrap();
        let both = both.changed(Change::Promote(two)).unwrap().settled();
        let second = both.changed(Change::Remove(one)).unwrap().settled();
        let back = second.changed(Change::Add(one, 9)).unwrap();
        for all in [&first, &both, &second, &back] {
            assert_eq!(Members::decode(&all.encode()).as_ref(), Ok(all));
        }
        let mut roster = Roster::new(first.clone());
        roster.view_as(Viewer { node: one, incarnation: 9 });
        assert!(!roster.newest().votes(one) && !roster.newest().is_alone(one));
        assert_eq!(roster.at(Index::ZERO), &first, "the logged membership should be unchanged");
        roster.name(Index(3), both);
        assert!(!roster.votes_since(Index(3), one) && roster.newest().votes(two));
        assert!(!roster.newest().is_quorum(|id| id == one || id == two));
        roster.name(Index(5), second);
        roster.name(Index(7), back);
        assert!(roster.newest().learns(one) && roster.newest().is_alone(two));
        roster.view_as(Viewer { node: one, incarnation: 5 });
        assert!(!roster.newest().learns(one), "the old incarnation should not be a learner");
    }

    #[test]
    fn a_joint_membership_is_needed_until_its_end_is_committed() {
        let joint = members(&[1, 2], &[1, 2, 3], &[]);
        let grown = members(&[1, 2, 3], &[], &[]);
        let mut roster = Roster::new(members(&[1, 2], &[], &[3]));
        roster.name(Index(5), joint.clone());
        assert_eq!(roster.needed_after_failover(Index(4)), &joint);
        roster.name(Index(7), grown.clone());
        assert_eq!(roster.needed_after_failover(Index(6)), &joint);
        roster.advance_base(Index(6));
        assert_eq!(roster.needed_after_failover(Index(6)), &joint);
        assert_eq!(roster.needed_after_failover(Index(7)), &grown);
    }

    #[test]
    fn roster_tracks_membership_entries_truncation_and_compaction() {
        let mut roster = Roster::new(members(&[1], &[], &[]));
        roster.name(Index(5), members(&[1], &[], &[2]));
        roster.name(Index(9), members(&[1], &[1, 2], &[]));
        assert_eq!((roster.since(), roster.newest().is_joint()), (Index(9), true));
        assert_eq!(roster.at(Index(8)), &members(&[1], &[], &[2]));
        assert_eq!(roster.all_since(Index(4)), [1, 2].map(NodeId));
        roster.cut(Index(9));
        assert_eq!(roster.since(), Index(5));
        roster.advance_base(Index(7));
        assert_eq!((roster.since(), roster.newest()), (Index::ZERO, &members(&[1], &[], &[2])));
    }
}
