//! Holds the disk state that all replicas in a lane share: the WAL, the chunk and value readers,
//! and the free space and latency of the local and remote disks.

use crate::disk::loads::Loads;
use crate::disk::space::DiskSpace;
use crate::disk::stall::Stall;
use crate::disk::values::ValueLoader;
use crate::event::{Action, Note};
use crate::peer::heartbeat::DiskHealth;
use alloc::vec::Vec;
use base::{GroupId, Lsn, NodeId, Time};
use core::time::Duration;
use journal::wal::Wal;
use placement::sizing::{CopySize, Headroom, LogSpace};

/// The disk state of a lane. It is independent of any particular replica.
#[derive(Debug)]
pub(crate) struct Storage {
    me: NodeId,
    /// The LSN up to which the WAL has confirmed durability (I76). Every acknowledgement depends on
    /// this value.
    durable: Lsn,
    pub(crate) wal: Wal,
    /// Tracks which disks are full.
    pub(crate) space: DiskSpace,
    /// Tracks which disks have stalled.
    pub(crate) stall: Stall,
    /// The checkpoint chunks that peers have requested.
    pub(crate) loads: Loads,
    /// Reads and caches large values.
    pub(crate) values: ValueLoader,
}

impl Storage {
    pub(crate) fn new(
        me: NodeId,
        wal: Wal,
        values: ValueLoader,
        reserve_bytes: u64,
        election_timeout: Duration,
    ) -> Self {
        let space = DiskSpace::new(reserve_bytes, election_timeout);
        let stall = Stall::new(election_timeout);
        Self { me, durable: wal.durable(), wal, space, stall, loads: Loads::default(), values }
    }

    pub(crate) const fn durable(&self) -> Lsn {
        self.durable
    }

    /// Records that the WAL is durable up to `durable`. Returns true if the durable LSN advanced.
    pub(crate) fn maybe_confirm(&mut self, durable: Lsn) -> bool {
        base::invariant!(I76, durable <= self.wal.last_lsn());
        let has_advanced = durable > self.durable;
        self.durable = self.durable.max(durable);
        has_advanced
    }

    /// Starts timing any operation that is still pending at the end of the turn, and reports if a
    /// stall has ended.
    pub(crate) fn end_turn(&mut self, now: Time, out: &mut Vec<Action>) {
        // Records that are waiting for free space do not indicate a stalled disk.
        let waits = self.wal.is_busy() || self.wal.waits_for_segment() && !self.space.is_full();
        if let Some(lasted) = self.stall.end_turn(now, waits) {
            out.push(Action::Note(Note::DiskStallEnded { lasted }));
        }
    }

    /// Returns the disk status to report in heartbeats.
    pub(crate) fn health(&self) -> DiskHealth {
        DiskHealth { full: self.space.is_full(), stalled: self.stall.is_stalled() }
    }

    /// Returns true if the local disk can currently store a group's entries.
    pub(crate) fn stores(&self, group: GroupId) -> bool {
        !self.space.is_full_for(self.me, self.me, group) && !self.stall.is_stalled()
    }

    /// Returns true if the WAL is about to run out of space, even for deletions.
    pub(crate) fn is_log_exhausted(&self) -> bool {
        self.wal.free_bytes() < self.wal.segment_bytes() / 4 || self.wal.waits_for_segment()
    }

    /// Returns true if the WAL is exhausted, and another segment does not fit even with the
    /// reserve.
    pub(crate) fn is_reserve_used_up(&self) -> bool {
        self.is_log_exhausted()
            && !self.space.account.admits_segment(self.wal.segment_bytes(), true)
    }

    /// Returns the space that a member has available for background work, or `None` if it has not
    /// reported any. Nodes running release 0.1 never do.
    pub(crate) fn headroom(&self, node: NodeId) -> Option<Headroom> {
        if node != self.me {
            return self.space.headroom_of(node).cloned();
        }
        let account = &self.space.account;
        account.usage()?;
        let disk = if self.space.is_full() { 0 } else { account.spare().disk };
        Some(Headroom {
            spare: CopySize { disk, ..account.spare() },
            log: LogSpace::of(self.wal.free_bytes(), self.wal.segment_bytes()),
            rejected: account.rejected_groups(),
        })
    }

    /// Returns the smallest disk or memory headroom among these members, or `u64::MAX` if none of
    /// them has reported any.
    pub(crate) fn least_headroom(&self, members: impl IntoIterator<Item = NodeId>) -> u64 {
        let headrooms = members.into_iter().filter_map(|it| self.headroom(it));
        headrooms.map(|it| it.spare.disk.min(it.spare.memory)).min().unwrap_or(u64::MAX)
    }

    /// Returns true if a member has rejected a shard for lack of space.
    pub(crate) fn has_rejected_copy(&self, node: NodeId, group: GroupId) -> bool {
        if node == self.me {
            return self.space.account.has_rejected(group);
        }
        self.space.headroom_of(node).is_some_and(|it| it.has_rejected(group))
    }

    /// Returns true if a member's disk is known to be full.
    pub(crate) fn is_full(&self, node: NodeId) -> bool {
        if node == self.me { self.space.is_full() } else { self.space.is_peer_full(node) }
    }
}
