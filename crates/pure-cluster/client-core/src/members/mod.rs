//! Tracks the members and shards known to a client, and selects a member for each call. Uses no
//! other folder.

pub(crate) mod balancer;
pub(crate) mod cache;
pub(crate) mod listing;
pub(crate) mod load;
pub(crate) mod member;
pub(crate) mod policy;
pub(crate) mod shards;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub(crate) mod v1;
