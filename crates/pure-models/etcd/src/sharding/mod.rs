//! Support for sharded keyspaces: merging responses, streaming ranges, and using leases across
//! shards. It uses `apply` and the folders below it.

mod merge;
mod references;
mod stream;

pub use merge::Merge;
pub use references::{MissingReferences, ReferenceStep, References, after_verifying};
pub use stream::{Missing, RangeStream, ShardRange};
