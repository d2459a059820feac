//! Records the changes of members that the groups have not carried out yet (docs/decisions/0088-transitions.md).
//!
//! ```text
//!   Join, Promote, Vote, Replace, Remove --> in transition --the groups have committed it--> Followed
//! ```
//!
//! The roles in the metadata are intentions. A script takes a reply, a list of members or a probe as permission to
//! destroy a machine, so all three show the state from before a transition until it has ended. Cluster version 1
//! records no transitions.

use super::{CurrentEntry, Membership};
use crate::member::{Member, Role, Transition};
use crate::version::Version;
use alloc::vec::Vec;
use base::NodeId;

impl Membership {
    /// The members as clients see them, ascending by id: each as it was before its transition.
    pub fn shown(&self) -> Vec<Member> {
        let mut members: Vec<Member> = self.all().chain(self.departing()).cloned().collect();
        members.sort_by_key(|member| member.id);
        for member in &mut members {
            member.role = self.shown_role(member);
        }
        members
    }

    /// The role of a member as clients see it.
    pub fn shown_role(&self, member: &Member) -> Role {
        self.transition(member.id).map_or(member.role, |it| it.shown)
    }

    /// The members that are in transition, ascending by id.
    pub fn transitions(&self) -> impl Iterator<Item = (NodeId, &Transition)> {
        self.transitions.iter().map(|(node, transition)| (*node, transition))
    }

    /// The transition of a member or of a removed one.
    pub fn transition(&self, node: NodeId) -> Option<&Transition> {
        self.transitions.get(&node)
    }

    /// The removed members on which some group may still count.
    pub fn departing(&self) -> impl Iterator<Item = &Member> {
        self.transitions.values().filter_map(|transition| transition.removed.as_ref())
    }

    /// Whether this node is one of those.
    pub fn is_departing(&self, node: NodeId) -> bool {
        self.transition(node).is_some_and(|it| it.removed.is_some())
    }

    /// Whether a member is new or promoted, and is not known to vote in every group in which it should.
    pub fn is_arriving(&self, node: NodeId) -> bool {
        let is_rising =
            |it: &Transition| it.shown != Role::Voter || self.has_role(node, Role::Voter);
        self.has(node) && self.transition(node).is_some_and(is_rising)
    }

    /// Whether a standby has joined by itself, and may still take the place of a missing voter.
    pub fn is_newcomer(&self, node: NodeId) -> bool {
        self.has_role(node, Role::Standby) && self.transition(node).is_some_and(|it| it.is_newcomer)
    }

    /// Begins the transition of a member that has had this role, or renews the one that it is in. Returns `None` at
    /// cluster version 1.
    pub(in crate::state) fn begin_transition(
        &mut self,
        entry: CurrentEntry,
        node: NodeId,
        shown: Role,
    ) -> Option<&mut Transition> {
        if entry.version < Version::V2 {
            return None;
        }
        let first = Transition { since: entry.index, shown, is_newcomer: false, removed: None };
        let transition = self.transitions.entry(node).or_insert(first);
        transition.since = entry.index;
        Some(transition)
    }

    /// Lets a member that has just become a standby take the place of a missing voter.
    pub(in crate::state) fn mark_newcomer(&mut self, node: NodeId) {
        if let Some(transition) = self.transitions.get_mut(&node) {
            transition.is_newcomer = true;
        }
    }
}
