//! The list of data models that nodes replicate, and the only interface through which `node` knows them.
//!
//! Each type here is an enum with one variant for each service. It implements the same trait of [`model::contract`] as
//! its variants do, or has the same methods. To add a service, name it in `list`; the compiler says what it lacks. ARCHITECTURE.md lists
//! what its API needs.
//! [`counter`] is the smallest one: read it first.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod connection;
pub mod counter;
mod list;
pub mod purpose;
pub mod request;
pub mod sharding;
mod state;

pub use list::ServiceKind;
pub use request::{Change, Command, Events, Filter, Query, ServiceResponse};
pub use state::{Policy, Restore, State, StateSnapshot};
