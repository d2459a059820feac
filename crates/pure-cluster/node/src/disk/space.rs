//! Tracks which disks in the cluster are full, and schedules retries for operations that ran out of
//! space.
//!
//! A node keeps running when its disk is full, because it must be able to apply the deletions that
//! free up space. In the meantime, other nodes take over its leaderships and serve its clients'
//! requests.
//!
//! A write that needs a full disk for its quorum would wait indefinitely, so nodes report full
//! disks in their heartbeats. If a group has no quorum with free space, it only accepts commands
//! that free up space or store nothing.

use super::account::DiskAccount;
use super::account::state::FullCause;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::time::earliest;
use base::{GroupId, NodeId, Time};
use consensus::members::Members;
use core::time::Duration;
use model::Unavailable;
use placement::sizing::{Headroom, LogSpace};

/// The maximum backoff factor for checkpoint retries. Retries are expensive, because a checkpoint
/// may write for minutes before it runs out of space.
const BACKOFF_MAX: u32 = 8;
/// In each heartbeat interval, a rebuild may write the headroom divided by this number.
const HEADROOM_PARTS: u64 = 16;

/// The free space status of the local disk and of the peers' disks, with the retry timers for
/// failed operations.
#[derive(Debug, Default)]
pub(crate) struct DiskSpace {
    pub(crate) account: DiskAccount,
    /// The number of bytes that rebuilds have written through this node in the current heartbeat
    /// interval.
    background_bytes: u64,
    /// The earliest time to retry creating a log segment.
    log_due: Option<Time>,
    /// The earliest time to start the next round of checkpoints.
    checkpoint_due: Option<Time>,
    /// The number of consecutive checkpoint failures.
    tries: u32,
    /// The earliest time to retry fetching a checkpoint.
    fetch_due: Option<Time>,
    /// The earliest time to attempt another leadership transfer.
    lead_due: Option<Time>,
    /// The peers that were reachable at the last tick.
    reachable: BTreeSet<NodeId>,
    /// The reachable peers that report a full disk.
    full: BTreeSet<NodeId>,
    /// The headroom that each reachable peer has reported.
    headrooms: BTreeMap<NodeId, Headroom>,
    /// True if, at the last tick, this node or a reachable peer had rejected entries or a shard
    /// copy for lack of space.
    has_rejections: bool,
}

impl DiskSpace {
    pub(crate) fn new(reserve_bytes: u64, election_timeout: Duration) -> Self {
        Self { account: DiskAccount::new(reserve_bytes, election_timeout), ..Self::default() }
    }

    /// Returns true if the local disk is full. See [`super::account::state::DiskState`].
    pub(crate) const fn is_full(&self) -> bool {
        self.account.state.is_full()
    }

    /// Returns true if truncating the log could resolve the full disk. It cannot if only
    /// checkpoints are known to have run out of space.
    pub(crate) fn needs_shorter_log(&self) -> bool {
        self.account.usage().is_none() || self.account.state.causes().any(|it| !it.is_checkpoint())
    }

    /// Returns the disk space available to background work, excluding the space reserved for a
    /// rebuild.
    pub(crate) fn spare_bytes(&self) -> u64 {
        if self.is_full() { 0 } else { self.account.spare().less(self.account.rebuild().size).disk }
    }

    /// Admits one page of a rebuild, given the `headroom` that the receiving nodes have reported.
    ///
    /// Those reports are a few heartbeats old, so only a small fraction of the headroom may be used
    /// in each interval. This makes the rebuild slow down before it reaches the space that is set
    /// aside for clients.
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

    /// Resets the rebuild's write budget at the start of a heartbeat interval.
    pub(crate) const fn renew_page_budget(&mut self) {
        self.background_bytes = 0;
    }

    /// Returns the number of bytes that a checkpoint may write to move values. The old files remain
    /// until the following checkpoint, which moves more values.
    pub(crate) fn move_bytes(&self) -> u64 {
        match self.account.usage() {
            _ if self.is_full() => 0,
            Some(_) => self.account.client_bytes() / 4,
            None => u64::MAX,
        }
    }

    /// Returns true if this node or any peer may be out of space for the entries of some group.
    pub(crate) fn is_any_full(&self) -> bool {
        self.is_full() || !self.full.is_empty() || self.has_rejections
    }

    /// Returns true if the group's last checkpoint ran out of space.
    pub(crate) fn has_failed(&self, group: GroupId) -> bool {
        self.account.state.has(FullCause::Checkpoint(group))
    }

    /// Clears the retry timers after the reserve has been released, so that failed operations are
    /// retried immediately.
    pub(crate) const fn on_reserve_removed(&mut self) {
        self.log_due = None;
        self.checkpoint_due = None;
        self.fetch_due = None;
    }

    /// Returns the kinds of entries that a peer still accepts for a group while no quorum has free
    /// space. A peer that has not reported this is assumed to accept deletions.
    pub(crate) fn log_space_of(&self, peer: NodeId, group: GroupId) -> LogSpace {
        match self.headroom_of(peer) {
            // The peer cannot store any new entries until it has caught up.
            Some(headroom) if headroom.rejected.contains(&group) => LogSpace::Internal,
            Some(headroom) if self.is_peer_full(peer) => headroom.log,
            _ => LogSpace::Deletions,
        }
    }

    /// Returns true if `has_space` holds for all voters, or for a quorum of reachable voters.
    pub(crate) fn has_quorum_with(
        &self,
        me: NodeId,
        members: &Members,
        has_space: impl Fn(NodeId) -> bool,
    ) -> bool {
        let can_store = |id| (id == me || self.reachable.contains(&id)) && has_space(id);
        members.voters().into_iter().all(&has_space) || members.is_quorum(can_store)
    }

    /// Returns true if a group can accept writes, because no voter's disk is full or a quorum has
    /// free space. Otherwise a write would wait indefinitely.
    pub(crate) fn is_enough(&self, me: NodeId, group: GroupId, members: &Members) -> bool {
        !self.is_any_full()
            || self.has_quorum_with(me, members, |id| !self.is_full_for(me, id, group))
    }

    /// Returns the voters of a group whose disks are full.
    pub(crate) fn full_of(&self, me: NodeId, group: GroupId, members: &Members) -> Vec<NodeId> {
        let mut voters = members.voters();
        voters.retain(|id| self.is_full_for(me, *id, group));
        voters
    }

    /// Returns true if a node cannot store a group's entries, because its disk is full or it has
    /// rejected the group's entries or checkpoint.
    pub(crate) fn is_full_for(&self, me: NodeId, node: NodeId, group: GroupId) -> bool {
        if node == me {
            return self.is_full() || self.account.has_rejected(group);
        }
        self.is_peer_full(node)
            || self.headroom_of(node).is_some_and(|it| it.rejected.contains(&group))
    }

    /// Returns true if a peer is reachable and has rejected neither the entries nor the checkpoint
    /// of a group. Its disk may still be full.
    pub(crate) fn follows_log(&self, peer: NodeId, group: GroupId) -> bool {
        self.reachable.contains(&peer)
            && self.headroom_of(peer).is_none_or(|it| !it.rejected.contains(&group))
    }

    /// Returns each reachable peer and group for which the peer has rejected entries or a
    /// checkpoint.
    pub(crate) fn rejections_of_peers(&self) -> impl Iterator<Item = (NodeId, GroupId)> {
        self.headrooms.iter().flat_map(|(peer, it)| it.rejected.iter().map(|group| (*peer, *group)))
    }

    /// Returns true if a peer is reachable and has free disk space.
    pub(crate) fn has_space(&self, node: NodeId) -> bool {
        self.reachable.contains(&node) && !self.is_peer_full(node)
    }

    /// Returns true if a peer reports that its disk is full.
    pub(crate) fn is_peer_full(&self, node: NodeId) -> bool {
        self.full.contains(&node)
    }

    /// Records whether a peer's heartbeat reports a full disk.
    pub(crate) fn on_heartbeat(&mut self, from: NodeId, full: bool) {
        if full {
            self.full.insert(from);
        } else {
            self.full.remove(&from);
        }
    }

    /// Returns the headroom that a peer last reported.
    pub(crate) fn headroom_of(&self, peer: NodeId) -> Option<&Headroom> {
        self.headrooms.get(&peer)
    }

    /// Records a peer's headroom, and returns the groups whose entries the peer has started
    /// accepting again.
    pub(crate) fn on_headroom(&mut self, from: NodeId, headroom: Headroom) -> Vec<GroupId> {
        let mut resumed = self.headrooms.remove(&from).map(|it| it.rejected).unwrap_or_default();
        resumed.retain(|group| !headroom.rejected.contains(group));
        self.headrooms.insert(from, headroom);
        resumed
    }

    /// Updates the set of reachable peers.
    pub(crate) fn on_tick(&mut self, reachable: BTreeSet<NodeId>) {
        self.full.retain(|node| reachable.contains(node));
        self.headrooms.retain(|node, _| reachable.contains(node));
        self.has_rejections = !self.account.rejected_groups().is_empty()
            || self.headrooms.values().any(|it| !it.rejected.is_empty());
        self.reachable = reachable;
    }

    /// Returns true if this node should transfer its leaderships now because its disk is full. This
    /// is rate limited.
    pub(crate) fn should_transfer_leadership(&mut self, now: Time, timeout: Duration) -> bool {
        let should = self.is_full() && is_due(&mut self.lead_due, now);
        if should {
            self.lead_due = Some(now + timeout * 2);
        }
        should
    }

    /// Records that a log segment could not be created for lack of space.
    pub(crate) fn on_log_full(&mut self, now: Time, timeout: Duration) {
        self.account.state.add(FullCause::LogSegment);
        self.log_due = Some(now + timeout);
    }

    /// Records whether the WAL is still waiting for a new segment.
    pub(crate) fn on_log(&mut self, is_missing_segment: bool) {
        if is_missing_segment {
            self.account.state.add(FullCause::LogSegment);
        } else {
            self.account.state.resolve(|it| it == FullCause::LogSegment);
        }
    }

    /// Records that a group's checkpoint ran out of space.
    pub(crate) fn on_checkpoint_full(&mut self, group: GroupId, now: Time, timeout: Duration) {
        self.account.state.add(FullCause::Checkpoint(group));
        self.tries = (self.tries + 1).min(BACKOFF_MAX);
        self.checkpoint_due = Some(now + timeout * self.tries);
    }

    /// Records that a group has written its checkpoint, or no longer needs one.
    pub(crate) fn on_checkpoint(&mut self, group: GroupId) {
        self.account.state.resolve(|it| it == FullCause::Checkpoint(group));
        if !self.account.state.causes().any(FullCause::is_checkpoint) {
            self.tries = 0;
        }
    }

    /// Records that no group needs a checkpoint.
    pub(crate) fn no_checkpoint_needed(&mut self) {
        self.account.state.resolve(FullCause::is_checkpoint);
        self.tries = 0;
    }

    /// Records that a checkpoint fetch ran out of space.
    pub(crate) fn on_fetch_full(&mut self, now: Time, timeout: Duration) {
        base::sometimes!(FetchNoSpace);
        self.fetch_due = Some(now + timeout * (BACKOFF_MAX / 2));
    }

    /// Returns true if WAL maintenance may run now.
    pub(crate) fn may_log(&mut self, now: Time) -> bool {
        is_due(&mut self.log_due, now)
    }

    /// Returns true if a round of checkpoints may start now.
    pub(crate) fn may_checkpoint(&mut self, now: Time) -> bool {
        is_due(&mut self.checkpoint_due, now)
    }

    /// Returns true if a checkpoint may be fetched for this group now.
    pub(crate) fn may_fetch(&mut self, now: Time, group: GroupId) -> bool {
        is_due(&mut self.fetch_due, now) && self.account.may_fetch(now, group)
    }

    /// Returns the time of the next retry. Fetches need no timer, because peers repeat their
    /// offers.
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
        assert_eq!(space.deadline(), None, "the retry is in progress");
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
        assert!(space.is_enough(me, GroupId::DEFAULT, &members), "no heartbeats received yet");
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
        assert!(!space.is_enough(me, GroupId::DEFAULT, &members), "the quorum needs the full disk");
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
