//! Stores the current and removed members of the cluster. This module reads the keyspaces, but
//! never modifies them.
//!
//! A removed member may be started again, and some groups may still count it as a voter. The IDs of
//! removed members are therefore kept, up to a limit, so that they cannot rejoin and so that the
//! groups know to drop them.

mod encode;
mod roles;
mod servers;
mod transitions;

use crate::member::{Member, MemberError, Presence, Role, Transition};
use crate::state::change::Change;
use crate::state::keyspaces::Keyspaces;
use crate::version::Version;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::{LEARNERS_MAX, MEMBERS_MAX, REMOVED_MEMBERS_MAX, VOTERS_MAX};
use base::{Incarnation, Index, NodeId, invariant};

/// The maximum total size of all members' URLs, in bytes. They have to fit in one chunk together
/// with the users and shards.
pub(super) const URLS_BYTES_MAX: usize = 1 << 20;

/// The total URL size above which no more members can join. The remaining space is kept for URLs
/// that existing members publish or change later.
const URLS_BYTES_AT_JOIN_MAX: usize = 192 << 10;

/// The members of the cluster, with their intended roles.
///
/// The groups may not have caught up with these roles yet. Clients see [`Self::shown`] instead,
/// which hides the changes that are still in progress.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Membership {
    /// The current members. Empty only before the bootstrap record is applied. After that, there
    /// are between one and [`VOTERS_MAX`] voters (I210).
    current: BTreeMap<NodeId, Member>,
    /// The first incarnation that each member registered. An entry never changes, and only current
    /// members have one (I210).
    incarnations: BTreeMap<NodeId, Incarnation>,
    /// The members that must not hold any shards. All are current members (I210).
    drained: BTreeSet<NodeId>,
    /// The removed members, with the URLs to send removal notices to. There are at most
    /// [`REMOVED_MEMBERS_MAX`], and none is a current member (I210).
    gone: BTreeMap<NodeId, Vec<String>>,
    /// The current and removed members whose last change may not have been committed by every
    /// group. Learners never have a transition (I210).
    transitions: BTreeMap<NodeId, Transition>,
    /// The current and former members that left at their own request, and whose address has not
    /// been reused since (I210).
    retired: BTreeSet<NodeId>,
    /// The index of the last entry that changed the voters or the learners (I236).
    roles_changed: Index,
    /// The index of the last entry that changed the server list (I236).
    list_changed: Index,
    /// The maximum number of voters, if one has been set. Never 0.
    voters_limit: Option<u8>,
}

/// The entry that is being applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct CurrentEntry {
    pub(super) index: Index,
    /// The cluster version whose rules apply to the entry.
    pub(super) version: Version,
}

impl Membership {
    /// Returns the current members, sorted by ID.
    pub fn all(&self) -> impl Iterator<Item = &Member> {
        self.current.values()
    }

    /// Returns the member with the given ID.
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        self.current.get(&node)
    }

    /// Returns true if `node` is a current member.
    pub fn has(&self, node: NodeId) -> bool {
        self.current.contains_key(&node)
    }

    /// Returns the incarnation that a member has registered, if any.
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.incarnations.get(&node).copied()
    }

    /// Returns the peer URLs of a removed member, or `None` if `node` is not known to have been
    /// removed.
    pub fn gone(&self, node: NodeId) -> Option<&Vec<String>> {
        self.gone.get(&node)
    }

    /// Returns the IDs of the removed members that are still remembered.
    pub fn all_removed(&self) -> impl Iterator<Item = NodeId> {
        self.gone.keys().copied()
    }

    /// Returns true if the node left at its own request, which allows it to rejoin once without an
    /// administrator.
    pub fn has_retired(&self, node: NodeId) -> bool {
        self.retired.contains(&node)
    }

    /// Returns the current member that has taken over a removed member's peer URL.
    pub fn successor(&self, node: NodeId) -> Option<&Member> {
        let urls = self.gone(node)?;
        self.all().find(|member| member.peer_urls.iter().any(|url| urls.contains(url)))
    }

    /// Returns true if the node must not hold any shards.
    pub fn is_drained(&self, node: NodeId) -> bool {
        self.drained.contains(&node)
    }

    /// Returns the drained members, sorted by ID.
    pub fn drained(&self) -> impl Iterator<Item = NodeId> {
        self.drained.iter().copied()
    }

    pub(super) fn drain(&mut self, node: NodeId, on: bool) {
        if on {
            self.drained.insert(node);
        } else {
            self.drained.remove(&node);
        }
    }

    /// Returns true if `node` is a member and has not been declared dead.
    pub(super) fn lives(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|it| it.presence != Presence::Dead)
    }

    /// Returns true if the bootstrap record has not been applied yet.
    pub fn is_empty(&self) -> bool {
        self.current.is_empty()
    }

    /// Returns the members that are eligible to hold shards and are not drained.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Member> {
        self.all().filter(|it| it.may_hold() && !self.is_drained(it.id))
    }

    /// Applies a change that only records a fact. Returns `None` if the change is ignored, such as
    /// a second bootstrap record or a report about an unknown node.
    pub(super) fn record(&mut self, change: Change) -> Option<()> {
        match change {
            Change::Bootstrap(record) if self.is_empty() => {
                self.current = record.members.into_iter().map(|it| (it.id, it)).collect();
            }
            Change::Incarnation { node, incarnation } if self.has(node) => {
                self.incarnations.entry(node).or_insert(incarnation);
            }
            Change::Publish { node, client_urls, .. }
                if self.may_replace_urls(&self.get(node)?.client_urls, &client_urls) =>
            {
                self.current.get_mut(&node)?.client_urls = client_urls;
            }
            Change::Describe { node, name, site } => {
                let member = self.current.get_mut(&node)?;
                member.name = name;
                member.site = site;
            }
            Change::Offline { node, on } => {
                self.current.get_mut(&node)?.presence =
                    if on { Presence::Offline } else { Presence::Up };
            }
            Change::Dead { node, on } if self.get(node)?.presence != Presence::Offline => {
                self.current.get_mut(&node)?.presence =
                    if on { Presence::Dead } else { Presence::Up };
            }
            Change::Unresponsive { node, on } => self.current.get_mut(&node)?.is_unresponsive = on,
            Change::LimitVoters(count) => self.voters_limit = Some(count.max(1)),
            // Ignore the confirmation if the member has changed again since the entry that it
            // refers to.
            Change::Followed { node, since } if self.transition(node)?.since == since => {
                self.transitions.remove(&node);
            }
            _ => return None,
        }
        Some(())
    }

    pub(super) fn join(&mut self, entry: CurrentEntry, member: Member) -> Result<(), MemberError> {
        self.check_new_member(&member)?;
        let is_learner = member.role == Role::Learner;
        if is_learner && self.with_role(Role::Learner).count() >= LEARNERS_MAX {
            return Err(MemberError::TooManyLearners);
        }
        let count = self.current.len() + self.departing().count();
        if count >= MEMBERS_MAX || self.urls_bytes() > URLS_BYTES_AT_JOIN_MAX {
            return Err(MemberError::TooManyMembers);
        }
        if self.has(member.id) || self.gone.contains_key(&member.id) {
            return Err(MemberError::IdTaken);
        }
        let node = member.id;
        self.retired.retain(|former| self.gone.get(former) != Some(&member.peer_urls));
        self.current.insert(node, Member { role: Role::Standby, ..member });
        if is_learner {
            self.set_role(entry, node, Role::Learner);
        } else {
            self.begin_transition(entry, node, Role::Standby);
        }
        Ok(())
    }

    /// Retires the ID of `member`, and transfers its name, addresses, role and drain state to
    /// `new`.
    pub(super) fn replace(
        &mut self,
        entry: CurrentEntry,
        member: Member,
        new: NodeId,
        keyspaces: &Keyspaces,
    ) {
        let presence = match member.presence {
            Presence::Up | Presence::Dead => Presence::Up,
            Presence::Offline => Presence::Offline,
        };
        let is_newcomer = self.is_newcomer(member.id);
        self.drain(new, self.is_drained(member.id));
        self.remove(entry, member.id, keyspaces);
        if member.role != Role::Learner {
            self.begin_transition(entry, new, Role::Standby);
        }
        if is_newcomer {
            self.mark_newcomer(new);
        }
        self.current.insert(new, Member { id: new, presence, ..member });
    }

    pub(super) fn remove(&mut self, entry: CurrentEntry, node: NodeId, keyspaces: &Keyspaces) {
        if !self.has_role(node, Role::Standby) {
            self.roles_changed = entry.index;
        }
        self.incarnations.remove(&node);
        self.drained.remove(&node);
        self.transitions.remove(&node);
        if let Some(member) = self.current.remove(&node) {
            self.gone.insert(node, member.peer_urls);
        }
        if self.gone.len() > REMOVED_MEMBERS_MAX {
            // Avoid evicting this node or one that still holds shards, because the groups have not
            // acted on their removal yet.
            let others = self.gone.keys().filter(|other| **other != node);
            let is_needed = |node| self.is_departing(node) || keyspaces.has_holder(node);
            let old = others.copied().min_by_key(|other| is_needed(*other));
            if let Some(old) = old {
                self.gone.remove(&old);
                self.retired.remove(&old);
            }
        }
    }

    /// Returns the membership for a new cluster in which `me` is the only member.
    pub(super) fn rescued(&self, me: Member) -> Self {
        let Self { list_changed, voters_limit, .. } = *self;
        Self { current: [(me.id, me)].into(), list_changed, voters_limit, ..Self::default() }
    }

    pub(super) fn relocate(
        &mut self,
        node: NodeId,
        peer_urls: Vec<String>,
    ) -> Result<(), MemberError> {
        self.check_urls_unused(node, &peer_urls)?;
        self.set_peer_urls(node, peer_urls)
    }

    /// Returns the change that records a member's new peer URLs, or `None` if it would have no
    /// effect.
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
        Some(Change::Moved { node, peer_urls })
    }

    pub(super) fn set_peer_urls(
        &mut self,
        node: NodeId,
        peer_urls: Vec<String>,
    ) -> Result<(), MemberError> {
        let old = &self.get(node).ok_or(MemberError::Unknown)?.peer_urls;
        if !self.may_replace_urls(old, &peer_urls) {
            return Err(MemberError::TooManyMembers);
        }
        self.current.get_mut(&node).ok_or(MemberError::Unknown)?.peer_urls = peer_urls;
        Ok(())
    }

    /// Returns true if replacing `old` with `new` keeps the total size of all URLs within the
    /// limit.
    pub(super) fn may_replace_urls(&self, old: &[String], new: &[String]) -> bool {
        self.urls_bytes() + bytes_of(new) <= URLS_BYTES_MAX + bytes_of(old)
    }

    fn urls_bytes(&self) -> usize {
        let members = self.all().chain(self.departing());
        members.map(|it| bytes_of(&it.peer_urls) + bytes_of(&it.client_urls)).sum()
    }

    /// Checks that no other member uses these URLs.
    fn check_urls_unused(&self, node: NodeId, peer_urls: &[String]) -> Result<(), MemberError> {
        let others = self.all().chain(self.departing()).filter(|member| member.id != node);
        let taken = { others }.any(|it| it.peer_urls.iter().any(|url| peer_urls.contains(url)));
        if taken { Err(MemberError::UrlsTaken) } else { Ok(()) }
    }

    /// Checks the invariants, and panics if one is violated. `last` is the last applied entry.
    pub(super) fn validate(&self, last: CurrentEntry) {
        invariant!(
            I210,
            self.current.len() <= MEMBERS_MAX && self.gone.len() <= REMOVED_MEMBERS_MAX
        );
        invariant!(I210, self.urls_bytes() <= URLS_BYTES_MAX);
        invariant!(I210, self.is_empty() || (1..=VOTERS_MAX).contains(&self.voters()));
        let mut numbers = BTreeSet::new();
        for (id, member) in &self.current {
            invariant!(I210, *id == member.id && self.gone(*id).is_none(), "{member:?}");
            invariant!(
                I210,
                member.listing.iter().all(|it| numbers.insert(it.number)),
                "{member:?}"
            );
        }
        invariant!(I210, self.incarnations.keys().all(|node| self.has(*node)));
        invariant!(I210, self.drained().all(|node| self.has(node)));
        invariant!(I210, self.retired.iter().all(|it| self.has(*it) || self.gone(*it).is_some()));
        for (node, transition) in self.transitions() {
            invariant!(I210, self.has(node) == transition.removed.is_none(), "{transition:?}");
            invariant!(I210, !self.has_role(node, Role::Learner), "{transition:?}");
            invariant!(I236, transition.since <= last.index, "{transition:?}");
        }
        invariant!(I236, self.roles_changed <= last.index && self.list_changed <= last.index);
        invariant!(I237, last.version >= Version::V2 || self.transitions.is_empty());
    }
}

fn bytes_of(urls: &[String]) -> usize {
    urls.iter().map(String::len).sum()
}
