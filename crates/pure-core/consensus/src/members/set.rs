//! The membership of a group, and its quorum checks.

use crate::members::quorum::{Tally, VoteResult, Voters};
use alloc::vec::Vec;
use base::NodeId;
use base::limits::VOTERS_MAX;
use core::fmt;

/// The voters and learners of a group.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Members {
    pub(super) voters: Voters,
    /// The incoming voters of a joint configuration. If set, decisions need a majority of both
    /// `voters` and `next`.
    pub(super) next: Option<Voters>,
    /// The learners, in ascending order. No learner is also a voter.
    pub(super) learners: Vec<NodeId>,
    /// The incarnation of each member, sorted by node ID. It distinguishes a node that rejoined
    /// from its earlier replica with the same ID.
    pub(super) incarnations: Vec<(NodeId, u64)>,
    /// The metadata version that this membership is based on, if the metadata group assigns the
    /// members. This prevents a leader with outdated metadata from changing the membership.
    pub(super) by: u64,
}

/// Formats the voters as `n1 n2 n3`, or as `n1 n2 n3 -> n1 n2 n4` in a joint configuration. Any
/// learners follow after a `+`.
impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |f: &mut fmt::Formatter<'_>, ids: &mut dyn Iterator<Item = NodeId>| {
            ids.enumerate().try_for_each(|(at, id)| {
                f.write_str(if at > 0 { " " } else { "" })?;
                id.fmt(f)
            })
        };
        list(f, &mut self.voters.ids())?;
        if let Some(next) = &self.next {
            f.write_str(" -> ")?;
            list(f, &mut next.ids())?;
        }
        if !self.learners.is_empty() {
            f.write_str(" + ")?;
            list(f, &mut self.learners.iter().copied())?;
        }
        Ok(())
    }
}

impl Members {
    /// Creates a membership with the given voters and no learners.
    #[must_use]
    pub const fn new(voters: Voters) -> Self {
        Self { voters, next: None, learners: Vec::new(), incarnations: Vec::new(), by: 0 }
    }

    /// Sets both the metadata version and every member's incarnation to `incarnation`.
    #[must_use]
    pub fn since(self, incarnation: u64) -> Self {
        let incarnations = self.all().into_iter().map(|id| (id, incarnation)).collect();
        Self { incarnations, by: incarnation, ..self }
    }

    /// Returns the node's incarnation, or 0 if none is recorded.
    #[must_use]
    pub fn incarnation(&self, id: NodeId) -> u64 {
        self.incarnations
            .iter()
            .find(|(it, _)| *it == id)
            .map_or(0, |(_, incarnation)| *incarnation)
    }

    /// Returns the metadata version that this membership is based on, or 0 if there is none.
    #[must_use]
    pub const fn by(&self) -> u64 {
        self.by
    }

    /// Returns the voters. In a joint configuration, returns only the outgoing set.
    #[must_use]
    pub const fn outgoing_voters(&self) -> &Voters {
        &self.voters
    }

    /// Returns each voter set in which a majority is required. There are two in a joint
    /// configuration, and one otherwise.
    pub fn voter_sets(&self) -> impl Iterator<Item = &Voters> {
        [&self.voters].into_iter().chain(&self.next)
    }

    /// Returns true if this is a joint configuration.
    #[must_use]
    pub const fn is_joint(&self) -> bool {
        self.next.is_some()
    }

    /// Returns all voters, both outgoing and incoming, in ascending order.
    #[must_use]
    pub fn voters(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> =
            self.voters.ids().chain(self.next.iter().flat_map(Voters::ids)).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns all voters and learners, in ascending order.
    #[must_use]
    pub fn all(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> = self.ids().collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Like `all`, but the IDs are unsorted and may repeat in a joint configuration.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> {
        let voters = self.voters.ids().chain(self.next.iter().flat_map(Voters::ids));
        voters.chain(self.learners.iter().copied())
    }

    /// Returns true if `id` is a voter in either voter set.
    #[must_use]
    pub fn votes(&self, id: NodeId) -> bool {
        self.voters.contains(id) || self.next.as_ref().is_some_and(|next| next.contains(id))
    }

    /// Returns true if `id` is a learner.
    #[must_use]
    pub fn learns(&self, id: NodeId) -> bool {
        self.learners.binary_search(&id).is_ok()
    }

    /// Returns true if each voter set is strictly ascending and within the size limit.
    #[must_use]
    pub fn is_ordered(&self) -> bool {
        let ordered = |voters: &Voters| {
            let pairs = voters.ids().zip(voters.ids().skip(1));
            voters.len() <= VOTERS_MAX && { pairs }.all(|(one, next)| one < next)
        };
        ordered(&self.voters) && self.next.as_ref().is_none_or(ordered)
    }

    /// Returns true if `id` is the only voter.
    #[must_use]
    pub fn is_alone(&self, id: NodeId) -> bool {
        self.next.is_none() && self.voters.len() == 1 && self.voters.contains(id)
    }

    /// Returns true if the voters that satisfy `has` form a quorum. A joint configuration requires
    /// a majority of both sets.
    pub fn is_quorum(&self, mut has: impl FnMut(NodeId) -> bool) -> bool {
        self.voters.is_quorum(&mut has)
            && self.next.as_ref().is_none_or(|next| next.is_quorum(&mut has))
    }

    /// Returns the outcome of an election, given the responses so far.
    #[must_use]
    pub fn vote_result(&self, tally: &Tally) -> VoteResult {
        if self.is_quorum(|id| tally.vote_of(id) == Some(true)) {
            VoteResult::Won
        } else if self.blocks_quorum(|id| tally.vote_of(id) == Some(false)) {
            VoteResult::Lost
        } else {
            VoteResult::Open
        }
    }

    /// Returns true if every possible quorum includes at least one voter that satisfies `has`.
    pub fn blocks_quorum(&self, mut has: impl FnMut(NodeId) -> bool) -> bool {
        self.voters.blocks_quorum(&mut has)
            || self.next.as_ref().is_some_and(|next| next.blocks_quorum(&mut has))
    }

    /// Returns the highest `value` that a quorum of voters has reached.
    pub fn reached<T: Ord + Copy + Default>(&self, value: impl Fn(NodeId) -> T) -> T {
        let old = self.voters.reached(&value);
        self.next.as_ref().map_or(old, |next| next.reached(&value).min(old))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn members(voters: &[u64], next: &[u64], learners: &[u64]) -> Members {
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let next = (!next.is_empty()).then(|| Voters::majority(ids(next)));
        let voters = Voters::majority(ids(voters));
        let learners = ids(learners);
        Members { voters, next, learners, incarnations: Vec::new(), by: 0 }
    }

    #[test]
    fn display_shows_voters_joint_voters_and_learners() {
        assert_eq!(members(&[1, 2], &[], &[]).to_string(), "n1 n2");
        assert_eq!(members(&[1, 2], &[1, 3], &[4]).to_string(), "n1 n2 -> n1 n3 + n4");
    }

    #[test]
    fn joint_configuration_needs_a_quorum_of_both_voter_sets() {
        let joint = members(&[1, 2, 3], &[3, 4, 5], &[]);
        let enough = |ids: &[u64]| joint.is_quorum(|id| ids.contains(&id.0));
        assert!(enough(&[1, 3, 4]) && enough(&[2, 3, 5]));
        assert!(!enough(&[1, 2]) && !enough(&[4, 5]) && !enough(&[1, 2, 4]));
        assert!(joint.blocks_quorum(|id| id.0 > 3), "every quorum should include n4 or n5");
        let value = |id: NodeId| [0, 9, 9, 7, 5, 0][id.0 as usize];
        assert_eq!(joint.reached(value), 5);
        assert_eq!(joint.voters().len(), 5);
    }
}
