//! Describes the reported cluster to [`placement::risk`], so that commands judge it as the metadata does.

use crate::cluster_status::ClusterStatus;
use placement::risk::{GroupId, KeyspaceId, KeyspaceLayout, Layout, NodeId, ShardLayout};
use proto::trimaranpb::Shard;

impl ClusterStatus {
    /// The keyspaces and their shards. The caller adds what it knows of the members.
    pub(crate) fn layout(&self) -> Layout {
        let mut layout = Layout::default();
        for keyspace in &self.keyspaces {
            let id = KeyspaceId::named(&keyspace.name);
            // An automatic number is reported after it has shrunk.
            let replicas = keyspace.replicas as usize;
            layout.keyspaces.push(KeyspaceLayout { id, replicas, may_shrink: false });
            layout.shards.extend(keyspace.shards.iter().map(|it| self.shard_layout(it)));
        }
        layout
    }

    /// The voters of a shard as its replicas report them, or else its assigned nodes.
    pub fn shard_layout(&self, shard: &Shard) -> ShardLayout {
        let reported = self.of(shard.group).map(|it| &it.voters).filter(|it| !it.is_empty());
        let voters: Vec<_> = reported.unwrap_or(&shard.nodes).iter().copied().map(NodeId).collect();
        ShardLayout { group: GroupId(shard.group), complete: voters.clone(), holders: voters }
    }

    /// The members that a recovery of this shard gives up: its voters that report no replica that votes. `None` if the others
    /// are a quorum.
    pub fn lost_holders(&self, shard: &Shard) -> Option<Vec<u64>> {
        let group = self.configuration(shard.group, &shard.nodes);
        let votes = |id| self.holds(id, shard.group) && !self.is_non_voting(id, shard.group);
        if group.has_quorum(|node| votes(node.0)) {
            return None;
        }
        let members = self.members.iter().map(|it| it.id);
        Some(members.filter(|id| group.voters().contains(&NodeId(*id)) && !votes(*id)).collect())
    }
}
