//! Converts member reports into the input of [`placement::risk`], so that CLI commands apply the
//! same safety checks as the metadata group.

use super::ClusterStatus;
use placement::risk::{GroupId, KeyspaceId, KeyspaceLayout, Layout, NodeId, ShardLayout};
use proto::trimaranpb::Shard;

impl ClusterStatus {
    /// Returns the layout of keyspaces and shards. The caller must fill in the member information.
    pub(crate) fn layout(&self) -> Layout {
        let mut layout = Layout::default();
        for keyspace in &self.keyspaces {
            let id = KeyspaceId::named(&keyspace.name);
            // An automatic replica count has already been reduced by the time it is reported.
            let replicas = keyspace.replicas as usize;
            layout.keyspaces.push(KeyspaceLayout { id, replicas, may_shrink: false });
            layout.shards.extend(keyspace.shards.iter().map(|it| self.shard_layout(it)));
        }
        layout
    }

    /// Returns the layout of a shard. Uses the voters that its replicas report, falling back to its
    /// assigned nodes.
    pub fn shard_layout(&self, shard: &Shard) -> ShardLayout {
        let reported = self.of(shard.group).map(|it| &it.voters).filter(|it| !it.is_empty());
        let voters: Vec<_> = reported.unwrap_or(&shard.nodes).iter().copied().map(NodeId).collect();
        ShardLayout { group: GroupId(shard.group), complete: voters.clone(), holders: voters }
    }

    /// Returns the members that recovering this shard would abandon, i.e. its voters that do not
    /// report a voting replica. Returns `None` if the remaining voters still form a quorum.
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
