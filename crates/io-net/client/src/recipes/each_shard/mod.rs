//! Deletes and watches keys across all shards of a keyspace. There is no ordering across shards, so
//! each operation makes a separate call per shard.

pub(crate) mod delete;
mod fan_out;
pub(crate) mod token;
pub(crate) mod watch;
