//! Defines the roles as the shared code sees them, and the change to the role of a follower.

use crate::contract::Outbox;
use crate::replica::leader::{Leader, PeerState};
use crate::replica::read_index::ReadRequests;
use crate::replica::state::{Core, ProtocolState};
use base::{NodeId, Time};

/// A view of a protocol's role. The phases of its election are all `Candidate` here, with their deadline.
pub(crate) enum RoleView<F, L> {
    Follower(F),
    Candidate(Time),
    Leader(L),
}

pub(crate) type RoleRef<'a, R> =
    RoleView<&'a Follower<<R as Roles>::Following>, &'a Leader<<R as Roles>::Peer>>;
pub(crate) type RoleMut<'a, R> =
    RoleView<&'a mut Follower<<R as Roles>::Following>, &'a mut Leader<<R as Roles>::Peer>>;

/// The state of a follower. `F` is what its protocol adds.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Follower<F> {
    /// The leader, if known.
    pub(crate) leader: Option<NodeId>,
    /// The time of the last contact with the leader; `None` once the leader is forgotten.
    pub(crate) heard: Option<Time>,
    /// The election deadline; `None` before the first step.
    pub(crate) deadline: Option<Time>,
    pub(crate) reads: ReadRequests,
    pub(crate) state: F,
}

/// A replica that is a follower, a candidate or a leader.
pub(crate) trait Roles: Sized {
    type State: ProtocolState;
    type Following: Default;
    type Peer: PeerState;

    fn core(&self) -> &Core<Self::State>;

    fn role(&self) -> RoleRef<'_, Self>;

    /// The role and the core, mutably.
    fn parts(&mut self) -> (RoleMut<'_, Self>, &mut Core<Self::State>);

    /// Replaces the role.
    fn set_follower(&mut self, follower: Follower<Self::Following>);

    fn core_mut(&mut self) -> &mut Core<Self::State> {
        self.parts().1
    }

    /// The leader state, if this replica leads.
    fn leading(&self) -> Option<&Leader<Self::Peer>> {
        if let RoleView::Leader(leader) = self.role() { Some(leader) } else { None }
    }

    /// The leader, if known.
    fn leader(&self) -> Option<NodeId> {
        match self.role() {
            RoleView::Follower(follower) => follower.leader,
            RoleView::Candidate(_) => None,
            RoleView::Leader(_) => Some(self.core().me),
        }
    }

    /// The leader that serves requests, if known.
    fn serving(&self) -> Option<NodeId> {
        self.leader()
    }

    /// The time of the last contact with the current leader, if there is one.
    fn heard(&self) -> Option<Time> {
        if let RoleView::Follower(follower) = self.role() { follower.heard } else { None }
    }

    /// Leader stickiness: while a leader is known to be alive, no candidate is supported (Ongaro's dissertation,
    /// 4.2.3). A leader that loses its quorum steps down by itself.
    fn has_live_leader(&self, now: Time) -> bool {
        let is_recent = |heard| now.since(heard) < self.core().timing.election;
        self.leading().is_some() || self.heard().is_some_and(is_recent)
    }

    /// A leader's check-quorum or transfer deadline, otherwise the election deadline. Due immediately before the
    /// first step, which supplies the time.
    fn deadline(&self) -> Option<Time> {
        match self.role() {
            RoleView::Follower(follower) => Some(follower.deadline.unwrap_or_default()),
            RoleView::Candidate(deadline) => Some(deadline),
            RoleView::Leader(leader) => leader.deadline(self.core()),
        }
    }

    /// Any role -> Follower, of `leader` if one is known.
    fn follow(&mut self, now: Time, leader: Option<NodeId>, out: &mut Outbox) {
        self.leave_role(leader, out);
        let core = self.core_mut();
        let heard = leader.map(|_| now);
        let deadline = Some(now + core.random(core.timing.election));
        self.set_follower(Follower { leader, heard, deadline, ..Follower::default() });
    }

    /// Follows `from`, which leads the current ballot, and resets the election timer.
    fn hear_leader(&mut self, now: Time, from: NodeId, out: &mut Outbox) {
        self.core_mut().backoff.on_leader();
        if self.leader() != Some(from) {
            self.follow(now, Some(from), out);
        }
        if let (RoleView::Follower(follower), core) = self.parts() {
            follower.heard = Some(now);
            follower.deadline = Some(now + core.random(core.timing.election));
        }
    }

    /// Rejects the pending reads, which the next role cannot answer.
    fn leave_role(&mut self, leader: Option<NodeId>, out: &mut Outbox) {
        match self.parts().0 {
            RoleView::Follower(follower) => follower.reads.refuse(leader, out),
            RoleView::Candidate(_) => {}
            RoleView::Leader(old) => old.rounds.refuse(leader, out),
        }
    }
}
