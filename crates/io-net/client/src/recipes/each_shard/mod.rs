//! Deletions and watches over all shards of a keyspace. Each is one call for each shard, because shards have no common
//! order.

pub(crate) mod delete;
mod fan_out;
pub(crate) mod token;
pub(crate) mod watch;
