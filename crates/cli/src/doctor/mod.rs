//! Derives the findings of `trimaran doctor` from collected facts, without I/O.

mod access;
mod skew;
pub(crate) mod checks;
mod divergence;
mod disks;
pub(crate) mod facts;
pub(crate) mod finding;
pub(crate) mod machine;
mod members;
pub(crate) mod metrics;
mod quota;
mod shards;
mod votes;
