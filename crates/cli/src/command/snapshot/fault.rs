//! Formats errors from reading a backup.

use crate::failure::Failure;
use offline::backup::{BackupFault, ShardOf};

/// Formats a list of shards, such as `shards 3, 17 of orders; shard 0 of users`.
pub(super) fn shard_names(shards: &[ShardOf]) -> String {
    let of_keyspace = |shards: &[ShardOf]| {
        let numbers: Vec<String> = shards.iter().map(|it| it.number.to_string()).collect();
        let plural = if shards.len() > 1 { "s" } else { "" };
        Some(format!("shard{plural} {} of {}", numbers.join(", "), shards.first()?.keyspace))
    };
    let keyspaces = shards.chunk_by(|a, b| a.keyspace == b.keyspace);
    keyspaces.filter_map(of_keyspace).collect::<Vec<_>>().join("; ")
}

pub(in crate::command) fn failure(fault: BackupFault) -> Failure {
    Failure::error(match fault {
        BackupFault::Incomplete(missing) => format!(
            "the backup is missing {}; nothing was restored\n  \
             try: use a complete backup, restore a single keyspace with --keyspace NAME, or \
             pass --allow-missing-shards to start these shards empty",
            shard_names(&missing)
        ),
        fault => fault.to_string(),
    })
}
