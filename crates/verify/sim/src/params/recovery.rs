//! The parameters of the `recovery` theme.

use core::fmt;

/// The disaster that a run recovers from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Disaster {
    /// The logs of a majority of the members are damaged.
    #[default]
    DamagedMajority,
    /// Only a shard loses its quorum.
    DamagedShard,
    /// One metadata record of a single node is damaged.
    DamagedMetadata,
    /// The only survivor has missed a resharding.
    MissedResharding,
    /// Only a backup is left.
    LostCluster,
}

/// The parameters of a run that recovers from a disaster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecoveryParams {
    /// What happens to the cluster.
    pub disaster: Disaster,
    /// The number of initial members, if some machines join later.
    pub initial_members: Option<usize>,
    /// The number of shards in the sharded keyspace.
    pub shards: usize,
    /// The number of replicas of each shard.
    pub replicas: usize,
    /// The number of writes in each phase of the script.
    pub writes: u64,
    /// The number of restarts after the damage. The first restart quarantines a damaged log.
    pub restarts: u64,
}

impl fmt::Display for RecoveryParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { disaster, shards, replicas, writes, restarts, .. } = self;
        let restarts = format!("{restarts} restarts after the damage");
        let (event, command) = match disaster {
            Disaster::DamagedMajority => (restarts.as_str(), "recover quorum"),
            Disaster::DamagedShard => (restarts.as_str(), "recover shards"),
            Disaster::DamagedMetadata => ("one damaged metadata record", "recover quorum"),
            Disaster::MissedResharding => ("a missed resharding", "recover quorum"),
            Disaster::LostCluster => ("a backup", "recover cluster"),
        };
        write!(
            f,
            "  script    {shards} shards with {replicas} replicas, {writes} writes per phase, \
             {event}, then `{command}`"
        )
    }
}
