//! Asserts what holds in every state of the metadata, at every cluster version.

use crate::keyspace::Shard;
use crate::member::Role;
use crate::protection::Protection;
use crate::state::Metadata;
use crate::state::keyspaces::tombstones::HOLDERS_MAX;
use crate::version::Version;
use base::invariant;
use base::limits::{GONE_MAX, GROUPS_MAX, MEMBERS_MAX, VOTERS_MAX};

impl Metadata {
    /// Stops the process on a violation. For tests and the simulator.
    pub fn validate(&self) {
        invariant!(I210, self.members.len() <= MEMBERS_MAX && self.gone.len() <= GONE_MAX);
        invariant!(I210, self.members.is_empty() || (1..=VOTERS_MAX).contains(&self.voters()));
        for (id, member) in &self.members {
            invariant!(I210, *id == member.id && self.gone(*id).is_none(), "{member:?}");
        }
        invariant!(I210, self.incarnations.keys().all(|node| self.has(*node)));
        invariant!(I210, self.supported.keys().all(|node| self.has(*node)));
        invariant!(I210, self.keyspaces.drained().all(|node| self.has(node)));
        for (node, transition) in self.transitions() {
            invariant!(I210, self.has(node) == transition.removed.is_none(), "{transition:?}");
        }
        let level = self.users.protection();
        invariant!(
            I213,
            self.asked_levels.iter().all(|(node, it)| *it <= level || !self.has(*node))
        );
        invariant!(I213, self.version() >= Version::V2 || level == Protection::Open);

        let places = &self.keyspaces.places;
        invariant!(I211, places.len() == self.keyspaces.shards().count());
        invariant!(I211, places.len() <= GROUPS_MAX);
        for (id, keyspace) in &self.keyspaces.all {
            invariant!(I211, *id == keyspace.id && !keyspace.shards.is_empty());
            invariant!(I211, (1..=VOTERS_MAX).contains(&keyspace.replicas));
            for (number, shard) in keyspace.shards.iter().enumerate() {
                invariant!(I211, places.get(&shard.group) == Some(&(*id, number)));
                self.validate_shard(shard);
            }
        }
        if let Some(rebuild) = self.rebuild().filter(|it| it.can_be_cancelled()) {
            invariant!(I211, self.keyspaces.get(rebuild.target()).is_some());
        }
    }

    fn validate_shard(&self, shard: &Shard) {
        let Shard { nodes, holders, .. } = shard;
        invariant!(I212, (1..=VOTERS_MAX).contains(&nodes.len()), "{shard:?}");
        invariant!(I212, nodes.is_sorted_by(|one, next| one < next), "{shard:?}");
        for node in nodes {
            invariant!(I212, self.has(*node) && !self.has_role(*node, Role::Learner), "{shard:?}");
            invariant!(I212, shard.since(*node).is_some(), "{shard:?}");
        }
        invariant!(I212, holders.len() <= HOLDERS_MAX, "{shard:?}");
        invariant!(I212, shard.moving || shard.complete_holders().count() == nodes.len());
        invariant!(I212, shard.moving || holders.len() == nodes.len(), "{shard:?}");
        invariant!(I212, shard.complete_holders().any(|node| self.has(node)), "{shard:?}");
    }
}
