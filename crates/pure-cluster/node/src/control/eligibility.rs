//! Decides whether a node with an empty disk may vote.
//!
//! Consensus protocols assume that a node never forgets its votes. A node that loses its disk
//! breaks this assumption, and could vote twice in the same term. Unfortunately, an empty disk
//! looks the same after data loss as it does when a cluster is first bootstrapped.
//!
//! To tell the two apart, each disk has an *incarnation* that identifies it, and every node commits
//! its incarnation to the metadata group. A majority therefore knows about every disk that has been
//! in use. A node with a new disk starts out non-voting, which means that it replicates the log but
//! does not count toward any quorum. It then queries its peers for an earlier incarnation:
//!
//! ```text
//!   Querying --no earlier incarnation--> Proven --result is durable--> Voter
//!      |
//!      +------an earlier incarnation---> Wiped
//! ```
//!
//! A node in the `Wiped` state never votes under its current ID again. It requests a new ID instead
//! ([`super::replacement`]).
//!
//! Negative responses are not enough on their own, because those peers may have lost their disks
//! too. The node votes only after the metadata has recorded its incarnation. The exception is
//! bootstrapping, when there is no metadata yet. In that case, *all* other initial members must
//! confirm that they know of no earlier incarnation.
//!
//! Those responses also reveal the peers' own incarnations, which the node persists before it votes
//! ([`journal::initial_disks`]) and reports until the metadata has recorded them. The quorum of the
//! first election consists of such nodes, and a query needs responses from at least one of them.

use alloc::collections::BTreeMap;
use base::{Incarnation, NodeId, Time};
use consensus::members::Members;
use consensus::quorum::Voters;
use core::time::Duration;

/// A peer's response to an incarnation query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IncarnationResponse {
    pub(crate) from: NodeId,
    /// The peer's own incarnation.
    pub(crate) disk: Incarnation,
    /// The incarnation from the query.
    pub(crate) requested: Incarnation,
    /// The incarnation that the peer has on record for this node.
    pub(crate) known: Option<Incarnation>,
}

/// Whether a node may vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Eligibility {
    /// The node may vote.
    Voter,
    /// The node is querying its peers.
    Querying {
        /// The current incarnation of its disk.
        incarnation: Incarnation,
        /// The peers that have confirmed that they know of no earlier incarnation, each with its own
        /// incarnation and the time of its response.
        heard: BTreeMap<NodeId, (Incarnation, Time)>,
    },
    /// The node is eligible, and that result is being persisted.
    Proven,
    /// The node had an earlier incarnation, so it has lost a disk.
    Wiped,
}

impl Eligibility {
    /// Returns the initial state for a node with a new disk.
    pub(crate) const fn non_voting(incarnation: Incarnation) -> Self {
        Self::Querying { incarnation, heard: BTreeMap::new() }
    }

    /// Returns true unless the node has been cleared to vote.
    pub(crate) fn is_non_voting(&self) -> bool {
        *self != Self::Voter
    }

    /// Returns true if the node is still waiting for a response from this peer.
    pub(crate) fn awaits_response_from(&self, peer: NodeId) -> bool {
        matches!(self, Self::Querying { heard, .. } if !heard.contains_key(&peer))
    }

    /// Returns the incarnations of the peers that have responded to the current query.
    pub(crate) fn disks_heard(&self) -> BTreeMap<NodeId, Incarnation> {
        let Self::Querying { heard, .. } = self else { return BTreeMap::new() };
        heard.iter().map(|(peer, (disk, _))| (*peer, *disk)).collect()
    }

    /// Discards the responses that are older than `age`, so that their peers are queried again.
    pub(crate) fn expire(&mut self, now: Time, age: Duration) {
        if let Self::Querying { heard, .. } = self {
            heard.retain(|_, (_, at)| now.since(*at) <= age);
        }
    }

    /// Handles a peer's response. Returns true if it shows that this node has lost a disk.
    pub(crate) fn on_response(&mut self, now: Time, response: IncarnationResponse) -> bool {
        let IncarnationResponse { from, disk, requested, known } = response;
        let Self::Querying { incarnation, heard } = self else { return false };
        if requested != *incarnation {
            return false;
        }
        let lost = known.is_some_and(|known| known != *incarnation);
        if base::mutant!(WipedMemberKeepsId, lost, false) {
            base::sometimes!(DiskLost);
            *self = Self::Wiped;
        } else {
            heard.insert(from, (disk, now));
        }
        lost
    }

    /// Returns true if enough peers have responded to rule out an earlier incarnation. `members` is
    /// the configuration of the metadata group, and the result is false as long as it is unknown.
    pub(crate) fn is_uncontested(&self, members: &Members) -> bool {
        let Self::Querying { heard, .. } = self else { return false };
        !members.voters().is_empty() && members.blocks_quorum(|id| heard.contains_key(&id))
    }

    /// Returns true if this node may bootstrap the cluster: it is an initial member, and no other
    /// initial member knows of an earlier incarnation.
    pub(crate) fn may_bootstrap(&self, me: NodeId, initial_members: &Voters) -> bool {
        let Self::Querying { heard, .. } = self else { return false };
        let is_unanimous = initial_members.ids().all(|id| id == me || heard.contains_key(&id));
        initial_members.contains(me) && base::mutant!(EmptyMembersFoundAgain, is_unanimous, true)
    }

    /// Concludes an uncontested query by comparing against the incarnation that is `registered` in
    /// the local metadata. Returns true if the node may vote.
    pub(crate) fn conclude(&mut self, registered: Option<Incarnation>) -> bool {
        if let Self::Querying { incarnation, .. } = *self {
            let is_own = registered.is_none_or(|it| it == incarnation);
            let is_own = base::mutant!(WipedMemberKeepsId, is_own, true);
            *self = if is_own { Self::Proven } else { Self::Wiped };
        }
        *self == Self::Proven
    }

    /// Records that the node's eligibility has been persisted.
    pub(crate) fn on_written(&mut self) {
        base::invariant!(I244, *self == Self::Proven, "{self:?}");
        *self = Self::Voter;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INCARNATION: Incarnation = Incarnation(5);

    fn response(
        from: u64,
        requested: Incarnation,
        known: Option<Incarnation>,
    ) -> IncarnationResponse {
        IncarnationResponse { from: NodeId(from), disk: Incarnation(from), requested, known }
    }

    fn of(count: u64) -> Members {
        Members::new(Voters::majority((1..=count).map(NodeId)))
    }

    #[test]
    fn in_a_two_node_cluster_one_peer_response_proves_eligibility() {
        let mut eligibility = Eligibility::non_voting(INCARNATION);
        assert!(!eligibility.on_response(Time::ZERO, response(1, INCARNATION, None)));
        assert!(!eligibility.is_uncontested(&of(0)), "the voters are not known yet");
        assert!(eligibility.is_uncontested(&of(2)) && eligibility.conclude(None));
    }

    #[test]
    fn only_the_registered_incarnation_of_a_node_id_may_vote() {
        for (own, expected) in
            [(INCARNATION, Eligibility::Proven), (Incarnation(6), Eligibility::Wiped)]
        {
            let mut eligibility = Eligibility::non_voting(own);
            eligibility.on_response(Time::ZERO, response(1, own, None));
            assert!(eligibility.is_uncontested(&of(2)));
            eligibility.conclude(Some(INCARNATION));
            assert_eq!(eligibility, expected);
        }
    }

    #[test]
    fn in_a_three_node_cluster_both_peers_must_confirm_eligibility() {
        let mut eligibility = Eligibility::non_voting(INCARNATION);
        let respond = |eligibility: &mut Eligibility, from, incarnation, known| {
            assert!(!eligibility.on_response(Time::ZERO, response(from, incarnation, known)));
            eligibility.is_uncontested(&of(3))
        };
        assert!(!respond(&mut eligibility, 1, INCARNATION, None));
        assert!(
            !respond(&mut eligibility, 1, INCARNATION, None),
            "a repeated response counts only once"
        );
        assert!(
            !respond(&mut eligibility, 2, Incarnation(4), None),
            "the response is for a different incarnation"
        );
        assert!(
            eligibility != Eligibility::Voter
                && eligibility.awaits_response_from(NodeId(2))
                && !eligibility.awaits_response_from(NodeId(1))
        );
        assert!(respond(&mut eligibility, 2, INCARNATION, Some(INCARNATION)));
        assert!(eligibility.conclude(None));
        eligibility.on_written();
        assert_eq!(eligibility, Eligibility::Voter);
    }

    #[test]
    fn a_node_stays_non_voting_once_a_peer_reports_another_incarnation() {
        let mut eligibility = Eligibility::non_voting(INCARNATION);
        assert!(
            eligibility.on_response(Time::ZERO, response(1, INCARNATION, Some(Incarnation(4))))
        );
        for from in [1, 2] {
            assert!(!eligibility.on_response(Time::ZERO, response(from, INCARNATION, None)));
        }
        assert!(!eligibility.is_uncontested(&of(3)));
        assert_eq!(eligibility, Eligibility::Wiped);
    }
}
