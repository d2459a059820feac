//! Applies membership changes: joins, promotions, removals and new addresses.

use super::Metadata;
use crate::member::{Member, MemberError};
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::{GONE_MAX, LEARNERS_MAX, VOTERS_MAX};
use base::{Index, NodeId};

impl Metadata {
    pub(super) fn join(&mut self, member: Member) -> Result<(), MemberError> {
        self.check_urls_unused(member.id, &member.peer_urls)?;
        let of_its_kind = self.members.values().filter(|it| it.learner == member.learner).count();
        if member.learner && of_its_kind >= LEARNERS_MAX {
            return Err(MemberError::TooManyLearners);
        }
        if !member.learner && of_its_kind >= VOTERS_MAX {
            return Err(MemberError::TooManyVoters);
        }
        if self.has(member.id) || self.gone.contains_key(&member.id) {
            return Err(MemberError::IdTaken);
        }
        self.members.insert(member.id, member);
        Ok(())
    }

    pub(super) fn promote(&mut self, node: NodeId) -> Result<(), MemberError> {
        let voters = self.voters();
        let member = self.members.get_mut(&node).ok_or(MemberError::Unknown)?;
        match member.learner {
            false => return Err(MemberError::NotLearner),
            true if voters >= VOTERS_MAX => return Err(MemberError::TooManyVoters),
            true => member.learner = false,
        }
        Ok(())
    }

    /// Removes a member, which must hold no shards unless it is dead. A concurrent plan may assign it a shard while
    /// it drains, and only this check can detect that.
    pub(super) fn remove(
        &mut self,
        index: Index,
        node: NodeId,
        dead: bool,
    ) -> Result<(), MemberError> {
        self.may_leave(node)?;
        if !dead && self.keyspaces.has_holder(node) {
            return Err(MemberError::HoldsShards);
        }
        let Self { keyspaces, members, .. } = self;
        keyspaces.on_removed(index, node, |id| members.contains_key(&id));
        self.forget(node);
        Ok(())
    }

    fn may_leave(&self, node: NodeId) -> Result<(), MemberError> {
        let member = self.members.get(&node).ok_or(MemberError::Unknown)?;
        if !member.learner && self.voters() == 1 {
            return Err(MemberError::LastVoter);
        }
        let last = self.keyspaces.has_last_replica_on(node, |node| self.has(node));
        if base::mutant!(LastReplicaHolderRemoved, last, false) {
            return Err(MemberError::LastCopy);
        }
        Ok(())
    }

    fn forget(&mut self, node: NodeId) {
        self.incarnations.remove(&node);
        if let Some(member) = self.members.remove(&node) {
            self.gone.insert(node, member.peer_urls);
        }
        if self.gone.len() > GONE_MAX {
            // Avoid evicting this node or one that still holds shards: groups have yet to act on their removal.
            let others = self.gone.keys().filter(|other| **other != node);
            let old = others.min_by_key(|other| self.keyspaces.has_holder(**other)).copied();
            old.map(|old| self.gone.remove(&old));
        }
    }

    pub(super) fn relocate(
        &mut self,
        node: NodeId,
        peer_urls: Vec<String>,
    ) -> Result<(), MemberError> {
        self.check_urls_unused(node, &peer_urls)?;
        self.members.get_mut(&node).ok_or(MemberError::Unknown)?.peer_urls = peer_urls;
        Ok(())
    }

    fn voters(&self) -> usize {
        self.members.values().filter(|member| !member.learner).count()
    }

    /// Checks that no other member uses these URLs.
    fn check_urls_unused(&self, node: NodeId, peer_urls: &[String]) -> Result<(), MemberError> {
        let others = self.members.values().filter(|member| member.id != node);
        let taken = { others }.any(|it| it.peer_urls.iter().any(|url| peer_urls.contains(url)));
        if taken { Err(MemberError::UrlsTaken) } else { Ok(()) }
    }
}
