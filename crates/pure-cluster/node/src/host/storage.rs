//! The disk as all replicas of a lane share it: the log, the readers of chunks and values, and what is known of the
//! space and the latency of this disk and of those of the peers.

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
use placement::sizing::{CopySize, Headroom, LogRoom};

/// The disk of a lane. It knows no replica.
#[derive(Debug)]
pub(crate) struct Storage {
    me: NodeId,
    /// I76: only what the log has confirmed as durable. Every acknowledgement relies on it.
    durable: Lsn,
    pub(crate) wal: Wal,
    /// Which disks are full.
    pub(crate) space: DiskSpace,
    /// Which disks have stalled.
    pub(crate) stall: Stall,
    /// Checkpoint chunks to read for other nodes.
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

    /// Records that the log is durable up to here. Returns whether that is further than before.
    pub(crate) fn maybe_confirm(&mut self, durable: Lsn) -> bool {
        base::invariant!(I76, durable <= self.wal.last_lsn());
        let has_advanced = durable > self.durable;
        self.durable = self.durable.max(durable);
        has_advanced
    }

    /// Times the operation that the turn leaves running, and reports the end of a stall.
    pub(crate) fn end_turn(&mut self, now: Time, out: &mut Vec<Action>) {
        // Records that wait for free space do not show a stalled disk.
        let waits = self.wal.is_busy() || self.wal.waits_for_segment() && !self.space.is_full();
        if let Some(lasted) = self.stall.end_turn(now, waits) {
            out.push(Action::Note(Note::DiskAnswers { lasted }));
        }
    }

    /// What this node tells its peers.
    pub(crate) fn health(&self) -> DiskHealth {
        DiskHealth { full: self.space.is_full(), stalled: self.stall.is_stalled() }
    }

    /// Whether this disk takes the entries of a group now.
    pub(crate) fn stores(&self, group: GroupId) -> bool {
        !self.space.is_full_for(self.me, self.me, group) && !self.stall.is_stalled()
    }

    /// Whether the log will soon have no room even for deletions.
    pub(crate) fn is_log_exhausted(&self) -> bool {
        self.wal.free_bytes() < self.wal.segment_bytes() / 4 || self.wal.waits_for_segment()
    }

    /// Whether the log is exhausted, and the reserve cannot pay for another segment.
    pub(crate) fn is_reserve_used_up(&self) -> bool {
        self.is_log_exhausted()
            && !self.space.account.admits_segment(self.wal.segment_bytes(), true)
    }

    /// The room of a member for background work; `None` if it has not reported any, like a node of release 0.1.
    pub(crate) fn headroom(&self, node: NodeId) -> Option<Headroom> {
        if node != self.me {
            return self.space.headroom_of(node).cloned();
        }
        let account = &self.space.account;
        account.usage()?;
        let disk = if self.space.is_full() { 0 } else { account.spare().disk };
        Some(Headroom {
            spare: CopySize { disk, ..account.spare() },
            log: LogRoom::of(self.wal.free_bytes(), self.wal.segment_bytes()),
            refused: account.refused_groups(),
        })
    }

    /// The least headroom of these members, on disk or in memory; `u64::MAX` if none has reported any.
    pub(crate) fn least_headroom(&self, members: impl IntoIterator<Item = NodeId>) -> u64 {
        let headrooms = members.into_iter().filter_map(|it| self.headroom(it));
        headrooms.map(|it| it.spare.disk.min(it.spare.memory)).min().unwrap_or(u64::MAX)
    }

    /// Whether a member has found that the copy of a shard does not fit.
    pub(crate) fn has_refused_copy(&self, node: NodeId, group: GroupId) -> bool {
        if node == self.me {
            return self.space.account.has_refused(group);
        }
        self.space.headroom_of(node).is_some_and(|it| it.has_refused(group))
    }

    /// Whether the disk of a member is full, as far as this node knows.
    pub(crate) fn is_full(&self, node: NodeId) -> bool {
        if node == self.me { self.space.is_full() } else { self.space.is_peer_full(node) }
    }
}
