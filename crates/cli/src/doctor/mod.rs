//! Derives the findings of `trimaran doctor` from collected facts, without I/O.

mod access;
pub(crate) mod checks;
mod connections;
mod disks;
mod divergence;
pub(crate) mod facts;
pub(crate) mod finding;
pub(crate) mod machine;
mod members;
pub(crate) mod metrics;
mod quota;
mod shards;
mod skew;
mod votes;
