//! Retains the entries that offline or lagging members still need, so that they can catch up
//! without a checkpoint.
//!
//! Without this *backlog*, a brief restart under load could force a member to copy the entire
//! shard. The log retains all entries after the end of the shortest member log that it can still
//! extend, subject to the node's memory budget. Followers keep a backlog too, because one of them
//! may be the leader by the time the member returns.
//!
//! See docs/design/storage.md.

use super::ReplicatedLog;
use base::{Index, NodeId};
use consensus::contract::Status;

impl ReplicatedLog {
    /// Records the last log index that a peer reported in its heartbeat.
    pub(crate) fn on_peer_end(&mut self, peer: NodeId, end: Index) {
        self.peer_ends.insert(peer, end);
    }

    /// Returns the last log index that a peer reported, if any.
    pub(crate) fn peer_end(&self, peer: NodeId) -> Option<Index> {
        self.peer_ends.get(&peer).copied()
    }

    /// Retains the entries after the end of the shortest member log that this log can still extend.
    pub(crate) fn keep_backlog(&mut self) {
        let Status { first, commit, .. } = self.protocol.status();
        // Only the leader receives heartbeats from all learners, and only a voter can become the
        // leader.
        let mut members = if self.leads() { self.members().all() } else { self.members().voters() };
        if !members.contains(&self.me) {
            members.clear();
        }
        members.retain(|it| *it != self.me);
        self.peer_ends.retain(|peer, _| members.binary_search(peer).is_ok());
        // Assume that a member that has never reported needs every entry.
        let ends = members.into_iter().map(|it| *self.peer_ends.entry(it).or_insert(first.prev()));
        let shortest = ends.filter(|end| (first.prev()..commit).contains(end)).min();
        self.protocol.keep_backlog(shortest);
    }

    /// Releases the backlog. The members that depended on it now need a checkpoint, so no new
    /// backlog is kept for them.
    pub(crate) fn drop_backlog(&mut self) {
        self.protocol.keep_backlog(None);
    }
}
