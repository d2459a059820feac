//! Puts an older copy of a node's disk back, where the system promises to survive that.

use super::World;
use crate::hardware::disk::Crash;
use crate::record::name;
use crate::record::timeline::EventKind;
use crate::record::trace::Traced;
use crate::world::script::{Intervention, ScriptAction};
use base::GroupId;
use consensus::contract::Status;

impl World {
    /// Copies a node's disk, as a snapshot of its volume does, and returns whether it did.
    pub(crate) fn copy_disk(&mut self, node: usize) -> bool {
        let host = self.host_mut(node);
        if !host.disk.votes() || host.disk.is_limited() {
            return false;
        }
        host.copy = Some(Box::new((host.disk.clone(), host.checkpoints.clone())));
        self.record_step(|| ScriptAction::Intervention(Intervention::CopyDisk { node }));
        self.trace.add(self.now, Traced::CopyDisk, &[node as u64], || {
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
        let shards = self.host(node).lane.iter().flat_map(|lane| lane.shards_here());
        let allowed =
            [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(shards).all(is_settled)
                && !self.params.faults.excess_corruption
                && !self.host(node).disk.is_limited()
                && self.may_lose_data(node);
        let Some(copy) = self.host_mut(node).copy.take_if(|_| allowed) else { return false };
        self.record_step(|| ScriptAction::Intervention(Intervention::RollBack { node }));
        self.counts.rollbacks += 1;
        self.record_event(EventKind::Disk, node, || "its disk goes back to an older copy".into());
        self.crash_now(node, Crash::Kill);
        let host = self.host_mut(node);
        let (disk, checkpoints) = *copy;
        host.disk.restore(disk);
        host.checkpoints = checkpoints;
        host.checkpoints.rolled_back = true;
        self.trace.add(self.now, Traced::RollBack, &[node as u64], || {
            format!("back  the disk of {}", name(node))
        });
        true
    }

    /// Whether every replica votes in the group and has all of the log of its leader, which is not `follower`.
    fn is_settled(&self, group: GroupId, follower: usize) -> bool {
        let status = |node| self.host(node).lane.as_ref()?.protocol_status(group);
        let leader =
            (0..self.size()).filter(|it| *it != follower).filter_map(status).find(|it| it.serves);
        leader.is_some_and(|leader| {
            let has_all = |it: Status| {
                !it.non_voting
                    && !it.synchronizing
                    && (it.ballot, it.confirmed) == (leader.ballot, leader.last)
            };
            // All nodes run, or the metadata group is not settled. Not all have a shard.
            let is_shard = group > GroupId::DEFAULT;
            (0..self.size()).all(|node| status(node).map_or(is_shard, has_all))
        })
    }
}
