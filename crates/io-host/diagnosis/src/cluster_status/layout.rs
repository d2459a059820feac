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

    /// Returns the members that recovering this shard would abandon, i.e. its voters and assigned
    /// nodes that have no voting replica. Returns `None` if the remaining voters still form a quorum.
    pub fn lost_holders(&self, shard: &Shard) -> Option<Vec<u64>> {
        let group = self.configuration(shard.group, &shard.nodes);
        let votes = |id| self.holds(id, shard.group) && !self.is_non_voting(id, shard.group);
        if group.has_quorum(|node| votes(node.0)) {
            return None;
        }
        // A replica that is damaged or has missed a move reports outdated voters, so compare them
        // with the nodes that the shard is assigned to.
        let is_lost = |id: u64| {
            let is_voter = group.voters().contains(&NodeId(id));
            let is_assigned = shard.nodes.contains(&id);
            if self.has_reported(id) && !self.holds(id, shard.group) {
                return is_voter && is_assigned;
            }
            // The target of a move may never have had a vote.
            (is_voter || is_assigned && !shard.moving) && !votes(id)
        };
        Some(self.members.iter().map(|it| it.id).filter(|id| is_lost(*id)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::Member;
    use proto::trimaranpb::Held;

    /// Regression test: a recovery asked for the removal of members 2 and 3, which were healthy but
    /// no longer had the shard.
    #[test]
    fn the_outdated_voters_of_a_damaged_replica_are_not_abandoned() {
        let shard = Shard { group: 2, nodes: vec![1, 4, 5], ..Shard::default() };
        let intact = Held { group: 2, voters: shard.nodes.clone(), ..Held::default() };
        let damaged = Held { voters: vec![1, 2, 3], non_voting: true, ..intact.clone() };
        let lost_holders = |last: &Held| {
            let members = (1..=5).map(|id| Member { id, ..Member::default() }).collect();
            let mut status = ClusterStatus::new(Vec::new(), members, Vec::new());
            status.reporters.extend(1..=5);
            for (member, held) in [(1, &damaged), (4, &damaged), (5, last)] {
                status.add(vec![held.clone()], Some(member));
            }
            status.lost_holders(&shard)
        };
        assert_eq!(lost_holders(&intact), Some(vec![1, 4]));
        assert_eq!(lost_holders(&damaged), Some(vec![1, 4, 5]));
    }
}
