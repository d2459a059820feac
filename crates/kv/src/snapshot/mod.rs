//! Serialises the state of a keyspace and restores it.
//!
//! A [`Frozen`] state yields *chunks* in a fixed order: the head with the expected totals, the leases, each client's
//! last write, and the key versions that can still be read or watched. A [`SnapshotRestore`] consumes them in the
//! same order and builds a [`Machine`] indistinguishable from the original.
//!
//! The chunks depend only on the applied entries, not on tree shape, sweep progress, or whether the machine was
//! itself restored. Every replica therefore produces identical chunks and can supply any chunk that another one
//! lacks.
//!
//! Derived data is not stored: the keys attached to each lease, the changes of each revision, digests and byte
//! counts. The totals in the head detect a missing or substituted chunk.

mod chunk;
mod error;
mod fields;
mod frozen;
mod head;
mod last_write;
mod prefetch;
pub mod reply;
mod restore;
mod version;

pub use error::SnapshotError;
pub use frozen::Frozen;
pub use restore::SnapshotRestore;
