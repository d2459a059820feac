//! What is built from several calls: leases, locks, elections, and work over shards. Uses `keys` and `calls`.

pub(crate) mod each_shard;
pub(crate) mod lease;
pub(crate) mod lock;
