//! Support for sharded keyspaces: merging responses, and using leases across shards. It uses
//! `apply` and the folders below it.

mod merge;
mod references;

pub use merge::Merge;
pub use references::{MissingReferences, ReferenceStep, References, after_verifying};
