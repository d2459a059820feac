//! Higher-level operations built from multiple calls: leases, locks, elections and multi-shard
//! operations. Uses `keys` and `calls`.

pub(crate) mod each_shard;
pub(crate) mod lease;
pub(crate) mod lock;
