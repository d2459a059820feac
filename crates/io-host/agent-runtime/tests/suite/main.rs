//! The integration tests for `agent-runtime`, combined into one binary so that they are compiled
//! and linked only once.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "tests report failures by panicking"
)]

mod probes;
