//! Decides how many members may vote, and changes their roles.
//!
//! A new member that voted at once would raise the quorum before it could help to form one. So a member joins as a
//! standby or a learner, and gets its vote in a later entry. A move of a vote names the last change of roles that its
//! proposer saw, and is ignored if there has been another since.

use super::{CurrentEntry, Membership};
use crate::member::{Member, MemberError, Presence, Role};
use crate::version::Version;
use alloc::collections::BTreeMap;
use base::limits::VOTERS_MAX;
use base::{Index, NodeId, invariant};
use placement::tolerance::majority;

impl Membership {
    /// The index of the last entry that changed the voters or the learners.
    pub const fn roles_changed(&self) -> Index {
        self.roles_changed
    }

    /// The members with this role, ascending by id.
    pub fn with_role(&self, role: Role) -> impl Iterator<Item = &Member> {
        self.current.values().filter(move |member| member.role == role)
    }

    /// Whether this node is a member with this role.
    pub fn has_role(&self, node: NodeId, role: Role) -> bool {
        self.current.get(&node).is_some_and(|member| member.role == role)
    }

    pub(in crate::state) fn voters(&self) -> usize {
        self.with_role(Role::Voter).count()
    }

    /// The limit on voters that operators have set.
    pub fn voters_limit(&self) -> usize {
        self.voters_limit.map_or(VOTERS_MAX, usize::from).min(VOTERS_MAX)
    }

    /// How many members vote at most. It is below the limit if that many votes would give half of them or more to one
    /// zone, and fewer would not: zones of 4, 2 and 1 members have 5 votes. Members that are dead or drained
    /// give up their votes if that lets one zone have half of the rest, so the rule must also hold without them.
    pub fn voters_max(&self) -> usize {
        let stays = |it: &Member| it.presence != Presence::Dead && !self.is_drained(it.id);
        self.voters_max_of(|_| true).min(self.voters_max_of(stays))
    }

    fn voters_max_of(&self, counts: impl Fn(&Member) -> bool) -> usize {
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.all().filter(|member| member.may_hold() && counts(member)) {
            *sizes.entry(&member.site.zone).or_default() += 1;
        }
        // A member without a zone may be about to publish one.
        if sizes.contains_key("") {
            return self.voters_limit();
        }
        let survives_any_zone = |votes: &usize| {
            let per_zone = votes - majority(*votes);
            sizes.values().map(|size| per_zone.min(*size)).sum::<usize>() >= *votes
        };
        let most = self.voters_limit().min(sizes.values().sum());
        let best = (1..=most).rev().find(survives_any_zone);
        // If all members fit, the next one that joins may vote. But drained ones must not give their zone half.
        let has_others = self.all().any(|member| member.may_hold() && !counts(member));
        let is_needed = |best: &usize| *best < most || has_others && self.has_dominant_zone();
        best.filter(is_needed).unwrap_or(self.voters_limit())
    }

    /// Whether one zone could get half of the votes if every member that is not dead may vote.
    fn has_dominant_zone(&self) -> bool {
        let living = || self.all().filter(|it| it.may_hold() && it.presence != Presence::Dead);
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        living().for_each(|member| *sizes.entry(&member.site.zone).or_default() += 1);
        let votes = self.voters_limit().min(living().count());
        sizes.values().any(|size| votes < size + majority(votes))
    }

    /// Whether one more member may vote.
    pub fn has_free_vote(&self) -> bool {
        self.voters() < self.voters_max()
    }

    /// Whether a member is a standby for which a vote is free.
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

    /// Moves a vote, if the roles are still those that the proposer saw. The number of voters changes only towards
    /// the limit, or because a member vacates or is dead.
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
            // Only a standby without a vote and without shards becomes a learner, so no quorum changes.
            self.transitions.remove(&node);
        } else if let Some(transition) = self.begin_transition(entry, node, before) {
            transition.is_newcomer = false;
        }
    }
}
