//! Tells the account of the disk what the replicas hold, and what they have yet to write.

use super::ReplicaHost;
use crate::disk::account::PendingWrites;
use crate::replica::Replica;
use base::NodeId;
use cluster::sizing::{DataSize, FIXED_SEGMENTS, Headroom};

impl ReplicaHost {
    pub(crate) fn pending_writes(&self) -> PendingWrites {
        let mut pending = PendingWrites::default();
        let mut allowed = FIXED_SEGMENTS * self.wal.segment_bytes();
        let mut used = self.wal.stored_bytes();
        for (_, replica) in self.groups.iter() {
            let stored = &replica.checkpoints.stored;
            let copies = replica.checkpoints.copies.count() as u64;
            allowed += replica.machine().size().disk_bytes(copies, 0);
            used += DataSize { small: stored.key_bytes(), large: stored.value_bytes() }
                .file_bytes(copies);
            pending.checkpoints += unsaved_file_bytes(replica);
            pending.fetches += replica.checkpoints.unfetched_bytes();
        }
        PendingWrites { worst_case: allowed.saturating_sub(used), ..pending }
    }

    /// Whether checkpoints would remove enough to be worth the reserve. Another program may take that while it is removed.
    pub(crate) fn has_garbage(&self) -> bool {
        let bytes: u64 = self.groups.iter().map(|(_, it)| garbage_bytes(it)).sum();
        bytes > self.space.account.slack_bytes() / 8
    }

    /// Whether the log will soon have no room even for deletions.
    pub(crate) fn is_log_exhausted(&self) -> bool {
        self.wal.free_bytes() < self.wal.segment_bytes() / 4 || self.wal.waits_for_segment()
    }

    /// The room of a member for background work; `None` if it has not reported any, like a node of release 0.1.
    pub(crate) fn headroom(&self, node: NodeId) -> Option<Headroom> {
        if node != self.own.me {
            return self.space.headroom_of(node);
        }
        let account = &self.space.account;
        let disk = account.headroom()?;
        let disk = if self.space.is_short() { 0 } else { disk };
        Some(Headroom { disk, memory: self.quotas.headroom(), has_refused: account.has_refused() })
    }

    /// Whether a member has said that it has only the clients' share left.
    pub(crate) fn lacks_headroom(&self, node: NodeId) -> bool {
        self.headroom(node).is_some_and(|it| it.disk == 0 || it.memory == 0)
    }

    /// Whether a member has found that the copy of a shard does not fit.
    pub(crate) fn has_refused_copy(&self, node: NodeId) -> bool {
        self.headroom(node).is_some_and(|it| it.has_refused)
    }

    /// Whether the disk of a member is full, as far as this node knows.
    pub(crate) fn is_disk_full(&self, node: NodeId) -> bool {
        if node == self.own.me { self.space.is_short() } else { self.space.is_full(node) }
    }

    /// Whether a member has a working disk and the room for another replica, as far as this node knows.
    pub(crate) fn has_room(&self, node: NodeId) -> bool {
        let is_memory_full = if node == self.own.me {
            self.quotas.memory().is_full
        } else {
            self.quotas.is_full(node)
        };
        !self.is_disk_full(node)
            && !is_memory_full
            && !self.has_refused_copy(node)
            && !self.stall.has(self.own.me, node)
    }
}

/// At most the bytes of a replica's data that only the log has. Each goes into two checkpoints, or two copies of a value.
pub(crate) fn unsaved_file_bytes(replica: &Replica) -> u64 {
    2 * replica.checkpoints.stored.since().min(replica.machine().summary().bytes)
}

/// At least the bytes in a replica's checkpoints that its state no longer has.
pub(crate) fn garbage_bytes(replica: &Replica) -> u64 {
    if replica.machine().service().is_none() {
        return 0;
    }
    let stored = &replica.checkpoints.stored;
    let size = replica.machine().size();
    stored.value_bytes().saturating_sub(size.large) + stored.key_bytes().saturating_sub(size.small)
}
