//! Keeps the invariant of the metadata: no change adds a [`Risk`] that it does not name.
//!
//! Every change was planned from a state that may be stale by now, and checks of single steps miss the pair of changes that
//! nobody thought of. So a change is applied to a copy, and that copy is judged (docs/decisions/0089-risks.md).

pub(super) mod v1;

use super::{ChangeOutcome, Metadata};
use crate::keyspace::{Keyspace, KeyspaceError, Shard};
use crate::member::{Member, MemberError, Role};
use crate::rebuild::RebuildKind;
use crate::state::change::Change;
use crate::version::Version;
use alloc::vec::Vec;
use base::NodeId;
use base::limits::REPLICAS_USUAL;
use placement::plan::PlanError;
use placement::risk::{KeyspaceLayout, Layout, Risk, Risks};

impl Metadata {
    /// The risks of this state if these members are up. A node that is no member never counts.
    pub fn risks(&self, is_up: impl Fn(NodeId) -> bool) -> Risks {
        let keyspace = |it: &Keyspace| KeyspaceLayout {
            id: it.id,
            replicas: self.replicas_wanted(it),
            may_shrink: it.has_automatic_replicas,
        };
        let may_vote = |it: &&Member| it.is_participant() && !self.is_replaced(it);
        let layout = Layout {
            voters: self.members.with_role(Role::Voter).map(|it| it.id).collect(),
            participants: self.members.all().filter(may_vote).map(|it| it.id).collect(),
            holders: self.lasting_holders(),
            keyspaces: self.keyspaces.all().map(keyspace).collect(),
            shards: self.keyspaces.shards().map(Shard::layout).collect(),
        };
        let mut risks = layout.risks(|node| self.members.has(node) && is_up(node));
        for shard in self.keyspaces.shards() {
            // A shard loses its preferred leader only with its last assigned node. Former holders are assigned again then,
            // but that node may have been the only voter already.
            risks.require(
                Risk::NoReplica(shard.group),
                1,
                usize::from(self.members.has(shard.leader)),
            );
        }
        risks
    }

    /// The risks that the loss of `node` adds to its shards, if these other members are up.
    pub fn risks_of_losing(&self, node: NodeId, is_up: impl Fn(NodeId) -> bool) -> Vec<Risk> {
        let remains = |other| other != node && self.members.has(other) && is_up(other);
        let mut added = Vec::new();
        for shard in self.keyspaces.shards().filter(|it| it.since(node).is_some()) {
            let layout = shard.layout();
            let before = layout.risks(|other| other == node || remains(other));
            added.extend(layout.risks(remains).added_since(&before));
        }
        added
    }

    /// The state that `change` would give as the next entry, under the rules of the cluster version.
    #[must_use]
    pub fn after(&self, change: Change) -> Self {
        let mut after = self.clone();
        after.apply(self.applied.next(), Some(change));
        after
    }

    /// Applies a change, unless it adds a risk that it does not name.
    pub(super) fn apply_if_safe(&mut self, change: Change) -> Option<ChangeOutcome> {
        if self.version() < Version::V2 || !may_add_risk(&change) {
            return self.apply_change(change);
        }
        let mut after = self.clone();
        let outcome = after.apply_change(change.clone());
        for risk in self.risks_added_by(&after) {
            if !self.is_named(risk, &change) {
                return self.refusal(risk, &change);
            }
        }
        *self = after;
        outcome
    }

    /// Removes a member that a recovery names as lost, unless it is the last voter or has the last replica of a shard.
    pub(super) fn remove_lost(&mut self, node: NodeId) {
        if !self.members.has(node) {
            return;
        }
        let mut after = self.clone();
        after.remove(node);
        let is_last = |risk: &Risk| match risk {
            Risk::NoReplica(_) => base::mutant!(LastReplicaHolderRemoved, true, false),
            // The member must go even if all others are leaving, or its shards could commit again.
            Risk::NoVoter => after.members.voters() == 0,
            _ => false,
        };
        let may_go = if self.version() < Version::V2 {
            v1::check_removal(&self.members, &self.keyspaces, node).is_ok()
        } else {
            !self.risks_added_by(&after).iter().any(is_last)
        };
        if may_go {
            *self = after;
        }
    }

    /// Every member counts as up, because the planner judges liveness. But no planner precedes a change of the list of
    /// servers. If that gives up a member or its address, the recorded liveness counts.
    fn risks_added_by(&self, after: &Self) -> Vec<Risk> {
        let has_moved =
            |it: &Member| self.members.get(it.id).is_some_and(|old| old.peer_urls != it.peer_urls);
        let begins_to_vacate = |it: &Member| {
            it.is_vacating() && self.members.get(it.id).is_some_and(|old| !old.is_vacating())
        };
        let is_given_up =
            |it: &Member| it.role != Role::Learner && (begins_to_vacate(it) || has_moved(it));
        if !after.members.all().any(is_given_up) {
            return after.risks(|_| true).added_since(&self.risks(|_| true));
        }
        // A silent member could have returned, and a new address takes effect before the member has moved there.
        let was_up = |node| after.members.get(node).is_some_and(|it| it.is_up() || is_given_up(it));
        let is_up = |node| after.members.get(node).is_some_and(|it| it.is_up() && !has_moved(it));
        after.risks(is_up).added_since(&self.risks(was_up))
    }

    /// Whether the risk is part of what the change asks for. These are all the exceptions from the invariant.
    fn is_named(&self, risk: Risk, change: &Change) -> bool {
        match (risk, change) {
            // A cluster may be small or shrink. But a drain is maintenance, which must cost no fault tolerance.
            (Risk::FewReplicas(_), _) => !matches!(change, Change::Drain { .. }),
            // A dead member can take no replica anyway, and etcd's scripts remove it before they add its successor.
            (Risk::TooFewHolders(_), Change::Remove { node, dead }) => {
                *dead || !self.members.get(*node).is_some_and(Member::is_up)
            }
            // The proposer of a replacement has seen a leader of each moving shard, and a server that leaves the list stays
            // a member until its shards have settled.
            (
                Risk::MajorityInDoubt(_),
                Change::Replace { .. } | Change::Reconfigure { .. } | Change::Retire { .. },
            ) => true,
            // A recovery names the members that are lost, and with them all that their loss does to the existing keyspaces.
            (Risk::TooFewHolders(id), Change::BeginRebuild(..)) if self.keyspaces.lacks(id) => {
                false
            }
            (_, Change::BeginRebuild(_, plan, _)) => plan.kind == RebuildKind::Recover,
            _ => false,
        }
    }

    /// Words a risk for the client that has requested the change.
    fn refusal(&self, risk: Risk, change: &Change) -> Option<ChangeOutcome> {
        let of_members = |why| Some(ChangeOutcome::Members(Err(why)));
        let of_keyspaces = |why| Some(ChangeOutcome::Keyspaces(Err(why)));
        match (risk, change) {
            (_, Change::Leave(_) | Change::Replace { .. }) => None,
            (_, Change::CreateKeyspace(_) | Change::BeginRebuild(..)) => {
                of_keyspaces(KeyspaceError::Changed)
            }
            (_, &Change::Replicate { replicas, .. }) => {
                let nodes = self.lasting_holders();
                of_keyspaces(KeyspaceError::Plan(PlanError::TooFewNodes { replicas, nodes }))
            }
            (_, Change::Drain { .. }) => {
                let kept = self.keyspaces.all().map(|it| it.replicas.min(self.replicas_wanted(it)));
                let replicas = kept.max().unwrap_or_default();
                of_keyspaces(KeyspaceError::TooFewHolders { replicas })
            }
            (Risk::NoVoter, _) => of_members(MemberError::LastVoter),
            (Risk::TooFewHolders(_), _) => of_members(MemberError::TooFewHolders),
            (_, Change::Reconfigure { .. } | Change::Retire { .. }) => {
                of_members(MemberError::ListWithoutQuorum)
            }
            (Risk::NoReplica(_), _) => of_members(MemberError::LastCopy),
            _ => of_members(MemberError::NoMajority),
        }
    }

    /// The replicas that an operator has set, or else those that tolerate one failure.
    fn replicas_wanted(&self, keyspace: &Keyspace) -> usize {
        if !keyspace.has_automatic_replicas {
            keyspace.replicas
        } else if keyspace.service.is_sharded() {
            REPLICAS_USUAL
        } else {
            REPLICAS_USUAL.min(self.members.voters_limit())
        }
    }

    /// A member that vacates does not count even if it was undrained, because the planner drains it again.
    fn lasting_holders(&self) -> usize {
        self.holders().filter(|it| !it.is_vacating()).count()
    }
}

/// Whether a change is judged. That costs a copy of the state, which frequent entries must not pay.
const fn may_add_risk(change: &Change) -> bool {
    match change {
        Change::Remove { .. }
        | Change::Replace { .. }
        | Change::Reconfigure { .. }
        | Change::Retire { .. }
        | Change::Leave(_)
        | Change::Drain { .. }
        | Change::Replicate { .. }
        | Change::CreateKeyspace(_)
        | Change::BeginRebuild(..) => true,
        // A move adds only members to the holders, and drops holders only after their group has.
        Change::Assign { .. } | Change::Place { .. } | Change::Settled { .. } => false,
        // These continue what was judged when it began.
        Change::UpdateRebuild(..) | Change::Demote(_) => false,
        // These take away no living holder, and never the last voter.
        Change::Bootstrap(_)
        | Change::Identify(_)
        | Change::Publish { .. }
        | Change::RaiseVersion(_)
        | Change::Incarnation { .. }
        | Change::Join(_)
        | Change::Arrive(_)
        | Change::Followed { .. }
        | Change::Promote(_)
        | Change::Vote { .. }
        | Change::LimitVoters(_)
        | Change::Offline { .. }
        | Change::Dead { .. }
        | Change::Silent { .. }
        | Change::Confirm(_)
        | Change::Move { .. }
        | Change::Moved { .. }
        | Change::Describe { .. }
        | Change::DeleteKeyspace(_)
        | Change::Cleared { .. }
        | Change::RememberAcls(_)
        | Change::SetQuota { .. }
        | Change::Protect { .. }
        | Change::InheritProtection(_)
        | Change::Users(_) => false,
    }
}
