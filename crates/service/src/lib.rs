//! The services that nodes replicate, and the only interface through which `node` knows them.
//!
//! A service is a deterministic state machine with its own data model. `node` feeds it log entries and passes
//! requests and responses through without interpreting them:
//!
//! ```text
//!   request     Command, Query    which shards they need, how answers of several are merged
//!   replica     State             apply, query, changes for watches, snapshot and restore
//!               Volatile          what a node does beside that: it counts time, proposes housekeeping
//! ```
//!
//! Each type is an enum with one variant for each service, so a new service is a module (or a crate) and
//! a variant in [`request`], [`state`] and, if it needs the clock, [`volatile`]. [`counter`] is the smallest
//! one: read it first.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod counter;
mod etcd;
pub mod merge;
pub mod references;
pub mod remote;
pub mod request;
pub mod shards;
pub mod state;
pub mod volatile;
