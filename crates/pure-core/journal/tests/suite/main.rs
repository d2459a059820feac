//! The integration tests of `journal`. They are built as a single binary, so that they are compiled
//! and linked only once.

#![allow(clippy::indexing_slicing, clippy::unwrap_used, reason = "a panic fails the test")]

mod checkpoint;
mod crash_points;
mod damage;
mod encryption;
mod garbage;
mod kit;
mod log;
mod retire;
