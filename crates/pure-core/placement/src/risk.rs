//! Detects conditions that endanger a cluster, such as a group without a majority or a keyspace
//! without enough members to hold it.
//!
//! The metadata group, the planner and the CLI commands all use this module to decide whether a
//! change is safe. Each describes the cluster as a [`Layout`], decides which nodes count as up, and
//! computes the [`Risks`] before and after the change. The change is unsafe if it adds a risk or
//! makes one worse ([`Risks::added_since`]).
//!
//! For example, suppose that a shard has replicas on n1, n2 and n3, and n3 is down. Removing the
//! replica on n2 would add [`Risk::NoMajority`], whereas removing the one on n3 would not.
//!
//! The rationale is in `docs/design/membership.md`.

use crate::tolerance::VoterSet;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
pub use base::{GroupId, KeyspaceId, NodeId};

/// A condition that endangers a cluster. The variants are ordered from most to least severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Risk {
    /// There are no voters, or every member that could vote is leaving or down.
    NoVoter,
    /// None of the shard's complete replicas is up.
    NoReplica(GroupId),
    /// A majority of the voters is not up.
    NoQuorum,
    /// A majority of the [participants](Layout::participants) is not up.
    NoFutureQuorum,
    /// A majority of the shard's complete replicas is not up.
    NoMajority(GroupId),
    /// The shard has no majority if the replicas added by an unfinished move are already voters.
    /// Only the shard's own group knows whether they are.
    MajorityInDoubt(GroupId),
    /// There are not enough members to hold the keyspace, so draining or repairing it cannot
    /// finish.
    TooFewHolders(KeyspaceId),
    /// The keyspace's replication factor shrinks with the cluster, and has become too low to
    /// tolerate a failure.
    FewReplicas(KeyspaceId),
}

/// A set of risks, each with the number of additional nodes needed to resolve it.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Risks(BTreeMap<Risk, usize>);

impl Risks {
    /// Returns true if the set contains `risk`.
    #[must_use]
    pub fn has(&self, risk: Risk) -> bool {
        self.0.contains_key(&risk)
    }

    /// Returns the risks that are new or worse than in `before`, most severe first. Existing risks
    /// are ignored, so that a cluster that is already at risk can still be repaired.
    #[must_use]
    pub fn added_since(mut self, before: &Self) -> Vec<Risk> {
        self.0.retain(|risk, missing| before.0.get(risk).is_none_or(|old| *old < *missing));
        self.0.into_keys().collect()
    }

    /// Records `risk` if `present` is less than `needed`.
    pub fn require(&mut self, risk: Risk, needed: usize, present: usize) {
        if present < needed {
            *self.0.entry(risk).or_default() += needed - present;
        }
    }

    fn require_majority(&mut self, risk: Risk, nodes: &[NodeId], is_up: impl Fn(NodeId) -> bool) {
        self.require(risk, VoterSet::majority(nodes.iter().copied()).shortfall(is_up), 0);
    }
}

/// The location of a cluster's voters and replicas.
#[derive(Clone, Default, Debug)]
pub struct Layout {
    /// The voters in the metadata group and the `default` keyspace.
    pub voters: Vec<NodeId>,
    /// The members that may vote in the future, meaning the voters and standbys that are not
    /// leaving.
    pub participants: Vec<NodeId>,
    /// The number of members that may hold shards.
    pub holders: usize,
    /// All keyspaces other than `default`.
    pub keyspaces: Vec<KeyspaceLayout>,
    /// The shards of those keyspaces.
    pub shards: Vec<ShardLayout>,
}

/// The replication requirements of a keyspace.
#[derive(Clone, Copy, Debug)]
pub struct KeyspaceLayout {
    /// The keyspace's ID.
    pub id: KeyspaceId,
    /// The minimum number of replicas that each shard should have.
    pub replicas: usize,
    /// True if the replication factor is reduced when there are not enough members.
    pub may_shrink: bool,
}

/// The location of a shard's replicas.
#[derive(Clone, Debug)]
pub struct ShardLayout {
    /// The shard's consensus group.
    pub group: GroupId,
    /// The nodes that are known to have the shard's data and to be voters.
    pub complete: Vec<NodeId>,
    /// The nodes in `complete`, plus any that an unfinished move has added.
    pub holders: Vec<NodeId>,
}

impl Layout {
    /// Returns the cluster's risks, assuming that exactly the nodes that satisfy `is_up` are up.
    pub fn risks(&self, is_up: impl Fn(NodeId) -> bool) -> Risks {
        let mut risks = Risks::default();
        risks.require(Risk::NoVoter, 1, self.voters.len());
        risks.require(Risk::NoVoter, 1, self.participants.iter().filter(|it| is_up(**it)).count());
        risks.require_majority(Risk::NoQuorum, &self.voters, &is_up);
        risks.require_majority(Risk::NoFutureQuorum, &self.participants, &is_up);
        for keyspace in &self.keyspaces {
            if keyspace.may_shrink {
                risks.require(Risk::TooFewHolders(keyspace.id), 1, self.holders);
                risks.require(Risk::FewReplicas(keyspace.id), keyspace.replicas, self.holders);
            } else {
                risks.require(Risk::TooFewHolders(keyspace.id), keyspace.replicas, self.holders);
            }
        }
        for shard in &self.shards {
            risks.0.extend(shard.risks(&is_up).0);
        }
        risks
    }
}

impl ShardLayout {
    /// Returns the risks from [`Layout::risks`] that apply to this shard.
    pub fn risks(&self, is_up: impl Fn(NodeId) -> bool) -> Risks {
        let mut risks = Risks::default();
        let replicas = self.complete.iter().filter(|it| is_up(**it)).count();
        risks.require(Risk::NoReplica(self.group), 1, replicas);
        risks.require_majority(Risk::NoMajority(self.group), &self.complete, &is_up);
        risks.require_majority(Risk::MajorityInDoubt(self.group), &self.holders, &is_up);
        risks
    }

    /// Returns true if the shard has no risks.
    pub fn has_majority(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        self.risks(is_up).0.is_empty()
    }
}
