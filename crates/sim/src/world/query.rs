//! Read-only queries of the world's state.

use super::World;
use crate::record::name;
use base::{GroupId, NodeId, Time};
use core::time::Duration;

impl World {
    /// The time.
    pub(crate) const fn now(&self) -> Time {
        self.now
    }

    /// How many nodes there are, up or down.
    pub(crate) const fn size(&self) -> usize {
        self.hosts.len()
    }

    /// The nodes that are up.
    pub(crate) fn up(&self) -> Vec<usize> {
        (0..self.size()).filter(|node| self.host(*node).lane.is_some()).collect()
    }

    /// The id of a node; zero before its first start.
    pub(crate) fn id(&self, node: usize) -> NodeId {
        self.host(node).id
    }

    /// How long a link and then a disk need for all that the fullest disk holds. No node lacks more
    /// than that, and each file that it gets is synced by itself.
    pub(crate) fn transfer_time(&self) -> Duration {
        let sizes = self.hosts.iter().map(|host| host.disk.size());
        let (files, bytes) = sizes.fold((0, 0), |one, it| (one.0.max(it.0), one.1.max(it.1)));
        let sync = self.hosts.iter().map(|host| host.disk.sync()).max().unwrap_or_default();
        self.tcp.as_ref().map_or(Duration::ZERO, |tcp| tcp.takes(bytes)) + sync * files
    }

    /// How many entries of the default keyspace any node has applied.
    pub(crate) fn applied(&self) -> usize {
        self.invariants.logs.of(GroupId::DEFAULT).len()
    }

    /// Whether every node has applied all of them.
    pub(crate) fn all_caught_up(&self) -> bool {
        let last = self.invariants.logs.last(GroupId::DEFAULT);
        self.hosts.iter().all(|host| host.applied(GroupId::DEFAULT) == last)
    }

    /// Describes every shard on every node, for diagnostics.
    pub(crate) fn shards(&self) -> String {
        let mut text = String::new();
        for (node, host) in self.hosts.iter().enumerate() {
            let Some(lane) = &host.lane else { continue };
            for group in [GroupId::METADATA].into_iter().chain(lane.shards_here()) {
                let members = lane.members(group).map(ToString::to_string).unwrap_or_default();
                let how = lane
                    .protocol_status(group)
                    .map(|it| (it.ballot, it.leader, it.commit, it.last));
                text += &format!("\n  {} {group}: {members}; {how:?}", name(node));
            }
        }
        text
    }
}
