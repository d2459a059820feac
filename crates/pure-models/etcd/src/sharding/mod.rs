//! What a keyspace with several shards needs: merged responses, and leases that are used in other shards.
//! It uses `apply` and the folders below it.

mod merge;
mod references;

pub use merge::Merge;
pub use references::{MissingReferences, ReferenceStep, References, after_verifying};
