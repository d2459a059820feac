//! Applies membership changes: joins, roles, removals and new addresses.
//!
//! A new member that voted at once would raise the quorum before it could help to form one. So a member joins as a
//! standby or a learner, and gets its vote in a later entry. A move of a vote names the last change of roles that its
//! proposer saw, and is ignored if there has been another since. A member that holds shards can be removed only as a
//! dead one. The ids of removed members are remembered, up to a limit, so that none joins again and the groups can drop
//! them.

use super::Metadata;
use super::change::Change;
use crate::member::{Member, MemberError, Presence, Role};
use crate::version::Version;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::{GONE_MAX, LEARNERS_MAX, MEMBERS_MAX, VOTERS_MAX};
use base::{Index, NodeId};

/// The bytes of the URLs of all members. They share one chunk with the users and shards.
pub(super) const URLS_BYTES_MAX: usize = 1 << 20;

/// The bytes at which no more members can join. The rest is for the URLs that members publish or change later.
const URLS_BYTES_AT_JOIN_MAX: usize = 192 << 10;

impl Metadata {
    /// The members with this role, ascending by id.
    pub fn with_role(&self, role: Role) -> impl Iterator<Item = &Member> {
        self.members.values().filter(move |member| member.role == role)
    }

    /// Whether this node is a member with this role.
    pub fn has_role(&self, node: NodeId, role: Role) -> bool {
        self.members.get(&node).is_some_and(|member| member.role == role)
    }

    /// The limit on voters that operators have set.
    pub fn voters_limit(&self) -> usize {
        self.voters_max.map_or(VOTERS_MAX, usize::from).min(VOTERS_MAX)
    }

    /// How many members vote at most. It is below the limit if that many votes would give half of them or more to one
    /// zone, and fewer would not: zones of 4, 2 and 1 members have 5 votes. Members that are dead or drained
    /// give up their votes if that lets one zone have half of the rest, so the rule must also hold without them.
    pub fn voters_max(&self) -> usize {
        let stays =
            |it: &Member| it.presence != Presence::Dead && !self.keyspaces.is_drained(it.id);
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
            let per_zone = (votes - 1) / 2;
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
        sizes.values().any(|size| 2 * size >= votes)
    }

    /// Whether one more member may vote.
    pub fn has_free_vote(&self) -> bool {
        self.voters() < self.voters_max()
    }

    pub(super) fn join(&mut self, index: Index, member: Member) -> Result<(), MemberError> {
        self.check_new_member(&member)?;
        let is_learner = member.role == Role::Learner;
        if is_learner && self.with_role(Role::Learner).count() >= LEARNERS_MAX {
            return Err(MemberError::TooManyLearners);
        }
        let count = self.members.len() + self.departing().count();
        if count >= MEMBERS_MAX || self.urls_bytes() > URLS_BYTES_AT_JOIN_MAX {
            return Err(MemberError::TooManyMembers);
        }
        if self.has(member.id) || self.gone.contains_key(&member.id) {
            return Err(MemberError::IdTaken);
        }
        let node = member.id;
        self.retired.retain(|former| self.gone.get(former) != Some(&member.peer_urls));
        self.members.insert(node, Member { role: Role::Standby, ..member });
        if is_learner {
            self.set_role(index, node, Role::Learner);
        } else {
            self.begin_transition(index, node, Role::Standby);
        }
        Ok(())
    }

    pub(super) fn promote(&mut self, index: Index, node: NodeId) -> Result<(), MemberError> {
        if self.member(node).ok_or(MemberError::Unknown)?.role != Role::Learner {
            let is_repeated = self.transition(node).is_some_and(|it| it.shown == Role::Learner);
            return if is_repeated { Ok(()) } else { Err(MemberError::NotLearner) };
        }
        self.set_role(index, node, if self.has_free_vote() { Role::Voter } else { Role::Standby });
        self.mark_listed(node);
        Ok(())
    }

    /// Moves a vote, if the roles are still those that the proposer saw. The number of voters changes only towards
    /// the limit, or because a member vacates or is dead.
    pub(super) fn move_vote(
        &mut self,
        index: Index,
        from: Option<NodeId>,
        to: Option<NodeId>,
        after: Index,
    ) {
        let is_vacating = |node| self.member(node).is_some_and(Member::is_vacating);
        let is_dead = |node| self.version() >= Version::V2 && !self.lives(node);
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
            from.into_iter().for_each(|node| self.set_role(index, node, Role::Standby));
            to.into_iter().for_each(|node| self.set_role(index, node, Role::Voter));
        }
    }

    pub(super) fn set_role(&mut self, index: Index, node: NodeId, role: Role) {
        let Some(member) = self.members.get_mut(&node) else { return };
        let before = core::mem::replace(&mut member.role, role);
        self.roles_changed = index;
        if role == Role::Learner {
            // Only a standby without a vote and without shards becomes a learner, so no quorum changes.
            self.transitions.remove(&node);
        } else if let Some(transition) = self.begin_transition(index, node, before) {
            transition.is_newcomer = false;
        }
    }

    pub(super) fn mark_dead(&mut self, node: NodeId, on: bool) {
        let member = self.members.get_mut(&node).filter(|it| it.presence != Presence::Offline);
        if let Some(member) = member {
            member.presence = if on { Presence::Dead } else { Presence::Up };
        }
    }

    /// Removes a member, which clients go on seeing until no group counts on it. A repetition changes nothing.
    pub(super) fn depart(
        &mut self,
        index: Index,
        node: NodeId,
        dead: bool,
    ) -> Result<(), MemberError> {
        if self.is_departing(node) {
            return Ok(());
        }
        let member = self.member(node).ok_or(MemberError::Unknown)?.clone();
        let shown = self.transition(node).map_or(member.role, |it| it.shown);
        self.v1_may_leave(node)?;
        if !dead && self.keyspaces.has_holder(node) {
            return Err(MemberError::HoldsShards);
        }
        self.v1_check_majorities_without(node)?;
        self.remove(index, node);
        if let Some(transition) = self.begin_transition(index, node, shown) {
            transition.removed = Some(member);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, index: Index, node: NodeId) {
        let Self { keyspaces, members, .. } = self;
        keyspaces.on_removed(index, node, |id| members.contains_key(&id));
        if !self.has_role(node, Role::Standby) {
            self.roles_changed = index;
        }
        self.forget(node);
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.incarnations.remove(&node);
        self.supported.remove(&node);
        self.transitions.remove(&node);
        if let Some(member) = self.members.remove(&node) {
            self.gone.insert(node, member.peer_urls);
        }
        if self.gone.len() > GONE_MAX {
            // Avoid evicting this node or one that still holds shards: groups have yet to act on their removal.
            let others = self.gone.keys().filter(|other| **other != node);
            let is_needed = |node| self.is_departing(node) || self.keyspaces.has_holder(node);
            let old = others.copied().min_by_key(|other| is_needed(*other));
            if let Some(old) = old {
                self.gone.remove(&old);
                self.retired.remove(&old);
            }
        }
    }

    pub(super) fn relocate(
        &mut self,
        node: NodeId,
        peer_urls: Vec<String>,
    ) -> Result<(), MemberError> {
        self.check_urls_unused(node, &peer_urls)?;
        self.set_peer_urls(node, peer_urls)
    }

    /// The change that records a member's new URLs, if it would have an effect.
    pub(super) fn change_of_urls(&self, member: &Member, urls: &[String]) -> Option<Change> {
        if urls.is_empty()
            || member.peer_urls == urls
            || !self.may_replace_urls(&member.peer_urls, urls)
        {
            return None;
        }
        let node = member.id;
        let peer_urls = urls.to_vec();
        if self.check_urls_unused(node, urls).is_ok() {
            return Some(Change::Move { node, peer_urls });
        }
        (self.version() >= Version::V2).then_some(Change::Moved { node, peer_urls })
    }

    pub(super) fn set_peer_urls(
        &mut self,
        node: NodeId,
        peer_urls: Vec<String>,
    ) -> Result<(), MemberError> {
        let old = &self.member(node).ok_or(MemberError::Unknown)?.peer_urls;
        if !self.may_replace_urls(old, &peer_urls) {
            return Err(MemberError::TooManyMembers);
        }
        self.members.get_mut(&node).ok_or(MemberError::Unknown)?.peer_urls = peer_urls;
        Ok(())
    }

    /// Whether the URLs of all members stay within their limit if `new` replaces `old`.
    pub(super) fn may_replace_urls(&self, old: &[String], new: &[String]) -> bool {
        self.urls_bytes() + bytes_of(new) <= URLS_BYTES_MAX + bytes_of(old)
    }

    fn urls_bytes(&self) -> usize {
        let members = self.all().chain(self.departing());
        members.map(|it| bytes_of(&it.peer_urls) + bytes_of(&it.client_urls)).sum()
    }

    pub(super) fn voters(&self) -> usize {
        self.with_role(Role::Voter).count()
    }

    /// Checks that no other member uses these URLs.
    pub(super) fn check_urls_unused(
        &self,
        node: NodeId,
        peer_urls: &[String],
    ) -> Result<(), MemberError> {
        let others = self.all().chain(self.departing()).filter(|member| member.id != node);
        let taken = { others }.any(|it| it.peer_urls.iter().any(|url| peer_urls.contains(url)));
        if taken { Err(MemberError::UrlsTaken) } else { Ok(()) }
    }
}

fn bytes_of(urls: &[String]) -> usize {
    urls.iter().map(String::len).sum()
}
