//! Validates membership changes, and computes the resulting membership and any follow-up step.

use super::set::Members;
use crate::members::quorum::Voters;
use alloc::vec::Vec;
use base::limits::{MEMBERS_MAX, VOTERS_MAX};
use base::{Index, NodeId};

/// A membership change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// Adds a node as a learner. The second field is the node's incarnation, which is 0 in groups
    /// that nodes cannot rejoin.
    Add(NodeId, u64),
    /// Promotes a learner to voter.
    Promote(NodeId),
    /// Removes a voter and promotes a learner in a single change. Unlike a promotion followed by a
    /// removal, this never makes the quorum depend on the learner while the old voter is down.
    Replace {
        /// The voter to remove.
        old: NodeId,
        /// The learner to promote.
        new: NodeId,
    },
    /// Removes a voter or a learner.
    Remove(NodeId),
    /// Records the metadata version that the membership is based on, without changing any members.
    Follow(u64),
}

/// The reason why a membership change was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChangeError {
    /// Another change is in progress, or the leader has not committed its first entry yet.
    #[error("another membership change is in progress")]
    UnderWay,
    /// The membership is already based on this metadata version or a newer one.
    #[error("the membership is already based on this metadata version or a newer one")]
    Old,
    /// The node is already a member.
    #[error("{0} is already a member")]
    Known(NodeId),
    /// The node is not a member, or does not have the role that the change requires.
    #[error("{0} is not a member or does not have the required role")]
    Unknown(NodeId),
    /// The group would have too many voters or learners.
    #[error("a group can have at most {VOTERS_MAX} voters and {MEMBERS_MAX} learners")]
    TooMany,
    /// The change would remove the last voter.
    #[error("cannot remove the last voter")]
    Last,
    /// The learner is too far behind to be promoted.
    #[error("{0} has not caught up with the leader yet")]
    Behind(NodeId),
    /// Too few voters are reachable for the group to stay available after the change.
    #[error("too few of the remaining voters are reachable to form a quorum")]
    Quorum,
}

impl Members {
    /// Returns the membership that results from `change`. If the set of voters changes, the result
    /// is a joint configuration.
    pub fn changed(&self, change: Change) -> Result<Self, ChangeError> {
        if self.is_joint() {
            return Err(ChangeError::UnderWay);
        }
        match change {
            Change::Add(id, _) if self.votes(id) || self.learns(id) => Err(ChangeError::Known(id)),
            Change::Add(..) if self.learners.len() >= MEMBERS_MAX => Err(ChangeError::TooMany),
            Change::Add(id, incarnation) => {
                let mut learners = self.learners.clone();
                let mut incarnations = self.incarnations.clone();
                learners.push(id);
                learners.sort_unstable();
                incarnations.extend((incarnation > 0).then_some((id, incarnation)));
                incarnations.sort_unstable();
                Ok(Self { learners, incarnations, ..self.clone() })
            }
            Change::Follow(by) if by <= self.by => Err(ChangeError::Old),
            Change::Follow(by) => Ok(Self { by, ..self.clone() }),
            Change::Promote(id) if !self.learns(id) => Err(ChangeError::Unknown(id)),
            Change::Promote(_) if self.voters.len() >= VOTERS_MAX => Err(ChangeError::TooMany),
            Change::Promote(id) => {
                let mut voters: Vec<NodeId> = self.voters.ids().chain([id]).collect();
                voters.sort_unstable();
                Ok(self.joint(voters, id))
            }
            Change::Replace { old, .. } if !self.votes(old) => Err(ChangeError::Unknown(old)),
            Change::Replace { new, .. } if !self.learns(new) => Err(ChangeError::Unknown(new)),
            Change::Replace { old, new } => {
                let staying = self.voters.ids().filter(|it| *it != old);
                let mut voters: Vec<NodeId> = staying.chain([new]).collect();
                voters.sort_unstable();
                Ok(self.joint(voters, new))
            }
            Change::Remove(id) if self.learns(id) => Ok(self.without(id).tidy()),
            Change::Remove(id) if !self.votes(id) => Err(ChangeError::Unknown(id)),
            Change::Remove(_) if self.voters.len() == 1 => Err(ChangeError::Last),
            Change::Remove(id) => {
                Ok(self.joint(self.voters.ids().filter(|it| *it != id).collect(), id))
            }
        }
    }

    fn without(&self, id: NodeId) -> Self {
        let learners = self.learners.iter().copied().filter(|it| *it != id).collect();
        Self { learners, ..self.clone() }
    }

    fn joint(&self, voters: Vec<NodeId>, id: NodeId) -> Self {
        Self { next: Some(Voters::majority(voters)), ..self.without(id) }
    }

    /// Returns the membership that follows a joint configuration, in which only the incoming voters
    /// remain.
    #[must_use]
    pub fn settled(&self) -> Self {
        let voters = self.next.as_ref().unwrap_or(&self.voters).clone();
        Self { voters, next: None, ..self.clone() }.tidy()
    }

    /// Drops the incarnations of former members.
    fn tidy(mut self) -> Self {
        let mut incarnations = core::mem::take(&mut self.incarnations);
        incarnations.retain(|(id, _)| self.votes(*id) || self.learns(*id));
        Self { incarnations, ..self }
    }
}

/// The leader's assessment of a member, used to decide whether a change is safe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Fitness {
    /// True if the member responded recently and is not non-voting.
    pub(crate) live: bool,
    /// The member's match index.
    pub(crate) matched: Index,
    /// True if the member does not need a checkpoint, and syncs new entries within an election
    /// timeout.
    pub(crate) keeps_up: bool,
}

/// The action that the leader must take once a membership entry is committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Due {
    /// Leave the joint configuration by appending this membership.
    Settle(Members),
    /// Transfer leadership, because the leader is no longer a voter.
    Leave,
}

/// The latest membership in the log, and its index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LatestMembers<'a> {
    pub(crate) members: &'a Members,
    pub(crate) since: Index,
}

impl LatestMembers<'_> {
    /// Returns the membership that results from `change`, or an error if the group would lose its
    /// quorum or an earlier change is still pending.
    ///
    /// A new leader cannot rule out a pending change until it has committed an entry of its own, so
    /// it rejects all changes until then (Ongaro, "bug in single-server membership changes", 2015).
    pub(crate) fn changed(
        self,
        change: Change,
        commit: Index,
        serves: bool,
        fitness: impl Fn(NodeId) -> Fitness,
    ) -> Result<Members, ChangeError> {
        if !serves || self.since > commit {
            return Err(ChangeError::UnderWay);
        }
        let next = self.members.changed(change)?;
        if let Change::Promote(id) | Change::Replace { new: id, .. } = change {
            let fit = fitness(id);
            // The number of missing entries is not a useful measure of lag, because a single entry
            // in a restored log can represent the whole store.
            let has_data = fit.matched >= commit || fit.keeps_up;
            if !fit.live || !base::mutant!(VoteWithoutData, has_data, true) {
                return Err(ChangeError::Behind(id));
            }
        }
        let live = |id| fitness(id).live;
        let moves = !next.is_quorum(live) || !next.settled().is_quorum(live);
        if next.is_joint() && moves { Err(ChangeError::Quorum) } else { Ok(next) }
    }

    /// Returns the action that the leader must take at this commit index, if any.
    pub(crate) fn due(self, commit: Index, me: NodeId) -> Option<Due> {
        if self.since > commit {
            None
        } else if self.members.is_joint() {
            Some(Due::Settle(self.members.settled()))
        } else {
            (!self.members.votes(me)).then_some(Due::Leave)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::set::tests::members;

    #[test]
    fn node_is_added_as_learner_then_promoted_and_members_are_removed() {
        let three = members(&[1, 2, 3], &[], &[]);
        let added = three.changed(Change::Add(NodeId(4), 0)).unwrap();
        assert_eq!(added, members(&[1, 2, 3], &[], &[4]));
        let joint = added.changed(Change::Promote(NodeId(4))).unwrap();
        assert_eq!(joint, members(&[1, 2, 3], &[1, 2, 3, 4], &[]));
        let four = joint.settled();
        assert_eq!(four, members(&[1, 2, 3, 4], &[], &[]));
        let joint = four.changed(Change::Remove(NodeId(1))).unwrap();
        assert_eq!(joint.settled(), members(&[2, 3, 4], &[], &[]));
        assert_eq!(added.changed(Change::Remove(NodeId(4))), Ok(three));
    }

    #[test]
    fn a_learner_replaces_a_voter_in_one_joint_step() {
        let before = members(&[1, 2, 3], &[], &[4, 5]);
        let replace =
            |old, new| before.changed(Change::Replace { old: NodeId(old), new: NodeId(new) });
        let joint = replace(3, 4).unwrap();
        assert_eq!(joint, members(&[1, 2, 3], &[1, 2, 4], &[5]));
        assert!(joint.is_quorum(|id| id.0 <= 2), "n1 and n2 should be a quorum in both voter sets");
        assert_eq!(joint.settled(), members(&[1, 2, 4], &[], &[5]));
        assert_eq!(replace(5, 4), Err(ChangeError::Unknown(NodeId(5))));
        assert_eq!(replace(3, 2), Err(ChangeError::Unknown(NodeId(2))));
    }

    #[test]
    fn invalid_membership_changes_are_rejected() {
        let three = members(&[1, 2, 3], &[], &[7]);
        let why = |change| three.changed(change).err();
        assert_eq!(why(Change::Add(NodeId(1), 0)), Some(ChangeError::Known(NodeId(1))));
        assert_eq!(why(Change::Add(NodeId(7), 0)), Some(ChangeError::Known(NodeId(7))));
        assert_eq!(why(Change::Promote(NodeId(2))), Some(ChangeError::Unknown(NodeId(2))));
        assert_eq!(why(Change::Remove(NodeId(9))), Some(ChangeError::Unknown(NodeId(9))));
        let followed = three.changed(Change::Follow(5)).unwrap();
        assert_eq!((followed.by(), followed.voters()), (5, three.voters()));
        for old in [4, 5] {
            assert_eq!(followed.changed(Change::Follow(old)), Err(ChangeError::Old));
        }
        let one = members(&[1], &[], &[]);
        assert_eq!(one.changed(Change::Remove(NodeId(1))), Err(ChangeError::Last));
        let joint = members(&[1], &[1, 2], &[]);
        assert_eq!(joint.changed(Change::Add(NodeId(3), 0)), Err(ChangeError::UnderWay));
    }
}
