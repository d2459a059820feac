//! Tells the account of the disk what the replicas hold, and what they have yet to write.
//!
//! The free space that the file system reports is too high: data that only the log has will also need room in
//! checkpoints, and fetches and rebuilds have more to write. If clients got that space, the checkpoint that trims the
//! log might not fit. So these future writes are estimated here and counted in advance.

use super::ReplicaHost;
use crate::disk::account::{PendingWrites, RebuildReservation};
use crate::job::FillCost;
use crate::job::values::Copies;
use crate::replica::Replica;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{GroupId, Index, NodeId, Time};
use metadata::rebuild::RebuildStage;
use metadata::state::Metadata;
use model::quota::is_history_worth_freeing;
use model::{Summary, Unavailable};
use placement::sizing::{CopySize, DataSize, FIXED_SEGMENTS, Headroom};

/// A rebuild may write one part in so many of the headroom per heartbeat interval.
const HEADROOM_PARTS: u64 = 16;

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
            pending.largest_checkpoint = pending.largest_checkpoint.max(stored.last_bytes());
            if stored.lacks_fallback() {
                pending.fallbacks += stored.last_bytes();
            }
            pending.reserved += replica.checkpoints.reserved(replica.machine());
        }
        PendingWrites { worst_case: allowed.saturating_sub(used), ..pending }
    }

    /// Whether checkpoints would remove enough to be worth the reserve. Another program may take that while it is removed.
    pub(crate) fn has_garbage(&self) -> bool {
        let bytes: u64 = self.groups.iter().map(|(_, it)| garbage_bytes(it)).sum();
        bytes > self.space.account.slack_bytes() / 8
    }

    /// A group that should not wait until its checkpoint is worth its cost, because that may soon not fit. A large state would grow
    /// by half before a failure showed that the disk is full, and all of that would have to be deleted again.
    pub(super) fn with_checkpoint_at_risk(&self) -> Option<GroupId> {
        // A running fetch has reserved the space that the checkpoint would take.
        if self.space.is_short() || !self.groups.awake().all(|it| it.checkpoints.is_idle()) {
            return None;
        }
        let is_at_risk = |it: &&Replica| {
            it.checkpoints.stored.last_bytes() > self.space.account.recovery_bytes()
                && it.checkpoints.has_changed_size(it.machine())
        };
        self.groups.awake().find(is_at_risk).map(|it| it.log.sender.group)
    }

    /// Whether the log will soon have no room even for deletions.
    pub(crate) fn is_log_exhausted(&self) -> bool {
        self.wal.free_bytes() < self.wal.segment_bytes() / 4 || self.wal.waits_for_segment()
    }

    /// The room of a member for background work; `None` if it has not reported any, like a node of release 0.1.
    pub(crate) fn headroom(&self, node: NodeId) -> Option<Headroom> {
        if node != self.own.me {
            return self.space.headroom_of(node).cloned();
        }
        let account = &self.space.account;
        account.usage()?;
        let disk = if self.space.is_short() { 0 } else { account.spare().disk };
        Some(Headroom {
            spare: CopySize { disk, ..account.spare() },
            refused: account.refused_groups(),
        })
    }

    /// The least headroom of these members, on disk or in memory; `u64::MAX` if none has reported any.
    pub(crate) fn least_headroom(&self, members: impl IntoIterator<Item = NodeId>) -> u64 {
        let headrooms = members.into_iter().filter_map(|it| self.headroom(it));
        headrooms.map(|it| it.spare.disk.min(it.spare.memory)).min().unwrap_or(u64::MAX)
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
        if self.space.background_bytes > headroom / HEADROOM_PARTS {
            return Err(Unavailable::TooManyRequests);
        }
        self.space.background_bytes += bytes;
        Ok(())
    }

    /// The groups that this node leads and compacts, whose history is in the way on a full disk. A deletion frees nothing before that.
    ///
    /// That is only when writes have stopped: one full member must not cost the others their history.
    pub(super) fn with_history_on_full_disks(&self) -> BTreeSet<GroupId> {
        let mut groups = BTreeSet::new();
        if self.space.account.usage().is_none() || !self.space.is_any_full() {
            return groups;
        }
        for (group, replica) in self.groups.range(GroupId::DEFAULT..) {
            let Summary { bytes, history, .. } = replica.machine().summary();
            let is_needed = self.quotas.compacts(&self.groups, group)
                && !self.space.is_enough(self.own.me, group, replica.log.members());
            if is_needed && replica.log.leads() && is_history_worth_freeing(bytes, history) {
                groups.insert(group);
            }
        }
        groups
    }

    /// Whether a member has found that the copy of a shard does not fit.
    pub(crate) fn has_refused_copy(&self, node: NodeId, group: GroupId) -> bool {
        if node == self.own.me {
            return self.space.account.has_refused(group);
        }
        self.space.headroom_of(node).is_some_and(|it| it.has_refused(group))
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
        !self.is_disk_full(node) && !is_memory_full && !self.stall.has(self.own.me, node)
    }
}

/// What it takes to fill shards with so many replicas.
pub(crate) fn fill_cost(host: &ReplicaHost, replicas: usize) -> FillCost {
    FillCost {
        copies: Copies::for_voters(replicas).count() as u64,
        checkpoint_bytes: host.factory.limits.checkpoint_bytes,
        segment_bytes: host.wal.segment_bytes(),
    }
}

/// Updates the reservation of the rebuild. When it ends, requests the checkpoints that resume the second copies of values.
pub(super) fn follow_rebuild(host: &mut ReplicaHost, now: Time) {
    let as_of = host.metadata().map_or(Index::ZERO, Metadata::applied);
    let none = RebuildReservation { as_of, ..Default::default() };
    let reservation = rebuild_reservation(host).unwrap_or(none);
    if !host.space.account.reserve_rebuild(now, reservation) {
        return;
    }
    let waiting = host.groups.iter().filter(|(_, it)| it.checkpoints.may_lack_second_copies());
    for group in Vec::from_iter(waiting.map(|(group, _)| group)) {
        if let Some(replica) = host.wake(now, group) {
            replica.checkpoints.stored.request();
        }
    }
}

/// What the planner has counted on for the running rebuild, less what its shards have taken on this node.
fn rebuild_reservation(host: &ReplicaHost) -> Option<RebuildReservation> {
    let metadata = host.metadata()?;
    let rebuild = metadata.rebuild().filter(|it| it.can_be_cancelled())?;
    let sizes = metadata.rebuild_sizes()?;
    let keyspace = metadata.keyspaces().get(rebuild.target())?;
    let shards = keyspace.shards.iter().filter(|it| it.nodes.contains(&host.own.me));
    let groups: BTreeSet<GroupId> = shards.map(|it| it.group).collect();
    let cost = fill_cost(host, keyspace.replicas);
    let mut size = cost.of_member(sizes, keyspace.shards.len(), groups.len() as u64);
    for replica in groups.iter().filter_map(|it| host.groups.get(*it)) {
        let data = replica.machine().size();
        size = size.less(CopySize { disk: data.file_bytes(cost.copies), memory: data.small });
    }
    let may_expire = rebuild.stage == RebuildStage::Uploading && rebuild.plan.removed.is_empty();
    Some(RebuildReservation { as_of: metadata.applied(), groups, size, may_expire })
}

/// What another replica of this shard takes at least: two checkpoints, the files of values with their garbage, and the log after them.
pub(crate) fn copy_size(replica: &Replica) -> CopySize {
    let stored = &replica.checkpoints.stored;
    let size = replica.machine().size();
    let files = stored.newest().map_or(0, |it| 2 * it.contents.bytes() + it.value_bytes);
    CopySize { disk: files + stored.since().min(size.small + size.large), memory: size.small }
}

/// At most the bytes of files that a replica's data will take which only the log has so far.
pub(crate) fn unsaved_file_bytes(replica: &Replica) -> u64 {
    let since = replica.checkpoints.stored.since();
    let size = replica.machine().size();
    let unsaved = DataSize { small: size.small.min(since), large: size.large.min(since) };
    unsaved.file_bytes(replica.checkpoints.copies.count() as u64)
}

/// The bytes in a replica's checkpoints that its state is known not to have any more.
pub(crate) fn garbage_bytes(replica: &Replica) -> u64 {
    if replica.machine().service().is_none() {
        return 0;
    }
    let stored = &replica.checkpoints.stored;
    let of_values = stored.value_bytes().saturating_sub(replica.machine().size().large);
    of_values + stored.key_bytes().saturating_sub(stored.last_bytes())
}
