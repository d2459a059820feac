//! The logic of one node, without I/O: it takes events, and returns actions and one deadline.
//!
//! A lane owns some groups, their log and their timers. It has no clock, socket or file: `server` and `sim` drive the
//! same code through the types in [`event`].
//!
//! Each folder uses only those after it: `lane`, `control`, `pipeline`, `host`, `replica`, `peer`, `disk`, `event`, `job`,
//! `state`, `request`.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod control;
pub mod disk;
pub mod event;
#[cfg(test)]
#[path = "../tests/suite/harness/fixtures.rs"]
mod fixtures;
mod host;
pub mod job;
pub mod lane;
pub mod peer;
mod pipeline;
mod replica;
pub mod request;
pub mod state;
