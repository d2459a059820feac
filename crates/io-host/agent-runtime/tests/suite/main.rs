//! The integration tests of `agent-runtime`, in one program so that they are compiled and linked once.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

mod probes;
