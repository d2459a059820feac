//! Determines how many members may vote, and changes their roles.
//!
//! If a new member voted immediately, it would increase the quorum size before it was able to help
//! form a quorum. A member therefore joins as a standby or a learner, and is promoted by a later
//! entry.
//!
//! A change of voters includes the index of the last role change that its proposer saw, and is
//! ignored if there has been another since.

use super::{CurrentEntry, Membership};
use crate::member::{Member, MemberError, Presence, Role};
use crate::version::Version;
use alloc::collections::BTreeMap;
use base::limits::VOTERS_MAX;
use base::{Index, NodeId, invariant};
use placement::tolerance::majority;

impl Membership {
    /// Returns the index of the last entry that changed the voters or the learners.
    pub const fn roles_changed(&self) -> Index {
        self.roles_changed
    }

    /// Returns the members with the given role, sorted by ID.
    pub fn with_role(&self, role: Role) -> impl Iterator<Item = &Member> {
        self.current.values().filter(move |member| member.role == role)
    }

    /// Returns true if `node` is a member with the given role.
    pub fn has_role(&self, node: NodeId, role: Role) -> bool {
        self.current.get(&node).is_some_and(|member| member.role == role)
    }

    pub(in crate::state) fn voters(&self) -> usize {
        self.with_role(Role::Voter).count()
    }

    /// Returns the configured limit on the number of voters.
    pub fn voters_limit(&self) -> usize {
        self.voters_limit.map_or(VOTERS_MAX, usize::from).min(VOTERS_MAX)
    }

    /// Returns the maximum number of voters, taking zones into account.
    ///
    /// The result is below [`Self::voters_limit`] if the full number would put half or more of the
    /// voters in one zone, and a smaller number would not. For example, zones with 4, 2 and 1
    /// members get 5 voters.
    ///
    /// Dead and drained members give up their votes if one zone could otherwise have half of the
    /// remaining votes, so the rule must also hold without them.
    pub fn voters_max(&self) -> usize {
        let stays = |it: &Member| it.presence != Presence::Dead && !self.is_drained(it.id);
        self.voters_max_of(|_| true).min(self.voters_max_of(stays))
    }

    fn voters_max_of(&self, counts: impl Fn(&Member) -> bool) -> usize {
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.all().filter(|member| member.may_hold() && counts(member)) {
            *sizes.entry(&member.site.zone).or_default() += 1;
        }
        // A member without a zone may be about to publish one, so do not apply the zone rule yet.
        if sizes.contains_key("") {
            return self.voters_limit();
        }
        let survives_any_zone = |votes: &usize| {
            let per_zone = votes - majority(*votes);
            sizes.values().map(|size| per_zone.min(*size)).sum::<usize>() >= *votes
        };
        let most = self.voters_limit().min(sizes.values().sum());
        let best = (1..=most).rev().find(survives_any_zone);
        // If all members can vote, leave space for the next one that joins. However, drained
        // members must not give their zone half of the votes.
        let has_others = self.all().any(|member| member.may_hold() && !counts(member));
        let is_needed = |best: &usize| *best < most || has_others && self.has_dominant_zone();
        best.filter(is_needed).unwrap_or(self.voters_limit())
    }

    /// Returns true if one zone could have half of the votes, assuming that every live member is
    /// eligible to vote.
    fn has_dominant_zone(&self) -> bool {
        let living = || self.all().filter(|it| it.may_hold() && it.presence != Presence::Dead);
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        living().for_each(|member| *sizes.entry(&member.site.zone).or_default() += 1);
        let votes = self.voters_limit().min(living().count());
        sizes.values().any(|size| votes < size + majority(votes))
    }

    /// Returns true if the cluster has fewer voters than the maximum.
    pub fn has_free_vote(&self) -> bool {
        self.voters() < self.voters_max()
    }

    /// Returns true if the member is a standby that can be promoted to fill a vacancy among the
    /// voters.
    pub fn awaits_vote(&self, node: NodeId) -> bool {
        let may_vote = |it: &Member| {
            it.role == Role::Standby && it.presence != Presence::Offline && !it.is_vacating()
        };
        self.get(node).is_some_and(may_vote) && self.has_free_vote()
    }

    pub(in crate::state) fn promote(
        &mut self,
        entry: CurrentEntry,
        node: NodeId,
    ) -> Result<(), MemberError> {
        if self.get(node).ok_or(MemberError::Unknown)?.role != Role::Learner {
            let is_repeated = self.transition(node).is_some_and(|it| it.shown == Role::Learner);
            return if is_repeated { Ok(()) } else { Err(MemberError::NotLearner) };
        }
        self.set_role(entry, node, if self.has_free_vote() { Role::Voter } else { Role::Standby });
        self.mark_listed(node);
        Ok(())
    }

    /// Demotes `from` and promotes `to`, provided that the roles have not changed since the
    /// proposer saw them. The number of voters may only move towards the limit, or decrease because
    /// a voter is vacating or dead.
    pub(in crate::state) fn move_vote(
        &mut self,
        entry: CurrentEntry,
        from: Option<NodeId>,
        to: Option<NodeId>,
        after: Index,
    ) {
        let is_vacating = |node| self.get(node).is_some_and(Member::is_vacating);
        let is_dead = |node| entry.version >= Version::V2 && !self.lives(node);
        let fits = match (from, to) {
            (_, Some(to)) if is_vacating(to) => false,
            (None, _) => self.has_free_vote(),
            (Some(from), None) if is_vacating(from) || is_dead(from) => self.voters() > 1,
            (_, None) => self.voters() > self.voters_max(),
            _ => true,
        };
        if fits
            && after == self.roles_changed
            && from.is_none_or(|node| self.has_role(node, Role::Voter))
            && to.is_none_or(|node| self.has_role(node, Role::Standby))
        {
            from.into_iter().for_each(|node| self.set_role(entry, node, Role::Standby));
            to.into_iter().for_each(|node| self.set_role(entry, node, Role::Voter));
            invariant!(I238, from.is_none() || self.voters() > 0);
        }
    }

    pub(super) fn set_role(&mut self, entry: CurrentEntry, node: NodeId, role: Role) {
        let Some(member) = self.current.get_mut(&node) else { return };
        let before = core::mem::replace(&mut member.role, role);
        self.roles_changed = entry.index;
        if role == Role::Learner {
            // Only a standby with no vote and no shards becomes a learner. No quorum changes, so no
            // transition is needed.
            self.transitions.remove(&node);
        } else if let Some(transition) = self.begin_transition(entry, node, before) {
            transition.is_newcomer = false;
        }
    }
}
