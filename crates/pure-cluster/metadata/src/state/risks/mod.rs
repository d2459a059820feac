//! Enforces the central safety rule of the metadata: a change must not add a [`Risk`], unless that
//! is its explicit purpose.
//!
//! Every change was planned against a state that may be stale by the time it is applied, and
//! checking each kind of change separately misses unanticipated combinations. Instead, a change is
//! applied to a copy of the state, and the result is checked. See docs/design/membership.md.

pub(super) mod v1;

use super::{ChangeOutcome, Metadata};
use crate::keyspace::{Keyspace, KeyspaceError, Shard};
use crate::member::{Member, MemberError, Role};
use crate::rebuild::RebuildKind;
use crate::state::change::Change;
use crate::version::Version;
use alloc::vec::Vec;
use base::NodeId;
use base::limits::REPLICAS_DEFAULT;
use placement::plan::PlanError;
use placement::risk::{KeyspaceLayout, Layout, Risk, Risks};

impl Metadata {
    /// Returns the risks of the current state, given which members are up. Nodes that are not
    /// members always count as down.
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
            // A shard loses its preferred leader only when it loses its last assigned node. Its
            // former holders are then assigned again, but that node may already have been the only
            // voter.
            risks.require(
                Risk::NoReplica(shard.group),
                1,
                usize::from(self.members.has(shard.leader)),
            );
        }
        risks
    }

    /// Returns the risks that losing `node` would add to its shards, given which other members are
    /// up.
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

    /// Returns the state that would result from applying `change` as the next entry, under the
    /// rules of the current cluster version.
    #[must_use]
    pub fn after(&self, change: Change) -> Self {
        let mut after = self.clone();
        after.apply(self.applied.next(), Some(change));
        after
    }

    /// Applies a change, unless it adds a risk that it is not allowed to add.
    pub(super) fn apply_if_safe(&mut self, change: Change) -> Option<ChangeOutcome> {
        if self.version() < Version::V2 || !may_add_risk(&change) {
            return self.apply_change(change);
        }
        let mut after = self.clone();
        let outcome = after.apply_change(change.clone());
        for risk in self.risks_added_by(&after) {
            if !self.is_named(risk, &change) {
                return self.rejection(risk, &change);
            }
        }
        *self = after;
        outcome
    }

    /// Removes a member that a recovery has declared lost, unless it is the last voter or has the
    /// last replica of a shard.
    pub(super) fn remove_lost(&mut self, node: NodeId) {
        if !self.members.has(node) {
            return;
        }
        let mut after = self.clone();
        after.remove(node);
        let is_last = |risk: &Risk| match risk {
            Risk::NoReplica(_) => base::mutant!(LastReplicaHolderRemoved, true, false),
            // The member must be removed even if all other voters are leaving. Otherwise, its
            // shards could commit again.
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

    /// Returns the risks that are new or worse in `after`.
    ///
    /// Normally every member counts as up, because the planner has already checked liveness.
    /// Changes to the server list bypass the planner, so if one gives up a member or changes its
    /// address, the recorded liveness is used instead.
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
        // An unresponsive member could have come back, and a new address takes effect before the
        // member has actually moved there.
        let was_up = |node| after.members.get(node).is_some_and(|it| it.is_up() || is_given_up(it));
        let is_up = |node| after.members.get(node).is_some_and(|it| it.is_up() && !has_moved(it));
        after.risks(is_up).added_since(&self.risks(was_up))
    }

    /// Returns true if the risk is an intended consequence of the change. These are the only
    /// exceptions to the rule.
    fn is_named(&self, risk: Risk, change: &Change) -> bool {
        match (risk, change) {
            // A cluster is allowed to be small or to shrink. A drain, however, is routine
            // maintenance and must not reduce fault tolerance.
            (Risk::FewReplicas(_), _) => !matches!(change, Change::Drain { .. }),
            // A dead member cannot hold replicas anyway, and scripts written for etcd remove it
            // before they add its replacement.
            (Risk::TooFewHolders(_), Change::Remove { node, dead }) => {
                *dead || !self.members.get(*node).is_some_and(Member::is_up)
            }
            // The proposer of a replacement has checked that each moving shard has a leader, and a
            // server that leaves the list remains a member until its shards have settled.
            (
                Risk::MajorityInDoubt(_),
                Change::Replace { .. } | Change::Reconfigure { .. } | Change::Retire { .. },
            ) => true,
            // A recovery explicitly lists the lost members, so it accepts every consequence for the
            // existing keyspaces.
            (Risk::TooFewHolders(id), Change::BeginRebuild(new, plan, _))
                if self.keyspaces.is_missing(id) =>
            {
                // A restore keeps the replication factor that was chosen for the original.
                self.version() >= Version::V4
                    && plan.replaces.is_none()
                    && !new.has_automatic_replicas
            }
            (_, Change::BeginRebuild(_, plan, _)) => plan.kind == RebuildKind::Recover,
            _ => false,
        }
    }

    /// Converts a risk into the error for the client that requested the change.
    fn rejection(&self, risk: Risk, change: &Change) -> Option<ChangeOutcome> {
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

    /// Returns the replication factor that an operator has set, or else the one needed to tolerate
    /// one failure.
    fn replicas_wanted(&self, keyspace: &Keyspace) -> usize {
        if !keyspace.has_automatic_replicas {
            keyspace.replicas
        } else if keyspace.service.is_sharded() {
            REPLICAS_DEFAULT
        } else {
            REPLICAS_DEFAULT.min(self.members.voters_limit())
        }
    }

    /// Counts the members that can hold shards in the long term. A vacating member is excluded even
    /// if its drain was cancelled, because the planner will drain it again.
    fn lasting_holders(&self) -> usize {
        self.holders().filter(|it| !it.is_vacating()).count()
    }
}

/// Returns true if a change must be checked for new risks. The check copies the whole state, which
/// is too expensive for frequent entries.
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
        // A move only adds current members as holders, and only drops holders after their group has
        // removed them.
        Change::Assign { .. } | Change::Place { .. } | Change::Settled { .. } => false,
        // These continue an operation that was checked when it started.
        Change::UpdateRebuild(..) | Change::Demote(_) => false,
        // These never remove a live holder or the last voter.
        Change::Bootstrap(_)
        | Change::Identify(_)
        | Change::Publish { .. }
        | Change::RaiseVersion(_)
        | Change::Migrate { .. }
        | Change::Incarnation { .. }
        | Change::Join(_)
        | Change::Arrive(_)
        | Change::Followed { .. }
        | Change::Promote(_)
        | Change::Vote { .. }
        | Change::LimitVoters(_)
        | Change::Offline { .. }
        | Change::Dead { .. }
        | Change::Unresponsive { .. }
        | Change::Confirm(_)
        | Change::Move { .. }
        | Change::Moved { .. }
        | Change::Describe { .. }
        | Change::DeleteKeyspace(_)
        | Change::Cleared { .. }
        | Change::Stored { .. }
        | Change::RememberAcls(_)
        | Change::SetQuota { .. }
        | Change::Protect { .. }
        | Change::InheritProtection(_)
        | Change::Users(_) => false,
    }
}
