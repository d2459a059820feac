//! The integration tests of `journal`, in one program so that they are compiled and linked once.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

mod checkpoint;
mod crash_points;
mod damage;
mod encryption;
mod garbage;
mod kit;
mod log;
mod retire;
