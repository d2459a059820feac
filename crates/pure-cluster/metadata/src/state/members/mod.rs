//! Stores the members of the cluster and the removed ones. It reads the keyspaces, and changes none.
//!
//! A removed member may start again, and groups may still count it as a voter. So the ids of removed members are
//! remembered, up to a limit: none joins again, and the groups can drop them.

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
use base::limits::{GONE_MAX, LEARNERS_MAX, MEMBERS_MAX, VOTERS_MAX};
use base::{Incarnation, Index, NodeId, invariant};

/// The bytes of the URLs of all members. They share one chunk with the users and shards.
pub(super) const URLS_BYTES_MAX: usize = 1 << 20;

/// The bytes at which no more members can join. The rest is for the URLs that members publish or change later.
const URLS_BYTES_AT_JOIN_MAX: usize = 192 << 10;

/// The members with their intended roles. Clients get [`Self::shown`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Membership {
    /// Empty only before the bootstrap record. Afterwards one to [`VOTERS_MAX`] of them vote (I210).
    current: BTreeMap<NodeId, Member>,
    /// The first incarnation that each member registered. Never changes, and names only members (I210).
    incarnations: BTreeMap<NodeId, Incarnation>,
    /// The nodes that must hold no shards. All are members (I210).
    drained: BTreeSet<NodeId>,
    /// Removed members and their URLs, for removal notices. At most [`GONE_MAX`], and none is a member (I210).
    gone: BTreeMap<NodeId, Vec<String>>,
    /// The members, and the removed ones, whose last change some group may not have committed. No learner has one (I210).
    transitions: BTreeMap<NodeId, Transition>,
    /// The present and former members that have asked to leave, and whose address no member has had since (I210).
    retired: BTreeSet<NodeId>,
    /// The index of the last entry that changed the voters or the learners (I236).
    roles_changed: Index,
    /// The index of the last entry that changed the list of servers (I236).
    list_changed: Index,
    /// How many members vote at most, if that was ever set. Never 0.
    voters_limit: Option<u8>,
}

/// The entry that is being applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct CurrentEntry {
    pub(super) index: Index,
    /// The cluster version whose rules hold for it.
    pub(super) version: Version,
}

impl Membership {
    /// The members, ascending by id.
    pub fn all(&self) -> impl Iterator<Item = &Member> {
        self.current.values()
    }

    /// The member with this id.
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        self.current.get(&node)
    }

    /// Whether this node is a member.
    pub fn has(&self, node: NodeId) -> bool {
        self.current.contains_key(&node)
    }

    /// A member's registered incarnation.
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.incarnations.get(&node).copied()
    }

    /// The peer URLs of a removed member.
    pub fn gone(&self, node: NodeId) -> Option<&Vec<String>> {
        self.gone.get(&node)
    }

    /// The removed members that [`Self::gone`] knows.
    pub fn all_gone(&self) -> impl Iterator<Item = NodeId> {
        self.gone.keys().copied()
    }

    /// Whether a node has left at its own request, and so may come back once without an administrator.
    pub fn has_retired(&self, node: NodeId) -> bool {
        self.retired.contains(&node)
    }

    /// The member that has the peer URL of a removed one.
    pub fn successor(&self, node: NodeId) -> Option<&Member> {
        let urls = self.gone(node)?;
        self.all().find(|member| member.peer_urls.iter().any(|url| urls.contains(url)))
    }

    /// Whether the node must hold no shards.
    pub fn is_drained(&self, node: NodeId) -> bool {
        self.drained.contains(&node)
    }

    /// The drained nodes, ascending.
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

    /// Whether a node is a member, and is not dead.
    pub(super) fn lives(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|it| it.presence != Presence::Dead)
    }

    /// Whether the bootstrap record has yet to be applied.
    pub fn is_empty(&self) -> bool {
        self.current.is_empty()
    }

    /// The members that may hold shards and are not drained.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Member> {
        self.all().filter(|it| it.may_hold() && !self.is_drained(it.id))
    }

    /// Applies a change that only records a fact. A second bootstrap record and reports of unknown nodes are ignored,
    /// and give `None`.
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
            Change::Silent { node, on } => self.current.get_mut(&node)?.is_silent = on,
            Change::LimitVoters(count) => self.voters_limit = Some(count.max(1)),
            // The member may have changed again since the entry that the report is about.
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

    /// Retires the id of `member`, and gives its name, addresses, role and drain to `new`.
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
        if self.gone.len() > GONE_MAX {
            // Avoid evicting this node or one that still holds shards: groups have yet to act on their removal.
            let others = self.gone.keys().filter(|other| **other != node);
            let is_needed = |node| self.is_departing(node) || keyspaces.has_holder(node);
            let old = others.copied().min_by_key(|other| is_needed(*other));
            if let Some(old) = old {
                self.gone.remove(&old);
                self.retired.remove(&old);
            }
        }
    }

    /// The membership of a new cluster that has only this member.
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

    /// Whether the URLs of all members stay within their limit if `new` replaces `old`.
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

    /// Stops the process on a violation. `last` is the entry that was applied last.
    pub(super) fn validate(&self, last: CurrentEntry) {
        invariant!(I210, self.current.len() <= MEMBERS_MAX && self.gone.len() <= GONE_MAX);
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
