//! The parameters of the `recovery` theme.

use core::fmt;

/// The parameters of a run that damages the logs of a majority of a group's replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecoveryParams {
    /// Whether only a shard loses its quorum, so that `recover shards` applies instead of
    /// `recover quorum`.
    pub is_shard_only: bool,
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
        let Self { is_shard_only, shards, replicas, writes, restarts } = self;
        let command = if *is_shard_only { "recover shards" } else { "recover quorum" };
        write!(
            f,
            "  script    {shards} shards with {replicas} replicas, {writes} writes per phase, \
             {restarts} restarts after the damage, then `{command}`"
        )
    }
}
