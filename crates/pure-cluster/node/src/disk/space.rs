//! Tracks full disks and schedules retries of operations that ran out of space. While the local disk is full, other
//! nodes lead and serve this node's clients. Writes are rejected if too few disks have space.
//!
//! A node that stopped on a full disk could not apply the deletions that free it, and a write that needs such a disk
//! for its quorum would wait indefinitely. So nodes report full disks in their heartbeats, and a group without a quorum
//! that has space admits only commands that free some or store nothing.

use super::account::DiskAccount;
use super::account::state::FullCause;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::time::earliest;
use base::{GroupId, NodeId, Time};
use consensus::members::Members;
use core::time::Duration;
use model::Unavailable;
use placement::sizing::{Headroom, LogRoom};

/// The largest backoff factor for checkpoint retries. A checkpoint may write for minutes before it runs out of space.
const BACKOFF_MAX: u32 = 8;
/// A rebuild may write one part in so many of the headroom per heartbeat interval.
const HEADROOM_PARTS: u64 = 16;

/// The operations that ran out of disk space, and the peers whose disks are full.
#[derive(Debug, Default)]
pub(crate) struct DiskSpace {
    pub(crate) account: DiskAccount,
    /// What rebuilds have written through this node in the present heartbeat interval.
    background_bytes: u64,
    /// No log file is created before this time.
    log_due: Option<Time>,
    /// No round of checkpoints begins before this time.
    checkpoint_due: Option<Time>,
    /// Consecutive checkpoint failures.
    tries: u32,
    /// No checkpoint is fetched before this time.
    fetch_due: Option<Time>,
    /// Until when leadership is not handed over again.
    lead_due: Option<Time>,
    /// The peers that were reachable at the last tick.
    reachable: BTreeSet<NodeId>,
    /// The reachable peers that report a full disk.
    full: BTreeSet<NodeId>,
    /// What the reachable peers report of their room.
    headrooms: BTreeMap<NodeId, Headroom>,
    /// This node or one of those peers had refused a copy at the last tick.
    has_refusals: bool,
}

impl DiskSpace {
    pub(crate) fn new(reserve_bytes: u64, election_timeout: Duration) -> Self {
        Self { account: DiskAccount::new(reserve_bytes, election_timeout), ..Self::default() }
    }

    /// Whether the local disk is full: see [`super::account::state::DiskState`].
    pub(crate) const fn is_full(&self) -> bool {
        self.account.state.is_full()
    }

    /// Whether trimming the log would help to end the full state. It would not if only checkpoints are known to lack space.
    pub(crate) fn needs_shorter_log(&self) -> bool {
        self.account.usage().is_none() || self.account.state.causes().any(|it| !it.is_checkpoint())
    }

    /// The bytes of files that background work may add beside a rebuild.
    pub(crate) fn spare_bytes(&self) -> u64 {
        if self.is_full() { 0 } else { self.account.spare().less(self.account.rebuild().size).disk }
    }

    /// Admits a page of a rebuild, whose holders have so much `headroom`.
    ///
    /// What they report is some heartbeats old. So only a small part of it may be used in each interval, and a copy slows down
    /// before it reaches the clients' share.
    pub(crate) const fn admit_page(
        &mut self,
        bytes: u64,
        headroom: u64,
    ) -> Result<(), Unavailable> {
        if self.background_bytes > headroom / HEADROOM_PARTS {
            return Err(Unavailable::TooManyRequests);
        }
        self.background_bytes += bytes;
        Ok(())
    }

    /// Begins the next of those intervals.
    pub(crate) const fn renew_page_budget(&mut self) {
        self.background_bytes = 0;
    }

    /// The bytes that a checkpoint may write to move values. The old files stay until the checkpoint after it, which moves more.
    pub(crate) fn move_bytes(&self) -> u64 {
        match self.account.usage() {
            _ if self.is_full() => 0,
            Some(_) => self.account.client_bytes() / 4,
            None => u64::MAX,
        }
    }

    /// Whether this node or a peer may lack the room for the entries of some group.
    pub(crate) fn is_any_full(&self) -> bool {
        self.is_full() || !self.full.is_empty() || self.has_refusals
    }

    /// Whether the last checkpoint of a group ran out of space.
    pub(crate) fn has_failed(&self, group: GroupId) -> bool {
        self.account.state.has(FullCause::Checkpoint(group))
    }

    /// The reserve was removed, so the failed operations are tried again at once.
    pub(crate) const fn on_reserve_removed(&mut self) {
        self.log_due = None;
        self.checkpoint_due = None;
        self.fetch_due = None;
    }

    /// Which entries of a group a peer still takes while no quorum has space. One that does not report it is assumed to take deletions.
    pub(crate) fn log_room_of(&self, peer: NodeId, group: GroupId) -> LogRoom {
        match self.headroom_of(peer) {
            // It stores no entry before it has caught up.
            Some(headroom) if headroom.refused.contains(&group) => LogRoom::Internal,
            Some(headroom) if self.is_peer_full(peer) => headroom.log,
            _ => LogRoom::Deletions,
        }
    }

    /// Whether every voter `has_room`, or a quorum of reachable ones.
    pub(crate) fn has_quorum_with(
        &self,
        me: NodeId,
        members: &Members,
        has_room: impl Fn(NodeId) -> bool,
    ) -> bool {
        let can_store = |id| (id == me || self.reachable.contains(&id)) && has_room(id);
        members.voters().into_iter().all(&has_room) || members.are_enough(can_store)
    }

    /// Whether a group can accept writes: no member's disk is full, or a quorum has space. Otherwise a write would
    /// wait indefinitely for a full disk.
    pub(crate) fn is_enough(&self, me: NodeId, group: GroupId, members: &Members) -> bool {
        !self.is_any_full()
            || self.has_quorum_with(me, members, |id| !self.is_full_for(me, id, group))
    }

    /// The voters of a group whose disks are full.
    pub(crate) fn full_of(&self, me: NodeId, group: GroupId, members: &Members) -> Vec<NodeId> {
        let mut voters = members.voters();
        voters.retain(|id| self.is_full_for(me, *id, group));
        voters
    }

    /// Whether a node stores no entries of a group: its disk is full, or it has refused the group's entries or copy.
    pub(crate) fn is_full_for(&self, me: NodeId, node: NodeId, group: GroupId) -> bool {
        if node == me {
            return self.is_full() || self.account.has_refused(group);
        }
        self.is_peer_full(node)
            || self.headroom_of(node).is_some_and(|it| it.refused.contains(&group))
    }

    /// Whether a peer is reachable, and has refused neither the entries nor the copy of a group. Its disk may still be full.
    pub(crate) fn follows_log(&self, peer: NodeId, group: GroupId) -> bool {
        self.reachable.contains(&peer)
            && self.headroom_of(peer).is_none_or(|it| !it.refused.contains(&group))
    }

    /// The reachable peers that have refused the entries or the copy of a group, with each such group.
    pub(crate) fn refusals_of_peers(&self) -> impl Iterator<Item = (NodeId, GroupId)> {
        self.headrooms.iter().flat_map(|(peer, it)| it.refused.iter().map(|group| (*peer, *group)))
    }

    /// Whether a peer is reachable and has disk space.
    pub(crate) fn has_space(&self, node: NodeId) -> bool {
        self.reachable.contains(&node) && !self.is_peer_full(node)
    }

    /// Whether another node says that its disk is full.
    pub(crate) fn is_peer_full(&self, node: NodeId) -> bool {
        self.full.contains(&node)
    }

    /// Another node says whether its disk is full.
    pub(crate) fn on_heartbeat(&mut self, from: NodeId, full: bool) {
        if full {
            self.full.insert(from);
        } else {
            self.full.remove(&from);
        }
    }

    /// The room that a peer has reported.
    pub(crate) fn headroom_of(&self, peer: NodeId) -> Option<&Headroom> {
        self.headrooms.get(&peer)
    }

    /// Records a peer's report, and returns the groups that it no longer refuses.
    pub(crate) fn on_headroom(&mut self, from: NodeId, headroom: Headroom) -> Vec<GroupId> {
        let mut resumed = self.headrooms.remove(&from).map(|it| it.refused).unwrap_or_default();
        resumed.retain(|group| !headroom.refused.contains(group));
        self.headrooms.insert(from, headroom);
        resumed
    }

    /// Updates the set of reachable peers.
    pub(crate) fn on_tick(&mut self, reachable: BTreeSet<NodeId>) {
        self.full.retain(|node| reachable.contains(node));
        self.headrooms.retain(|node, _| reachable.contains(node));
        self.has_refusals = !self.account.refused_groups().is_empty()
            || self.headrooms.values().any(|it| !it.refused.is_empty());
        self.reachable = reachable;
    }

    /// Whether to transfer this node's leaderships now. Rate-limited.
    pub(crate) fn should_hand_over(&mut self, now: Time, patience: Duration) -> bool {
        let should = self.is_full() && is_due(&mut self.lead_due, now);
        if should {
            self.lead_due = Some(now + patience * 2);
        }
        should
    }

    /// Records that a log file ran out of space.
    pub(crate) fn on_log_full(&mut self, now: Time, patience: Duration) {
        self.account.state.add(FullCause::LogSegment);
        self.log_due = Some(now + patience);
    }

    /// Records whether the log still lacks a file.
    pub(crate) fn on_log(&mut self, lacks_segment: bool) {
        if lacks_segment {
            self.account.state.add(FullCause::LogSegment);
        } else {
            self.account.state.resolve(|it| it == FullCause::LogSegment);
        }
    }

    /// Records that a group's checkpoint ran out of space.
    pub(crate) fn on_checkpoint_full(&mut self, group: GroupId, now: Time, patience: Duration) {
        self.account.state.add(FullCause::Checkpoint(group));
        self.tries = (self.tries + 1).min(BACKOFF_MAX);
        self.checkpoint_due = Some(now + patience * self.tries);
    }

    /// A group has a checkpoint, or needs none.
    pub(crate) fn on_checkpoint(&mut self, group: GroupId) {
        self.account.state.resolve(|it| it == FullCause::Checkpoint(group));
        if !self.account.state.causes().any(FullCause::is_checkpoint) {
            self.tries = 0;
        }
    }

    /// No group needs a checkpoint.
    pub(crate) fn no_checkpoint_needed(&mut self) {
        self.account.state.resolve(FullCause::is_checkpoint);
        self.tries = 0;
    }

    /// Records that a fetched checkpoint ran out of space.
    pub(crate) fn on_fetch_full(&mut self, now: Time, patience: Duration) {
        base::sometimes!(FetchNoSpace);
        self.fetch_due = Some(now + patience * (BACKOFF_MAX / 2));
    }

    /// Whether the log's files may be worked on now.
    pub(crate) fn may_log(&mut self, now: Time) -> bool {
        is_due(&mut self.log_due, now)
    }

    /// Whether a round of checkpoints may be begun now.
    pub(crate) fn may_checkpoint(&mut self, now: Time) -> bool {
        is_due(&mut self.checkpoint_due, now)
    }

    /// Whether a checkpoint may be fetched now.
    pub(crate) fn may_fetch(&mut self, now: Time, group: GroupId) -> bool {
        is_due(&mut self.fetch_due, now) && self.account.may_fetch(now, group)
    }

    /// The time of the next retry. Fetches need no timer, because peers repeat their offers.
    pub(crate) fn deadline(&self) -> Option<Time> {
        earliest(self.log_due, self.checkpoint_due)
    }
}

fn is_due(due: &mut Option<Time>, now: Time) -> bool {
    let waits = due.is_some_and(|due| due > now);
    if !waits {
        *due = None;
    }
    !waits
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::quorum::Voters;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_full_log_retries_later_and_is_short_of_space_until_a_retry_succeeds() {
        let mut space = DiskSpace::new(0, SECOND);
        assert!(space.may_log(Time(5)) && !space.is_full());
        space.on_log_full(Time(5), SECOND);
        assert!(space.is_full() && !space.may_log(Time(6)));
        assert_eq!(space.deadline(), Some(Time(5) + SECOND));
        assert!(space.may_log(Time(5) + SECOND) && space.is_full());
        assert_eq!(space.deadline(), None, "it is under way");
        space.on_log(true);
        assert!(space.is_full());
        space.on_log(false);
        assert!(!space.is_full());
    }

    #[test]
    fn a_group_admits_writes_while_a_quorum_of_disks_has_space() {
        let me = NodeId(1);
        let others = [NodeId(2), NodeId(3)];
        let members = Members::new(Voters::majority([1, 2, 3].map(NodeId)));
        let mut space = DiskSpace::new(0, SECOND);
        assert!(space.is_enough(me, GroupId::DEFAULT, &members), "before anybody was heard");
        space.on_tick(others.into());
        space.on_log_full(Time(0), SECOND);
        assert!(
            space.is_enough(me, GroupId::DEFAULT, &members)
                && space.full_of(me, GroupId::DEFAULT, &members) == [me]
        );
        space.on_heartbeat(others[0], true);
        assert!(!space.is_enough(me, GroupId::DEFAULT, &members));
        space.on_heartbeat(others[0], false);
        assert!(space.is_enough(me, GroupId::DEFAULT, &members));
        space.on_tick([others[0]].into());
        assert!(!space.is_enough(me, GroupId::DEFAULT, &members), "the full one would be needed");
    }

    #[test]
    fn checkpoint_retries_on_a_full_disk_back_off_per_group_up_to_a_limit() {
        let mut space = DiskSpace::new(0, SECOND);
        let one = GroupId(1);
        let two = GroupId(2);
        space.on_checkpoint_full(one, Time(0), SECOND);
        space.on_checkpoint_full(two, Time(0), SECOND);
        assert_eq!(space.deadline(), Some(Time(0) + SECOND * 2));
        space.on_checkpoint(one);
        assert!(space.is_full());
        space.on_checkpoint(two);
        assert!(!space.is_full());
        (0..40).for_each(|_| space.on_checkpoint_full(one, Time(0), SECOND));
        assert_eq!(space.deadline(), Some(Time(0) + SECOND * 8));
    }
}
