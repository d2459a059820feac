//! Finds out which entries absent and lagging members lack, so that they need no checkpoint (docs/decisions/0094-one-copy.md).
//!
//! Otherwise a short restart under load could cost a member a copy of the whole shard. The log keeps the entries after
//! the shortest log of a member that it can still continue, within the node's budget.
//!
//! Followers do that too, because one of them may lead when the member returns.

use super::ReplicatedLog;
use base::{Index, NodeId};
use consensus::contract::Status;

impl ReplicatedLog {
    /// A peer's heartbeat says where its log ends.
    pub(crate) fn on_peer_end(&mut self, peer: NodeId, end: Index) {
        self.peer_ends.insert(peer, end);
    }

    /// Where a member's log ended when it was last heard.
    pub(crate) fn peer_end(&self, peer: NodeId) -> Option<Index> {
        self.peer_ends.get(&peer).copied()
    }

    /// Keeps the entries after the shortest log that this one can still continue.
    pub(crate) fn keep_backlog(&mut self) {
        let Status { first, commit, .. } = self.protocol.status();
        // Only a leader hears all learners, and only a voter can come to lead.
        let mut members = if self.leads() { self.members().all() } else { self.members().voters() };
        if !members.contains(&self.me) {
            members.clear();
        }
        members.retain(|it| *it != self.me);
        self.peer_ends.retain(|peer, _| members.binary_search(peer).is_ok());
        // A member that was never heard may lack every entry.
        let ends = members.into_iter().map(|it| *self.peer_ends.entry(it).or_insert(first.prev()));
        let shortest = ends.filter(|end| (first.prev()..commit).contains(end)).min();
        self.protocol.keep_backlog(shortest);
    }

    /// Has the backlog evicted. The members that it was for then need a checkpoint, so no new one is kept for them.
    pub(crate) fn drop_backlog(&mut self) {
        self.protocol.keep_backlog(None);
    }
}
