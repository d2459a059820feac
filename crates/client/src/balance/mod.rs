//! Chooses the member for a call, and keeps a session when calls change members. The client and `trimaran proxy` both use it (decision 0049).
//!
//! Nothing here opens a socket or reads a clock: the time is an argument, and the randomness comes from a seed. Uses no
//! other folder.

mod balancer;
mod load;
mod policy;
mod session;
mod shards;
#[cfg(test)]
mod tests;

pub use balancer::{Balancer, LEADER_PATIENCE};
pub use load::{Load, LoadReport, Outstanding};
pub use policy::{Policy, UnknownPolicy};
pub use session::{SessionRepair, SessionState, is_from_before_restore};
pub use shards::{Shard, ShardMap};

/// The metadata key by which a proxy marks a list of members. The client then calls none of them directly.
pub const PROXIED: &str = "trimaran-proxied";
