//! Finds what endangers a cluster: groups without a majority, and keyspaces with too few members to hold them.
//!
//! The metadata, the planner and the commands each describe the cluster as a [`Layout`], and say which nodes count as up.
//! See docs/decisions/0089-risks.md.

use crate::tolerance::VoterSet;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
pub use base::{GroupId, KeyspaceId, NodeId};

/// One danger to a cluster. The gravest comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Risk {
    /// No member votes, or all that could vote are leaving or down.
    NoVoter,
    /// No complete replica of a shard is up.
    NoReplica(GroupId),
    /// The voters that are up are no majority.
    NoQuorum,
    /// The [participants](Layout::participants) that are up are no majority.
    NoFutureQuorum,
    /// The complete replicas of a shard that are up are no majority.
    NoMajority(GroupId),
    /// A shard has no majority if the replicas that a move adds vote already. Only its group knows whether they do.
    MajorityInDoubt(GroupId),
    /// Too few members can hold a keyspace, so a drain or a repair of it cannot finish.
    TooFewHolders(KeyspaceId),
    /// The number of a keyspace's replicas follows the members, and is too low to tolerate a failure.
    FewReplicas(KeyspaceId),
}

/// Risks, each with the number of nodes that are missing to end it.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Risks(BTreeMap<Risk, usize>);

impl Risks {
    /// Whether this risk is among them.
    #[must_use]
    pub fn has(&self, risk: Risk) -> bool {
        self.0.contains_key(&risk)
    }

    /// The risks that are new or have grown, the gravest first. A cluster that is at risk can thus still be repaired.
    #[must_use]
    pub fn added_since(mut self, before: &Self) -> Vec<Risk> {
        self.0.retain(|risk, missing| before.0.get(risk).is_none_or(|old| *old < *missing));
        self.0.into_keys().collect()
    }

    /// Records `risk` if fewer nodes are present than needed.
    pub fn require(&mut self, risk: Risk, needed: usize, present: usize) {
        if present < needed {
            *self.0.entry(risk).or_default() += needed - present;
        }
    }

    fn require_majority(&mut self, risk: Risk, nodes: &[NodeId], is_up: impl Fn(NodeId) -> bool) {
        self.require(risk, VoterSet::majority(nodes.iter().copied()).shortfall(is_up), 0);
    }
}

/// Where the votes and the replicas of a cluster are.
#[derive(Clone, Default, Debug)]
pub struct Layout {
    /// The voters of the metadata group and of `default`.
    pub voters: Vec<NodeId>,
    /// The members that may vote in future: the voters and standbys that are not leaving.
    pub participants: Vec<NodeId>,
    /// How many members may hold shards.
    pub holders: usize,
    /// The keyspaces other than `default`.
    pub keyspaces: Vec<KeyspaceLayout>,
    /// Their shards.
    pub shards: Vec<ShardLayout>,
}

/// How many members a keyspace needs.
#[derive(Clone, Copy, Debug)]
pub struct KeyspaceLayout {
    /// Which keyspace.
    pub id: KeyspaceId,
    /// How many replicas it should have at least.
    pub replicas: usize,
    /// Whether it gets fewer replicas when the members are too few.
    pub may_shrink: bool,
}

/// Where the replicas of a shard are.
#[derive(Clone, Debug)]
pub struct ShardLayout {
    /// Its group.
    pub group: GroupId,
    /// The nodes that are known to have the data and a vote.
    pub complete: Vec<NodeId>,
    /// Those, and the nodes that an unfinished move has added.
    pub holders: Vec<NodeId>,
}

impl Layout {
    /// The risks of the cluster if exactly these nodes are up.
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
    /// The part of [`Layout::risks`] that concerns this shard.
    pub fn risks(&self, is_up: impl Fn(NodeId) -> bool) -> Risks {
        let mut risks = Risks::default();
        let replicas = self.complete.iter().filter(|it| is_up(**it)).count();
        risks.require(Risk::NoReplica(self.group), 1, replicas);
        risks.require_majority(Risk::NoMajority(self.group), &self.complete, &is_up);
        risks.require_majority(Risk::MajorityInDoubt(self.group), &self.holders, &is_up);
        risks
    }

    /// Whether the shard has no risk.
    pub fn has_majority(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        self.risks(is_up).0.is_empty()
    }
}
