//! A protocol-independent view of a replica's role, and the transition to the follower role.

use crate::contract::Outbox;
use crate::replica::leader::{Leader, PeerState};
use crate::replica::read_index::ReadRequests;
use crate::replica::state::{Core, ProtocolState};
use base::{NodeId, Time};

/// A protocol-independent view of a role. All election phases appear as `Candidate`, which carries
/// only their deadline.
pub(crate) enum RoleView<F, L> {
    Follower(F),
    Candidate(Time),
    Leader(L),
}

pub(crate) type RoleRef<'a, R> =
    RoleView<&'a Follower<<R as Roles>::Following>, &'a Leader<<R as Roles>::Peer>>;
pub(crate) type RoleMut<'a, R> =
    RoleView<&'a mut Follower<<R as Roles>::Following>, &'a mut Leader<<R as Roles>::Peer>>;

/// The state of a follower. `F` is the protocol-specific part.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Follower<F> {
    /// The leader, if known.
    pub(crate) leader: Option<NodeId>,
    /// The time when the follower last heard from the leader, or `None` if it has no leader.
    pub(crate) heard: Option<Time>,
    /// The election deadline, or `None` before the first step.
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

    /// Borrows the role and the core mutably at the same time.
    fn parts(&mut self) -> (RoleMut<'_, Self>, &mut Core<Self::State>);

    /// Replaces the current role with `follower`.
    fn set_follower(&mut self, follower: Follower<Self::Following>);

    fn core_mut(&mut self) -> &mut Core<Self::State> {
        self.parts().1
    }

    /// Returns the leader state if this replica is the leader.
    fn leading(&self) -> Option<&Leader<Self::Peer>> {
        if let RoleView::Leader(leader) = self.role() { Some(leader) } else { None }
    }

    /// Returns the current leader, if known.
    fn leader(&self) -> Option<NodeId> {
        match self.role() {
            RoleView::Follower(follower) => follower.leader,
            RoleView::Candidate(_) => None,
            RoleView::Leader(_) => Some(self.core().me),
        }
    }

    /// Returns the current leader, if it is known and ready to serve requests.
    fn serving(&self) -> Option<NodeId> {
        self.leader()
    }

    /// Returns the time when this replica last heard from its leader, or `None` if it is not
    /// following one.
    fn heard(&self) -> Option<Time> {
        if let RoleView::Follower(follower) = self.role() { follower.heard } else { None }
    }

    /// Returns true if this replica is the leader, or has heard from the leader within an election
    /// timeout.
    ///
    /// A replica with a live leader does not support candidates, which is known as leader
    /// stickiness (Ongaro's dissertation, 4.2.3). This cannot block elections forever, because a
    /// leader that loses its quorum steps down.
    fn has_live_leader(&self, now: Time) -> bool {
        let is_recent = |heard| now.since(heard) < self.core().timing.election;
        self.leading().is_some() || self.heard().is_some_and(is_recent)
    }

    /// Returns the next deadline: the check-quorum or transfer deadline on a leader, and the
    /// election deadline otherwise. Before the first step, the deadline is already due, so that the
    /// caller steps the replica and provides the time.
    fn deadline(&self) -> Option<Time> {
        match self.role() {
            RoleView::Follower(follower) => Some(follower.deadline.unwrap_or_default()),
            RoleView::Candidate(deadline) => Some(deadline),
            RoleView::Leader(leader) => leader.deadline(self.core()),
        }
    }

    /// Becomes a follower of `leader`, or a follower without a leader if it is `None`.
    fn follow(&mut self, now: Time, leader: Option<NodeId>, out: &mut Outbox) {
        self.leave_role(leader, out);
        let core = self.core_mut();
        let heard = leader.map(|_| now);
        let deadline = Some(now + core.random(core.timing.election));
        self.set_follower(Follower { leader, heard, deadline, ..Follower::default() });
    }

    /// Follows `from` as the leader of the current ballot, and resets the election timer.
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

    /// Rejects all pending reads before a role change, because the new role cannot complete them.
    fn leave_role(&mut self, leader: Option<NodeId>, out: &mut Outbox) {
        match self.parts().0 {
            RoleView::Follower(follower) => follower.reads.reject(leader, out),
            RoleView::Candidate(_) => {}
            RoleView::Leader(old) => old.rounds.reject(leader, out),
        }
    }
}
