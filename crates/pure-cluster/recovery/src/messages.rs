//! Converts keyspaces to and from the messages of the Keyspaces service, which also describe those of a backup.

use base::{Ballot, Index};
use metadata::keyspace::{Keyspace, Partition};
use proto::trimaranpb as wire;

/// The position of the last entry of a log.
pub const fn log_end(ballot: Ballot, index: Index) -> wire::LogEnd {
    wire::LogEnd { round: ballot.round, proposer: ballot.node.0, index: index.0 }
}

/// `None` unless the delimiter and the depth each fit in a byte.
pub fn from_wire(partition: wire::Partition) -> Option<Partition> {
    let delimiter = partition.delimiter.try_into().ok()?;
    Some(Partition { delimiter, depth: partition.depth.try_into().ok()? })
}

/// Describes a keyspace and its shards.
pub fn to_wire(keyspace: Keyspace) -> wire::Keyspace {
    let Partition { delimiter, depth } = keyspace.partition;
    let partition = wire::Partition { delimiter: delimiter.into(), depth: depth.into() };
    let shard = |shard: metadata::keyspace::Shard| wire::Shard {
        group: shard.group.0,
        nodes: shard.nodes.iter().map(|node| node.0).collect(),
        leader: shard.leader.0,
        moving: shard.moving,
    };
    let shards = keyspace.shards.into_iter().map(shard).collect();
    let protocol = keyspace.protocol.name().into();
    let replicas = u32::try_from(keyspace.replicas).unwrap_or(u32::MAX);
    let quota = keyspace.quota.unwrap_or(0);
    wire::Keyspace {
        name: keyspace.name,
        partition: Some(partition),
        shards,
        protocol,
        replicas,
        quota,
    }
}
