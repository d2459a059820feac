//! Checks the invariants of keyspaces and shards, which hold at every cluster version.

use super::tombstones::HOLDERS_MAX;
use super::{FIRST_GROUP, Keyspaces};
use crate::keyspace::Shard;
use crate::member::Role;
use crate::state::members::Membership;
use base::limits::{GROUPS_MAX, KEYSPACES_MAX, VOTERS_MAX};
use base::{Index, KeyspaceId, invariant};

impl Keyspaces {
    /// Checks the invariants, and panics if one is violated.
    pub(in crate::state) fn validate(&self, members: &Membership, applied: Index) {
        invariant!(I211, self.places.len() == self.shards().count());
        invariant!(I211, self.places.len() <= GROUPS_MAX);
        invariant!(I211, self.all.len() + self.tombstones.len() <= KEYSPACES_MAX);
        for (id, keyspace) in &self.all {
            invariant!(I211, *id == keyspace.id && *id == KeyspaceId::named(&keyspace.name));
            invariant!(I211, !keyspace.shards.is_empty());
            invariant!(I211, (1..=VOTERS_MAX).contains(&keyspace.replicas));
            for (number, shard) in keyspace.shards.iter().enumerate() {
                invariant!(I211, self.places.get(&shard.group) == Some(&(*id, number)));
                invariant!(I211, (FIRST_GROUP..self.next).contains(&shard.group));
                invariant!(I236, (shard.made..=applied).contains(&shard.assigned), "{shard:?}");
                invariant!(I236, (shard.made..=applied).contains(&shard.settled), "{shard:?}");
                validate_holders(shard, members);
            }
        }
    }
}

fn validate_holders(shard: &Shard, members: &Membership) {
    let Shard { nodes, holders, .. } = shard;
    invariant!(I212, (1..=VOTERS_MAX).contains(&nodes.len()), "{shard:?}");
    invariant!(I212, nodes.is_sorted_by(|one, next| one < next), "{shard:?}");
    for node in nodes {
        invariant!(
            I212,
            members.has(*node) && !members.has_role(*node, Role::Learner),
            "{shard:?}"
        );
        invariant!(I212, shard.since(*node).is_some(), "{shard:?}");
    }
    for holder in holders {
        invariant!(I212, holders.iter().filter(|it| it.node == holder.node).count() == 1);
        invariant!(I236, (shard.made..=shard.assigned).contains(&holder.since), "{shard:?}");
    }
    invariant!(I212, holders.len() <= HOLDERS_MAX, "{shard:?}");
    invariant!(I212, shard.moving || shard.complete_holders().count() == nodes.len());
    invariant!(I212, shard.moving || holders.len() == nodes.len(), "{shard:?}");
    invariant!(I212, shard.complete_holders().any(|node| members.has(node)), "{shard:?}");
}
