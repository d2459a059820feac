//! Rolls a node's disk back to an older snapshot, but only in situations where the system is
//! guaranteed to survive the rollback.

use super::Faults;
use crate::hardware::disk::Crash;
use crate::record::name;
use crate::record::timeline::EventKind;
use crate::record::trace::Traced;
use crate::world::script::Intervention;
use base::GroupId;
use consensus::contract::Status;

impl Faults<'_> {
    /// Takes a snapshot of a node's disk, like a volume snapshot. Returns false if the disk is not
    /// eligible.
    pub(crate) fn copy_disk(&mut self, node: usize) -> bool {
        let host = self.world.hosts.at_mut(node);
        if !host.disk.votes() || host.disk.is_limited() {
            return false;
        }
        host.copy = Some(Box::new((host.disk.clone(), host.checkpoints.clone())));
        self.record(Intervention::CopyDisk { node });
        self.world
            .trace(Traced::CopyDisk, &[node as u64], || format!("copy  disk of {}", name(node)));
        true
    }

    /// Kills a node and rolls its disk back to the snapshot. Returns false if that is not safe
    /// right now.
    ///
    /// The node keeps voting until a leader detects the rollback, so the data that it loses must be
    /// safe without it. The node must therefore be a follower in all its groups, and all other
    /// replicas must have the same ballot and log on disk.
    pub(crate) fn roll_back(&mut self, node: usize) -> bool {
        let is_settled = |group| self.is_settled(group, node);
        let shards = self.world.hosts.at(node).lane.iter().flat_map(|lane| lane.local_shards());
        let allowed =
            [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(shards).all(is_settled)
                && !self.world.params.faults.excess_corruption
                && !self.world.hosts.at(node).disk.is_limited()
                && self.may_lose_data(node);
        let Some(copy) = self.world.hosts.at_mut(node).copy.take_if(|_| allowed) else {
            return false;
        };
        self.record(Intervention::RollBack { node });
        self.world.counts.rollbacks += 1;
        self.world.record_event(EventKind::Disk, node, || {
            "disk is rolled back to an older snapshot".into()
        });
        self.world.crash_now(node, Crash::Kill);
        let host = self.world.hosts.at_mut(node);
        let (disk, checkpoints) = *copy;
        host.disk.restore(disk);
        host.checkpoints = checkpoints;
        host.checkpoints.rolled_back = true;
        self.world
            .trace(Traced::RollBack, &[node as u64], || format!("rollback disk of {}", name(node)));
        true
    }

    /// Returns true if the group has a leader other than `follower`, and every replica is a voter
    /// that has the leader's whole log.
    fn is_settled(&self, group: GroupId, follower: usize) -> bool {
        let status = |node| self.world.hosts.at(node).lane.as_ref()?.protocol_status(group);
        let leader = (0..self.world.size())
            .filter(|it| *it != follower)
            .filter_map(status)
            .find(|it| it.serves);
        leader.is_some_and(|leader| {
            let has_all = |it: Status| {
                !it.non_voting
                    && !it.synchronizing
                    && (it.ballot, it.confirmed) == (leader.ballot, leader.last)
            };
            // Every node must have a running replica of the metadata group and of `default`, but
            // only some nodes hold a given shard.
            let is_shard = group > GroupId::DEFAULT;
            (0..self.world.size()).all(|node| status(node).map_or(is_shard, has_all))
        })
    }
}
