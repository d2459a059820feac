//! Tracks the membership changes that the groups have not carried out yet. See
//! docs/design/membership.md.
//!
//! ```text
//!   Join, Promote, Vote, Replace, Remove --> in transition --all groups have committed--> Followed
//! ```
//!
//! The roles in the metadata only express intent. Scripts treat a successful response, a member
//! list or a health probe as permission to destroy a machine, so all three show the previous state
//! until the transition has ended. Cluster version 1 does not record transitions.

use super::{CurrentEntry, Membership};
use crate::member::{Member, Role, Transition};
use crate::version::Version;
use alloc::vec::Vec;
use base::NodeId;

impl Membership {
    /// Returns the members as clients see them, sorted by ID. A member that is in transition is
    /// shown as it was before the transition.
    pub fn shown(&self) -> Vec<Member> {
        let mut members: Vec<Member> = self.all().chain(self.departing()).cloned().collect();
        members.sort_by_key(|member| member.id);
        for member in &mut members {
            member.role = self.shown_role(member);
        }
        members
    }

    /// Returns a member's role as clients see it.
    pub fn shown_role(&self, member: &Member) -> Role {
        self.transition(member.id).map_or(member.role, |it| it.shown)
    }

    /// Returns the transitions in progress, sorted by member ID.
    pub fn transitions(&self) -> impl Iterator<Item = (NodeId, &Transition)> {
        self.transitions.iter().map(|(node, transition)| (*node, transition))
    }

    /// Returns the transition of a current or removed member, if it is in one.
    pub fn transition(&self, node: NodeId) -> Option<&Transition> {
        self.transitions.get(&node)
    }

    /// Returns the removed members that some group may still depend on.
    pub fn departing(&self) -> impl Iterator<Item = &Member> {
        self.transitions.values().filter_map(|transition| transition.removed.as_ref())
    }

    /// Returns true if `node` has been removed, but some group may still depend on it.
    pub fn is_departing(&self, node: NodeId) -> bool {
        self.transition(node).is_some_and(|it| it.removed.is_some())
    }

    /// Returns true if a member was recently added or promoted, and is not yet known to be a voter
    /// in every group in which it should be.
    pub fn is_arriving(&self, node: NodeId) -> bool {
        let is_rising =
            |it: &Transition| it.shown != Role::Voter || self.has_role(node, Role::Voter);
        self.has(node) && self.transition(node).is_some_and(is_rising)
    }

    /// Returns true if the member is a standby that joined on its own initiative and may still
    /// replace a missing voter.
    pub fn is_newcomer(&self, node: NodeId) -> bool {
        self.has_role(node, Role::Standby) && self.transition(node).is_some_and(|it| it.is_newcomer)
    }

    /// Starts a transition for a member whose previous role was `shown`, or extends the transition
    /// that it is already in. Returns `None` at cluster version 1.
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

    /// Allows a member that has just become a standby to replace a missing voter.
    pub(in crate::state) fn mark_newcomer(&mut self, node: NodeId) {
        if let Some(transition) = self.transitions.get_mut(&node) {
            transition.is_newcomer = true;
        }
    }
}
