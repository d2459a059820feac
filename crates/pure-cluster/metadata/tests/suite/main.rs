//! The integration tests of the `metadata` crate.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic fails the test")]

mod harness;
mod risks;
mod stale_changes;
