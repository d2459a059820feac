//! Decides whether this node may vote. A node that lost its disk has forgotten its votes and must not vote again.
//!
//! An empty disk looks the same at the first start of a cluster and after a loss. So a node with a new disk starts as
//! non-voting: it follows the log but counts for no quorum. It asks its peers whether they know an earlier
//! incarnation of it. Every node commits its incarnation to the metadata, so a majority has it. If a peer knows one, the
//! node never votes under this id, and has itself replaced ([`super::replacement`]).
//!
//! Peers that know none may have lost their disks too. So the node votes only once the metadata names its incarnation,
//! or, to found the cluster, once *all* other initial members know none.
//!
//! Limitation: a disk loss goes undetected if it happens before the incarnation is committed, in the first moments of
//! a new cluster.

use alloc::collections::BTreeSet;
use base::{Incarnation, NodeId};
use consensus::members::Members;
use consensus::quorum::Voters;

/// Whether a node may vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Eligibility {
    /// The node may vote.
    Voter,
    /// The node is querying its peers.
    Asking {
        /// The current incarnation of its disk.
        incarnation: Incarnation,
        /// The peers that know no earlier incarnation.
        heard: BTreeSet<NodeId>,
    },
    /// The node is eligible, and that result is being persisted.
    Proven,
    /// The node had an earlier incarnation.
    Lost,
}

impl Eligibility {
    /// A node that is non-voting.
    pub(crate) const fn non_voting(incarnation: Incarnation) -> Self {
        Self::Asking { incarnation, heard: BTreeSet::new() }
    }

    /// Whether it is not known that the node may vote.
    pub(crate) fn is_non_voting(&self) -> bool {
        *self != Self::Voter
    }

    /// Whether this peer is still to be asked.
    pub(crate) fn awaits_answer_from(&self, peer: NodeId) -> bool {
        matches!(self, Self::Asking { heard, .. } if !heard.contains(&peer))
    }

    /// Handles a peer's response, which has the queried incarnation and the one that the peer knows. Returns whether
    /// this node has lost a disk.
    pub(crate) fn on_answer(
        &mut self,
        from: NodeId,
        asked: Incarnation,
        known: Option<Incarnation>,
    ) -> bool {
        let Self::Asking { incarnation, heard } = self else { return false };
        if asked != *incarnation {
            return false;
        }
        let lost = known.is_some_and(|known| known != *incarnation);
        if base::mutant!(EmptiedMemberKeepsId, lost, false) {
            base::sometimes!(DiskLost);
            *self = Self::Lost;
        } else {
            heard.insert(from);
        }
        lost
    }

    /// Whether the responses now rule out an earlier incarnation, given the `members` of the metadata group. False
    /// while those are unknown.
    pub(crate) fn is_uncontested(&self, members: &Members) -> bool {
        let Self::Asking { heard, .. } = self else { return false };
        !members.voters().is_empty() && members.are_needed(|id| heard.contains(&id))
    }

    /// Whether none of the initial members, of which this node is one, knows an earlier incarnation.
    pub(crate) fn may_found(&self, me: NodeId, founders: &Voters) -> bool {
        let Self::Asking { heard, .. } = self else { return false };
        let is_unanimous = founders.ids().all(|id| id == me || heard.contains(&id));
        founders.contains(me) && base::mutant!(EmptyMembersFoundAgain, is_unanimous, true)
    }

    /// Ends an uncontested query, given the incarnation in this node's metadata. Returns whether the node may vote.
    pub(crate) fn conclude(&mut self, registered: Option<Incarnation>) -> bool {
        if let Self::Asking { incarnation, .. } = *self {
            let is_own = registered.is_none_or(|it| it == incarnation);
            let is_own = base::mutant!(EmptiedMemberKeepsId, is_own, true);
            *self = if is_own { Self::Proven } else { Self::Lost };
        }
        *self == Self::Proven
    }

    /// The eligibility is now durable.
    pub(crate) fn on_written(&mut self) {
        base::invariant!(I244, *self == Self::Proven, "{self:?}");
        *self = Self::Voter;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INCARNATION: Incarnation = Incarnation(5);

    fn of(count: u64) -> Members {
        Members::new(Voters::majority((1..=count).map(NodeId)))
    }

    #[test]
    fn in_a_two_node_cluster_one_peer_response_proves_eligibility() {
        let mut eligibility = Eligibility::non_voting(INCARNATION);
        assert!(!eligibility.on_answer(NodeId(1), INCARNATION, None));
        assert!(!eligibility.is_uncontested(&of(0)), "who votes is not known");
        assert!(eligibility.is_uncontested(&of(2)) && eligibility.conclude(None));
    }

    #[test]
    fn only_the_registered_incarnation_of_a_node_id_may_vote() {
        for (own, expected) in
            [(INCARNATION, Eligibility::Proven), (Incarnation(6), Eligibility::Lost)]
        {
            let mut eligibility = Eligibility::non_voting(own);
            eligibility.on_answer(NodeId(1), own, None);
            assert!(eligibility.is_uncontested(&of(2)));
            eligibility.conclude(Some(INCARNATION));
            assert_eq!(eligibility, expected);
        }
    }

    #[test]
    fn in_a_three_node_cluster_both_peers_must_confirm_eligibility() {
        let mut eligibility = Eligibility::non_voting(INCARNATION);
        let answer = |eligibility: &mut Eligibility, from, incarnation, known| {
            assert!(!eligibility.on_answer(NodeId(from), incarnation, known));
            eligibility.is_uncontested(&of(3))
        };
        assert!(!answer(&mut eligibility, 1, INCARNATION, None));
        assert!(!answer(&mut eligibility, 1, INCARNATION, None), "one voice counts once");
        assert!(!answer(&mut eligibility, 2, Incarnation(4), None), "not about this life");
        assert!(
            eligibility != Eligibility::Voter
                && eligibility.awaits_answer_from(NodeId(2))
                && !eligibility.awaits_answer_from(NodeId(1))
        );
        assert!(answer(&mut eligibility, 2, INCARNATION, Some(INCARNATION)));
        assert!(eligibility.conclude(None));
        eligibility.on_written();
        assert_eq!(eligibility, Eligibility::Voter);
    }

    #[test]
    fn a_node_stays_non_voting_once_a_peer_reports_another_incarnation() {
        let mut eligibility = Eligibility::non_voting(INCARNATION);
        assert!(eligibility.on_answer(NodeId(1), INCARNATION, Some(Incarnation(4))));
        for from in [1, 2] {
            assert!(!eligibility.on_answer(NodeId(from), INCARNATION, None));
        }
        assert!(!eligibility.is_uncontested(&of(3)));
        assert_eq!(eligibility, Eligibility::Lost);
    }
}
