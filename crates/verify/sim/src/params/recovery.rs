//! The parameters of the theme `recovery`.

use core::fmt;

/// The shape of a run in which most replicas of a group suffer damage to their logs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecoveryParams {
    /// Whether only a shard loses its quorum, so that `recover shards` applies instead of `recover quorum`.
    pub is_shard_only: bool,
    /// The number of shards of the sharded keyspace.
    pub shards: usize,
    /// The number of replicas of each shard.
    pub replicas: usize,
    /// The number of writes in each phase of the script.
    pub writes: u64,
    /// How often the nodes start after the damage. The first start quarantines a damaged log.
    pub restarts: u64,
}

impl fmt::Display for RecoveryParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { is_shard_only, shards, replicas, writes, restarts } = self;
        let command = if *is_shard_only { "recover shards" } else { "recover quorum" };
        write!(
            f,
            "  script {writes} writes per phase, {shards} shards with {replicas} replicas; {restarts} restarts after the damage, then {command}"
        )
    }
}
