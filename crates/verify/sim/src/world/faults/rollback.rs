//! Puts an older copy of a node's disk back, where the system promises to survive that.

use super::Faults;
use crate::hardware::disk::Crash;
use crate::record::name;
use crate::record::timeline::EventKind;
use crate::record::trace::Traced;
use crate::world::script::Intervention;
use base::GroupId;
use consensus::contract::Status;

impl Faults<'_> {
    /// Copies a node's disk, as a snapshot of its volume does, and returns whether it did.
    pub(crate) fn copy_disk(&mut self, node: usize) -> bool {
        let host = self.world.hosts.at_mut(node);
        if !host.disk.votes() || host.disk.is_limited() {
            return false;
        }
        host.copy = Some(Box::new((host.disk.clone(), host.checkpoints.clone())));
        self.record(Intervention::CopyDisk { node });
        self.world.trace(Traced::CopyDisk, &[node as u64], || {
            format!("copy  the disk of {}", name(node))
        });
        true
    }

    /// Kills a node and puts that copy back; returns whether it did.
    ///
    /// The node votes until a leader notices, so what it forgets must be safe without it: in each of its groups it is
    /// a follower, and all other replicas have the same ballot and the same log on their disks.
    pub(crate) fn roll_back(&mut self, node: usize) -> bool {
        let is_settled = |group| self.is_settled(group, node);
        let shards = self.world.hosts.at(node).lane.iter().flat_map(|lane| lane.shards_here());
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
        self.world
            .record_event(EventKind::Disk, node, || "its disk goes back to an older copy".into());
        self.world.crash_now(node, Crash::Kill);
        let host = self.world.hosts.at_mut(node);
        let (disk, checkpoints) = *copy;
        host.disk.restore(disk);
        host.checkpoints = checkpoints;
        host.checkpoints.rolled_back = true;
        self.world.trace(Traced::RollBack, &[node as u64], || {
            format!("back  the disk of {}", name(node))
        });
        true
    }

    /// Whether every replica votes in the group and has all of the log of its leader, which is not `follower`.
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
            // All nodes run, or the metadata group is not settled. Not all have a shard.
            let is_shard = group > GroupId::DEFAULT;
            (0..self.world.size()).all(|node| status(node).map_or(is_shard, has_all))
        })
    }
}
