//! The set of data models that nodes can replicate. This is the only interface through which `node`
//! accesses them.
//!
//! Each type in this crate is an enum with one variant per service. It implements the same
//! [`model::contract`] trait as its variants, or has the same methods.
//!
//! To add a service, start by reading [`counter`], which is the smallest one. Then add the new
//! service to `list`, and let the compiler point out what is missing. To give it a client API, see
//! docs/internals/code-map.md.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod connection;
pub mod counter;
mod list;
pub mod purpose;
pub mod request;
pub mod sharding;
mod state;
pub mod stream;

pub use list::ServiceKind;
pub use request::{Change, Command, Events, Filter, Query, ServiceResponse};
pub use state::{Policy, Restore, State, StateSnapshot};
